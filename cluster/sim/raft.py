"""One member of a Raft group, after Ongaro's thesis and its implementations etcd and raft-rs.

It has pre-vote, check-quorum, pipelined replication, snapshots, leadership transfer, leases and read indices. This
module has the member: its role and term, its messages, and the application of committed entries. Its parts are in
``raft_follower`` (replication to a follower, elections), ``raft_leader`` (a leader's term), ``lease`` (linearizable
reads) and ``raft_log`` (the disk).
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Protocol

from msgspec import Struct

from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.node import Disk, SimNode
from quorumquake.cluster.sim.raft_follower import Election, on_append, on_heartbeat, on_snapshot
from quorumquake.cluster.sim.raft_leader import Leadership
from quorumquake.cluster.sim.raft_log import RaftLog
from quorumquake.cluster.sim.raft_messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    Message,
    RaftEntry,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from quorumquake.cluster.sim.states import LEADER_DEPOSED, TWO_LEADERS


class RaftConfig(Struct, frozen=True):
    """Timeouts in nanoseconds of a member's own monotonic clock.

    ``lease_ns`` must be below ``election_ns`` by more than the clocks' rates may differ, unless new leaders wait before
    they serve. When the state machine has flushed ``2 * compact_after`` entries, the log drops all of them but the last
    ``compact_after``.
    """

    heartbeat_ns: int
    election_ns: int
    lease_ns: int
    compact_after: int


class StateMachine(Protocol):
    """The state that a log of commands produces."""

    def apply(self, entry: RaftEntry) -> bool | None:
        """Apply a committed entry. Called in the order of the log, once for each entry until a restart.

        Returns True if the entry must wait: it then has had no effect, and the next ``apply_committed`` tries it again.
        """
        ...

    def snapshot(self) -> Any:
        """Return the state after the last applied entry. It must not change later."""
        ...

    def restore(self, snapshot: Any) -> None:
        """Replace the state by a snapshot, and flush it."""
        ...

    def flushed(self) -> int:
        """Return the last entry whose effect is on disk. After a restart, later entries are applied again."""
        ...


class RaftNode(SimNode):
    """A node whose process takes part in Raft groups."""

    def __init__(self, name: str, network: SimNetwork) -> None:
        super().__init__(name, network.loop)
        self.network = network
        self.disk = Disk(self, network.streams("disk", name))
        network.add(self)

    def receive_raft(self, group: str, message: Message) -> None:
        """Pass a message to this node's member of the group."""
        raise NotImplementedError


class Raft:
    """One member of one group.

    Attributes:
        peers: the nodes of all members. Empty for a member that was created by a message and waits for a snapshot.
        leader: the current leader, if this member knows it.
        commit: the last entry that this member knows to be committed.
        applied_index, applied_term: the last applied entry.
        leadership: the state of a leader while this member leads, else None.
        election: this member's election timer and candidacy; set by ``start``.
        on_role_change: called when this member becomes leader and when it stops being leader.
        has_left: see ``leave``.
    """

    election: Election

    def __init__(  # noqa: PLR0917 (six parts, all of different types)
        self, node: RaftNode, group: str, peers: Sequence[str], config: RaftConfig, machine: StateMachine, log: RaftLog
    ) -> None:
        self.node = node
        self.me = node.name
        self.group = group
        self.config = config
        self.stream = node.network.streams("raft", group, node.name)
        self.machine = machine
        self.log = log
        self.on_role_change: Callable[[], object] = lambda: None
        self.set_peers(peers)
        self.leader: str | None = None
        self.leadership: Leadership | None = None
        self.commit = self.applied_index = log.base_index
        self.applied_term = log.base_term
        self.has_left = False
        self._applying = False
        self._awaited: list[tuple[int, Callable[[], object]]] = []  # see ``when_applied``

    def set_peers(self, peers: Sequence[str]) -> None:
        """Set the members of the group."""
        self.peers = tuple(peers)
        self.others = tuple(peer for peer in peers if peer != self.me)

    # Starting and stopping.

    def start(self, *, campaign: bool = False) -> None:
        """Take part in the group, starting from the disk. With ``campaign``, start an election at once.

        At most one member should do that, and only in a group that never had a leader (``log.fresh``).
        """
        self.leader = None
        self.leadership = None
        self._applying = False
        self.commit = self.applied_index = max(self.machine.flushed(), self.log.base_index)
        self.applied_term = self.log.term_at(self.applied_index) or 0
        self.election = Election(self)
        if campaign:
            self.node.after(0, self.election.campaign)

    def stop(self) -> None:
        """Keep only what is on disk, because the process was killed. The state machine must have done so before."""
        self._end_leadership()
        self.leader = None
        self._awaited.clear()
        self.log.lose_unsynced(self.machine.flushed())

    def leave(self) -> None:
        """Take no part in the group any more, because the region has become a part of another one."""
        self.step_down(self.log.term, None)
        self.set_peers(())  # so that it never stands for election
        self.has_left = True
        self.commit = self.applied_index
        self._awaited.clear()

    def skip_to_base(self) -> None:
        """Set the commit index and the applied index to the position just before the log's first entry.

        The state machine has just loaded a snapshot of that position.
        """
        self.commit = self.applied_index = self.log.base_index
        self.applied_term = self.log.base_term
        self._complete_awaited()

    # For the node.

    @property
    def term(self) -> int:
        """The current term."""
        return self.log.term

    @property
    def is_leader(self) -> bool:
        """Whether this member considers itself leader. Others may have elected a new one: see ``read``."""
        return self.leadership is not None

    def propose(self, data: Any, done: Callable[[bool], object]) -> None:
        """Replicate ``data``, which must not change.

        ``done(True)`` is called when this member has applied the entry, before it applies the next one. ``done(False)``
        is called if this member does not lead, is transferring its leadership, or loses it. In the last case the entry
        may still be committed.
        """
        if self.leadership is None:
            done(False)
        else:
            self.leadership.propose(data, done)

    def lease_valid(self) -> bool:
        """Return whether the lease proves that the applied state is the newest of the group."""
        leadership = self.leadership
        return (
            leadership is not None
            and self.commit >= leadership.first_index
            and self.applied_index == self.commit
            and leadership.lease.valid()
        )

    def read(self, done: Callable[[bool], object]) -> None:
        """Call ``done(True)`` as soon as the applied state can answer a linearizable read.

        ``done(False)`` is called if this member does not lead, or loses its leadership. Without a lease, a leader that
        is cut off calls neither until the partition ends or it steps down.
        """
        if self.leadership is None:
            done(False)
        else:
            self.leadership.read(done)

    def learn_commit(self, index: int, term: int) -> None:
        """Apply the log up to an entry that the leader has committed. Does nothing if this log lacks the entry."""
        if index > self.commit and self.log.term_at(index) == term:
            self.commit = index
            self.apply_committed()

    def when_applied(self, index: int, done: Callable[[], object]) -> None:
        """Call ``done`` as soon as this member has applied the entry at ``index``, whether or not it leads."""
        if self.applied_index >= index:
            done()
        else:
            self._awaited.append((index, done))

    def transfer_leader(self, target: str) -> None:
        """Transfer the leadership to ``target``, or give up after an election timeout. Does nothing on a follower."""
        if self.leadership is not None:
            self.leadership.transfer(target)

    # Messages and the disk.

    def receive(self, message: Message) -> None:
        """Handle a message from another member."""
        _HANDLERS[message.__class__](self, message)

    def send(self, peer: str, message: Message) -> None:
        """Send a message to another member."""
        network = self.node.network
        host: Any = network.node(peer)
        network.send(self.me, peer, host.receive_raft, self.group, message)

    def sync(self, then: Callable[[], object]) -> None:
        """Call ``then`` when everything written to the log so far is on disk."""
        self.node.disk.sync(partial(self.log.persist, self.log.position), then)

    def entries_written(self, then: Callable[[], object]) -> None:
        """Call ``then`` when this member may acknowledge the entries written so far: once they are on disk."""
        self.sync(then)

    @property
    def stable(self) -> int:
        """The last entry that this member may acknowledge and apply: the last one on disk."""
        return self.log.stable

    # Role and term.

    def become_leader(self) -> None:
        """Lead the current term, after winning its election."""
        network = self.node.network
        if network.leading[self.group]:
            network.reached[TWO_LEADERS] += 1
        network.leading[self.group] += 1
        self.leader = self.me
        leadership = self.leadership = Leadership(self)
        leadership.begin()
        self.on_role_change()

    def step_down(self, term: int, leader: str | None) -> None:
        """Become a follower in ``term``, which must not be below the current term."""
        if term > self.log.term:
            self.log.write_hard_state(term, None)
        self.leader = leader
        self.election.abandon()
        leadership = self._end_leadership()
        if leadership is not None:
            self.election.restart_timer()
            leadership.end()
            self.on_role_change()

    def _end_leadership(self) -> Leadership | None:
        leadership, self.leadership = self.leadership, None
        if leadership is not None:
            self.node.network.leading[self.group] -= 1
        return leadership

    def _on_reply_to_leader(self, reply: AppendReply | HeartbeatReply) -> None:
        if reply.term > self.log.term:
            if self.leadership is not None:
                self.node.network.reached[LEADER_DEPOSED] += 1
            self.step_down(reply.term, None)
        elif self.leadership is not None and reply.term == self.log.term:
            if isinstance(reply, AppendReply):
                self.leadership.on_append_reply(reply)
            else:
                self.leadership.on_heartbeat_reply(reply)

    # The state machine.

    def apply_committed(self) -> None:
        """Apply the entries that are committed and on this member's disk, then compact the log if it is long."""
        if self._applying or self.applied_index >= self.commit:
            return
        self._applying = True
        last = min(self.commit, self.stable)
        while self.applied_index < last:
            for entry in self.log.entries(self.applied_index + 1, last):
                if self.machine.apply(entry):
                    self._applying = False
                    return
                self.applied_index = entry.index
                self.applied_term = entry.term
                if self.leadership is not None:
                    self.leadership.applied(entry.index)
                if self._awaited:
                    self._complete_awaited()
            last = min(self.commit, self.stable)
        self._applying = False
        if self.applied_index - self.log.base_index > 2 * self.config.compact_after:
            self._compact()

    def _complete_awaited(self) -> None:
        ready = [done for index, done in self._awaited if index <= self.applied_index]
        self._awaited = [(index, done) for index, done in self._awaited if index > self.applied_index]
        for done in ready:
            done()

    def _compact(self) -> None:
        flushed = min(self.machine.flushed(), self.log.stable)
        if flushed - self.log.base_index >= 2 * self.config.compact_after:
            self.log.compact(flushed - self.config.compact_after)


_HANDLERS = frozendict[type, Callable[[Raft, Any], object]]({
    AppendEntries: on_append,
    Heartbeat: on_heartbeat,
    InstallSnapshot: on_snapshot,
    AppendReply: Raft._on_reply_to_leader,  # noqa: SLF001
    HeartbeatReply: Raft._on_reply_to_leader,  # noqa: SLF001
    VoteRequest: lambda raft, request: raft.election.on_request(request),
    VoteReply: lambda raft, reply: raft.election.on_reply(reply),
    TimeoutNow: lambda raft, message: raft.election.on_timeout_now(message),
})
