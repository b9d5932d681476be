"""The requests of the probes, on the simulated cluster.

Commands travel through the network. What a real server reveals on its status port is read from its memory.
"""

import zlib
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.stalls import Answer, MetLock, Route, SafeTs
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client_locks import COMMIT_TTL_MS, try_to_resolve
from quorumquake.cluster.sim.client_rpc import RPC_TIMEOUT_NS, Budget, ClusterConnection, Rpc
from quorumquake.cluster.sim.network import RpcError, SimNetwork
from quorumquake.cluster.sim.pd import PdMember
from quorumquake.cluster.sim.peer import Peer
from quorumquake.cluster.sim.raft import Raft
from quorumquake.cluster.sim.tikv import TikvServer
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.records.stalls.probes import LockState, ReplicaRecords, ReplicaState

_SILENT: Final = "it does not answer"
_OF_NO_REGION: Final = wire.StoreRequest(wire.RegionContext(0, wire.RegionEpoch(0, 0)), wire.Get(b"", 0))
_LIMIT_S: Final = RPC_TIMEOUT_NS / SECOND


class SimProbes:
    """Implements ``cluster.api.stalls.Probes``, which describes the methods."""

    def __init__(self, network: SimNetwork, pd: Sequence[PdMember], tikv: Sequence[TikvServer]) -> None:
        self._network = network
        self._pd = {member.name: member for member in pd}
        self._tikv = {server.name: server for server in tikv}
        if network.zones:
            network.zone_of |= dict.fromkeys(("prober", "resolver"), network.zones.clients)
        self._rpc = Rpc("prober", network)
        self._resolver = ClusterConnection("resolver", network, list(self._pd))

    async def members(self) -> list[str]:
        """Return the members of PD."""
        return list(self._pd)

    async def routes(self, member: str) -> list[Route] | str:
        """Ask a member for one region after another."""
        routes: list[Route] = []
        while not routes or routes[-1].end:
            found = await self._rpc.call(member, wire.GetRegion(routes[-1].end if routes else b""), RPC_TIMEOUT_NS)
            if not isinstance(found, wire.RegionInfo) or (region := found.region) is None:
                return str(found)
            peers = dict.fromkeys(region.peers, 0)
            leader = found.leader or ""
            routes.append(Route(region.id, region.start, region.end, _epoch(region), leader, peers, (region.peers,)))
        return routes

    async def ping(self, node: str, limit_s: float) -> bool:
        """Return whether a server answers at all."""
        request = wire.GetRegion(b"") if node in self._pd else _OF_NO_REGION
        return not isinstance(await self._rpc.call(node, request, round(limit_s * SECOND)), RpcError)

    async def timestamp(self, member: str, limit_s: float) -> Answer:
        """Ask a member for a timestamp."""
        found = await self._rpc.call(member, wire.GetTimestamps(1), round(limit_s * SECOND))
        return Answer("served", ts=found.last) if isinstance(found, wire.Timestamps) else _answer(found)

    async def wall_ms(self, member: str) -> int | None:
        """Return the time of a member's clock."""
        return self._pd[member].wall() // MILLISECOND

    async def member_state(self, member: str) -> ReplicaState | str:
        """Return the state of a member."""
        return state_of(self._pd[member].raft) if await self.ping(member, _LIMIT_S) else _SILENT

    async def write(self, route: Route, store: str, key: bytes, ts: int, limit_s: float) -> Answer:
        """Read a key, and commit a lock of it in one phase."""
        early = wire.EarlyCommit(ts + 1, 2**63, one_phase=True)
        prewrite = wire.Prewrite((wire.Mutation("lock", key),), key, ts, COMMIT_TTL_MS, early=early)
        return await self._send(route, store, limit_s, wire.Get(key, ts), prewrite)

    async def read(self, route: Route, store: str, key: bytes, ts: int, limit_s: float) -> Answer:
        """Send a follower read."""
        request = wire.StoreRequest(_context(route), wire.Get(key, ts), "follower")
        return _answer(await self._rpc.call(store, request, round(limit_s * SECOND)))

    async def lock(self, route: Route, store: str, key: bytes, ts: int, limit_s: float) -> Answer:
        """Read, lock and release a key."""
        lock = wire.PessimisticLock((key,), key, ts, ts, COMMIT_TTL_MS)
        return await self._send(
            route, store, limit_s, wire.Get(key, ts), lock, wire.PessimisticRollback((key,), ts, ts)
        )

    async def oldest_lock(self, route: Route, store: str, max_ts: int) -> Answer:
        """Scan the locks of a region."""
        return await self._send(route, store, _LIMIT_S, wire.ScanLocks(route.start, max_ts))

    async def resolve(self, lock: MetLock) -> LockState:
        """Resolve a lock as a client does."""
        connection = self._resolver
        budget = Budget(connection.loop, connection.stream, RPC_TIMEOUT_NS)
        locked = msgspec.msgpack.decode(lock.details, type=wire.Locked)
        try:
            alive_ms = await try_to_resolve(connection, locked, await connection.pd.timestamp(budget), budget)
        except StoreError:
            return "undecided"
        return "alive" if alive_ms else "resolved"

    async def resolved_ts(self, route: Route, store: str) -> Answer:
        """Return a region's resolved timestamp. A simulated leader advances it only after the first demand."""
        peer = await self._peer(route, store)
        if isinstance(peer, Answer):
            return peer
        self._tikv[store].resolver.request(peer)
        return Answer("served", ts=peer.replica_reads.resolved.newest)

    async def safe_ts(self, route: Route, store: str) -> SafeTs | Answer:
        """Return the newest resolved timestamp that a replica has heard of."""
        answer = await self.resolved_ts(route, store)
        return SafeTs(answer.ts) if answer.outcome == "served" else answer

    async def replica(self, route: Route, store: str) -> ReplicaState | Answer:
        """Return the state of a replica."""
        peer = await self._peer(route, store)
        if isinstance(peer, Answer):
            return peer
        target = peer.machine.merging.target.id if peer.machine.merging else 0
        return msgspec.structs.replace(state_of(peer.raft), epoch=_epoch(peer.region), merges_into=target)

    async def cancel_orders(self) -> None:
        """Do nothing: the simulated PD keeps no orders."""

    async def transfer_leader(self, route: Route, store: str) -> bool:
        """Ask the leader to hand the region over."""
        order = wire.TransferLeader(route.id, store)
        return bool(route.leader) and isinstance(await self._rpc.call(route.leader, order, RPC_TIMEOUT_NS), wire.Done)

    async def safe_point(self) -> int | None:
        """Return the timestamp up to which garbage collection or the pruner may have removed records."""
        return max(self._network.pruned_ts, *(member.safe_point for member in self._pd.values()))

    async def records(self, route: Route, store: str, above_ts: int, limit_s: float) -> ReplicaRecords | str:
        """Return the records of a replica."""
        del limit_s
        peer = await self._peer(route, store)
        if isinstance(peer, Answer) or _epoch(peer.region) != route.epoch:
            return "the store has no replica with this epoch"
        data = peer.machine.data
        keys = {}
        for key in sorted(data.write.keys() | data.lock.keys()):
            writes = [write for write in data.write.get(key, ()) if write.commit_ts > above_ts]
            if writes or key in data.lock:
                values = [data.default.get((key, write.start_ts)) for write in writes]
                digest = zlib.crc32(msgspec.msgpack.encode([writes, values, data.lock.get(key)]))
                keys[repr(key)[2:-1]] = f"{len(writes)} writes, {int(key in data.lock)} locks, digest {digest:08x}"
        return ReplicaRecords((peer.raft.applied_index, peer.raft.applied_index), keys)

    async def _peer(self, route: Route, store: str) -> Peer | Answer:
        if not await self.ping(store, _LIMIT_S):
            return Answer("unreachable", _SILENT)
        return self._tikv[store].peer(route.id) or Answer("not-leader", "the store has no such replica")

    async def _send(self, route: Route, store: str, limit_s: float, *commands: wire.Command) -> Answer:
        """Send one command after another, until one fails."""
        context = _context(route)
        for command in commands:
            answer = _answer(await self._rpc.call(store, wire.StoreRequest(context, command), round(limit_s * SECOND)))
            if answer.outcome != "served":
                return answer
        return Answer("served")


def _context(route: Route) -> wire.RegionContext:
    return wire.RegionContext(route.id, wire.RegionEpoch(version=route.epoch[0], conf_ver=route.epoch[1]))


def _answer(found: Any) -> Answer:
    if isinstance(found, wire.Locks) and found.locks:
        found = min(found.locks, key=lambda lock: lock.start_ts)
    match found:
        case RpcError(why):
            return Answer("timeout" if why == "timeout" else "unreachable", why)
        case wire.NotLeader() | wire.PdNotLeader() | wire.RegionNotFound():
            return Answer("not-leader", str(found), getattr(found, "leader", None) or "")
        case wire.EpochNotMatch() | wire.KeyNotInRegion():
            return Answer("stale-route", type(found).__name__)
        case wire.Locked():
            lock = MetLock(found.start_ts, msgspec.msgpack.encode(found))
            return Answer("locked", f"locked by transaction {found.start_ts}", lock=lock)
    return Answer("refused", str(found)) if isinstance(found, wire.RegionError) else Answer("served")


def _epoch(region: wire.Region | None) -> tuple[int, int]:
    return (region.epoch.version, region.epoch.conf_ver) if region else (0, 0)


def state_of(raft: Raft) -> ReplicaState:
    """Return the state that a member of a Raft group would report."""
    role = "leader" if raft.is_leader else "follower"
    return ReplicaState(
        role, raft.term, raft.leader or "", raft.log.last_index, raft.commit, raft.applied_index, (0, 0)
    )
