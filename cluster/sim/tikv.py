"""A TiKV server: a process with a peer for each of its regions, one disk, and a connection to PD."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.concurrency import Concurrency
from quorumquake.cluster.sim.feed import Feeds
from quorumquake.cluster.sim.feed_messages import FeedRequest
from quorumquake.cluster.sim.merge import Merges
from quorumquake.cluster.sim.mvcc import Mvcc
from quorumquake.cluster.sim.network import RpcError, SimNetwork
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.peer import Peer
from quorumquake.cluster.sim.raft import RaftConfig, RaftNode
from quorumquake.cluster.sim.raft_messages import Message
from quorumquake.cluster.sim.region_machine import SplitEntry
from quorumquake.cluster.sim.replica_reads import Resolver
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.records.reach import ELECTIONS

_PD_TIMEOUT_NS: Final = SECOND
_PD_PAUSE_NS: Final = 100 * MILLISECOND
_REPORT_NS: Final = 2 * SECOND
_NO_REGION: Final = 0  # region ids begin at 1


class PdConnection:
    """Sends requests to the leader of PD: follows hints, or else tries one member after another."""

    def __init__(self, node: RaftNode, members: Sequence[str]) -> None:
        self._node = node
        self._members = tuple(members)
        self._at = 0

    def ask(self, request: wire.PdRequest, on_answer: Callable[[Any], object], tries: int) -> None:
        """Call ``on_answer`` with PD's answer, or with None after ``tries`` failed requests."""
        answered = partial(self._answered, request, on_answer, tries, self._at)
        self._node.network.call(self._node.name, self._members[self._at], request, answered, _PD_TIMEOUT_NS)

    def _answered(
        self, request: wire.PdRequest, on_answer: Callable[[Any], object], tries: int, asked: int, answer: Any
    ) -> None:
        if not isinstance(answer, RpcError | wire.PdNotLeader):
            on_answer(answer)
            return
        if asked == self._at:  # otherwise another request has already found a better member
            hint = answer.leader if isinstance(answer, wire.PdNotLeader) else None
            self._at = self._members.index(hint) if hint in self._members else (asked + 1) % len(self._members)
        if tries > 1:
            self._node.after(_PD_PAUSE_NS, self.ask, request, on_answer, tries - 1)
        else:
            on_answer(None)


class TikvServer(RaftNode):
    """One server. Call ``bootstrap`` before the first ``start``."""

    def __init__(self, name: str, network: SimNetwork, pd_members: Sequence[str], raft_config: RaftConfig) -> None:
        super().__init__(name, network)
        self.raft_config = raft_config
        self.merges = Merges(self)
        self._pd = PdConnection(self, pd_members)
        self._peers: dict[int, Peer] = {}
        self.concurrency = Concurrency()
        self.resolver = Resolver(self)
        self._feeds = Feeds(self)
        self._safe_point = 0  # the last one for which old versions were removed

    # State, for faults and tests.

    def leads(self, region_id: int) -> bool:
        """Return whether this server considers itself leader of the region."""
        peer = self._peers.get(region_id)
        return peer is not None and peer.raft.is_leader

    def has_all_replicas(self, region_id: int) -> bool:
        """Whether this server leads a region, and all other replicas follow it closely."""
        peer = self._peers.get(region_id)
        return peer is not None and peer.raft.leadership is not None and peer.raft.leadership.has_all_followers

    def term(self, region_id: int) -> int:
        """Return the Raft term of the region on this server, 0 if it has no peer."""
        peer = self._peers.get(region_id)
        return peer.raft.term if peer is not None else 0

    def regions(self) -> list[wire.Region]:
        """Return the regions whose data this server has, as applied here."""
        return [peer.region for peer in self._peers.values() if peer.region is not None]

    def region(self, region_id: int) -> wire.Region | None:
        """Return a region as applied here, or None."""
        peer = self._peers.get(region_id)
        return peer.region if peer is not None else None

    def peer(self, region_id: int) -> Peer | None:
        """Return this server's peer of a region."""
        return self._peers.get(region_id)

    def peers(self) -> list[Peer]:
        """Return all peers of this server."""
        return list(self._peers.values())

    # Starting and stopping.

    def bootstrap(self, regions: Sequence[wire.Region]) -> None:
        """Create the first regions, without data. The first server in ``peers`` will try to lead at once."""
        for region in regions:
            self._add_peer(region.id, region, Mvcc())

    def on_start(self) -> None:
        """Recover all peers from disk."""
        for peer in self._peers.values():
            region = peer.region
            is_first = region is not None and region.peers[0] == self.name
            peer.raft.start(campaign=is_first and peer.raft.log.fresh)
            if peer.machine.merging is not None:
                self.merges.prepared(peer)
        self.after(_REPORT_NS, self._report_all)

    def on_kill(self) -> None:
        """Simulate a crash: discard the state in memory, and the disk writes that were not synced."""
        self.disk.lose_unsynced()
        self.concurrency = Concurrency()
        self.resolver.lose_memory()
        self._feeds = Feeds(self)
        for peer in self._peers.values():
            peer.lose_memory()

    # Requests.

    def handle(self, request: Any, reply: Reply) -> None:
        """Serve a client's command, a request of an administrator or a subscriber, or a follower's read index."""
        if isinstance(request, wire.StoreRequest):
            peer = self._peers.get(request.context.region_id)
            if peer is None or peer.region is None:
                reply(wire.RegionNotFound(request.context.region_id))
            else:
                peer.execute(request, reply)
        elif isinstance(request, wire.ReadIndex | wire.TransferLeader):
            peer = self._peers.get(request.region_id)
            if peer is None:
                reply(wire.RegionNotFound(request.region_id))
            elif isinstance(request, wire.ReadIndex):
                peer.replica_reads.serve_read_index(request.command, reply)
            elif peer.raft.is_leader:
                peer.raft.transfer_leader(request.target)
                reply(wire.Done())
            else:
                reply(wire.NotLeader(request.region_id, peer.raft.leader))
        elif isinstance(request, wire.SplitRegion):
            self._split(request, reply)
        elif isinstance(request, wire.MergeRegion):
            self.merges.prepare(request, reply)
        elif isinstance(request, FeedRequest):
            self._feeds.handle(request, reply)
        else:
            raise TypeError(f"{self.name} does not serve {request!r}")

    # Splits.

    def _split(self, request: wire.SplitRegion, reply: Reply) -> None:
        holding = [
            peer for peer in self._peers.values() if peer.region is not None and peer.region.contains(request.key)
        ]
        peer = next((peer for peer in holding if peer.raft.is_leader), None)
        if peer is None:
            other = holding[0] if holding else None
            reply(wire.NotLeader(other.region_id, other.raft.leader) if other else wire.RegionNotFound(_NO_REGION))
            return
        region = peer.region
        assert region is not None
        if region.start == request.key:
            reply(wire.Done())
        elif peer.machine.merging is not None:
            reply(wire.ServerIsBusy("the region is merging"))
        else:
            got_id = partial(self._split_with_id, peer, region.epoch.version, request.key, reply)
            self._pd.ask(wire.AskSplit(region.id), got_id, tries=5)

    def _split_with_id(self, peer: Peer, version: int, key: bytes, reply: Reply, answer: Any) -> None:
        if isinstance(answer, wire.SplitId):
            peer.change(SplitEntry(version, key, answer.region_id), reply)
        else:
            reply(wire.ServerIsBusy("PD did not allocate an id for the new region"))

    def on_split(self, parent: Peer, right: wire.Region, data: Mvcc) -> None:
        """Create the peer of a region that ``parent`` has split off. The leader of the parent tries to lead it too.

        A message of the new region may have created the peer before, and it may have voted. A snapshot may even have
        given it data that is newer than this split, or the region may have merged with another one since.
        """
        if right.id in self.merges.removed:
            return
        parent.split_off.append(right.id)
        peer = self._peers.get(right.id)
        if peer is None:
            peer = self._add_peer(right.id, right, data)
            peer.raft.start()
        elif peer.region is None:
            peer.initialise(right, data)
        leadership = parent.raft.leadership
        if leadership is not None:
            leadership.broadcast_heartbeat()  # so that the followers apply the split soon
            peer.raft.election.campaign()
            self.report(parent)

    # Peers.

    def receive_raft(self, group: str, message: Message) -> None:
        """Deliver a Raft message. If this server has no peer of the region, create an empty one, as TiKV does."""
        region_id = int(group)
        peer = self._peers.get(region_id)
        if peer is None:
            if region_id in self.merges.removed:
                return
            peer = self._add_peer(region_id, None, Mvcc())
            peer.raft.start()
        peer.raft.receive(message)

    def _add_peer(self, region_id: int, region: wire.Region | None, data: Mvcc) -> Peer:
        peer = self._peers[region_id] = Peer(self, region_id, region, data)
        peer.raft.on_role_change = partial(self._role_changed, peer)
        return peer

    def _role_changed(self, peer: Peer) -> None:
        self.network.counts[ELECTIONS] += peer.raft.is_leader
        if peer.machine.observer is not None:
            peer.machine.observer.end("not-leader")
        self.report(peer)

    def remove_peer(self, region_id: int) -> None:
        """Remove the peer of a region that has become a part of another one."""
        peer = self._peers.pop(region_id, None)
        if peer is not None:
            peer.raft.leave()

    # Timestamps.

    def get_timestamp(self, then: Callable[[int], object]) -> None:
        """Get a timestamp from PD and call ``then`` with it. Does nothing if PD does not answer."""
        self._pd.ask(wire.GetTimestamps(1), lambda answer: answer and then(answer.last), tries=2)

    def learn_resolved_ts(self, region: wire.Region, index: int, ts: int) -> None:
        """Receive a resolved timestamp from the leader of a region."""
        peer = self._peers.get(region.id)
        if peer is not None:
            peer.replica_reads.resolved.learn(region.epoch.version, index, ts, peer.raft.applied_index)

    # Heartbeats to PD.

    def _report_all(self) -> None:
        for peer in list(self._peers.values()):
            self.report(peer)
        self.after(_REPORT_NS, self._report_all)

    def report(self, peer: Peer) -> None:
        """Tell PD about the region, if this server leads it."""
        region = peer.region
        if peer.raft.is_leader and region is not None:
            self._pd.ask(wire.RegionHeartbeat(region, self.name, peer.raft.term), self._learn_safe_point, tries=3)

    def _learn_safe_point(self, answer: Any) -> None:
        """Remove old versions if PD has a new safe point. Real servers ask for it; here heartbeats return it."""
        if isinstance(answer, wire.SafePointResult) and answer.ts > self._safe_point:
            self._safe_point = answer.ts
            for peer in self._peers.values():
                if peer.region is not None:
                    peer.machine.collect_garbage(answer.ts)
