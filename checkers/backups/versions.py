"""The data at each timestamp, by the ledger of commits.

It forgets no transaction: an outcome can come long after its commit, and a restore can go to any timestamp.
"""

from bisect import bisect_right
from collections.abc import Iterable

from quorumquake.checkers.commits import COMMIT_TS, LAST_TS, Commits, Write
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.records.backups import Entry, Flushed, StoredRow
from quorumquake.harness.records.commits import ABSENT, Attempt, Began, Outcome, Settled


class Versions:
    """All transactions of a record, by the clients' entries and by what the stores said of the unknown outcomes.

    Attributes:
        writes: the committed writes after the first snapshot, oldest first.
        is_ambiguous: whether two transactions have the same start_ts.
    """

    def __init__(self, began: Began, entries: Iterable[Entry]) -> None:
        self.began = began
        self.is_ambiguous = False
        commits = Commits(began.ts)
        rows: list[StoredRow] = []
        for entry in entries:
            match entry:
                case Attempt():
                    self.is_ambiguous |= not commits.attempt(entry)
                case Outcome():
                    commits.conclude(entry)
                case Settled():
                    commits.settle(entry)
                case Flushed():
                    rows += entry.rows
        _adopt(commits, rows)
        self.txns = commits.txns
        self.writes = commits.writes_until(LAST_TS)
        self._by_key = group_by(self.writes, lambda write: write.key)
        self._unclear = [txn for txn in self.txns.values() if txn.is_open or (txn.optional and txn.commit_ts)]

    def changes(self, since: int, ts: int) -> dict[str, str]:
        """Return the newest value at ``ts`` of each key that was written after ``since``, deletes included."""
        first, last = (bisect_right(self.writes, bound, key=COMMIT_TS) for bound in (since, ts))
        if last - first < len(self._by_key):
            return {write.key: write.value for write in self.writes[first:last]}
        newest = (writes[at - 1] for writes in self._by_key.values() if (at := bisect_right(writes, ts, key=COMMIT_TS)))
        return {write.key: write.value for write in newest if write.commit_ts > since}

    def state(self, ts: int) -> dict[str, str]:
        """Return the keys that have a value at ``ts``."""
        return {key: value for key, value in (self.began.values | self.changes(0, ts)).items() if value != ABSENT}

    def is_newest(self, write: Write, ts: int) -> bool:
        """Return whether a snapshot at ``ts`` shows this committed write."""
        writes = self._by_key.get(write.key, [])
        return bisect_right(writes, ts, key=COMMIT_TS) == bisect_right(writes, write.commit_ts, key=COMMIT_TS)

    def unclear_keys(self, ts: int, since: int = 0) -> set[str]:
        """Return the keys whose value at ``ts`` is unknown.

        With ``since``, add the keys that an increment may or may not have.
        """
        keys: set[str] = set()
        for txn in self._unclear:
            if txn.is_open and txn.above < ts:
                keys.update(txn.writes)
            if since and (txn.above < ts if txn.is_open else since < txn.commit_ts <= ts):
                keys.update(txn.optional)
        return keys


def _adopt(commits: Commits, rows: list[StoredRow]) -> None:
    """Take the outcome of a transaction from its commit record in the log, if no other source has it."""
    long_values = {(row.key, row.start_ts): row.value for row in rows if row.kind == "value"}
    for row in (row for row in rows if row.kind != "value"):
        if row.start_ts < commits.first_ts < row.commit_ts:
            commits.add_set_up(row.start_ts, row.key, row.value or long_values.get((row.key, row.start_ts), ABSENT))
        if (txn := commits.txns.get(row.start_ts)) and txn.is_open and row.commit_ts > txn.above:
            txn.end(row.commit_ts)
