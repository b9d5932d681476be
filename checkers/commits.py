"""The ledger of the clients' commits, against which the change feed and the backups are judged."""

import re
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Final

import msgspec

from quorumquake.checkers.mentions import of_write
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.records.commits import ABSENT, Attempt, Outcome, Settled

COMMIT_TS: Final = attrgetter("commit_ts")
LAST_TS: Final = 1 << 64
_POINTS: Final = 400  # of a curve in the report
_BALANCE: Final = re.compile(r"'balance':(-?\d+),")  # at the head of an account's record


class Write(msgspec.Struct, gc=False, eq=False):
    """One key of a transaction. A delete has the value ``ABSENT``.

    Attributes:
        commit_ts: 0 until the ledger returns the write as committed.
        deliveries: the subscriptions of the change feed that had it in time, each with the old value that it sent.
    """

    key: str
    value: str
    start_ts: int
    time_ns: int
    commit_ts: int = 0
    deliveries: tuple[tuple[object, str], ...] = ()

    def __str__(self) -> str:
        what = "delete" if self.value == ABSENT else "write"
        committed = f", commit_ts {self.commit_ts}" if self.commit_ts else ""
        return f"the {what} of key {self.key} (start_ts {self.start_ts}{committed})"

    @property
    def facts(self) -> Facts:
        """What an anomaly of this write is about."""
        return of_write(self.key, self.start_ts, self.commit_ts)


class Txn(msgspec.Struct, gc=False):
    """An attempt to commit.

    Attributes:
        optional: keys that it inserted and then deleted. A store may have such a delete, or not.
        above: if its outcome is unknown, it has not committed up to this timestamp.
    """

    writes: dict[str, Write]
    optional: Sequence[str] = ()
    above: int = 0
    commit_ts: int = 0
    has_failed: bool = False

    @property
    def is_open(self) -> bool:
        """Whether its outcome is unknown."""
        return not self.commit_ts and not self.has_failed

    def end(self, commit_ts: int) -> None:
        """Note its outcome; 0 means that it has failed."""
        self.commit_ts = commit_ts
        self.has_failed = not commit_ts

    def value_of(self, key: str) -> str | None:
        """Return what it writes; None if it does not write this key."""
        return write.value if (write := self.writes.get(key)) else None


class Commits:
    """The transactions of a record, entry by entry. With ``take_until``, its memory does not grow with the record.

    Attributes:
        txns: by start_ts, those that are not forgotten.
        first_ts: that of the record's first snapshot. The set-up began before it, and needs no ``Attempt``.
        now_ns: the time in the record.
        taken_ts: the argument of the last ``take_until``.
        taken: the number of commits whose writes it has returned.
    """

    def __init__(self, first_ts: int = 0) -> None:
        self.txns: dict[int, Txn] = {}
        self.first_ts = first_ts
        self.now_ns = 0
        self.taken_ts = 0
        self.taken = 0

    def attempt(self, attempt: Attempt) -> bool:
        """Note what a transaction writes. Return False if another one has the same start_ts."""
        start_ts = attempt.start_ts
        if start_ts in self.txns:
            return False
        writes = {key: Write(key, value, start_ts, self.now_ns) for key, value in attempt.writes.items()}
        for key in attempt.optional:
            writes.pop(key, None)
        self.txns[start_ts] = Txn(writes, attempt.optional or (), start_ts)
        return True

    def add_set_up(self, start_ts: int, key: str, value: str) -> None:
        """Believe a store's word on a write of the set-up."""
        txn = self.txns.setdefault(start_ts, Txn({}))
        txn.writes.setdefault(key, Write(key, value, start_ts, self.now_ns))

    def conclude(self, outcome: Outcome) -> None:
        """Note the outcome that a client saw, unless the transaction is known to have committed."""
        if (txn := self.txns.get(outcome.start_ts)) and not txn.commit_ts:
            txn.end(outcome.commit_ts)

    def settle(self, settled: Settled) -> None:
        """Note what the stores said of unknown outcomes."""
        for start_ts, commit_ts in settled.outcomes.items():
            if (txn := self.txns.get(start_ts)) and txn.is_open:
                txn.end(commit_ts)
        for txn in filter(None, map(self.txns.get, settled.absent)):
            txn.above = max(txn.above, settled.ts)

    def open_writes(self) -> Iterator[Write]:
        """Yield the writes whose outcome is unknown."""
        return (write for txn in self.txns.values() if txn.is_open for write in txn.writes.values())

    def writes_until(self, ts: int) -> list[Write]:
        """Return the writes that committed after the first snapshot and up to ``ts``, in order."""
        writes: list[Write] = []
        for start_ts, txn in self.txns.items():
            if start_ts <= ts and self.first_ts < txn.commit_ts <= ts:
                for write in txn.writes.values():
                    write.commit_ts = txn.commit_ts
                    writes.append(write)
        return sorted(writes, key=COMMIT_TS)

    def take_until(self, ts: int) -> list[Write]:
        """Return ``writes_until``, and forget the transactions that ended up to ``ts``."""
        writes = self.writes_until(ts)
        self.taken_ts = ts
        self.taken += len({write.start_ts for write in writes})
        for start_ts, txn in list(self.txns.items()):
            if start_ts <= ts and (txn.has_failed or 0 < txn.commit_ts <= ts):
                del self.txns[start_ts]
        return writes


def shown(value: str) -> str:
    """Return a value of the record for a sentence."""
    return "no value" if value == ABSENT else value


def balance_in(value: str) -> int | None:
    """Return the balance in the text of an account's record; None if it has none."""
    return int(match[1]) if (match := _BALANCE.search(value)) else None


def thinned(points: list[tuple[int, int]], usual: int) -> list[list[int]]:
    """Return at most ``_POINTS`` points of a curve: of each stretch, the one that is furthest from the usual value."""
    step = len(points) // _POINTS + 1
    stretches = (points[first : first + step] for first in range(0, len(points), step))
    return [list(max(stretch, key=lambda point: abs(point[1] - usual))) for stretch in stretches]
