"""What the clients committed, by their own entries and by what the stores said of the unknown outcomes."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final

import msgspec

from quorumquake.harness.core.backups import Entry, Settled, StoredRow
from quorumquake.harness.core.feed import ABSENT, Attempt, Began, Outcome

COMMIT_TS: Final = attrgetter("commit_ts")


class Txn(msgspec.Struct, gc=False):
    """An attempt to commit.

    Attributes:
        optional: keys that it inserted and then deleted. A store may have such a delete, or not.
        above: if its outcome is unknown, it has not committed up to this timestamp.
    """

    start_ts: int
    writes: dict[str, str]
    optional: Sequence[str]
    above: int
    commit_ts: int = 0
    has_failed: bool = False

    @property
    def is_open(self) -> bool:
        """Whether its outcome is unknown."""
        return not self.commit_ts and not self.has_failed


class Version(msgspec.Struct, gc=False, frozen=True):
    """A committed write; a delete has the value ``ABSENT``."""

    key: str
    start_ts: int
    commit_ts: int
    value: str

    def __str__(self) -> str:
        what = "delete" if self.value == ABSENT else "write"
        return f"the {what} of key {self.key} (start_ts {self.start_ts}, commit_ts {self.commit_ts})"


class Commits:
    """All transactions of a record. Call ``adopt`` for the rows of the log, and then ``close`` before the questions.

    Attributes:
        versions: the committed writes after the first snapshot, oldest first.
    """

    def __init__(self, began: Began, entries: Iterable[Entry]) -> None:
        self.began = began
        self.txns: dict[int, Txn] = {}
        self.versions: list[Version] = []
        self._by_key: defaultdict[str, list[Version]] = defaultdict(list)
        for entry in entries:
            match entry:
                case Attempt(start_ts, writes, optional):
                    sent = {key: value for key, value in writes.items() if key not in optional}
                    self.txns[start_ts] = Txn(start_ts, sent, optional, above=start_ts)
                case Outcome(start_ts, commit_ts) if (txn := self.txns.get(start_ts)) and not txn.commit_ts:
                    txn.commit_ts, txn.has_failed = commit_ts, not commit_ts
                case Settled():
                    self._settle(entry)

    def _settle(self, settled: Settled) -> None:
        for start_ts, commit_ts in settled.outcomes.items():
            if (txn := self.txns.get(start_ts)) and txn.is_open:
                txn.commit_ts, txn.has_failed = commit_ts, not commit_ts
        for txn in filter(None, map(self.txns.get, settled.absent)):
            txn.above = max(txn.above, settled.ts)

    def adopt(self, row: StoredRow, value: str) -> None:
        """Believe a commit record of the log if nothing else is known of its transaction."""
        if row.start_ts < self.began.ts < row.commit_ts:  # the set-up, which records no attempt
            self.txns.setdefault(row.start_ts, Txn(row.start_ts, {}, (), 0)).writes.setdefault(row.key, value)
        if (txn := self.txns.get(row.start_ts)) and txn.is_open and row.commit_ts > txn.above:
            txn.commit_ts = row.commit_ts

    def close(self) -> None:
        """Order the committed writes."""
        for txn in sorted((each for each in self.txns.values() if each.commit_ts > self.began.ts), key=COMMIT_TS):
            for key, value in txn.writes.items():
                self.versions.append(Version(key, txn.start_ts, txn.commit_ts, value))
                self._by_key[key].append(self.versions[-1])
        self._unclear = [txn for txn in self.txns.values() if txn.is_open or (txn.optional and txn.commit_ts)]

    def changes(self, since: int, ts: int) -> dict[str, str]:
        """Return the newest value at ``ts`` of each key that was written after ``since``, deletes included."""
        first, last = (bisect_right(self.versions, each, key=COMMIT_TS) for each in (since, ts))
        if last - first < len(self._by_key):
            return {each.key: each.value for each in self.versions[first:last]}
        newest = (each[at - 1] for each in self._by_key.values() if (at := bisect_right(each, ts, key=COMMIT_TS)))
        return {each.key: each.value for each in newest if each.commit_ts > since}

    def state(self, ts: int) -> dict[str, str]:
        """Return the keys that have a value at ``ts``."""
        return {key: value for key, value in (self.began.values | self.changes(0, ts)).items() if value != ABSENT}

    def unclear_keys(self, ts: int, since: int = 0) -> set[str]:
        """Return the keys whose value at ``ts`` is unknown. With ``since``, add those that an increment may have."""
        keys: set[str] = set()
        for txn in self._unclear:
            if txn.is_open and txn.above < ts:
                keys.update(txn.writes)
            if since and (txn.above < ts if txn.is_open else since < txn.commit_ts <= ts):
                keys.update(txn.optional)
        return keys
