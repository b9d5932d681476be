"""Compares the commits that subscriptions delivered with those that the clients attempted."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Final

import msgspec

from quorumquake.checkers.feed.findings import Findings, shown
from quorumquake.checkers.feed.subscriptions import Subscription
from quorumquake.harness.core.feed import ABSENT, Attempt, Outcome, Row

COMMIT_TS: Final = attrgetter("commit_ts")


class Write(msgspec.Struct, gc=False):
    """One key of a transaction.

    Attributes:
        commit_ts: 0 until ``Commits.take_until`` returns the write.
        deliveries: the subscriptions that had it in time, each with the old value that it sent.
    """

    key: str
    value: str
    start_ts: int
    time_ns: int
    commit_ts: int = 0
    deliveries: tuple[tuple[Subscription, str], ...] = ()

    def __str__(self) -> str:
        what = "delete" if self.value == ABSENT else "write"
        committed = f", commit_ts {self.commit_ts}" if self.commit_ts else ""
        return f"the {what} of key {self.key} (start_ts {self.start_ts}{committed})"


class _Txn(msgspec.Struct, gc=False):
    writes: dict[str, Write]
    optional: Sequence[str] = ()
    commit_ts: int = 0
    has_failed: bool = False


class Commits:
    """The transactions that may still appear in the feed.

    A transaction has committed if its client or the feed says so. All its writes are then due.

    Attributes:
        first_ts: that of the copy's first snapshot. The set-up began before it, and needs no ``Attempt``.
        now_ns: the time in the record.
        taken: the number of commits whose writes ``take_until`` has returned.
    """

    def __init__(self, found: Findings) -> None:
        self._found = found
        self._txns: dict[int, _Txn] = {}  # by start_ts
        self._taken_ts = 0
        self.first_ts = 0
        self.now_ns = 0
        self.taken = 0

    def attempt(self, attempt: Attempt) -> bool:
        """Note what a transaction writes. Return False if another one has the same start_ts."""
        start_ts = attempt.start_ts
        if start_ts in self._txns:
            return False
        writes = {key: Write(key, value, start_ts, self.now_ns) for key, value in attempt.writes.items()}
        for key in attempt.optional:
            writes.pop(key, None)
        self._txns[start_ts] = _Txn(writes, attempt.optional or ())
        return True

    def conclude(self, outcome: Outcome) -> None:
        """Record the outcome that a client saw. The feed may already have sent the transaction."""
        txn = self._txns.get(outcome.start_ts)
        if txn is None:
            return
        if txn.commit_ts and txn.commit_ts != outcome.commit_ts:
            name = "feed-wrong-write" if outcome.commit_ts else "feed-phantom-write"
            told = f"committed at {outcome.commit_ts}" if outcome.commit_ts else "failed"
            sent = f"the feed sent the transaction with start_ts {outcome.start_ts} as committed at {txn.commit_ts}"
            self._found.report(name, outcome.start_ts, self.now_ns, f"{sent}, but its client saw that it {told}.")
        txn.commit_ts = outcome.commit_ts
        txn.has_failed = not outcome.commit_ts

    def deliver(self, row: Row, source: Subscription) -> None:
        """Compare a commit that a subscription received with what its transaction wrote."""
        value = ABSENT if row.is_delete else row.value
        txn = self._txns.get(row.start_ts)
        write = txn.writes.get(row.key) if txn else None
        if txn and write and not txn.has_failed and txn.commit_ts in (0, row.commit_ts):  # nearly every row
            txn.commit_ts = row.commit_ts
        else:
            write = self._write_of_odd_row(row, value, source)
        if write is None:
            return
        if row.kind == "commit":
            source.unusable[row.key, row.start_ts] = "Its commit came without a prewrite."
        elif row.commit_ts <= source.position:
            source.unusable[row.key, row.start_ts] = f"It came only after the resolved timestamp {source.position}."
        else:
            write.deliveries += ((source, row.old_value),)
            if value != write.value or row.is_delete != (write.value == ABSENT):
                wrong = f"with {shown(value)}, but the transaction wrote {shown(write.value)}"
                self._report("feed-wrong-write", row, source, wrong)

    def _write_of_odd_row(self, row: Row, value: str, source: Subscription) -> Write | None:
        """Return the write that a row commits, and report it if there is none or the timestamp is wrong."""
        if row.start_ts not in self._txns and row.commit_ts <= max(self._taken_ts, self.first_ts):
            return None  # a repeat of a commit that was judged and forgotten
        if row.start_ts < self.first_ts:
            if row.kind == "commit":
                return None
            set_up = self._txns.setdefault(row.start_ts, _Txn({}))
            set_up.writes.setdefault(row.key, Write(row.key, value, row.start_ts, self.now_ns))
        txn = self._txns.get(row.start_ts)
        if txn is not None and txn.has_failed:
            self._report("feed-phantom-write", row, source, "but that transaction failed")
            return None
        if txn is None or not (row.key in txn.writes or (row.is_delete and row.key in txn.optional)):
            self._report("feed-phantom-write", row, source, "but no client committed such a write")
            return None
        txn.commit_ts = txn.commit_ts or row.commit_ts
        if txn.commit_ts != row.commit_ts:
            self._report("feed-wrong-write", row, source, f"but that transaction committed at {txn.commit_ts}")
        return txn.writes.get(row.key)

    def _report(self, name: str, row: Row, source: Subscription, objection: str) -> None:
        sent = f"{source} sent key {row.key} (start_ts {row.start_ts}) as committed at {row.commit_ts}"
        self._found.report(name, row.start_ts, self.now_ns, f"{sent}, {objection}.")

    def take_until(self, ts: int) -> list[Write]:
        """Forget the transactions that ended up to ``ts``; return their writes after the first snapshot, in order."""
        self._taken_ts = ts
        taken: list[Write] = []
        for start_ts, txn in [item for item in self._txns.items() if item[0] <= ts]:
            if 0 < txn.commit_ts <= ts or txn.has_failed:
                del self._txns[start_ts]
            if self.first_ts < txn.commit_ts <= ts and txn.writes:
                self.taken += 1
                for write in txn.writes.values():
                    write.commit_ts = txn.commit_ts
                    taken.append(write)
        return sorted(taken, key=COMMIT_TS)

    def undecided(self) -> dict[tuple[str, str], Write]:
        """Return the puts of which neither a client nor the feed knows the outcome, by key and value."""
        txns = (txn for txn in self._txns.values() if not txn.commit_ts and not txn.has_failed)
        return {(write.key, write.value): write for txn in txns for write in txn.writes.values() if write.value}


def report_missing(writes: list[Write], subscriptions: Iterable[Subscription], found: Findings) -> None:
    """Report each write that a subscription had not delivered when the resolved timestamp passed the commit."""
    by_key: defaultdict[str, list[Write]] = defaultdict(list)
    for write in writes:
        by_key[write.key].append(write)
    keys = sorted(by_key)
    missing: dict[tuple[int, str], tuple[Write, Subscription]] = {}
    for source in subscriptions:
        for key in keys[bisect_left(keys, source.opened.start) : bisect_left(keys, source.opened.end)]:
            for write in _missed_by(source, by_key[key]):
                missing.setdefault((write.commit_ts, key), (write, source))
    for _, (write, source) in sorted(missing.items()):
        passed = f"{source} went from the checkpoint {source.opened.checkpoint} to the resolved timestamp"
        why = source.unusable.get((write.key, write.start_ts), "Its commit never came.")
        sentence = f"{passed} {source.position} without {write}. {why}"
        found.report("feed-missing-write", write.start_ts, write.time_ns, sentence)


def _missed_by(source: Subscription, writes: list[Write]) -> Iterator[Write]:
    """Yield those of a key's writes, which are in order, that the subscription owed and did not deliver."""
    first = bisect_right(writes, source.opened.checkpoint, key=COMMIT_TS)
    for write in writes[first : bisect_right(writes, source.position, key=COMMIT_TS)]:
        for sender, _ in write.deliveries:
            if sender is source:
                break
        else:
            yield write
