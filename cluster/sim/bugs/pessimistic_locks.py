"""Planted bugs of pessimistic locks: locks that are granted too easily, and keys that are not locked."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.sim import client_locks, percolator, wire
from quorumquake.cluster.sim.bugs import circumstances
from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.client import SimTxn
from quorumquake.cluster.sim.client_locks import PessimisticLocks
from quorumquake.cluster.sim.commit import Committer
from quorumquake.cluster.sim.mvcc import LOCK, Change, Lock, Mvcc

LOCKED_DESPITE_CONFLICT: Final = Bug(
    "locked-despite-conflict",
    "A transaction gets a lock although the key was written after its timestamp, and keeps the old value.",
    "tikv#14311 (locking with conflict loses updates)",
    expects=("lost-update",),
    options={"locks": "pessimistic"},
)


def _lock_despite_commit(
    right: Callable[..., Any],
    mvcc: Mvcc,
    changes: list[Change],
    command: wire.PessimisticLock,
    key: bytes,
    *,
    own: bool,
) -> Any:
    """Grant a lock despite a conflict: with the transaction's ``own`` commit, or else with that of another one."""
    error = right(mvcc, changes, command, key)
    if type(error) is not wire.WriteConflictAnswer or (error.conflict_start_ts == command.start_ts) != own:
        return error
    lock = Lock("pessimistic", command.primary, command.start_ts, command.ttl_ms, error.conflict_commit_ts)
    changes.append((LOCK, key, lock))
    return None


LOCKED_DESPITE_CONFLICT.replaces(percolator, "_lock_key")(partial(_lock_despite_commit, own=False))

LOCKED_AFTER_COMMIT: Final = Bug(
    "locked-after-commit",
    "A late request locks the primary key again, although the transaction is committed.",
    "tidb#43540 (a stale request for a fair lock breaks atomicity)",
    # Once that lock expires, the transaction counts as rolled back, and so do its other keys.
    expects=("wrong-total",),
    options={"locks": "pessimistic"},
)


LOCKED_AFTER_COMMIT.replaces(Committer, "_commit_secondaries")(circumstances.lock_late)
LOCKED_AFTER_COMMIT.replaces(percolator, "_lock_key")(partial(_lock_despite_commit, own=True))

OLD_PRIMARY_ASKED: Final = Bug(
    "old-primary-asked",
    "A server decides about a transaction by the lock of a key that is no longer its primary.",
    "tidb#42937 (a transaction that has changed its primary key loses its atomicity)",
    # That key is rolled back, and the transaction commits the others.
    expects=("wrong-total",),
    options={"locks": "pessimistic"},
)
OLD_PRIMARY_ASKED.replaces(SimTxn, "commit")(circumstances.switch_primary)
OLD_PRIMARY_ASKED.replaces(PessimisticLocks, "_lifetime_ms")(circumstances.shorten_locks)
OLD_PRIMARY_ASKED.replaces(Committer, "_commit_primary")(circumstances.stall_before_commit)
OLD_PRIMARY_ASKED.replaces(client_locks, "_txn_status")(circumstances.check_late)


@OLD_PRIMARY_ASKED.replaces(percolator, "_is_primary")
def _do_not_check(right: Callable[..., bool], lock: Lock, key: bytes) -> bool:
    return True


ABSENT_KEY_UNLOCKED: Final = Bug(
    "absent-key-unlocked",
    "A pessimistic transaction does not lock keys that do not exist yet.",
    "tidb#10444 (SELECT FOR UPDATE does not lock absent rows)",
    # Two transactions find the key absent, and both create it. In lists, this lost update shows as incompatible orders.
    expects=("lost-update", "incompatible-order"),
    workload="append",
    options={"locks": "pessimistic"},
)


@ABSENT_KEY_UNLOCKED.replaces(percolator, "_lock_key")
def _lock_only_existing_keys(
    right: Callable[..., Any], mvcc: Mvcc, changes: list[Change], command: wire.PessimisticLock, key: bytes
) -> Any:
    before = len(changes)
    error = right(mvcc, changes, command, key)
    if mvcc.value(key, command.for_update_ts) is None:
        del changes[before:]
    return error


@ABSENT_KEY_UNLOCKED.replaces(percolator, "_prewrite_key")
def _expect_no_lock_on_absent_keys(
    right: Callable[..., Any], mvcc: Mvcc, changes: list[Change], command: wire.Prewrite, mutation: wire.Mutation
) -> Any:
    error = right(mvcc, changes, command, mutation)
    if type(error) is not wire.PessimisticLockNotFound:
        return error
    if mutation.kind == "lock":  # the transaction has only read the key, and does not look for newer writes
        command = replace(command, for_update_ts=2**63)
    return right(mvcc, changes, command, replace(mutation, pessimistic=False))
