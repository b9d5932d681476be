"""Planted bugs of reads: locks that they ignore, and replicas that are behind."""

from collections.abc import Awaitable, Callable
from typing import Any, Final
from weakref import WeakKeyDictionary

from quorumquake.cluster.api import ReadFrom
from quorumquake.cluster.sim import percolator, wire
from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.bugs.raft import AGAINST_TIME
from quorumquake.cluster.sim.client import SimStore
from quorumquake.cluster.sim.mvcc import Lock, Mvcc
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.percolator import Evaluation
from quorumquake.cluster.sim.replica_reads import ReplicaReads, ResolvedTs
from quorumquake.cluster.sim.snapshot import SimSnapshot

# A read misses a version that was committed before its timestamp. If its transaction then writes the key, that version
# is lost: the prewrite finds no conflict, because the version is older than start_ts.
MISSED_VERSION: Final = ("stale-read", "lost-update")

READ_SKIPS_LOCK: Final = Bug(
    "read-skips-lock",
    "A read ignores a lock whose transaction may already be committed.",
    "tikv#9069 (a batch get drops locked keys)",
    expects=("wrong-total",),
)


@READ_SKIPS_LOCK.replaces(percolator, "blocks")
def _never_block(right: Callable[..., bool], lock: Lock, ts: int) -> bool:
    return False


ASYNC_LOCK_SKIPPED: Final = Bug(
    "async-lock-skipped",
    "A read of one key ignores the lock of a committed async commit.",
    "tikv#8589 (async commit is not linearizable)",
    expects=MISSED_VERSION,
    workload="append",
    options={"locks": "mixed", "commit": "async"},
)


@ASYNC_LOCK_SKIPPED.replaces(percolator.EVALUATE, wire.Get)
def _get_past_async_locks(right: Callable[..., Evaluation], mvcc: Mvcc, command: wire.Get) -> Evaluation:
    lock = mvcc.lock.get(command.key)
    if lock is not None and lock.min_commit_ts:
        return Evaluation(wire.GetResult(mvcc.value(command.key, command.ts)))
    return right(mvcc, command)


OLD_READ_INDEX: Final = Bug(
    "old-read-index",
    "A new leader answers followers with a read index from its disk, which is too old.",
    "tikv#9208, tikv#9351 (a stale read index after a leader transfer)",
    expects=MISSED_VERSION,
    needs=("schedule",),
    workload="append",
    options={"locks": "mixed", "commit": "one-phase", "read_from": "follower"},
)
_FIRST_TERM: Final = 6  # of a region's first leader


@OLD_READ_INDEX.replaces(ReplicaReads, "_read_index")
def _last_entry_on_disk(right: Callable[..., int], reads: ReplicaReads) -> int:
    """Return too low a read index on a new leader: its last flushed entry, until it flushes one of its own term."""
    peer = reads._peer
    leadership = peer.raft.leadership
    flushed = peer.machine.flushed()
    if leadership is not None and leadership.term > _FIRST_TERM and flushed < leadership.first_index:
        return flushed
    return right(reads)


READ_INDEX_SKIPS_LOCKS: Final = Bug(
    "read-index-skips-locks",
    "The leader checks no memory locks for a read that a follower serves.",
    "tikv#12109 (memory locks are not checked if a read index is redirected)",
    expects=MISSED_VERSION,
    workload="append",
    options={"locks": "mixed", "commit": "async", "read_from": "follower"},
)


@READ_INDEX_SKIPS_LOCKS.replaces(ReplicaReads, "_memory_lock")
def _check_no_memory_lock(right: Callable[..., Any], reads: ReplicaReads, command: wire.ReadCommand) -> None:
    return None


READ_INDEX_KEEPS_MAX_TS: Final = Bug(
    "read-index-keeps-max-ts",
    "The leader checks its memory locks for a follower read, but may still choose a commit_ts below the read.",
    "tikv#16892 (a read index fails to advance max_ts while a lock is being written)",
    expects=MISSED_VERSION,
    workload="append",
    options={"locks": "mixed", "commit": "async", "read_from": "follower"},
)


@READ_INDEX_KEEPS_MAX_TS.replaces(ReplicaReads, "_memory_lock")
def _keep_max_ts(right: Callable[..., Any], reads: ReplicaReads, command: wire.ReadCommand) -> wire.Locked | None:
    concurrency = reads._server.concurrency
    before = concurrency.max_ts
    lock = right(reads, command)
    concurrency.max_ts = before
    return lock


SHARED_READ_INDEX: Final = Bug(
    "shared-read-index",
    "A follower that waits for a read index uses it for later reads too, although the leader does not know of them.",
    "tikv#10347, tikv#17018 (a read is served at the read index of another one)",
    expects=("wrong-total", *MISSED_VERSION),
    needs=("network",),
    options={"commit": "async", "read_from": "follower"},
)
_waiting: Final[WeakKeyDictionary[ReplicaReads, list[tuple[wire.StoreRequest, Reply]]]] = WeakKeyDictionary()


@SHARED_READ_INDEX.replaces(ReplicaReads, "_ask_leader")
def _ask_for_the_first_read(
    right: Callable[..., None], reads: ReplicaReads, leader: str, request: wire.StoreRequest, reply: Reply
) -> None:
    waiting = _waiting.setdefault(reads, [])
    waiting.append((request, reply))
    if len(waiting) == 1:
        right(reads, leader, request, reply)


@SHARED_READ_INDEX.replaces(ReplicaReads, "_received_index")
def _serve_all_reads(
    right: Callable[..., None], reads: ReplicaReads, request: wire.StoreRequest, reply: Reply, answer: Any
) -> None:
    for waiting in _waiting.pop(reads):
        right(reads, *waiting, answer)


@SHARED_READ_INDEX.replaces(ReplicaReads, "lose_memory")
def _forget_the_reads(right: Callable[..., None], reads: ReplicaReads) -> None:
    _waiting.pop(reads, None)
    right(reads)


FUTURE_TIMESTAMP: Final = Bug(
    "future-timestamp",
    "Clients read at a time that PD has not reached, so that the servers choose a commit_ts above later reads.",
    "tidb#56809, tikv#17916 (reads at a future timestamp break linearizability)",
    expects=AGAINST_TIME,
    workload="append",
    options={"commit": "one-phase", "read_from": "mixed"},
)


@FUTURE_TIMESTAMP.replaces(SimStore, "snapshot")
async def _snapshot_of_the_future(
    right: Callable[..., Awaitable[SimSnapshot]], store: SimStore, ts: int, read_from: ReadFrom = "leader"
) -> SimSnapshot:
    """Move the timestamp of a stale read one second into the future. The replicas refuse it, but not the leader."""
    if read_from == "stale":
        ts = await store.current_timestamp() + wire.compose_ts(1000, 0)
    return await right(store, ts, read_from)


_INCONSISTENT: Final = ("stale-read", "G-single", "G-nonadjacent")  # stale reads are bound by no real time

SAFE_TS_BEFORE_DATA: Final = Bug(
    "safe-ts-before-data",
    "A replica uses a new resolved timestamp before it has applied the data up to there.",
    "tikv#10095 (a follower serves stale reads before it has enough data)",
    expects=_INCONSISTENT,
    workload="append",
    options={"read_from": "stale", "staleness": "200ms"},
)


@SAFE_TS_BEFORE_DATA.replaces(ResolvedTs, "reached")
def _use_every_known_timestamp(
    right: Callable[..., bool], resolved: ResolvedTs, ts: int, version: int, applied: int
) -> bool:
    return right(resolved, ts, version, 2**63)
