"""Locks from the client's side: resolving those of other transactions, and holding those of a pessimistic one."""

from collections.abc import Iterable, Sequence
from math import isqrt
from typing import Any, Final

from quorumquake.cluster.api.errors import Aborted, LostValue, RolledBack
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client_rpc import LOCK_ON_LOCK, LOCK_ON_READ, Budget, Cause, ClusterConnection
from quorumquake.cluster.sim.states import ASYNC_FINISHED, LOCK_COMMITTED, LOCK_ROLLED_BACK
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.virtual_time import Timer

# As in client-go: a pessimistic lock lives long and is renewed, one of a commit lives short and is not.
COMMIT_TTL_MS: Final = 3000
PESSIMISTIC_TTL_MS: Final = 20_000
ROLLBACK_NS: Final = 3 * SECOND  # for all requests of a rollback; then the locks are left to expire
_TTL_OF_MIB_MS: Final = 6000  # of a commit that writes one MiB


async def resolve_locks(
    connection: ClusterConnection, locks: Iterable[wire.Locked], budget: Budget, cause: Cause = LOCK_ON_READ
) -> None:
    """Remove locks of transactions that have ended, and wait a while for the others. The caller then tries again.

    The lock of the primary key decides the outcome of a transaction. Each other lock is committed or rolled back
    accordingly, as in client-go's lock resolver.

    Raises:
        LockTimeout: the budget is used up by waiting for a lock.
        UnavailableBeforeCommit: the budget is used up for another reason.
    """
    now = await connection.pd.timestamp(budget)
    alive_ms = 0
    for lock in locks:
        alive_ms = max(alive_ms, await try_to_resolve(connection, lock, now, budget))
    if alive_ms:
        await budget.back_off(cause, alive_ms * MILLISECOND)


async def try_to_resolve(connection: ClusterConnection, lock: wire.Locked, now: int, budget: Budget) -> int:
    """Remove a lock and return 0 if its transaction has ended or expired; else return the milliseconds it has left."""
    status = await _txn_status(connection, lock, now, budget)
    if status.min_commit_ts and wire.is_expired(lock.start_ts, status.ttl_ms, now):
        status = await _finish_async_commit(connection, lock, status, now, budget)
    if status.ttl_ms > 0:
        return max(wire.physical_ms(lock.start_ts) + status.ttl_ms - wire.physical_ms(now), 1)
    await _resolve(connection, lock, status.commit_ts, budget)
    return 0


async def collect_garbage(connection: ClusterConnection, safe_point: int) -> int:
    """Resolve all locks up to ``safe_point``, then raise the safe point in PD; return the one in force.

    Garbage collection removes the records that decide about such locks.
    """
    budget = connection.budget()
    start = b""
    while True:
        route = await connection.cache.locate(start, budget)
        answer = await connection.try_once(route, wire.ScanLocks(start, safe_point), budget)
        if answer is None:
            continue
        if answer.locks:
            await resolve_locks(connection, answer.locks, budget)
        elif route.region.end == wire.INFINITY:
            return await connection.pd.raise_safe_point(safe_point, budget)
        else:
            start = route.region.end


async def _txn_status(connection: ClusterConnection, lock: wire.Locked, now: int, budget: Budget) -> wire.TxnStatus:
    """Ask the region of the primary key for the outcome of the lock's transaction.

    If there is neither a lock nor a record, the prewrite of the primary may still arrive. So the transaction counts as
    alive until the TTL of ``lock`` has expired. Then the server rolls back the primary, which stops the prewrite.
    """
    while True:
        expired = wire.is_expired(lock.start_ts, lock.ttl_ms, now)
        command = wire.CheckTxnStatus(lock.primary, lock.start_ts, now, expired)
        answer = await connection.try_once(await connection.cache.locate(lock.primary, budget), command, budget)
        if answer is not None:
            break
        now = await connection.pd.timestamp(budget)  # the lock may have expired during the retry
    if isinstance(answer, wire.TxnNotFound):
        return wire.TxnStatus(ttl_ms=lock.ttl_ms)
    if isinstance(answer, wire.PrimaryMismatch):
        # A pessimistic lock from before the change protects nothing any more. Any other lock names the right primary.
        return wire.TxnStatus(ttl_ms=0 if expired and lock.kind == "pessimistic" else lock.ttl_ms)
    assert isinstance(answer, wire.TxnStatus), answer
    return answer


def require_value(answer: Any) -> None:
    """Raise LostValue if a server has found a version without its value."""
    if type(answer) is wire.DefaultNotFound:
        raise LostValue(f"DefaultNotFound: key {answer.key.decode(errors='replace')}, written at {answer.start_ts}")


async def _finish_async_commit(
    connection: ClusterConnection, lock: wire.Locked, status: wire.TxnStatus, now: int, budget: Budget
) -> wire.TxnStatus:
    """Commit or roll back an async commit whose client has left its locks, and return the outcome.

    It is committed if all its keys were prewritten. Asking for the other keys rolls back those that were not, so all
    clients come to the same conclusion.
    """

    def check(share: list[bytes]) -> wire.CheckSecondaryLocks:
        return wire.CheckSecondaryLocks(tuple(share), lock.start_ts)

    def resolve(share: list[bytes]) -> wire.ResolveLock:
        return wire.ResolveLock(lock.start_ts, commit_ts, tuple(share))

    answers = [answer for _, answer in await connection.send_by_region(status.secondaries, check, budget)]
    decided = [answer.commit_ts for answer in answers if answer.commit_ts is not None]
    lowest = [status.min_commit_ts, *(answer.min_commit_ts for answer in answers if answer.commit_ts is None)]
    if not decided and not all(lowest):  # the client went on with a commit in two phases: the primary decides
        command = wire.CheckTxnStatus(lock.primary, lock.start_ts, now, True, force_two_phase=True)
        return await connection.send(lock.primary, command, budget)
    connection.reached[ASYNC_FINISHED] += 1
    commit_ts = max(decided or lowest)
    await connection.send_by_region([lock.primary, *status.secondaries], resolve, budget)
    return wire.TxnStatus(commit_ts=commit_ts)


async def _resolve(connection: ClusterConnection, lock: wire.Locked, commit_ts: int, budget: Budget) -> None:
    """Commit a lock of an ended transaction at ``commit_ts``; roll it back if that is 0 or it is pessimistic."""
    connection.reached[LOCK_COMMITTED if commit_ts else LOCK_ROLLED_BACK] += 1
    if lock.kind == "pessimistic":  # it protects no write, so the outcome does not matter
        command: wire.Command = wire.PessimisticRollback((lock.key,), lock.start_ts, lock.for_update_ts)
    elif lock.key == lock.primary:
        return  # CheckTxnStatus has already done it
    else:
        command = wire.ResolveLock(lock.start_ts, commit_ts, (lock.key,))
    await connection.send(lock.key, command, budget)


def commit_ttl_ms(size: int) -> int:
    """Return how long the locks of a commit live that writes so many bytes: longer from a quarter of a MiB on."""
    return min(max(COMMIT_TTL_MS, isqrt(_TTL_OF_MIB_MS**2 * size >> 20)), PESSIMISTIC_TTL_MS)


class PessimisticLocks:
    """The locks of one pessimistic transaction. A heartbeat keeps them alive until the transaction ends.

    Each lock is requested at a new for_update_ts. If another transaction has committed the key after that timestamp,
    the server answers WriteConflict, and the request is repeated at a newer one. That is correct: the transaction has
    not read the key yet, and no other transaction can write it once the lock is held. So the locks place the
    transaction at its commit_ts, not at its start_ts.

    Attributes:
        values: the locked keys with their newest committed values. The first key is the primary.
        read_at: the timestamps at which these values were read.
        for_update_ts: the timestamp of the last request for a lock.
    """

    def __init__(self, connection: ClusterConnection, start_ts: int) -> None:
        self._connection = connection
        self._start_ts = start_ts
        self._began = connection.loop.now()
        self._requested: dict[bytes, None] = {}  # keys that may be locked, and must be released
        self._primary: bytes | None = None
        self._heartbeat: Timer | None = None
        self.values: dict[bytes, bytes | None] = {}
        self.read_at: dict[bytes, int] = {}
        self.for_update_ts = start_ts

    async def lock(self, keys: Sequence[bytes]) -> dict[bytes, bytes | None]:
        """Lock the keys that are not locked yet; return the newest committed value of each key.

        Raises:
            Aborted: the transaction cannot commit any more.
        """
        new = [key for key in dict.fromkeys(keys) if key not in self.values]
        if new:
            # Lock the primary before any lock refers to it, as client-go does.
            if self._primary is None:
                await self._acquire(new[:1], new[0])
                self._primary = new[0]
                self._schedule_heartbeat()
                new = new[1:]
            if new:
                await self._acquire(new, self._primary)
        return {key: self.values[key] for key in keys}

    async def release(self) -> None:
        """Release all locks. Raises UnavailableBeforeCommit if that takes too long; they then expire."""
        self.stop_heartbeat()
        connection = self._connection
        ts = self.for_update_ts
        if self._requested:
            await connection.send_by_region(
                list(self._requested),
                lambda share: wire.PessimisticRollback(tuple(share), self._start_ts, ts),
                Budget(connection.loop, connection.stream, ROLLBACK_NS),
            )

    def stop_heartbeat(self) -> None:
        """Stop extending the locks, because the transaction ends."""
        if self._heartbeat is not None:
            self._heartbeat.cancel()
            self._heartbeat = None

    def _ttl_ms(self) -> int:
        """Return the TTL of a lock taken or renewed now. It counts from the transaction's start_ts."""
        return self._lifetime_ms() + (self._connection.loop.now() - self._began) // MILLISECOND

    def _lifetime_ms(self) -> int:
        """Return how long a lock lives that is not renewed."""
        return PESSIMISTIC_TTL_MS

    async def _acquire(self, keys: list[bytes], primary: bytes) -> None:
        connection = self._connection
        budget = connection.budget()
        self._requested.update(dict.fromkeys(keys))

        def request(share: list[bytes]) -> wire.PessimisticLock:
            return wire.PessimisticLock(tuple(share), primary, self._start_ts, self.for_update_ts, self._ttl_ms())

        try:
            while keys:
                self.for_update_ts = await connection.pd.timestamp(budget)
                keys = await self._take(await connection.send_by_region(keys, request, budget), budget)
        finally:
            connection.deadlocks.forget(self._start_ts)

    async def _take(self, answers: list[tuple[list[bytes], Any]], budget: Budget) -> list[bytes]:
        """Record the locks that were granted, wait for those that others hold, and return the keys to request again."""
        again: list[bytes] = []
        locks: list[wire.Locked] = []
        for share, answer in answers:
            require_value(answer)
            if isinstance(answer, wire.PairsResult):
                found = dict(answer.pairs)
                self.values.update({key: found.get(key) for key in share})
                self.read_at.update(dict.fromkeys(share, self.for_update_ts))
            elif isinstance(answer, wire.Locked):
                locks.append(answer)
                again += share
            elif isinstance(answer, wire.WriteConflictAnswer):
                again += share
            elif isinstance(answer, wire.AlreadyRolledBack):
                raise RolledBack(f"another client rolled back the transaction of {self._start_ts} at {answer.key!r}")
            else:
                raise Aborted(f"the server refused the lock: {answer}")
        if locks:
            if not self._connection.deadlocks.wait(self._start_ts, [lock.start_ts for lock in locks]):
                raise Aborted(f"deadlock, found while waiting for the transaction of {locks[0].start_ts}")
            await resolve_locks(self._connection, locks, budget, LOCK_ON_LOCK)
        return again

    def _schedule_heartbeat(self) -> None:
        self._heartbeat = self._connection.loop.after(self._lifetime_ms() * MILLISECOND // 2, self._send_heartbeat)

    def _send_heartbeat(self) -> None:
        """Extend the TTL of the primary lock. If the lock is gone, the prewrite will fail."""
        if self._connection.closed:
            return
        assert self._primary is not None
        command = wire.TxnHeartBeat(self._primary, self._start_ts, self._ttl_ms())
        self._connection.in_background(self._connection.send, self._primary, command, self._connection.budget())
        self._schedule_heartbeat()
