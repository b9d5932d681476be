"""Planted bugs of regions: merges and splits."""

from collections.abc import Callable
from typing import Any, Final
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.bugs.reads import MISSED_VERSION
from quorumquake.cluster.sim.mvcc import Mvcc, MvccSnapshot
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.percolator import READS, evaluate
from quorumquake.cluster.sim.region_machine import RegionMachine, RegionSnapshot
from quorumquake.cluster.sim.replica_reads import ReplicaReads
from quorumquake.cluster.sim.tikv import TikvServer

LEASE_AFTER_MERGE: Final = Bug(
    "lease-after-merge",
    "The leader of a region still serves reads by its lease when the region has become a part of another one.",
    "tikv#8034 (a local read returns stale data during a merge)",
    expects=MISSED_VERSION,
    needs=("schedule",),
    workload="append",
)
_OldLease = tuple[int, int, Mvcc]  # incarnation of the server, end of the lease, data
_old_leases: Final[WeakKeyDictionary[TikvServer, dict[int, _OldLease]]] = WeakKeyDictionary()


@LEASE_AFTER_MERGE.replaces(TikvServer, "remove_peer")
def _keep_the_lease(right: Callable[..., None], server: TikvServer, region_id: int) -> None:
    peer = server.peer(region_id)
    if peer is not None and peer.raft.lease_valid():
        end = server.monotonic() + server.raft_config.lease_ns
        _old_leases.setdefault(server, {})[region_id] = (server.incarnation, end, peer.machine.data)
    right(server, region_id)


@LEASE_AFTER_MERGE.replaces(TikvServer, "handle")
def _read_by_the_old_lease(right: Callable[..., None], server: TikvServer, request: Any, reply: Reply) -> None:
    if isinstance(request, wire.StoreRequest) and isinstance(request.command, READS):
        incarnation, end, data = _old_leases.get(server, {}).get(request.context.region_id, (0, 0, Mvcc()))
        if incarnation == server.incarnation and server.monotonic() < end:
            reply(evaluate(data, request.command).answer)
            return
    right(server, request, reply)


READ_AFTER_SPLIT: Final = Bug(
    "read-after-split",
    "A follower does not check whether its region has changed while a read waited for the read index.",
    "tikv#1682 (a read index that is older than a split)",
    expects=("missing-account", *MISSED_VERSION),
    needs=("schedule",),
    workload="append",
    options={"read_from": "follower"},
)


@READ_AFTER_SPLIT.replaces(ReplicaReads, "_read")
def _read_whatever_is_left(
    right: Callable[..., None], reads: ReplicaReads, request: wire.StoreRequest, reply: Reply
) -> None:
    answer: Any = evaluate(reads._peer.machine.data, request.command).answer
    reply(wire.ReplicaAnswer("follower", answer))


CLEANED_AFTER_SNAPSHOT: Final = Bug(
    "cleaned-after-snapshot",
    "A server removes the old data of a replica only after it has loaded the new data from a snapshot.",
    "tikv#17258 (rows are missing after regions have moved)",
    expects=("missing-account", "wrong-total", *MISSED_VERSION),
    needs=("schedule",),
    options={"read_from": "follower"},
)


@CLEANED_AFTER_SNAPSHOT.replaces(RegionMachine, "restore")
def _remove_the_new_data_too(right: Callable[..., None], machine: RegionMachine, snapshot: RegionSnapshot) -> None:
    right(machine, replace(snapshot, data=MvccSnapshot({}, {}, {})))


READ_FROM_DESTROYED: Final = Bug(
    "read-from-destroyed",
    "A server still serves reads from a replica that it has destroyed, and whose data it has deleted.",
    "tikv#18570 (a local read after the peer was destroyed)",
    expects=("missing-account", *MISSED_VERSION),
    needs=("schedule",),
    workload="append",
    options={"read_from": "follower"},
)


@READ_FROM_DESTROYED.replaces(TikvServer, "handle")
def _read_the_deleted_data(right: Callable[..., None], server: TikvServer, request: Any, reply: Reply) -> None:
    follower_read = isinstance(request, wire.StoreRequest) and request.read_from == "follower"
    if follower_read and request.context.region_id in server.merges.removed:
        reply(wire.ReplicaAnswer("follower", evaluate(Mvcc(), request.command).answer))
    else:
        right(server, request, reply)
