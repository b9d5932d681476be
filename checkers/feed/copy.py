"""Applies the feed to a copy in the order of timestamps, and compares it with the snapshots that the run read."""

from __future__ import annotations

import re
from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Mapping
from operator import itemgetter
from typing import Final, NamedTuple

from quorumquake.checkers.feed.commits import Write
from quorumquake.checkers.feed.findings import Findings, shown
from quorumquake.harness.core.feed import ABSENT, Began, Read, Row

_BALANCE: Final = re.compile(r"'balance':(-?\d+),")  # at the head of an account's record


class _Snapshot(NamedTuple):
    read: Read
    time_ns: int


class _Resolved(NamedTuple):
    ts: int
    time_ns: int


class Money:
    """The totals of the bank's accounts in the copy. Each epoch has its own accounts, whose keys have a suffix."""

    def __init__(self, expected: int) -> None:
        self.expected = expected
        self._totals: Counter[str] = Counter()  # by suffix
        self._in_use: set[str] = set()  # a set-up may take several commits, so a total counts from the first transfer
        self._unreadable: set[str] = set()

    def change(self, key: str, old: str, new: str) -> None:
        """Replace an account's record."""
        epoch = key.partition("/")[2]
        self._totals[epoch] += self._balance(new, epoch) - self._balance(old, epoch)
        if old not in (ABSENT, new):
            self._in_use.add(epoch)

    def _balance(self, value: str, epoch: str) -> int:
        if match := _BALANCE.search(value):
            return int(match[1])
        if value != ABSENT:
            self._unreadable.add(epoch)
        return 0

    def total(self) -> int | None:
        """Return the total that is furthest from the expected one; None before the first transfer."""
        totals = sorted(self._totals[epoch] for epoch in self._in_use - self._unreadable)
        return max(totals, key=lambda total: abs(total - self.expected), default=None)


class Copy:
    """What a consumer of the feed has. It collects steps in any order, and ``replay`` carries them out.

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
        self._values: dict[str, str] = {}
        self._keys: list[str] = []  # those of ``_values``, in order
        self._versions = dict(began.values)  # by the known commits, whether or not the feed had them
        self._changes: list[tuple[int, Row]] = []
        self._looks: list[tuple[int, _Snapshot | _Resolved]] = []
        self._undecided: Mapping[tuple[str, str], Write] = {}
        self._reported: dict[str, tuple[str, str]] = {}  # the last difference of each key
        for key, value in began.values.items():
            self._set(key, value)

    def add_commit(self, row: Row) -> None:
        """Plan to apply a commit that the feed has delivered."""
        if row.commit_ts > self.ts:
            self._changes.append((row.commit_ts, row))

    def add_read(self, read: Read, time_ns: int) -> None:
        """Plan a comparison with a snapshot, unless the copy has passed it."""
        if read.ts >= self.ts:
            self._looks.append((read.ts, _Snapshot(read, time_ns)))

    def add_resolved(self, ts: int, time_ns: int) -> None:
        """Plan to count the money at the lowest resolved timestamp of all ranges."""
        self._looks.append((ts, _Resolved(ts, time_ns)))

    def replay(self, until_ts: int, writes: list[Write], undecided: Mapping[tuple[str, str], Write]) -> None:
        """Advance to a timestamp that all ranges have resolved. ``writes`` are the known commits up to there."""
        self._undecided = undecided
        known = [(write.commit_ts, write) for write in writes if write.commit_ts > self.ts]
        steps = [step for step in (*known, *self._changes, *self._looks) if step[0] <= until_ts]
        self._changes = [step for step in self._changes if step[0] > until_ts]
        self._looks = [step for step in self._looks if step[0] > until_ts]
        for _, step in sorted(steps, key=itemgetter(0)):  # stable, so a snapshot shows a commit at its own timestamp
            if isinstance(step, Row):
                self._set(step.key, ABSENT if step.is_delete else step.value)
            elif isinstance(step, Write):
                self._check_old_values(step)
            elif isinstance(step, _Snapshot):
                self._compare(*step)
            else:
                self._count_money(*step)
        self.ts = until_ts

    def _set(self, key: str, value: str) -> None:
        old = self._values.pop(key, ABSENT)
        if value:
            self._values[key] = value
        if value and not old:
            insort(self._keys, key)
        elif old and not value:
            del self._keys[bisect_left(self._keys, key)]
        if self._money:
            self._money.change(key, old, value)

    def _check_old_values(self, write: Write) -> None:
        before = self._versions.pop(write.key, ABSENT)
        if write.value:
            self._versions[write.key] = write.value
        for source, old_value in write.deliveries:
            if old_value != before:
                sentence = (
                    f"{source} sent {write} with {shown(old_value)} as its old value, but the version before it has "
                    f"{shown(before)}.{self._origin(write.key, old_value)}"
                )
                self._found.report("feed-wrong-old-value", write.start_ts, write.time_ns, sentence)
                return

    def _compare(self, read: Read, time_ns: int) -> None:
        self.snapshots += 1
        in_range = self._keys[bisect_left(self._keys, read.start) : bisect_left(self._keys, read.end)]
        for key, value in (dict.fromkeys(in_range, ABSENT) | read.values).items():
            copied = self._values.get(key, ABSENT)
            if copied != value and self._reported.get(key) != (copied, value):
                self._reported[key] = copied, value
                sentence = (
                    f"at the timestamp {read.ts}, a read of key {key} returned {shown(value)}, but the copy has "
                    f"{shown(copied)}.{self._origin(key, value)}"
                )
                self._found.report("feed-wrong-copy", read.ts, time_ns, sentence)

    def _origin(self, key: str, value: str) -> str:
        write = self._undecided.get((key, value))
        if write is None:
            return ""
        return f" The first value is that of {write}, which had an unknown outcome and is not in the feed."

    def _count_money(self, ts: int, time_ns: int) -> None:
        if self._money is None or (total := self._money.total()) is None:
            return
        expected = self._money.expected
        if total not in (expected, self.totals[-1][1] if self.totals else expected):
            sentence = f"at the resolved timestamp {ts}, the copy's accounts hold {total:,} instead of {expected:,}."
            self._found.report("feed-wrong-total", 0, time_ns, sentence)
        self.totals.append((time_ns, total))
