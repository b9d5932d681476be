"""Collects what the transactions of a fuzz program wrote, and what its calls returned. It judges nothing."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from quorumquake.harness.records.commits import Attempt, Outcome
from quorumquake.harness.records.fuzz.steps import ABSENT, READS, SCANS, UNDONE, WRITES, Step, StepOutcome, Trace


@dataclass
class ProgramTxn:
    """What a transaction would commit, and the outcome of its commit."""

    id: int
    start_ts: int
    writes: dict[str, str] = field(default_factory=dict)
    since: dict[str, int] = field(default_factory=dict)  # by key: after this timestamp, another commit conflicts
    inserts: set[str] = field(default_factory=set)
    number: int = 0  # of the step that commits it
    commit: StepOutcome | None = None

    def drop_deleted_inserts(self) -> None:
        """Forget the writes of keys that were inserted and deleted: an optimistic commit only checks their absence."""
        for key in self.inserts:
            if self.writes[key] == ABSENT:
                del self.writes[key], self.since[key]

    def feed_entries(self, key: str) -> Iterator[Attempt | Outcome]:
        """Yield what the record of the change feed would say about its commit of this key."""
        if self.commit:
            writes = {key: self.writes[key]} if key in self.writes else {}
            yield Attempt(self.start_ts, writes, sorted(self.inserts - self.writes.keys()))
            if self.commit.status != "info" and not self.commit.committed:
                yield Outcome(self.start_ts, self.commit.ts if self.commit.status == "ok" else 0)


class ReturnedValue(NamedTuple):
    """A value that the step with this number has returned."""

    number: int
    step: Step
    outcome: StepOutcome
    key: str
    value: str
    own: str | None  # the last write of its transaction


def replay(trace: Trace) -> tuple[list[ProgramTxn], list[ReturnedValue]]:
    """Return what each transaction would commit, and each value that a call has returned."""
    txns: dict[int, ProgramTxn] = {}
    reads: list[ReturnedValue] = []
    for number, step, outcome in trace.rows():
        txn = (
            txns.setdefault(step.txn, ProgramTxn(step.txn, outcome.start_ts)) if outcome.start_ts else ProgramTxn(0, 0)
        )
        if step.call == "commit":
            txn.number = number
            txn.commit = outcome
        if outcome.status != "ok":
            continue
        values = dict.fromkeys(step.keys if step.call in SCANS else "", ABSENT) | dict(outcome.values)
        own = txn.writes if step.call in READS else {}
        reads += [ReturnedValue(number, step, outcome, key, value, own.get(key)) for key, value in values.items()]
        for key in outcome.locked:
            txn.since.setdefault(key, outcome.ts)
        if step.call in WRITES and step.mode != UNDONE:
            if step.call == "insert" and step.keys not in txn.writes:
                txn.inserts.add(step.keys)
            txn.writes[step.keys] = ABSENT if step.call == "delete" else str(number)
            txn.since.setdefault(step.keys, txn.start_ts)
    for txn in txns.values():
        if txn.id not in trace.program.pessimistic:
            txn.drop_deleted_inserts()
    return list(txns.values()), reads
