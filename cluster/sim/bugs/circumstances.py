"""Bad luck that some planted bugs need: answers that are lost, and clients that die, at exactly the wrong moment.

Faults cause this too, but rarely. So these bugs cause it themselves, in a few transactions of each client. A sound
cluster survives it: ``tests/cluster/sim/test_bugs.py`` plants the bad luck without the bugs.
"""

from collections.abc import Awaitable, Callable
from typing import Final

from quorumquake.cluster.api.errors import Undetermined
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client import SimTxn
from quorumquake.cluster.sim.client_locks import COMMIT_TTL_MS, PessimisticLocks
from quorumquake.cluster.sim.client_rpc import Budget, ClusterConnection
from quorumquake.cluster.sim.commit import SAFE_WINDOW_MS, Committer
from quorumquake.harness.core.time import MILLISECOND, SECOND

Prewrite = Callable[[Committer, list[bytes], Budget], Awaitable[None]]
CommitPrimary = Callable[[Committer, int, Budget], Awaitable[list[bytes]]]
CommitSecondaries = Callable[[Committer, list[bytes], int], Awaitable[None]]

_RARE: Final = (1, 16)
_OFTEN: Final = (1, 2)
_STATEMENT_NS: Final = 100 * MILLISECOND


def shorten_locks(right: Callable[[PessimisticLocks], int], locks: PessimisticLocks) -> int:
    """Shorten the lifetime of pessimistic locks, because an operation ends before the usual one has passed."""
    return COMMIT_TTL_MS


async def _let_locks_expire(committer: Committer) -> None:
    loop = committer._connection.loop
    await loop.sleep_until(loop.now() + COMMIT_TTL_MS * MILLISECOND + SECOND)


async def lose_prewrite_answers(right: Prewrite, committer: Committer, keys: list[bytes], budget: Budget) -> None:
    """Prewrite the keys by the original method ``right``; now and then twice, as if the first answers were lost.

    In between the locks expire, so that others can decide about the transaction.
    """
    if committer._connection.stream.chance(*_RARE):
        state = committer._mode, committer._lowest_ts
        await right(committer, keys, budget)
        await _let_locks_expire(committer)
        committer._mode, committer._lowest_ts = state
        committer._early_ts = 0
        budget.unanswered = True
    await right(committer, keys, budget)


async def lose_fallback(right: Prewrite, committer: Committer, keys: list[bytes], budget: Budget) -> None:
    """Prewrite the keys; now and then, lose the answer that an async commit fell back to two phases, and retry."""
    if committer._mode == "async" and committer._connection.stream.chance(*_RARE):
        state = committer._began, committer._lowest_ts
        committer._began += 2 * SAFE_WINDOW_MS * MILLISECOND  # so the highest commit_ts is in the past
        await right(committer, keys, budget)
        committer._began, committer._lowest_ts = state
        committer._mode = "async"
        budget.unanswered = True
    await right(committer, keys, budget)


async def delay_secondaries(right: Prewrite, committer: Committer, keys: list[bytes], budget: Budget) -> None:
    """Prewrite the keys by the original method ``right``, now and then with a pause after the first key.

    The pause lets that key's lock expire.
    """
    if len(keys) > 1 and committer._connection.stream.chance(*_RARE):
        await right(committer, keys[:1], budget)
        await _let_locks_expire(committer)
        keys = keys[1:]
    await right(committer, keys, budget)


async def lock_primary_again(right: Prewrite, committer: Committer, keys: list[bytes], budget: Budget) -> None:
    """Prewrite the keys; now and then, let the primary key's pessimistic lock expire, relock and prewrite it last."""
    connection = committer._connection
    if len(keys) > 1 and committer._for_update_ts and connection.stream.chance(*_RARE):
        await right(committer, keys[1:], budget)
        await _let_locks_expire(committer)
        keys = keys[:1]
        now = await connection.pd.timestamp(budget)
        start_ts = committer._start_ts
        request = wire.PessimisticLock((keys[0],), keys[0], start_ts, now, 2 * COMMIT_TTL_MS)
        await connection.send(keys[0], request, budget)
    await right(committer, keys, budget)


async def stop_heartbeat(right: Callable[[SimTxn], Awaitable[int | None]], txn: SimTxn) -> int | None:
    """Stop extending the pessimistic locks, so that they can expire; then commit and return the commit_ts."""
    if txn._locks is not None:
        txn._locks.stop_heartbeat()
    return await right(txn)


async def switch_primary(right: Callable[[SimTxn], Awaitable[int | None]], txn: SimTxn) -> int | None:
    """Make the last locked key the primary, as after a retried statement; then commit and return the commit_ts."""
    locks = txn._locks
    if locks is not None and locks.values:
        primary = next(reversed(locks.values))
        await locks._acquire([primary], primary)
        locks.values = {primary: None} | locks.values
        locks._primary = primary
        await txn._connection.loop.sleep_until(txn._connection.loop.now() + _STATEMENT_NS)
    return await right(txn)


async def stall_before_commit(
    right: CommitPrimary, committer: Committer, commit_ts: int, budget: Budget
) -> list[bytes]:
    """Commit the primary key by the original method ``right``, and return the keys that remain to commit.

    A pessimistic transaction often stalls first, until all locks expire but the primary one, which a heartbeat extends.
    """
    if committer._for_update_ts and committer._connection.stream.chance(*_OFTEN):
        await _let_locks_expire(committer)
    return await right(committer, commit_ts, budget)


async def check_late(
    right: Callable[..., Awaitable[wire.TxnStatus]],
    connection: ClusterConnection,
    lock: wire.Locked,
    now: int,
    budget: Budget,
) -> wire.TxnStatus:
    """Return the status of the lock's transaction from the original function ``right``.

    If the lock is pessimistic, often wait first until it expires.
    """
    if lock.kind == "pessimistic" and connection.stream.chance(*_OFTEN):
        await connection.loop.sleep_until(connection.loop.now() + COMMIT_TTL_MS * MILLISECOND + SECOND // 2)
        now = await connection.pd.timestamp(budget)
    return await right(connection, lock, now, budget)


async def lose_commit_answer(right: CommitPrimary, committer: Committer, commit_ts: int, budget: Budget) -> list[bytes]:
    """Commit the primary key by the original method ``right``, and return the keys that remain to commit.

    Now and then raise Undetermined afterwards, as if the answer was lost.
    """
    left = await right(committer, commit_ts, budget)
    if committer._connection.stream.chance(*_RARE):
        raise Undetermined("no response to the commit of the primary key")
    return left


async def die_after_commit(right: CommitSecondaries, committer: Committer, keys: list[bytes], commit_ts: int) -> None:
    """Commit the secondary keys by the original method ``right``, but now and then do nothing.

    That leaves their locks behind, as a dead client does.
    """
    if not committer._connection.stream.chance(*_RARE):
        await right(committer, keys, commit_ts)


async def lock_late(right: CommitSecondaries, committer: Committer, keys: list[bytes], commit_ts: int) -> None:
    """Commit the secondary keys by the original method ``right``; now and then resend the first lock request instead.

    This imitates a pessimistic client that dies after its commit, while that copy is still on its way.
    """
    connection = committer._connection
    primary = committer._primary
    start_ts = committer._start_ts
    if committer._for_update_ts and connection.stream.chance(*_RARE):
        late = wire.PessimisticLock((primary,), primary, start_ts, start_ts, COMMIT_TTL_MS)
        await connection.send(primary, late, connection.budget())
    else:
        await right(committer, keys, commit_ts)
