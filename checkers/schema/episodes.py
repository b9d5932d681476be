"""Sorts the entries of the record into episodes, with their transactions and their changes."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from quorumquake.harness.core.record import Entries
from quorumquake.harness.records.schema.entries import (
    DUPLICATE,
    SUCCEEDED,
    Begin,
    Change,
    Commit,
    End,
    Entry,
    Outcome,
    Reunite,
    Row,
    Separate,
    Start,
    State,
    Statement,
    Value,
    Write,
)

# At COMMIT: a duplicate, a lock's timeout, a deadlock, conflicts, a changed schema, an expired lock.
_NOT_COMMITTED: Final = frozenset((DUPLICATE, 1205, 1213, 8002, 8005, 8022, 8027, 8028, 8229, 9007))
CANCELLED: Final = 8214
# The errors of a job that has failed, and not of the wait for it: the data does not fit, or the job was cancelled.
_JOB_FAILED: Final = frozenset((DUPLICATE, 1138, 1264, 1265, 1690, 1737, 3819, CANCELLED))


class Flaw(NamedTuple):
    """An anomaly at a statement.

    Attributes:
        what: a clause on what happened.
        expected, found: the two answers, as sentences.
        missing: the rows that a read lacked, or those of which a write missed some.
        has_surplus: whether it reached wrong rows.
    """

    name: str
    statement: Statement
    what: str
    expected: str
    found: str
    missing: Sequence[tuple[Value, ...]] = ()
    has_surplus: bool = False


@dataclass(eq=False)
class Txn:
    """A transaction.

    Attributes:
        statements: those after its BEGIN.
        old, new: the versions that its successful writes have replaced and made.
        sent: when its COMMIT was sent; infinite if it has surely not committed.
        done: by when it has surely committed; infinite if nothing proves that it has.
    """

    begin: Statement
    statements: list[Statement] = field(default_factory=list)
    old: list[Row] = field(default_factory=list)
    new: list[Row] = field(default_factory=list)
    sent: float = math.inf
    done: float = math.inf

    def add(self, statement: Statement) -> None:
        """Add its next statement."""
        self.statements.append(statement)
        match statement.intent:
            case Write() as write if not statement.error:
                self.old += write.old
                self.new += write.made(statement.first_id)
            case Commit() if statement.code not in _NOT_COMMITTED:
                self.sent = statement.start
                self.done = math.inf if statement.error else statement.end


@dataclass
class Job:
    """A change, with what TiDB has shown of its job."""

    change: Change
    statement: Statement
    states: list[State]
    outcome: Outcome | None

    @property
    def end(self) -> int:
        """When it was last known to run. A job outlives the connection of its statement."""
        return max([self.statement.end, *(state.until for state in self.states)])

    @property
    def has_succeeded(self) -> bool | None:
        """Whether it has; None if neither its answer nor the history of jobs says so."""
        if not self.statement.error or self.statement.code in _JOB_FAILED:
            return not self.statement.error
        if self.outcome and self.outcome.state:
            return self.outcome.state in SUCCEEDED
        return False if self.outcome and self.statement.code else None

    def state_at(self, time: int) -> str:
        """Return its last state that was seen by this time; empty if none was."""
        return next((state.state for state in reversed(self.states) if state.since <= time), "")


class Episode:
    """The entries of one episode.

    Attributes:
        end: None if the harness was killed. Statements are then missing, so nothing can be judged.
        txns: by the time of their BEGIN.
        jobs: all changes, by their time. The first creates the table.
        apart: from when to when rows of the bank may have been in a side table.
    """

    def __init__(self, start: Start, entries: list[Entry]) -> None:
        self.start = start
        self.end = next((entry for entry in entries if isinstance(entry, End)), None)
        self.statements = sorted((entry for entry in entries if isinstance(entry, Statement)), key=lambda s: s.start)
        self.txns = [*_transactions(self.statements)]
        states = [entry for entry in entries if isinstance(entry, State)]
        outcomes = {entry.change: entry for entry in entries if isinstance(entry, Outcome)}
        self.jobs = [
            Job(change, statement, [s for s in states if s.change == change.number], outcomes.get(change.number))
            for statement in self.statements
            if isinstance(change := statement.intent, Change)
        ]
        returns = [txn.done for txn in self.txns if any(isinstance(s.intent, Reunite) for s in txn.statements)]
        self.apart = [
            (statement.start, min((done for done in returns if done > statement.start), default=math.inf))
            for statement in self.statements
            if isinstance(statement.intent, Separate) and not statement.error
        ]

    def txn_of(self, statement: Statement) -> Txn | None:
        """Return the transaction that has a statement."""
        return next((txn for txn in self.txns if any(each is statement for each in txn.statements)), None)

    def jobs_between(self, start: int, end: int) -> list[Job]:
        """Return the changes that ran at some moment of this time."""
        return [job for job in self.jobs if job.change.number and job.statement.start <= end and start <= job.end]


def _transactions(statements: list[Statement]) -> Iterator[Txn]:
    current: dict[str, Txn] = {}
    for statement in statements:
        if isinstance(statement.intent, Begin):
            current[statement.session] = Txn(statement)
            yield current[statement.session]
        elif txn := current.get(statement.session):
            txn.add(statement)
        if isinstance(statement.intent, Commit) or statement.sql == "ROLLBACK" or statement.is_unanswered:
            current.pop(statement.session, None)


def read_episodes(entries: Entries[Entry]) -> Iterator[Episode]:
    """Yield one episode at a time. Raises UnusableRecord."""
    start, own = None, list[Entry]()
    for entry in entries:
        if isinstance(entry, Start):
            if start:
                yield Episode(start, own)
            start, own = entry, []
        elif start is None:
            raise entries.damage("it belongs to no episode")
        else:
            own.append(entry)
    if start:
        yield Episode(start, own)
