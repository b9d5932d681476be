"""Judges all episodes of a run, and counts the states of their jobs that met reads and writes."""

import math
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Final

import msgspec

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.invariants import MEASURED
from quorumquake.checkers.schema.causes import cause_of
from quorumquake.checkers.schema.changes import change_flaws
from quorumquake.checkers.schema.episodes import CANCELLED, Episode, Flaw, Job, read_episodes
from quorumquake.checkers.schema.ledger import Ledger
from quorumquake.checkers.schema.transactions import transaction_flaws
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.record import Entries, UnusableRecord
from quorumquake.harness.core.text import count, instant, listed, printable
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.schema.entries import (
    NOT_CREATED,
    QUEUED,
    SCHEMA,
    Entry,
    Read,
    Statement,
    Verify,
    Write,
)

_INCONSISTENT: Final = frozenset((8003, 8133, 8134, 8138, 8139, 8140, 8141, 8223))
_PANIC: Final = "runtime error"


class Met(msgspec.Struct):
    """What met the jobs of one kind in one state: successful reads, committed writes, and the starts of faults."""

    reads: int = 0
    writes: int = 0
    faults: int = 0


class KindTally(msgspec.Struct):
    """The changes of one kind: how many had each outcome, and what met each state."""

    outcomes: dict[str, int] = {}
    states: dict[str, Met] = {}

    @property
    def met(self) -> list[str]:
        """The states that met both reads and writes."""
        return [state for state, met in self.states.items() if met.reads and met.writes]


class Tally(msgspec.Struct):
    """The details of the verdict. ``complete`` counts the episodes with a last audit."""

    episodes: int = 0
    complete: int = 0
    commits: int = 0
    reads: int = 0
    kinds: dict[str, KindTally] = {}
    backfills: dict[str, int] = {}
    groups: list[str] = []  # of the changes that met reads and writes

    def add(self, episode: Episode, faults: Sequence[InjectedFault]) -> None:
        """Count a judged episode."""
        committed = [txn for txn in episode.txns if txn.done < math.inf and txn.new]
        reads = [each for each in episode.statements if isinstance(each.intent, Read) and not each.error]
        writes = [s for txn in committed for s in txn.statements if isinstance(s.intent, Write) and not s.error]
        self.commits += len(committed)
        self.reads += len(reads)
        for job in episode.jobs[1:]:
            kind = self.kinds.setdefault(job.change.kind, KindTally())
            kind.outcomes = dict(Counter(kind.outcomes) + Counter([_outcome_word(job)]))
            if job.outcome and job.outcome.backfill:
                self.backfills = dict(Counter(self.backfills) + Counter([job.outcome.backfill]))
            for state in (each for each in job.states if each.state != QUEUED):  # the schema is still the old one
                met = kind.states.setdefault(state.state, Met())
                met.reads += sum(state.since <= each.start and each.end <= state.until for each in reads)
                met.writes += sum(state.since <= each.start and each.end <= state.until for each in writes)
                met.faults += sum(state.since <= fault.start_ns <= state.until for fault in faults)
            if kind.met and job.change.group not in self.groups:
                self.groups.append(job.change.group)

    def summary(self) -> str:
        """Return the figures for the first screen."""
        changes = sum(sum(kind.outcomes.values()) for kind in self.kinds.values())
        met = [kind.met for kind in self.kinds.values() if kind.met]
        return (
            f"{count(changes, 'change')} in {count(self.episodes, 'episode')}; "
            f"{count(len(met), 'kind')} of changes met reads and writes, in {count(sum(map(len, met)), 'state')}"
        )


def _outcome_word(job: Job) -> str:
    if job.has_succeeded is not False:
        return "done" if job.has_succeeded else "unknown"
    return "cancelled" if job.statement.code == CANCELLED else "failed"


class SchemaChecker:
    """Reports the flaws of the episodes. It is unknown if they showed too little, or one of them was cut short.

    Args:
        entries: the record.
        named: the groups of changes that the user has asked for. Each must have met reads and writes.
    """

    name = SCHEMA

    def __init__(self, entries: Entries[Entry], named: Collection[str] = ()) -> None:
        self._entries = entries
        self._named = named

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. It is unknown if the record is damaged, because a lost line can look like an anomaly."""
        del context
        try:
            return self.judge(faults_of(history))
        except UnusableRecord as error:
            return Verdict(SCHEMA, "unknown", note=str(error))

    def judge(self, faults: Sequence[InjectedFault]) -> Verdict:
        """Judge the record. Raises UnusableRecord."""
        found, tally, doubts, uncreated = FoundAnomalies(), Tally(), list[str](), ""
        repeats, causes = list[Callable[[], None]](), set[tuple[str, str]]()
        for episode in read_episodes(self._entries):
            why = episode.end.why if episode.end else "its record has no end"
            if why.startswith(NOT_CREATED):
                uncreated = f" ({printable(why)})"
            elif why:
                doubts.append(f"episode {episode.start.number} is incomplete: {printable(why)}")
            if episode.end:
                for flaw, cause in flaws_of(episode, faults):
                    text = f"{flaw.what}{when(episode, flaw.statement)}. {' '.join(details(episode, flaw))}"
                    facts = Facts(kind=cause, nodes=(flaw.statement.node,), message=flaw.statement.error)
                    add = partial(
                        found.add_timed, flaw.name, text, flaw.statement.start, flaw.statement.end, facts=facts
                    )
                    if (flaw.name, cause) in causes:
                        repeats.append(add)
                    else:
                        add()
                    causes |= {(flaw.name, cause)} if cause else set()
                tally.episodes += not why.startswith(NOT_CREATED)
                tally.complete += not why and any(isinstance(each.intent, Verify) for each in episode.statements)
                tally.add(episode, faults)
        for add in repeats:  # only the first anomalies of a name are explained, and a frequent bug must hide no other
            add()
        lack = self._why_too_little(tally, uncreated)
        figures = msgspec.to_builtins(tally) | {MEASURED: tally.summary()}
        return found.verdict(
            SCHEMA, doubts[0] if doubts else lack, details=figures, shortfall=bool(lack and not doubts)
        )

    def _why_too_little(self, tally: Tally, uncreated: str) -> str:
        if not tally.complete:
            return f"no episode was completed{uncreated}"
        if not tally.groups:
            return "no state of a change met both reads and writes: raise --time-limit"
        if unmet := [group for group in self._named if group not in tally.groups]:
            return f"you asked for the changes {listed(unmet)}, but none met both reads and writes: raise --time-limit"
        return ""


def flaws_of(episode: Episode, faults: Sequence[InjectedFault]) -> list[tuple[Flaw, str]]:
    """Return the flaws of an episode whose record is whole, by their time, each with its proved cause.

    A known bug can show in each statement, so only its first flaw of each name counts.
    """
    ledger = Ledger(episode)
    flaws = [*transaction_flaws(episode, ledger), *change_flaws(episode, ledger, faults), *error_flaws(episode)]
    firsts: dict[object, tuple[Flaw, str]] = {}
    for at, flaw in enumerate(sorted(flaws, key=lambda flaw: flaw.statement.end)):
        cause = cause_of(episode, flaw)
        firsts.setdefault((flaw.name, cause or at), (flaw, cause))
    return [*firsts.values()]


def error_flaws(episode: Episode) -> Iterator[Flaw]:
    """Yield the errors that no statement may get, such as that of a failed ADMIN CHECK TABLE."""
    for statement in episode.statements:
        found = f"TiDB answered with the error {statement.code}: {printable(statement.error)}."
        if statement.code in _INCONSISTENT:
            what, expected = "TiDB found its own data inconsistent", "The indexes must fit the table."
            yield Flaw("inconsistent-data", statement, what, expected, found)
        elif statement.code and _PANIC in statement.error:
            yield Flaw("statement-panic", statement, "a statement panicked", "It must succeed or be refused.", found)


def when(episode: Episode, statement: Statement) -> str:
    """Return a phrase with the job, and its state, that a statement or its transaction has met."""
    if jobs := episode.jobs_between(statement.start, statement.end):
        return "" if any(job.statement is statement for job in jobs) else f" during {_job_at(jobs[0], statement.end)}"
    txn = episode.txn_of(statement)
    if not txn or not (jobs := episode.jobs_between(txn.begin.start, statement.end)):
        return " while no change ran"
    if txn.begin.end < jobs[0].statement.start:
        return f", in a transaction that began before '{printable(jobs[0].change.kind)}'"
    return f", in a transaction that began during {_job_at(jobs[0], txn.begin.end)}"


def _job_at(job: Job, time: int) -> str:
    state = job.state_at(time)
    return f"'{printable(job.change.kind)}'" + (f" in the state '{printable(state)}'" if state else "")


def details(episode: Episode, flaw: Flaw) -> list[str]:
    """Return the sentences with the statement of a flaw, and with its two answers."""
    statement = flaw.statement
    sender = f"In episode {episode.start.number} at {instant(statement.start)}, {printable(statement.session)}"
    sent = f"{'ran the prepared statement' if statement.is_prepared else 'sent'} `{printable(statement.text, 400)}`"
    return [f"{sender} {sent} on {printable(statement.node)}.", flaw.expected, flaw.found]
