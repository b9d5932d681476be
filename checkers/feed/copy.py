"""Applies the feed to a copy in the order of timestamps, and compares it with the snapshots that the run read."""

from bisect import bisect_left, bisect_right, insort
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from quorumquake.checkers.commits import COMMIT_TS, Write, balance_in, shown
from quorumquake.checkers.feed.deliveries import check_old_value, origin_of
from quorumquake.checkers.feed.findings import Findings
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.records.commits import ABSENT, Began, Read
from quorumquake.harness.records.feed import Row


class _Look(msgspec.Struct, gc=False):
    """A comparison with a read, or else a count of the money, which follows the commits up to ``commit_ts``."""

    commit_ts: int
    time_ns: int
    read: Read | None = None


class Money:
    """The totals of the bank's accounts in the copy. Each epoch has its own accounts, whose keys have a suffix."""

    def __init__(self, expected: int) -> None:
        self.expected = expected
        self._balances: dict[str, int] = {}
        self._totals: Counter[str] = Counter()  # by suffix
        self._in_use: set[str] = set()  # a set-up may take several commits, so a total counts from the first transfer
        self._unreadable: set[str] = set()

    def update(self, key: str, value: str) -> None:
        """Take an account's current record."""
        epoch = key.partition("/")[2]
        found = balance_in(value)
        if value and found is None:
            self._unreadable.add(epoch)
        balance = found or 0
        if self._balances.get(key, balance) != balance:
            self._in_use.add(epoch)
        self._totals[epoch] += balance - self._balances.get(key, 0)
        self._balances[key] = balance

    def total(self) -> int | None:
        """Return the total that is furthest from the expected one; None before the first transfer."""
        totals = sorted(self._totals[epoch] for epoch in self._in_use - self._unreadable)
        return max(totals, key=lambda total: abs(total - self.expected), default=None)


class Copy:
    """The copy of the data that a feed's consumer keeps. ``replay`` carries out the steps, which come in any order.

    Attributes:
        ts: the timestamp that it has reached.
        snapshots: how many reads it was compared with.
        totals: the time in ns and the bank's total, for each resolved timestamp.
    """

    def __init__(self, began: Began, found: Findings, bank_total: int | None) -> None:
        self.ts = began.ts
        self.snapshots = 0
        self.totals: list[tuple[int, int]] = []
        self._found = found
        self._money = None if bank_total is None else Money(bank_total)
        self._values = dict(began.values)
        self._keys = sorted(began.values)  # those of ``_values``
        self._uncounted = set(began.values)  # the keys that changed since the money was counted
        self._versions = dict(began.values)  # by the known commits, whether or not the feed had them
        self._changes: list[Row] = []
        self._looks = [_Look(began.ts, 0)]
        self._undecided: Mapping[tuple[str, str], Write] = {}
        self._reported: dict[str, tuple[str, str]] = {}  # the last difference of each key

    def add_commit(self, row: Row) -> None:
        """Plan to apply a commit that the feed has delivered."""
        if row.commit_ts > self.ts:
            self._changes.append(row)

    def add_read(self, read: Read, time_ns: int) -> None:
        """Plan a comparison with a snapshot, unless the copy has passed it."""
        if read.ts >= self.ts:
            self._looks.append(_Look(read.ts, time_ns, read))

    def add_resolved(self, ts: int, time_ns: int) -> None:
        """Plan to count the money at the lowest resolved timestamp of all ranges."""
        self._looks.append(_Look(ts, time_ns))

    def replay(self, until_ts: int, writes: list[Write], undecided: Iterable[Write]) -> None:
        """Advance to a timestamp that all ranges have resolved. ``writes`` are the commits up to there, in order."""
        self._undecided = {(write.key, write.value): write for write in undecided if write.value}
        for write in writes:
            if write.commit_ts > self.ts:
                check_old_value(write, self._versions.get(write.key, ABSENT), self._found, self._undecided)
                self._versions[write.key] = write.value
        steps = [*_take_until(self._changes, until_ts), *_take_until(self._looks, until_ts)]
        for step in sorted(steps, key=COMMIT_TS):  # stable, so a snapshot shows a commit at its own timestamp
            if type(step) is Row:
                self._apply(step)
            elif step.read:
                self._compare(step.read, step.time_ns)
            else:
                self._count_money(step.commit_ts, step.time_ns)
        self.ts = until_ts

    def _apply(self, row: Row) -> None:
        key = row.key
        self._uncounted.add(key)
        if key not in self._values:
            insort(self._keys, key)
        self._values[key] = ABSENT if row.is_delete else row.value

    def _compare(self, read: Read, time_ns: int) -> None:
        self.snapshots += 1
        seen = read.values
        if read.end:
            in_range = self._keys[bisect_left(self._keys, read.start) : bisect_left(self._keys, read.end)]
            if in_range != list(seen):
                seen = dict.fromkeys(in_range, ABSENT) | seen
        if seen.items() <= self._values.items():
            return
        for key, value in seen.items():
            copied = self._values.get(key, ABSENT)
            if copied != value and self._reported.get(key) != (copied, value):
                self._reported[key] = copied, value
                origin, of_origin = origin_of(self._undecided.get((key, value)))
                sentence = (
                    f"at the timestamp {read.ts}, a read of key {key} returned {shown(value)}, but the copy has "
                    f"{shown(copied)}.{origin}"
                )
                facts = Facts(stored_keys=(key,), timestamps=(read.ts,)) | of_origin
                self._found.report("feed-wrong-copy", read.ts, time_ns, sentence, facts)

    def _count_money(self, ts: int, time_ns: int) -> None:
        changed, self._uncounted = self._uncounted, set()
        if self._money is None:
            return
        for key in changed:
            self._money.update(key, self._values[key])
        if (total := self._money.total()) is None:
            return
        expected = self._money.expected
        if total not in (expected, self.totals[-1][1] if self.totals else expected):
            sentence = f"at the resolved timestamp {ts}, the copy's accounts hold {total:,} instead of {expected:,}."
            self._found.report("feed-wrong-total", 0, time_ns, sentence, Facts(timestamps=(ts,)))
        self.totals.append((time_ns, total))


def _take_until(steps: list[Any], ts: int) -> list[Any]:
    """Remove the steps up to a timestamp from the list, and return them in order."""
    steps.sort(key=COMMIT_TS)
    taken = steps[: bisect_right(steps, ts, key=COMMIT_TS)]
    del steps[: len(taken)]
    return taken
