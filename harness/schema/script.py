"""The statements of a recorded episode in one order, from which ``shrink`` can drop any part.

A write that is dropped counts as done before the start, and so does a change before the first one that stays.
"""

import dataclasses
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from operator import attrgetter
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorumquake.checkers.schema.episodes import Episode, Flaw, Job, Txn
from quorumquake.checkers.schema.ledger import Ledger
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import printable
from quorumquake.harness.records.schema.entries import Change, Commit, Row, Show, Statement, Write
from quorumquake.harness.records.schema.shape import Shape, edited
from quorumquake.harness.schema.changer import CANCEL, SET_BACKFILL
from quorumquake.harness.schema.session import marks

# Without quotes, a stored statement can name no file and no URL. Without ; and \, it cannot command a plain client.
_HARMLESS: Final = re.compile(r"[\w (),.?=>`-]+", re.ASCII)
_OF_CHANGES: Final = "changes"
_MARK: Final = re.compile(r" /\* \w+ change \d+ \*/$")


class Reach(NamedTuple):
    """Lets the job of a change go on until it has ``passed`` into so many of its recorded ``states``, or has ended."""

    change: int
    states: tuple[str, ...]
    passed: int

    @property
    def is_end(self) -> bool:
        """Whether the job ends."""
        return self.passed > len(self.states)


class Step(NamedTuple):
    """An action, and the names of ever smaller sets of steps that can be dropped together."""

    action: Statement | Reach
    time: int
    session: str
    group: str
    unit: str


@dataclasses.dataclass(frozen=True)
class Script:
    """A table, and the steps on it.

    Attributes:
        name: of the table in the recorded statements.
        options: those of CREATE TABLE.
        shapes: the shape before each change by its number, and at 0 the shape at the flaw.
        rows: those at the flaw.
        without: the parts that the table lacks.
    """

    name: str
    options: str
    shapes: Mapping[int, Shape]
    rows: tuple[Row, ...]
    steps: tuple[Step, ...]
    without: tuple[str, ...] = ()

    @property
    def first_shape(self) -> Shape:
        """The shape in which the table is created."""
        number = next((change.number for change in _intents(self.steps, Change)), 0)
        return edited(self.shapes[number], dict.fromkeys(self.without))

    @property
    def first_rows(self) -> list[Row]:
        """The rows from which the writes lead to ``rows``. If TiDB generates IDs, no row has one that it could."""
        writes, rows = _intents(self.steps, Write), self.rows
        for write in reversed(writes):
            rows = _swapped(rows, write, write.old)
        generates = any(not row.id for write in writes for row in write.new)
        return [row for row in rows if row.id < 0 or not generates]

    def with_only(self, steps: tuple[Step, ...]) -> Script:
        """Return the script with the steps that a replay has played, and with the table that it began with."""
        rows = tuple(self.first_rows)
        for write in _intents(steps, Write):
            rows = _swapped(rows, write, [row for row in write.new if row.id and write.count is not None])
        shapes = self.shapes if _intents(steps, Change) else {**self.shapes, 0: self.first_shape}
        return dataclasses.replace(self, shapes=shapes, rows=rows, steps=steps)


def _intents[T](steps: Sequence[Step], kind: type[T]) -> list[T]:
    intents = (step.action.intent for step in steps if isinstance(step.action, Statement))
    return [intent for intent in intents if isinstance(intent, kind)]


def _swapped(rows: Sequence[Row], write: Write, instead: Sequence[Row]) -> tuple[Row, ...]:
    return (*(row for row in rows if not any(share_key(row, own) for own in (*write.old, *write.new))), *instead)


def share_key(one: Row, two: Row) -> bool:
    """Return whether two rows have a value that the writers keep unique."""
    return one.id == two.id != 0 or (one.u == two.u and (one.u or 0) > 0)


def require_harmless(text: str) -> str:
    """Return a stored statement or name. Raises UsageError unless the workload could have written it."""
    if not _HARMLESS.fullmatch(text):
        raise UsageError(f"the record has a statement that the workload never sends: {printable(text, 200)}")
    return text


def first_scripts(episode: Episode, flaw: Flaw) -> Iterator[Script]:
    """Yield scripts that may show a flaw, up to the whole episode.

    The first has its transaction and the changes that this met. The next adds those who wrote its rows meanwhile.
    """
    last, txn = flaw.statement, episode.txn_of(flaw.statement)
    began = txn.begin.start if txn else last.start
    since = min([began, *(job.statement.start for job in episode.jobs_between(began, last.end))])
    ledger, creation = Ledger(episode), episode.jobs[0].statement.sql
    missed = [version.row for version in ledger.of(flaw.missing)]
    current = ledger.bounds({}, (last.start, last.start), None, ())[0]
    rows = (*missed, *(row for row in current if not any(share_key(row, other) for other in missed)))
    name, options = (next(iter(re.findall(each, creation)), "") for each in (r"\.(\w+) ", r"AUTO_ID_CACHE \d+"))
    shows = [each for each in episode.statements if isinstance(each.intent, Show) and each.rows]
    shapes = {
        job.change.number: show.shape
        for job in episode.jobs
        for show in shows
        if show.start < (job.statement if job.change.number else last).start
    }
    forms = [[*_steps(episode, last, name, timing)] for timing in range(3)]
    involved = [*flaw.missing, *(txn.old if txn else ()), *getattr(last.intent, "old", ())]
    makers = {_group_of(version.maker) for version in ledger.of(involved) if version.maker.done >= since}
    never = last.end + 1
    # From when on it has the steps of the changes, of its own session and of the others; and further groups.
    sizes = [(since, began, never, ()), (since, began, never, makers), (0, 0, never, ()), (since, since, since, ())]
    for of_changes, of_own, of_others, further in [*sizes, (0, 0, 0, ())] if shapes else ():
        start_of = {_OF_CHANGES: of_changes, last.session: of_own}
        for steps in forms:
            groups = {step.group for step in steps if step.time >= start_of.get(step.session, of_others)}.union(further)
            kept = sorted((step for step in steps if step.group in groups), key=attrgetter("time"))
            yield Script(require_harmless(name), options, shapes, rows, tuple(kept))


def _steps(episode: Episode, last: Statement, table: str, timing: int) -> Iterator[Step]:
    txns = {id(each): txn for txn in episode.txns for each in (txn.begin, *txn.statements)}
    side_table = re.compile(rf"\.{re.escape(table)}_\d+")
    loaded = episode.txns[0].done if episode.txns else 0
    for at, statement in enumerate(episode.statements):
        txn, sql = txns.get(id(statement)), _MARK.sub("", statement.sql)
        side = "".join(side_table.findall(" ".join(each.sql for each in (txn.statements if txn else [statement])))[:1])
        job = _job_of(episode, statement)
        # Others can see the effect of these before their answer.
        time = statement.start if isinstance(statement.intent, Commit | Change) else statement.end
        if not (loaded < time <= last.end and (job or side or (txn and _matters(statement)) or statement is last)):
            continue
        group = side or (f"change {job.change.number}" if job else _group_of(txn) if txn else str(at))
        session = _OF_CHANGES if side or job else statement.session
        action = replace(statement, sql=require_harmless(sql), session=require_harmless(statement.session))
        if action := _with_ids(action, generates=_generates(last)):
            yield Step(action, time, session, group, side or str(at))
        for moment, reach in _reaches(job, timing) if job and job.statement is statement else ():
            if moment <= last.end:
                yield Step(reach, moment, session, group, f"{at} {reach.passed}")


def _group_of(txn: Txn) -> str:
    return f"{txn.begin.session} at {txn.begin.start}"


def _matters(statement: Statement) -> bool:
    """Return whether a statement of a transaction had an effect, or was meant to fail."""
    if isinstance(statement.intent, Write) and statement.intent.count is None:
        return True
    return not statement.error and (statement.intent is not None or statement.sql == "ROLLBACK")


def _job_of(episode: Episode, statement: Statement) -> Job | None:
    """Return the change that a statement prepares, makes or cancels."""
    if statement.sql.startswith(CANCEL) and not statement.error:
        return next(reversed(episode.jobs_between(statement.start, statement.end)), None)
    if isinstance(statement.intent, Change) or statement.sql.startswith(SET_BACKFILL.partition("=")[0]):
        own = (job for job in episode.jobs[1:] if job.statement.session == statement.session)
        return next((job for job in own if job.statement.start >= statement.start), None)
    return None


def _reaches(job: Job, timing: int) -> Iterator[tuple[int, Reach]]:
    """Yield the states of a job with their moments: the latest possible, the earliest, or those of the state before.

    The last timing serves for a flaw late in a backfill, where no transaction can hold the job.
    """
    names, sent = tuple(state.state for state in job.states), job.statement
    earliest = [sent.start, *(max(state.since, state.until) for state in job.states)]
    latest = [*(state.since for state in job.states), job.end if sent.is_unanswered else sent.end]
    for passed, moment in enumerate((latest, earliest, [sent.start, *latest[:-1]])[timing], start=1):
        yield moment, Reach(job.change.number, names, passed)


def _generates(statement: Statement) -> bool:
    return isinstance(statement.intent, Write) and any(not row.id for row in statement.intent.new)


def _with_ids(statement: Statement, *, generates: bool) -> Statement | None:
    """Give an INSERT its recorded IDs. If TiDB ``generates`` them instead, drop the writes that could collide."""
    write = statement.intent
    if not isinstance(write, Write):
        return statement
    if generates or not _generates(statement):
        return None if generates and any(row.id > 0 for row in write.new) else statement
    rows = write.made(statement.first_id)
    sql = statement.sql.replace(" (u, ", " (id, u, ").replace(marks(4), marks(5))
    return replace(statement, sql=sql, intent=replace(write, new=rows), arguments=tuple(chain.from_iterable(rows)))
