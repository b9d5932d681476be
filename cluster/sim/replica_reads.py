"""Reads that followers serve, after TiKV's replica reads and stale reads.

**Follower read.** The follower asks the leader which entry of the log it must apply first (a read index). The leader
also does what it would do for a read of its own: it raises ``max_ts`` and checks the memory locks.

**Stale read.** A replica whose resolved timestamp has reached that of the read answers at once. No transaction can
still commit at or before that timestamp, so the read meets no lock. Otherwise only a leader with a lease answers,
as it would answer any other read. The client cannot tell the difference.

**Resolved timestamp.** A replica has all commits up to this timestamp, as in TiKV's ``resolved_ts``.
Each second, the leader of a region takes a timestamp from PD and confirms that it still leads. No transaction can
commit at or below that timestamp any more, except one that holds a lock, on disk or in memory: its commit_ts is above
its start_ts. So the resolved timestamp is the lowest of these. The leader sends it to all replicas, together with the
last entry that it has applied. A replica uses the timestamp once it has applied that entry too.

A leader begins when a replica reports that it could not serve a stale read. Regions without stale reads cost nothing.
"""

from functools import partial
from typing import Any, Final

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.feed_rows import changes_value
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.percolator import READS, evaluate
from quorumquake.cluster.sim.states import NO_READ_INDEX
from quorumquake.harness.core.time import SECOND
lazy from quorumquake.cluster.sim.peer import Peer
lazy from quorumquake.cluster.sim.tikv import TikvServer

_READ_INDEX_TIMEOUT_NS: Final = SECOND

ADVANCE_INTERVAL_NS: Final = SECOND  # TiKV: resolved-ts.advance-ts-interval


class ReplicaReads:
    """The part of a peer that serves reads which need no leader, and that answers the read indices of followers.

    Attributes:
        resolved: the resolved timestamp of this replica.
    """

    def __init__(self, server: TikvServer, peer: Peer) -> None:
        self._server = server
        self._peer = peer
        self.resolved = ResolvedTs()

    def lose_memory(self) -> None:
        """Forget everything, because the process was killed."""
        self.resolved = ResolvedTs()

    def execute(self, request: wire.StoreRequest, reply: Reply) -> None:
        """Serve a stale read or a follower read, as ``request.read_from`` says, and pass the answer to ``reply``.

        A leader serves a follower read as any other read.
        """
        peer = self._peer
        error = peer.region_error(request, leads=True)
        if error is not None:
            reply(error)
        elif request.read_from == "stale":
            self._read_stale(request, reply)
        elif peer.raft.is_leader:
            peer.execute(wire.StoreRequest(request.context, request.command), partial(_answer, reply, "leader"))
        elif peer.raft.leader is None:
            reply(wire.NotLeader(peer.region_id, None))
        else:
            self._ask_leader(peer.raft.leader, request, reply)

    # Follower reads.

    def _ask_leader(self, leader: str, request: wire.StoreRequest, reply: Reply) -> None:
        assert isinstance(request.command, READS)
        question = wire.ReadIndex(self._peer.region_id, request.command)
        received = partial(self._received_index, request, reply)
        self._server.network.call(self._server.name, leader, question, received, _READ_INDEX_TIMEOUT_NS)

    def _received_index(self, request: wire.StoreRequest, reply: Reply, answer: Any) -> None:
        if isinstance(answer, wire.AppliedIndex):
            self._peer.raft.learn_commit(answer.index, answer.term)
            self._peer.raft.when_applied(answer.index, partial(self._read, request, reply))
        elif isinstance(answer, wire.Locked):
            reply(wire.ReplicaAnswer("follower", answer))
        else:
            self._server.network.reached[NO_READ_INDEX] += 1
            reply(wire.ServerIsBusy("the leader of the region gave no read index"))

    def _read(self, request: wire.StoreRequest, reply: Reply) -> None:
        """Read the applied data, unless the region has changed since the request arrived."""
        error = self._peer.region_error(request, leads=True)
        reply(error or wire.ReplicaAnswer("follower", evaluate(self._peer.machine.data, request.command).answer))

    def serve_read_index(self, command: wire.ReadCommand, reply: Reply) -> None:
        """Reply with the log index that a follower must have applied before it serves the read ``command``.

        Reply instead with an in-memory lock that blocks the read, or with ``NotLeader`` if this peer does not lead.
        """
        self._peer.raft.read(partial(self._serve_read_index, command, reply))

    def _serve_read_index(self, command: wire.ReadCommand, reply: Reply, confirmed: bool) -> None:
        raft = self._peer.raft
        if not confirmed or raft.leadership is None:
            reply(wire.NotLeader(self._peer.region_id, raft.leader))
            return
        lock = self._memory_lock(command)
        reply(wire.AppliedIndex(self._read_index(), raft.applied_term) if lock is None else lock)

    def _memory_lock(self, command: wire.ReadCommand) -> wire.Locked | None:
        """Return the lock in memory that the read would meet here, and prevent commits below its timestamp."""
        return self._server.concurrency.read(command)

    def _read_index(self) -> int:
        """Return the last entry that this leader has applied. A follower that has it too reads nothing old."""
        return self._peer.raft.applied_index

    # Stale reads.

    def _read_stale(self, request: wire.StoreRequest, reply: Reply) -> None:
        peer = self._peer
        command = request.command
        assert isinstance(command, READS)
        if self.resolved.reached(command.ts, request.context.epoch.version, peer.raft.applied_index):
            reply(wire.ReplicaAnswer("stale", evaluate(peer.machine.data.without_locks(), command).answer))
            return
        self._server.resolver.request(peer)
        if peer.raft.is_leader and peer.raft.lease_valid():
            peer.execute(wire.StoreRequest(request.context, command), partial(_answer, reply, "stale"))
        else:
            reply(wire.DataIsNotReady())


def _answer(reply: Reply, served_as: wire.ReadFrom, answer: Any) -> None:
    """Send the answer to a read: a region error as it is, anything else in a ``ReplicaAnswer`` with ``served_as``."""
    reply(answer if isinstance(answer, wire.RegionError) else wire.ReplicaAnswer(served_as, answer))


class ResolvedTs:
    """What one replica knows of its region's resolved timestamps."""

    __slots__ = ("_known",)

    def __init__(self) -> None:
        self._known: list[tuple[int, int, int]] = []  # version of the region, index, resolved timestamp

    def learn(self, version: int, index: int, ts: int, applied: int) -> None:
        """Remember that no commit at or below ``ts`` follows the entry at ``index``.

        ``version`` is the region's version. Of the records up to the ``applied`` index, only the newest is kept.
        """
        ready = [known for known in self._known if known[1] <= applied]
        later = [known for known in self._known if known[1] > applied]
        newest = max(ready, key=lambda known: (known[0], known[2]), default=None)
        self._known = [*((newest,) if newest else ()), *later, (version, index, ts)]

    @property
    def newest(self) -> int:
        """The highest resolved timestamp that this replica has heard of; 0 if there is none."""
        return max((known[2] for known in self._known), default=0)

    def reached(self, ts: int, version: int, applied: int) -> bool:
        """Return whether a replica that has applied its log up to index ``applied`` has all commits up to ``ts``.

        Only the resolved timestamps for this ``version`` of the region count: a split or a merge needs new ones.
        """
        return any(known[0] == version and known[1] <= applied and known[2] >= ts for known in self._known)


class Resolver:
    """Advances the resolved timestamps of the regions that a server leads."""

    def __init__(self, server: TikvServer) -> None:
        self._server = server
        self._peers: dict[int, Peer] = {}  # regions of which a replica could not serve a stale read
        self._runs = False

    def lose_memory(self) -> None:
        """Forget everything, because the process was killed."""
        self._peers = {}
        self._runs = False

    def request(self, peer: Peer) -> None:
        """Ask the region's leader to advance its resolved timestamp from now on."""
        leader = peer.raft.leader
        if leader is not None:
            network = self._server.network
            host: Any = network.node(leader)
            network.send(self._server.name, leader, host.resolver.requested, peer.region_id)

    def requested(self, region_id: int) -> None:
        """Advance the resolved timestamp of a region for as long as this server leads it."""
        peer = self._server.peer(region_id)
        if peer is not None and peer.raft.is_leader and region_id not in self._peers:
            self._peers[region_id] = peer
            self._server.get_timestamp(partial(self._confirm, [peer]))
            if not self._runs:
                self._runs = True
                self._server.after(ADVANCE_INTERVAL_NS, self._tick)

    def _tick(self) -> None:
        self._peers = {region_id: peer for region_id, peer in self._peers.items() if peer.raft.is_leader}
        self._runs = bool(self._peers)
        if self._runs:
            self._server.get_timestamp(partial(self._confirm, list(self._peers.values())))
            self._server.after(ADVANCE_INTERVAL_NS, self._tick)

    def _confirm(self, peers: list[Peer], ts: int) -> None:
        for peer in peers:
            peer.raft.read(partial(self._advance, peer, ts))

    def _advance(self, peer: Peer, ts: int, leads: bool) -> None:
        region = peer.region
        if not leads or region is None:
            return
        server = self._server
        server.concurrency.raise_max_ts(ts)
        on_disk = [lock.start_ts for lock in peer.machine.data.lock.values() if changes_value(lock)]
        resolved = min([ts, *on_disk, *server.concurrency.start_timestamps()])
        index = peer.raft.applied_index
        for name in region.peers:
            host: Any = server.network.node(name)
            server.network.send(server.name, name, host.learn_resolved_ts, region, index, resolved)
