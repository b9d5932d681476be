"""Planted bugs of the client: commits that it repeats or reports wrongly, and locks that it does not resolve."""

from collections.abc import Awaitable, Callable
from typing import Any, Final

from quorumquake.cluster.api.errors import Aborted, UnavailableBeforeCommit, Undetermined
from quorumquake.cluster.sim import client_locks, wire
from quorumquake.cluster.sim.bugs import circumstances
from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.client_rpc import Budget
from quorumquake.cluster.sim.commit import Committer
from quorumquake.harness.core.time import SECOND

COMMIT_REPEATED: Final = Bug(
    "commit-repeated",
    "If PD does not answer at the commit, the client writes the same values again in a new transaction.",
    "tidb#10076 (an automatic retry after the loss of PD loses updates)",
    expects=("lost-update",),
    needs=("network",),
    options={"locks": "optimistic"},
)
_PD_PATIENCE_NS: Final = SECOND


@COMMIT_REPEATED.replaces(Committer, "run")
async def _begin_again_without_pd(
    right: Callable[[Committer], Awaitable[int | None]], committer: Committer
) -> int | None:
    """Commit an optimistic transaction with a new start_ts if PD does not answer in time.

    The values were read at the old start_ts, so the writes overwrite what was committed in between.
    """
    connection = committer._connection
    if not committer._for_update_ts:
        try:
            await connection.pd.timestamp(Budget(connection.loop, connection.stream, _PD_PATIENCE_NS))
        except UnavailableBeforeCommit:
            committer._start_ts = await connection.pd.timestamp(connection.budget())
            committer._began = connection.loop.now()
    return await right(committer)


COMMIT_REPORTED_FAILED: Final = Bug(
    "commit-reported-failed",
    "The client reports a commit without an answer as failed, and rolls the transaction back.",
    "client-go#2062, tidb#21355 (another error masks the unknown outcome)",
    # The rollback removes locks in other regions than that of the primary key, which is committed.
    expects=("G1a", "wrong-total"),
)


COMMIT_REPORTED_FAILED.replaces(Committer, "_commit_primary")(circumstances.lose_commit_answer)


@COMMIT_REPORTED_FAILED.replaces(Committer, "_commit_primary")
async def _fail_without_answer(
    right: Callable[..., Awaitable[list[bytes]]], committer: Committer, commit_ts: int, budget: Budget
) -> list[bytes]:
    try:
        return await right(committer, commit_ts, budget)
    except Undetermined as error:
        raise Aborted(str(error)) from error


ASYNC_LOCKS_STAY: Final = Bug(
    "async-locks-stay",
    "The client does not resolve the locks of an async commit whose client has died.",
    "client-rust#528 (expired locks of async commits are never resolved)",
    expects=("slow-recovery",),
    needs=("kill",),
    workload="recovery",
    options={"commit": "async"},
)
ASYNC_LOCKS_STAY.replaces(Committer, "_commit_secondaries")(circumstances.die_after_commit)


@ASYNC_LOCKS_STAY.replaces(client_locks, "_finish_async_commit")
async def _wait_for_the_dead(right: Callable[..., Any], _: Any, lock: wire.Locked, *about: Any) -> wire.TxnStatus:
    """Report the lock's transaction as alive for another second, without asking its primary key."""
    _, now, _ = about
    return wire.TxnStatus(ttl_ms=wire.physical_ms(now) - wire.physical_ms(lock.start_ts) + 1000)
