"""Multi-version data of a region, in TiKV's three column families.

``default`` maps (key, start_ts) to a value. ``lock`` maps a key to its lock. ``write`` maps a key to its records in the
order of their commit_ts; a record names the start_ts of the value that it makes visible. TiKV stores short values
inside the records; here all values are in ``default``, which makes no difference to readers.

An undo journal keeps the changes since the last flush. A killed store returns to that flush, and then applies its Raft
log again.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Container
from copy import copy
from operator import attrgetter
from typing import Any, Final, Literal

from msgspec import Struct

from quorumquake.cluster.sim import wire

WriteKind = Literal["put", "delete", "lock", "rollback"]

DEFAULT: Final = 0
LOCK: Final = 1
WRITE: Final = 2

_COMMIT_TS = attrgetter("commit_ts")


class MissingValue(LookupError):
    """A record refers to a long value that is not in ``default``. Only a bug causes this."""

    def __init__(self, key: bytes, start_ts: int) -> None:
        super().__init__(key, start_ts)
        self.error = wire.DefaultNotFound(key, start_ts)


class Lock(Struct, frozen=True, gc=False):
    """The lock of a key. ``for_update_ts`` is 0 in an optimistic transaction.

    In an async commit, ``min_commit_ts`` is the lowest possible commit_ts, and the primary lists the other keys in
    ``secondaries``. Otherwise it is 0.
    """

    kind: wire.LockKind
    primary: bytes
    start_ts: int
    ttl_ms: int
    for_update_ts: int = 0
    min_commit_ts: int = 0
    secondaries: tuple[bytes, ...] = ()


class WriteRecord(Struct, frozen=True, gc=False):
    """A record of a key: the transaction of ``start_ts`` did ``kind`` to it, visible from ``commit_ts`` on.

    A rollback has ``commit_ts == start_ts``. If another transaction committed at that timestamp, its record stands for
    both and has ``overlapped_rollback``.
    """

    commit_ts: int
    kind: WriteKind
    start_ts: int
    overlapped_rollback: bool = False


# (DEFAULT, (key, start_ts), value | None), (LOCK, key, Lock | None) or (WRITE, key, WriteRecord). None deletes.
Change = tuple[int, Any, Any]
Batch = tuple[Change, ...]


class MvccSnapshot(Struct, frozen=True):
    """A copy of a region's data. Nodes share it, so it must not change."""

    default: dict[tuple[bytes, int], bytes]
    lock: dict[bytes, Lock]
    write: dict[bytes, tuple[WriteRecord, ...]]


class Mvcc:
    """The column families of one replica of a region. Only the methods of this class may change them."""

    __slots__ = ("_copy", "_journal", "_keys", "default", "lock", "write")

    def __init__(self) -> None:
        self.default: dict[tuple[bytes, int], bytes] = {}
        self.lock: dict[bytes, Lock] = {}
        self.write: dict[bytes, list[WriteRecord]] = {}
        self._keys: list[bytes] = []  # sorted keys of ``write``; a key that was only locked has an empty list there
        self._journal: list[tuple[int, Any, Any, Any]] = []
        self._copy: MvccSnapshot | None = None  # until the next change

    # Reading.

    def value(self, key: bytes, ts: int) -> bytes | None:
        """Return the value that is visible at ``ts``, or None. Ignores locks. Raises MissingValue."""
        records = self.write.get(key)
        if not records:
            return None
        record = records[-1]
        end = len(records) if record.commit_ts <= ts else bisect_right(records, ts, key=_COMMIT_TS)
        while end:
            end -= 1
            record = records[end]
            kind = record.kind
            if kind == "put":
                try:
                    return self.default[key, record.start_ts]
                except KeyError:
                    raise MissingValue(key, record.start_ts) from None
            if kind == "delete":
                return None
        return None

    def newest(self, key: bytes) -> WriteRecord | None:
        """Return the record with the highest commit_ts, of any kind."""
        records = self.write.get(key)
        return records[-1] if records else None

    def newest_commit(self, key: bytes) -> WriteRecord | None:
        """Return the newest record that is not a rollback."""
        for record in reversed(self.write.get(key, ())):
            if record.kind != "rollback":
                return record
        return None

    def record_at(self, key: bytes, commit_ts: int) -> WriteRecord | None:
        """Return the record with exactly this commit_ts."""
        records = self.write.get(key)
        if not records or records[-1].commit_ts < commit_ts:
            return None
        place = bisect_left(records, commit_ts, key=_COMMIT_TS)
        record = records[place]
        return record if record.commit_ts == commit_ts else None

    def outcome(self, key: bytes, start_ts: int) -> int | None:
        """Return a transaction's commit_ts on this key, 0 if it was rolled back, or None if it left no record.

        A commit_ts is above its start_ts, so the search ends at the first record below ``start_ts``.
        """
        for record in reversed(self.write.get(key, ())):
            commit_ts = record.commit_ts
            if commit_ts < start_ts:
                return None
            if commit_ts == start_ts:
                return 0 if record.kind == "rollback" or record.overlapped_rollback else None
            if record.start_ts == start_ts and record.kind != "rollback":
                return commit_ts
        return None

    def keys(self, start: bytes, end: bytes) -> list[bytes]:
        """Return the keys of ``start <= key < end`` that have, or once had, a record or a lock, in order."""
        keys = self._keys
        first = bisect_left(keys, start)
        return keys[first:] if end == wire.INFINITY else keys[first : bisect_left(keys, end, first)]

    def without_locks(self) -> Mvcc:
        """Return a view for stale reads, at whose timestamps no lock can become a commit any more."""
        view = copy(self)
        view.lock = {}
        return view

    # Changing.

    def apply(self, batch: Batch) -> None:
        """Apply all changes of a batch."""
        self._copy = None
        journal = self._journal
        for family, key, value in batch:
            if family == WRITE:
                self._put_record(key, value)
            elif family == LOCK:
                journal.append((LOCK, key, self.lock.get(key), None))
                if value is None:
                    self.lock.pop(key, None)
                else:
                    self.lock[key] = value
                    if key not in self.write:
                        self._add(key)
            else:
                journal.append((DEFAULT, key, self.default.get(key), None))
                if value is None:
                    self.default.pop(key, None)
                else:
                    self.default[key] = value

    def _put_record(self, key: bytes, record: WriteRecord) -> None:
        records = self.write.get(key)
        if records is None:
            records = self._add(key)
        commit_ts = record.commit_ts
        previous = None
        if not records or records[-1].commit_ts < commit_ts:
            records.append(record)
        else:
            place = bisect_left(records, commit_ts, key=_COMMIT_TS)
            if records[place].commit_ts == commit_ts:
                previous = records.pop(place)
            records.insert(place, record)
        self._journal.append((WRITE, key, previous, commit_ts))

    def _add(self, key: bytes) -> list[WriteRecord]:
        records: list[WriteRecord] = []
        self.write[key] = records
        insort(self._keys, key)
        return records

    def split(self, key: bytes) -> Mvcc:
        """Remove all keys from ``key`` on, and return them as the data of a new region. Flushes both."""
        whole = self.snapshot()
        right = Mvcc()
        right.restore(_cut(whole, key, keep_left=False))
        self.restore(_cut(whole, key, keep_left=True))
        return right

    def add(self, other: Mvcc) -> None:
        """Add the data of another region, and flush."""
        own = self.snapshot()
        new = other.snapshot()
        self.restore(MvccSnapshot(own.default | new.default, own.lock | new.lock, own.write | new.write))

    def collect_garbage(self, safe_point: int) -> None:
        """Remove what no snapshot at or after ``safe_point`` shows. Everything must be flushed; so is this change."""
        self._copy = None
        for key, records in self.write.items():
            end = bisect_right(records, safe_point, key=_COMMIT_TS)
            records[:end] = [record for record in self._needed(key, records[:end], ()) if record.kind == "put"]

    def prune(self, ts: int, undecided: Container[int]) -> None:
        """Remove the records that no command at or after ``ts`` needs, except those of the ``undecided`` start_ts.

        It does not flush, so it also keeps what must be visible after ``lose_unflushed``.
        """
        self._copy = None
        limits: dict[bytes, int] = {}
        for family, key, _, commit_ts in self._journal:
            if family == WRITE:
                limits[key] = min(limits.get(key, ts), commit_ts)
        for key, records in self.write.items():
            if len(records) > 1:
                end = bisect_left(records, limits.get(key, ts), key=_COMMIT_TS)
                records[:end] = self._needed(key, records[:end], undecided)

    def _needed(self, key: bytes, old: list[WriteRecord], undecided: Container[int]) -> list[WriteRecord]:
        """Return which of a key's ``old`` records must survive pruning, and delete the values of the others.

        These are the newest put or delete, and the records whose start_ts or commit_ts is in ``undecided``.
        """
        visible = next((record for record in reversed(old) if record.kind in ("put", "delete")), None)
        kept: list[WriteRecord] = []
        for record in old:
            if record is visible or record.start_ts in undecided or record.commit_ts in undecided:
                kept.append(record)
            elif record.kind == "put":
                self.default.pop((key, record.start_ts), None)
        return kept

    # Flushing and copying.

    def flush(self) -> None:
        """Make all changes so far durable."""
        self._journal.clear()

    def lose_unflushed(self) -> None:
        """Return to the state of the last flush."""
        self._copy = None
        journal, self._journal = self._journal, []
        for family, key, previous, commit_ts in reversed(journal):
            if family == WRITE:
                self._undo_record(key, previous, commit_ts)
            else:
                contents: dict[Any, Any] = self.lock if family == LOCK else self.default
                if previous is None:
                    contents.pop(key, None)
                else:
                    contents[key] = previous

    def _undo_record(self, key: bytes, previous: WriteRecord | None, commit_ts: int) -> None:
        records = self.write[key]
        place = bisect_left(records, commit_ts, key=_COMMIT_TS)
        if previous is None:
            del records[place]
        else:
            records[place] = previous

    def snapshot(self) -> MvccSnapshot:
        """Return a copy of the data. A leader may send one for each of many late replies, so they share it."""
        if self._copy is None:
            write = {key: tuple(records) for key, records in self.write.items()}
            self._copy = MvccSnapshot(dict(self.default), dict(self.lock), write)
        return self._copy

    def restore(self, snapshot: MvccSnapshot) -> None:
        """Replace the data by a snapshot, and flush."""
        self.flush()
        self._copy = None
        self.default = dict(snapshot.default)
        self.lock = dict(snapshot.lock)
        self.write = {key: list(records) for key, records in snapshot.write.items()}
        self._keys = sorted(self.write)


def _cut(whole: MvccSnapshot, at: bytes, *, keep_left: bool) -> MvccSnapshot:
    return MvccSnapshot(
        {place: value for place, value in whole.default.items() if (place[0] < at) == keep_left},
        {key: lock for key, lock in whole.lock.items() if (key < at) == keep_left},
        {key: records for key, records in whole.write.items() if (key < at) == keep_left},
    )
