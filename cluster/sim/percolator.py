"""Percolator on the server: the response and the changes of each command, given a region's data.

The leader evaluates a command on the applied data, while it holds latches on the command's keys. Raft then replicates
the changes to every replica. All commands are idempotent, because a client that gets no response sends them again. The
code follows TiKV's ``src/storage/txn``.
"""

from collections.abc import Callable
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.mvcc import DEFAULT, LOCK, WRITE, Batch, Change, Lock, MissingValue, Mvcc, WriteRecord


class Evaluation(Struct, frozen=True):
    """The result of evaluating a command.

    Attributes:
        answer: the command's result, or a key error.
        batch: changes that must be applied before ``answer`` may be sent; None if there are none.
        early: the locks of keys that ``batch`` may commit; until it is applied, reads must meet them in memory.
    """

    answer: object
    batch: Batch | None = None
    early: tuple[tuple[bytes, Lock], ...] = ()


_DONE: Final = wire.Done()
_NOTHING_TO_DO: Final = Evaluation(_DONE)
_ROLLED_BACK: Final = wire.TxnStatus()


def _done(changes: list[Change]) -> Evaluation:
    return Evaluation(_DONE, tuple(changes)) if changes else _NOTHING_TO_DO


def locked(key: bytes, lock: Lock) -> wire.Locked:
    """Return the key error for a lock."""
    return wire.Locked(key, lock.primary, lock.start_ts, lock.ttl_ms, lock.kind, lock.for_update_ts)


def _own_lock(mvcc: Mvcc, key: bytes, start_ts: int) -> Lock | None:
    lock = mvcc.lock.get(key)
    return lock if lock is not None and lock.start_ts == start_ts else None


# Reads. Locks of kind ``lock`` and ``pessimistic`` change no value, so reads ignore them.


def blocks(lock: Lock, ts: int) -> bool:
    """Return whether this lock may still become a commit that a read at ``ts`` must see."""
    return (
        lock.start_ts <= ts and lock.min_commit_ts <= ts and (lock.kind == "put" or lock.kind == "delete")  # noqa: PLR1714 (faster than a tuple)
    )


def _get(mvcc: Mvcc, command: wire.Get) -> Evaluation:
    key, ts = command.key, command.ts
    lock = mvcc.lock.get(key)
    if lock is not None and blocks(lock, ts):
        return Evaluation(locked(key, lock))
    return Evaluation(wire.GetResult(mvcc.value(key, ts)))


def _batch_get(mvcc: Mvcc, command: wire.BatchGet) -> Evaluation:
    return _read(mvcc, sorted(command.keys), command.ts, len(command.keys))


def _scan(mvcc: Mvcc, command: wire.Scan) -> Evaluation:
    keys = mvcc.keys(command.start, command.end)
    return _read(mvcc, keys[::-1] if command.reverse else keys, command.ts, command.limit)


def _read(mvcc: Mvcc, keys: list[bytes], ts: int, limit: int) -> Evaluation:
    pairs: list[tuple[bytes, bytes]] = []
    locks = mvcc.lock
    value_of = mvcc.value
    for key in keys:
        if len(pairs) >= limit:
            break
        lock = locks.get(key)
        if lock is not None and blocks(lock, ts):
            return Evaluation(locked(key, lock))
        value = value_of(key, ts)
        if value is not None:
            pairs.append((key, value))
    return Evaluation(wire.PairsResult(tuple(pairs)))


# Pessimistic locks, taken while the transaction runs (``acquire_pessimistic_lock.rs``). A client that meets another
# transaction's lock gets an error and asks again; TiKV's queue of waiters is not modelled.


def _pessimistic_lock(mvcc: Mvcc, command: wire.PessimisticLock) -> Evaluation:
    """Lock all keys or none, and read their values at for_update_ts."""
    changes: list[Change] = []
    pairs: list[tuple[bytes, bytes]] = []
    for key in sorted(command.keys):
        error = _lock_key(mvcc, changes, command, key)
        if error is not None:
            return Evaluation(error)
        value = mvcc.value(key, command.for_update_ts)
        if value is not None:
            pairs.append((key, value))
    return Evaluation(wire.PairsResult(tuple(pairs)), tuple(changes) or None)


def _lock_key(mvcc: Mvcc, changes: list[Change], command: wire.PessimisticLock, key: bytes) -> object | None:
    start_ts = command.start_ts
    for_update_ts = command.for_update_ts
    ttl_ms = command.ttl_ms
    lock = mvcc.lock.get(key)
    if lock is not None:
        if lock.start_ts != start_ts:
            return locked(key, lock)
        if lock.kind != "pessimistic" or lock.for_update_ts >= for_update_ts:
            return None  # this request was sent twice
        ttl_ms = max(ttl_ms, lock.ttl_ms)
    else:
        outcome = mvcc.outcome(key, start_ts)
        if outcome == 0:
            return wire.AlreadyRolledBack(key, start_ts)
        if outcome is not None:  # this request arrived after the transaction had committed
            return wire.WriteConflictAnswer(key, start_ts, start_ts, outcome)
        write = mvcc.newest(key)
        if write is not None and write.commit_ts > for_update_ts:
            return wire.WriteConflictAnswer(key, start_ts, write.start_ts, write.commit_ts)
    changes.append((LOCK, key, Lock("pessimistic", command.primary, start_ts, ttl_ms, for_update_ts)))
    return None


def _pessimistic_rollback(mvcc: Mvcc, command: wire.PessimisticRollback) -> Evaluation:
    """Remove the transaction's pessimistic locks. Leaves no record, so the transaction may lock the keys again."""
    changes: list[Change] = []
    for key in command.keys:
        lock = _own_lock(mvcc, key, command.start_ts)
        if lock is not None and lock.kind == "pessimistic" and lock.for_update_ts <= command.for_update_ts:
            changes.append((LOCK, key, None))
    return _done(changes)


# The first phase (``prewrite.rs``). It is simpler than TiKV's in two ways. It searches for the transaction's own record
# first, so that a repeated prewrite always gets the same answer. And it never restores a lost pessimistic lock: locks
# are not pipelined here, so none is lost.

_LOCK_KIND: Final[frozendict[wire.MutationKind, wire.LockKind]] = frozendict({
    "put": "put",
    "insert": "put",
    "delete": "delete",
    "lock": "lock",
})
_MUST_BE_ABSENT: Final[tuple[wire.MutationKind, ...]] = ("insert", "check_not_exists")


def _prewrite(mvcc: Mvcc, command: wire.Prewrite) -> Evaluation:
    """Lock all keys or none. An error that ends the transaction takes precedence over another transaction's lock."""
    changes: list[Change] = []
    first_lock: wire.Locked | None = None
    for mutation in command.mutations:
        error = _prewrite_key(mvcc, changes, command, mutation)
        if error is None:
            continue
        if type(error) is not wire.Locked:
            return Evaluation(error)
        if first_lock is None:
            first_lock = error
    if first_lock is not None:
        return Evaluation(first_lock)
    return _done(changes) if command.early is None else _commit_early(mvcc, command, command.early, changes)


def _prewrite_key(mvcc: Mvcc, changes: list[Change], command: wire.Prewrite, mutation: wire.Mutation) -> object | None:
    key = mutation.key
    start_ts = command.start_ts
    ttl_ms = command.ttl_ms
    lock = mvcc.lock.get(key)
    if lock is not None and lock.start_ts == start_ts:
        if lock.kind != "pessimistic":
            return None  # already prewritten
        ttl_ms = max(ttl_ms, lock.ttl_ms)  # a heartbeat may have raised it
    else:
        outcome = mvcc.outcome(key, start_ts)
        if outcome:
            return wire.Committed(command.primary, start_ts, outcome)
        if outcome == 0:
            return wire.AlreadyRolledBack(key, start_ts)
    return _prewrite_new(mvcc, changes, command, mutation, ttl_ms)


def _prewrite_new(
    mvcc: Mvcc, changes: list[Change], command: wire.Prewrite, mutation: wire.Mutation, ttl_ms: int
) -> object | None:
    """Add to ``changes`` the lock and value of a key not yet prewritten; return a conflict's key error, or None."""
    key = mutation.key
    start_ts = command.start_ts
    error = _conflict(mvcc, command, mutation)
    if error is not None or mutation.kind == "check_not_exists":
        return error
    kind = _LOCK_KIND[mutation.kind]
    changes.append((LOCK, key, Lock(kind, command.primary, start_ts, ttl_ms, command.for_update_ts)))
    if kind == "put":
        changes.append((DEFAULT, (key, start_ts), mutation.value))
    return None


def _conflict(mvcc: Mvcc, command: wire.Prewrite, mutation: wire.Mutation) -> object | None:
    """Return the key error if other transactions prevent this mutation."""
    key = mutation.key
    start_ts = command.start_ts
    lock = mvcc.lock.get(key)
    if lock is None or lock.start_ts != start_ts:
        if mutation.pessimistic:
            return wire.PessimisticLockNotFound(key, start_ts)
        if lock is not None:
            return locked(key, lock)
    error = None if mutation.pessimistic else _newer_write(mvcc, command, key)
    if error is None and mutation.kind in _MUST_BE_ABSENT and _exists(mvcc, key):
        return wire.AlreadyExists(key)
    return error


def _newer_write(mvcc: Mvcc, command: wire.Prewrite, key: bytes) -> object | None:
    """Return the key error if another transaction has written a key that this one had not locked.

    A pessimistic transaction need not lock all keys: in TiDB, the lock of a row also protects its index entries. If
    such a key has a commit after for_update_ts, the transaction has lost that lock. A rollback does not prove this.
    """
    start_ts, for_update_ts = command.start_ts, command.for_update_ts
    if for_update_ts:
        write = mvcc.newest_commit(key)
        return wire.PessimisticLockNotFound(key, start_ts) if write and write.commit_ts > for_update_ts else None
    write = mvcc.newest(key)
    if write is not None and write.commit_ts > start_ts:
        return wire.WriteConflictAnswer(key, start_ts, write.start_ts, write.commit_ts)
    return None


def _exists(mvcc: Mvcc, key: bytes) -> bool:
    newest = mvcc.newest(key)
    return newest is not None and mvcc.value(key, newest.commit_ts) is not None


# Async commit and one-phase commit: a prewrite that is also the commit.


def _commit_early(mvcc: Mvcc, command: wire.Prewrite, early: wire.EarlyCommit, changes: list[Change]) -> Evaluation:
    """Turn the changes of a successful prewrite into a commit in one phase, or into locks of an async commit.

    A ``lowest_ts`` of 0 stands for a commit_ts that would be too high: then the locks remain those of a two-phase
    commit. So do locks that an earlier copy of this request has left.
    """
    lowest = early.lowest_ts
    new = {key: replace(lock, min_commit_ts=lowest) for family, key, lock in changes if family == LOCK}
    values = [change for change in changes if change[0] != LOCK]
    if early.one_phase:
        if not lowest or len(new) < len(command.mutations):
            return _done(changes)
        for key, lock in new.items():
            _commit_key(mvcc, values, key, lock, lowest)
        answer = wire.Committed(command.primary, command.start_ts, lowest)
        return Evaluation(answer, tuple(values), tuple(new.items()))
    found = [lowest] if new else []
    found += [mvcc.lock[mutation.key].min_commit_ts for mutation in command.mutations if mutation.key not in new]
    answer = wire.Prewritten(max(found)) if all(found) else _DONE
    if not new:
        return Evaluation(answer)
    if lowest and command.primary in new:
        new[command.primary] = replace(new[command.primary], secondaries=early.secondaries)
    locks: list[Change] = [(LOCK, key, lock) for key, lock in new.items()]
    return Evaluation(answer, (*locks, *values), tuple(new.items()) if lowest else ())


def _check_secondary_locks(mvcc: Mvcc, command: wire.CheckSecondaryLocks) -> Evaluation:
    """Return whether an async commit has locked all these keys. If not, make sure that it never will."""
    found: list[int] = []
    for key in command.keys:
        lock = _own_lock(mvcc, key, command.start_ts)
        if lock is not None and lock.kind != "pessimistic":
            found.append(lock.min_commit_ts)
            continue
        changes: list[Change] = []
        commit_ts = _rollback_key(mvcc, changes, key, command.start_ts)
        return Evaluation(wire.SecondaryLocks(commit_ts), tuple(changes) or None)
    return Evaluation(wire.SecondaryLocks(None, max(found) if all(found) else 0))


# The second phase: commit or roll back (``commit.rs``, ``cleanup.rs``, ``resolve_lock*.rs``). Rollback records are not
# collapsed here, so a late prewrite always finds the record that stops it.


def _commit(mvcc: Mvcc, command: wire.Commit) -> Evaluation:
    """Commit all keys or none."""
    start_ts, commit_ts = command.start_ts, command.commit_ts
    changes: list[Change] = []
    for key in command.keys:
        lock = _own_lock(mvcc, key, start_ts)
        # Refuse a commit_ts that is not above start_ts, as TiKV does: ``outcome`` could not find such a record.
        if lock is not None and commit_ts > start_ts:
            _commit_key(mvcc, changes, key, lock, commit_ts)
        elif not mvcc.outcome(key, start_ts):
            return Evaluation(wire.TxnLockNotFound(key, start_ts))
    return _done(changes)


def _rollback(mvcc: Mvcc, command: wire.Rollback) -> Evaluation:
    """Roll back all keys or none. Keys that were never prewritten get a record too: it stops a late prewrite."""
    start_ts = command.start_ts
    changes: list[Change] = []
    for key in command.keys:
        commit_ts = _rollback_key(mvcc, changes, key, start_ts)
        if commit_ts:
            return Evaluation(wire.Committed(key, start_ts, commit_ts))
    return _done(changes)


def _resolve_lock(mvcc: Mvcc, command: wire.ResolveLock) -> Evaluation:
    """Commit or roll back a transaction's locks, as its primary decided. Keys without a lock stay as they are."""
    start_ts, commit_ts = command.start_ts, command.commit_ts
    changes: list[Change] = []
    for key in command.keys:
        if not commit_ts:
            _rollback_key(mvcc, changes, key, start_ts)
            continue
        lock = _own_lock(mvcc, key, start_ts)
        if lock is not None and commit_ts > start_ts:
            _commit_key(mvcc, changes, key, lock, commit_ts)
    return _done(changes)


def _commit_key(mvcc: Mvcc, changes: list[Change], key: bytes, lock: Lock, commit_ts: int) -> None:
    """Commit one key: append to ``changes`` a write record at ``commit_ts``, and the removal of the lock.

    A pessimistic lock that was never prewritten protected no write: it is left from a request whose response was lost.
    It becomes a record of kind ``lock``, as in TiKV.
    """
    existing = mvcc.record_at(key, commit_ts)
    overlaps = existing is not None and (existing.kind == "rollback" or existing.overlapped_rollback)
    kind = "lock" if lock.kind == "pessimistic" else lock.kind
    changes.append((WRITE, key, WriteRecord(commit_ts, kind, lock.start_ts, overlaps)))
    changes.append((LOCK, key, None))


def _rollback_key(mvcc: Mvcc, changes: list[Change], key: bytes, start_ts: int) -> int:
    """Roll back one key. If it is already committed, change nothing and return its commit_ts; else return 0."""
    lock = _own_lock(mvcc, key, start_ts)
    if lock is not None:
        _rollback_lock(mvcc, changes, key, lock)
        return 0
    outcome = mvcc.outcome(key, start_ts)
    if outcome is None:
        _record_rollback(mvcc, changes, key, start_ts)
    return outcome or 0


def _rollback_lock(mvcc: Mvcc, changes: list[Change], key: bytes, lock: Lock) -> None:
    """Remove a lock and its value, and record the rollback."""
    if lock.kind == "put":
        changes.append((DEFAULT, (key, lock.start_ts), None))
    changes.append((LOCK, key, None))
    _record_rollback(mvcc, changes, key, lock.start_ts)


def _record_rollback(mvcc: Mvcc, changes: list[Change], key: bytes, start_ts: int) -> None:
    """Record a rollback. If another transaction committed at this very timestamp, its record gets a flag instead."""
    existing = mvcc.record_at(key, start_ts)
    if existing is None:
        record = WriteRecord(start_ts, "rollback", start_ts)
    elif existing.kind == "rollback" or existing.overlapped_rollback:
        return
    else:
        record = replace(existing, overlapped_rollback=True)
    changes.append((WRITE, key, record))


# The state of a transaction, which its primary lock decides (``check_txn_status.rs``, ``txn_heart_beat.rs``). A lock
# expires by timestamps of the TSO, never by a store's clock.


def _check_txn_status(mvcc: Mvcc, command: wire.CheckTxnStatus) -> Evaluation:
    """Return the outcome of a transaction. Roll it back first if its lock has expired or never existed."""
    key = command.primary
    start_ts = command.lock_ts
    changes: list[Change] = []
    lock = _own_lock(mvcc, key, start_ts)
    if lock is not None:
        undecided = _undecided(lock, command)
        if undecided is not None:
            return Evaluation(undecided)
        _rollback_lock(mvcc, changes, key, lock)
        return Evaluation(_ROLLED_BACK, tuple(changes))
    outcome = mvcc.outcome(key, start_ts)
    if outcome is not None:
        return Evaluation(wire.TxnStatus(commit_ts=outcome))
    if not command.rollback_if_not_exist:
        return Evaluation(wire.TxnNotFound(key, start_ts))
    _record_rollback(mvcc, changes, key, start_ts)
    return Evaluation(_ROLLED_BACK, tuple(changes))


def _undecided(lock: Lock, command: wire.CheckTxnStatus) -> object | None:
    """Return the answer to a status check that must leave this lock in place; None if it may roll the lock back."""
    if not _is_primary(lock, command.primary):
        return wire.PrimaryMismatch(command.primary, command.lock_ts)
    if lock.min_commit_ts and not command.force_two_phase:
        # The other keys decide whether it is committed, even if the lock has expired.
        return wire.TxnStatus(0, max(lock.ttl_ms, 1), lock.min_commit_ts, lock.secondaries)
    if not wire.is_expired(lock.start_ts, lock.ttl_ms, command.current_ts):
        return wire.TxnStatus(ttl_ms=max(lock.ttl_ms, 1))
    return None


def _is_primary(lock: Lock, key: bytes) -> bool:
    """Return whether the key is still the primary one of its transaction."""
    return lock.primary == key


def _txn_heart_beat(mvcc: Mvcc, command: wire.TxnHeartBeat) -> Evaluation:
    """Raise the TTL of the primary lock. Never lowers it."""
    key = command.primary
    lock = _own_lock(mvcc, key, command.start_ts)
    if lock is None:
        return Evaluation(wire.TxnLockNotFound(key, command.start_ts))
    if lock.ttl_ms >= command.ttl_ms:
        return Evaluation(wire.TtlResult(lock.ttl_ms))
    return Evaluation(wire.TtlResult(command.ttl_ms), ((LOCK, key, replace(lock, ttl_ms=command.ttl_ms)),))


def _scan_locks(mvcc: Mvcc, command: wire.ScanLocks) -> Evaluation:
    """Answer with all locks whose start_ts is at most ``command.max_ts``, in key order. Changes nothing.

    Garbage collection must resolve these locks before it removes the records of their transactions.
    """
    found = (locked(key, lock) for key, lock in sorted(mvcc.lock.items()) if lock.start_ts <= command.max_ts)
    return Evaluation(wire.Locks(tuple(found)))


# All commands.

EVALUATE: Final[dict[type, Callable[[Mvcc, Any], Evaluation]]] = {
    wire.Get: _get,
    wire.BatchGet: _batch_get,
    wire.Scan: _scan,
    wire.Prewrite: _prewrite,
    wire.Commit: _commit,
    wire.Rollback: _rollback,
    wire.PessimisticLock: _pessimistic_lock,
    wire.PessimisticRollback: _pessimistic_rollback,
    wire.TxnHeartBeat: _txn_heart_beat,
    wire.CheckTxnStatus: _check_txn_status,
    wire.CheckSecondaryLocks: _check_secondary_locks,
    wire.ResolveLock: _resolve_lock,
    wire.ScanLocks: _scan_locks,
}


def evaluate(mvcc: Mvcc, command: wire.Command) -> Evaluation:
    """Return a command's answer and its changes, without applying them."""
    try:
        return EVALUATE[type(command)](mvcc, command)
    except MissingValue as missing:
        return Evaluation(missing.error)


READS: Final = (wire.Get, wire.BatchGet, wire.Scan)
_ABOUT_PRIMARY: Final = (wire.CheckTxnStatus, wire.TxnHeartBeat)


def latch_keys(command: wire.Command) -> tuple[bytes, ...]:
    """Return the sorted keys that a command may write; none for a read."""
    if isinstance(command, (*READS, wire.ScanLocks)):
        return ()
    if isinstance(command, wire.Prewrite):
        return tuple(sorted({mutation.key for mutation in command.mutations}))
    if isinstance(command, _ABOUT_PRIMARY):
        return (command.primary,)
    return tuple(sorted(set(command.keys)))
