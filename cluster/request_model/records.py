"""The locks and write records of each key, and the state that all calls share."""

from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from quorumquake.harness.records.fuzz.requests import END, FIRST, HIGHEST, MILLISECOND_TS, Message

CHANGES: Final = ("Put", "Del")  # the kinds of locks and records that change a value
PESSIMISTIC: Final = "PessimisticLock"
ROLLBACK: Final = "Rollback"
PROTECTED: Final = "p"  # the value of a protected rollback


class ModelPanic(Exception):
    """TiKV would panic at this request."""


class Refused(Exception):
    """A request fails with this ``KeyError`` of ``kvrpcpb``."""

    def __init__(self, **error: Any) -> None:
        self.error: Message = error


def message(**fields: Any) -> Message:
    """Return a message without the fields that have default values."""
    return {name: value for name, value in fields.items() if value}


def op_field(kind: str) -> str:
    """Return the name of an ``Op``, or nothing for its default."""
    return "" if kind == "Put" else kind


class Lock(Struct, frozen=True):
    """The lock of one transaction on one key.

    Attributes:
        forced: a fair request took this pessimistic lock in spite of a conflict.
        rollback_ts: the transactions that were rolled back at a timestamp at which this one may commit.
    """

    kind: str
    start_ts: int
    primary: str
    ttl: int = 0
    value: str = ""
    for_update_ts: int = 0
    min_commit_ts: int = 0
    txn_size: int = 0
    async_commit: bool = False
    secondaries: tuple[str, ...] = ()
    generation: int = 0
    source: int = 0
    forced: bool = False
    rollback_ts: tuple[int, ...] = ()

    def info(self, key: str) -> Message:
        """Return the ``LockInfo``."""
        return message(
            primary_lock=self.primary,
            lock_version=self.start_ts,
            key=key,
            lock_ttl=self.ttl,
            txn_size=self.txn_size,
            lock_type=op_field(self.kind),
            lock_for_update_ts=self.for_update_ts,
            use_async_commit=self.async_commit,
            min_commit_ts=self.min_commit_ts,
            secondaries=list(self.secondaries),
        )


class Write(Struct, frozen=True):
    """The record of a commit or rollback.

    Attributes:
        protected: a later rollback does not remove this one.
        overlapped: this commit also stands for the rollback of the transaction that began at ``commit_ts``.
        one_phase: no prewrite came before it, so the change feed reports it in one row.
    """

    kind: str
    start_ts: int
    commit_ts: int
    value: str = ""
    source: int = 0
    protected: bool = False
    overlapped: bool = False
    one_phase: bool = False


class Row(Struct, frozen=True):
    """All that the store has for one key.

    Attributes:
        locks: one exclusive lock, or several if they are ``shared``.
        shrinking: a writer wants the key, so no other transaction may join the shared locks.
        writes: newest first.
    """

    locks: tuple[Lock, ...] = ()
    shared: bool = False
    shrinking: bool = False
    writes: tuple[Write, ...] = ()

    @property
    def exclusive(self) -> Lock | None:
        """The lock, unless it is shared."""
        return self.locks[0] if self.locks and not self.shared else None

    def lock_of(self, start_ts: int) -> Lock | None:
        """Return the lock of a transaction."""
        for lock in self.locks:
            if lock.start_ts == start_ts:
                return lock
        return None

    def lock_info(self, key: str) -> Message:
        """Return the ``LockInfo`` of a locked key."""
        if not self.shared:
            return self.locks[0].info(key)
        return {"key": key, "lock_type": "SharedLock", "shared_lock_infos": [lock.info(key) for lock in self.locks]}

    def change(self, ts: int = HIGHEST) -> Write | None:
        """Return the newest put or delete at or before ``ts``."""
        for write in self.writes:
            if write.commit_ts <= ts and write.kind in CHANGES:
                return write
        return None

    def visible(self, ts: int = HIGHEST) -> Write | None:
        """Return the put that a read at ``ts`` sees."""
        write = self.change(ts)
        return write if write and write.kind == "Put" else None

    def outcome(self, start_ts: int) -> int | None:
        """Return the commit timestamp of a transaction, 0 for a rollback, or None if it has no record."""
        for write in self.writes:
            if write.start_ts == start_ts:
                return 0 if write.kind == ROLLBACK else write.commit_ts
            if write.commit_ts == start_ts and write.overlapped:
                return 0
        return None


NO_ROW: Final = Row()


def conflict(key: str, start_ts: int, primary: str, other: Write, reason: str) -> Refused:
    """Return the error for a write conflict with the record ``other``."""
    fields = message(start_ts=start_ts, conflict_ts=other.start_ts, key=key, primary=primary)
    return Refused(
        retryable="WriteConflict", conflict=fields | message(conflict_commit_ts=other.commit_ts, reason=reason)
    )


class Records:
    """The state of the store. Rows never change, so a copy of ``rows`` is a snapshot.

    Attributes:
        before: the rows as the current request found them.
        pd_ts: the last timestamp before the present stretch, or before the next one during a pause.
        committed: the cache of transactions that the store knows to be committed.
        region: the first key of the current request's region, and the key after its last.
    """

    def __init__(self) -> None:
        self.rows: dict[str, Row] = {}
        self.before: dict[str, Row] = {}
        self.max_ts = 0
        self.pd_ts = 0
        self.committed: set[int] = set()
        self.region = (FIRST, END)

    def row(self, key: str) -> Row:
        """Return the row of a key, which may be empty."""
        return self.rows.get(key, NO_ROW)

    def keys_between(self, start: str = "", end: str = "") -> list[str]:
        """Return the keys of the current region in a range, in order. An empty bound is open."""
        start, end = max(start, self.region[0]), min(end or END, self.region[1])
        return sorted(key for key in self.rows if start <= key < end)

    def raise_max_ts(self, ts: int) -> None:
        """Remember a read at ``ts``, so that no async or one-phase commit falls at or before it."""
        if self.max_ts < ts < HIGHEST:
            self.max_ts = ts

    def is_expired(self, lock: Lock, now: int) -> bool:
        """Return whether a lock has expired at ``now``. No lock outlives the stretch in which its transaction began."""
        has_paused = lock.start_ts <= self.pd_ts < now
        return has_paused or lock.start_ts // MILLISECOND_TS + lock.ttl < now // MILLISECOND_TS

    def undo(self) -> None:
        """Discard the changes of the current request."""
        self.rows = dict(self.before)

    def put_lock(self, key: str, lock: Lock, shared: bool = False) -> None:
        """Add or replace the lock of a transaction."""
        row = self.row(key)
        others = (other for other in row.locks if other.start_ts != lock.start_ts) if shared else ()
        self.rows[key] = replace(row, locks=(*others, lock), shared=shared)

    def unlock(self, key: str, start_ts: int) -> None:
        """Remove the lock of a transaction."""
        row = self.row(key)
        others = tuple(lock for lock in row.locks if lock.start_ts != start_ts)
        self.rows[key] = replace(row, locks=others) if others else Row(writes=row.writes)

    def put_write(self, key: str, write: Write) -> None:
        """Add a record. It replaces one with the same commit timestamp."""
        row = self.row(key)
        newer = [other for other in row.writes if other.commit_ts > write.commit_ts]
        older = [other for other in row.writes if other.commit_ts < write.commit_ts]
        self.rows[key] = replace(row, writes=(*newer, write, *older))

    def remove_write(self, key: str, write: Write) -> None:
        """Remove a record."""
        row = self.row(key)
        self.rows[key] = replace(row, writes=tuple(other for other in row.writes if other is not write))
