"""Planted bugs of transactions: prewrite, commit, rollback, and the client's part in them."""

from collections.abc import Awaitable, Callable
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.sim import percolator, wire
from quorumquake.cluster.sim.bugs import circumstances
from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.client import SimTxn
from quorumquake.cluster.sim.client_locks import PessimisticLocks
from quorumquake.cluster.sim.client_rpc import Budget
from quorumquake.cluster.sim.commit import Committer
from quorumquake.cluster.sim.mvcc import LOCK, WRITE, Change, Lock, Mvcc, WriteRecord
from quorumquake.cluster.sim.percolator import Evaluation

SKIP_WRITE_CONFLICT: Final = Bug(
    "skip-write-conflict",
    "Prewrite does not check for writes newer than start_ts.",
    "tidb#10075 (an automatic retry loses updates)",
    expects=("lost-update",),
)


@SKIP_WRITE_CONFLICT.replaces(percolator, "_newer_write")
def _find_no_newer_write(right: Callable[..., Any], mvcc: Mvcc, command: wire.Prewrite, key: bytes) -> Any:
    return right(mvcc, command, key) if command.for_update_ts else None


DROP_SECONDARY: Final = Bug(
    "drop-secondary",
    "The client drops the mutations of one region, and commits the others.",
    "tikv-client 0.0.4 (a failed region lookup drops the region's mutations)",
    expects=("wrong-total",),
)


@DROP_SECONDARY.replaces(Committer, "_prewrite")
async def _prewrite_without_one_region(
    right: Callable[..., Awaitable[None]], committer: Committer, keys: list[bytes], budget: Budget
) -> None:
    """Now and then drop the writes to one region, not that of the primary key, from a commit.

    In tikv-client this needs a region or a PD without a leader.
    """
    connection = committer._connection
    shares = await connection.cache.group(committer._to_commit, budget)
    if len(shares) > 1 and connection.stream.chance(1, 32):
        lost = frozenset(shares[-1][1])
        committer._mutations = {key: mutation for key, mutation in committer._mutations.items() if key not in lost}
        committer._to_commit = [key for key in committer._to_commit if key not in lost]
        keys = list(committer._mutations)
    await right(committer, keys, budget)


ROLLBACK_IGNORED: Final = Bug(
    "rollback-ignored",
    "A repeated prewrite is accepted although the transaction was rolled back.",
    "tikv#921 (a prewrite after a rollback)",
    expects=("wrong-total",),
    needs=("partition",),
)


@ROLLBACK_IGNORED.replaces(percolator, "_prewrite_key")
def _prewrite_after_rollback(
    right: Callable[..., Any], mvcc: Mvcc, changes: list[Change], command: wire.Prewrite, mutation: wire.Mutation
) -> Any:
    """Accept a prewrite although its transaction was rolled back or has lost its pessimistic lock."""
    error = right(mvcc, changes, command, mutation)
    if type(error) in {wire.AlreadyRolledBack, wire.PessimisticLockNotFound}:
        unlocked = replace(mutation, pessimistic=False)
        return percolator._prewrite_new(mvcc, changes, command, unlocked, command.ttl_ms)
    return error


ROLLBACK_COLLAPSED: Final = Bug(
    "rollback-collapsed",
    "A new rollback record replaces the one before it, so a transaction that was rolled back can go on.",
    "tikv#7364 (a collapsed rollback record breaks atomicity)",
    # The transaction commits, although some of its keys stay rolled back.
    expects=("wrong-total",),
)
ROLLBACK_COLLAPSED.replaces(Committer, "_prewrite")(circumstances.lock_primary_again)
ROLLBACK_COLLAPSED.replaces(SimTxn, "commit")(circumstances.stop_heartbeat)
ROLLBACK_COLLAPSED.replaces(PessimisticLocks, "_lifetime_ms")(circumstances.shorten_locks)


@ROLLBACK_COLLAPSED.replaces(percolator, "_record_rollback")
def _replace_the_previous_one(
    right: Callable[..., None], mvcc: Mvcc, changes: list[Change], key: bytes, start_ts: int
) -> None:
    """Record a rollback, and overwrite the key's previous record with a meaningless one if that is a rollback too."""
    earlier = [record for record in mvcc.write.get(key, ()) if record.commit_ts < start_ts]
    if earlier and earlier[-1].kind == "rollback":
        changes.append((WRITE, key, WriteRecord(earlier[-1].commit_ts, "lock", 0)))
    right(mvcc, changes, key, start_ts)


CONFLICT_WITH_ITSELF: Final = Bug(
    "conflict-with-itself",
    "A repeated prewrite reports a write conflict, although its transaction is committed.",
    "tidb#34066, tikv#10468 (a write conflict is reported for a committed transaction)",
    expects=("G1a",),
    options={"locks": "optimistic", "commit": "async"},
)
CONFLICT_WITH_ITSELF.replaces(Committer, "_prewrite")(circumstances.lose_prewrite_answers)


@CONFLICT_WITH_ITSELF.replaces(percolator, "_prewrite_key")
def _ignore_own_commit(
    right: Callable[..., Any], mvcc: Mvcc, changes: list[Change], command: wire.Prewrite, mutation: wire.Mutation
) -> Any:
    """Answer a repeated prewrite of a committed transaction with a conflict, which may be with its own commit."""
    error = right(mvcc, changes, command, mutation)
    if type(error) is wire.Committed:
        return percolator._conflict(mvcc, command, mutation) or error
    return error


COMMITTED_TWICE: Final = Bug(
    "committed-twice",
    "A repeated prewrite locks a key again, although its transaction is committed.",
    "tidb#26359, tikv#11187, tikv#12615 (committed twice, at two commit timestamps)",
    # The second commit restores the old value above everything that was written since the first one.
    expects=("lost-update", "stale-read", "wrong-total"),
    options={"locks": "pessimistic", "commit": "async"},
)
COMMITTED_TWICE.replaces(Committer, "_prewrite")(circumstances.lose_prewrite_answers)
COMMITTED_TWICE.replaces(SimTxn, "commit")(circumstances.stop_heartbeat)
COMMITTED_TWICE.replaces(PessimisticLocks, "_lifetime_ms")(circumstances.shorten_locks)


@COMMITTED_TWICE.replaces(percolator, "_prewrite_key")
def _lock_after_commit(
    right: Callable[..., Any], mvcc: Mvcc, changes: list[Change], command: wire.Prewrite, mutation: wire.Mutation
) -> Any:
    """Let a repeated prewrite lock a key again after its transaction has committed.

    This treats the key like an entry of an index, which needs no pessimistic lock and is not checked for newer writes.
    """
    error = right(mvcc, changes, command, mutation)
    key = mutation.key
    if type(error) is not wire.Committed or key in mvcc.lock:
        return error
    kind = percolator._LOCK_KIND[mutation.kind]
    changes.append((LOCK, key, Lock(kind, command.primary, command.start_ts, command.ttl_ms, command.for_update_ts)))
    return None


SUCCESS_AFTER_ROLLBACK: Final = Bug(
    "success-after-rollback",
    "An async commit goes on after others have rolled it back, and reports success.",
    "tidb#33641 (an async commit returns success, although it is rolled back)",
    # Some of its keys are rolled back, the others are committed.
    expects=("wrong-total", "lost-update"),
    options={"locks": "pessimistic", "commit": "async"},
)
SUCCESS_AFTER_ROLLBACK.replaces(Committer, "_prewrite")(circumstances.delay_secondaries)
SUCCESS_AFTER_ROLLBACK.replaces(SimTxn, "commit")(circumstances.stop_heartbeat)
SUCCESS_AFTER_ROLLBACK.replaces(PessimisticLocks, "_lifetime_ms")(circumstances.shorten_locks)
SUCCESS_AFTER_ROLLBACK.replaces(percolator, "_prewrite_key")(_prewrite_after_rollback)


ROLLBACK_TAKEN_FOR_COMMIT: Final = Bug(
    "rollback-taken-for-commit",
    "A prewrite finds the record of its rollback, and answers that the transaction is committed.",
    "tikv#10552 (the type of the record is not checked)",
    # The client reports success, and the write is lost.
    expects=("lost-update", "incompatible-order"),
    workload="append",
    options={"locks": "optimistic", "commit": "async"},
)
ROLLBACK_TAKEN_FOR_COMMIT.replaces(Committer, "_prewrite")(circumstances.delay_secondaries)


@ROLLBACK_TAKEN_FOR_COMMIT.replaces(percolator, "_prewrite_key")
def _take_any_record_for_a_commit(
    right: Callable[..., Any], mvcc: Mvcc, changes: list[Change], command: wire.Prewrite, mutation: wire.Mutation
) -> Any:
    """Answer the prewrite of a rolled-back transaction with "committed".

    The commit_ts in the answer is the start_ts, as in the record of a rollback.
    """
    error = right(mvcc, changes, command, mutation)
    if type(error) is wire.AlreadyRolledBack:
        return wire.Committed(command.primary, command.start_ts, command.start_ts)
    return error


FALLBACK_FORGOTTEN: Final = Bug(
    "fallback-forgotten",
    "A repeated prewrite claims an async commit, although the first one left locks for two phases.",
    "tidb#23477 (a prewrite that falls back to two phases is not idempotent)",
    # The client reports success, but others roll the transaction back if they have to decide about it.
    expects=("wrong-total", "lost-update"),
    options={"locks": "optimistic", "commit": "async"},
)
FALLBACK_FORGOTTEN.replaces(Committer, "_prewrite")(circumstances.lose_fallback)
FALLBACK_FORGOTTEN.replaces(Committer, "_commit_secondaries")(circumstances.die_after_commit)


@FALLBACK_FORGOTTEN.replaces(percolator, "_commit_early")
def _claim_async_commit(
    right: Callable[..., Evaluation], mvcc: Mvcc, command: wire.Prewrite, early: wire.EarlyCommit, changes: list[Change]
) -> Evaluation:
    evaluation = right(mvcc, command, early, changes)
    if changes or early.one_phase or not early.lowest_ts:
        return evaluation
    return replace(evaluation, answer=wire.Prewritten(early.lowest_ts))
