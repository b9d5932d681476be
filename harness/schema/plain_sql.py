"""Writes the record of a replay as SQL for plain clients, with one statement in each line. ``play.sh`` can run it."""

import math
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.checkers.schema.checker import when
from quorumquake.checkers.schema.episodes import Episode, Flaw
from quorumquake.checkers.schema.transactions import row_words
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.schema.entries import Change, Read, Statement, Write
from quorumquake.harness.schema.draws import DATABASES
from quorumquake.harness.schema.replay import SETUP, Pause
from quorumquake.harness.schema.session import SETTINGS, as_text

# The global variables that a script needs if it has these words.
_NEEDED: Final = frozendict({
    "AUTO_RANDOM": "allow_auto_random_explicit_insert = ON",
    " CHECK (": "tidb_enable_check_constraint = ON",
    "ADMIN CHECK": "tidb_enable_fast_table_check = OFF",
    "8141": "tidb_txn_assertion_level = STRICT",
})
_LONGEST_PAUSE_S: Final = 30
_SLOWER: Final = 2  # another machine may need this many times as long for a step of a job


def sql_lines(episode: Episode, pauses: Sequence[Pause], flaw: Flaw, table: str) -> list[str]:
    """Return the statements up to a flaw. All other lines are comments."""
    last = flaw.statement
    sent = [each for each in episode.statements if each is last or (each.start < last.end and _is_shown(each))]
    text = f"{' '.join(each.sql for each in sent)} {last.code}"
    first = (
        [f"SET GLOBAL {', GLOBAL '.join(needed)}"] if (needed := [v for k, v in _NEEDED.items() if k in text]) else []
    )
    has_two = all(f"{database}." in text for database in DATABASES)
    first += [f"CREATE DATABASE {database}" for database in DATABASES if has_two]
    lines = [
        f"-- {upper_first(flaw.what)}{when(episode, last)}.",
        f"-- Run it in an empty database. A comment such as /* {SETUP} */ names a connection, which stays open.",
        *(f"/* {SETUP} */ {sql};" for sql in first),
        *_in_order(sent, [pause for pause in pauses if pause.start < last.end]),
        f"-- Expected: {flaw.expected}",
        f"-- Found: {flaw.found}",
    ]
    lines = [re.sub(rf"(?<![a-z]){table}(?!\d)", "t", re.sub(r" /\* \w+ change \d+ \*/", "", line)) for line in lines]
    return lines if has_two else [re.sub(rf"({'|'.join(DATABASES)})\.", "", line) for line in lines]


def _is_shown(statement: Statement) -> bool:
    if statement.session == SETUP:
        return isinstance(statement.intent, Change | Write)
    return statement.sql != SETTINGS


def _in_order(sent: Sequence[Statement], pauses: Sequence[Pause]) -> Iterator[str]:
    nodes = [*dict.fromkeys(each.node for each in sent)]
    prepared: dict[str, list[str]] = defaultdict(list)
    running: list[Statement] = []
    events = sorted([*sent, *pauses], key=lambda event: event.end if isinstance(event, Pause) else event.start)
    for at, event in enumerate(events):
        after = events[at + 1] if at + 1 < len(events) else None
        if isinstance(event, Statement):
            is_overtaken = any(event.start < other.start < event.end for other in sent)
            running += [event] * is_overtaken
            server = f" on server {nodes.index(event.node) + 1}" if event.node != nodes[0] else ""
            who = f"/* {event.session}{server}{', in the background' * is_overtaken} */"
            *before, sql = as_text(event.sql, event.arguments, prepared[event.session])
            yield from (f"{who} {each};" for each in before)
            yield f"{who} {sql};{'' if is_overtaken else _answer(event)}"
        elif not event.state:
            yield from (f"-- wait for {each.session}{_answer(each)}" for each in running)
            running = []
        elif running and not isinstance(after, Pause):
            began = max(each.start for each in sent if each.start < event.end)
            seconds = min(math.ceil(_SLOWER * (event.end - began) / SECOND) + 1, _LONGEST_PAUSE_S)
            yield f"-- pause {seconds} s, until ADMIN SHOW DDL JOBS has the job in '{printable(event.state)}'"


def _answer(statement: Statement) -> str:
    if statement.error:
        return f"  -- error {statement.code}: {printable(statement.error)}"
    if isinstance(statement.intent, Read):
        return f"  -- {row_words(statement.rows) or 'no row'}"
    return f"  -- {count(statement.count, 'affected row')}" if isinstance(statement.intent, Write) else ""
