"""What a Raft member does while it leads: replicate entries, commit them, serve reads, and transfer its leadership.

The leader sends entries to a follower without waiting for earlier ones, and counts its own copy only once it is on
disk. It finds lost messages by the replies to its heartbeats. All of this state is discarded when the term ends.
"""

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from msgspec import Struct

from quorumquake.cluster.sim.lease import LeaderLease, ReadDone
from quorumquake.cluster.sim.raft_log import RaftLog
from quorumquake.cluster.sim.raft_messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    RaftEntry,
    TimeoutNow,
)
from quorumquake.cluster.sim.states import LEADER_LOST_WRITE, LEASE_EXPIRED, READ_BETWEEN_LEADERS
lazy from quorumquake.cluster.sim.raft import Raft

# How a leader sends entries to a follower.
PROBE: Final = 0  # one message at a time, until the leader knows where the two logs match
REPLICATE: Final = 1  # without waiting for replies
SNAPSHOT: Final = 2  # not at all: a snapshot is on its way


class Progress(Struct, gc=False):
    """What the leader knows about one follower's log, and what it sends next.

    Attributes:
        next: the next entry to send.
        match: the follower's log is durable, and equal to the leader's, up to this index.
        mode: PROBE, REPLICATE or SNAPSHOT.
        waiting: the leader waits for the reply to a probe or a snapshot, sent as message ``sent_seq``.
        active: the follower has replied since the last check of the quorum.
    """

    next: int
    match: int = 0
    mode: int = PROBE
    waiting: bool = False
    sent_seq: int = 0
    active: bool = True

    def accepted(self, index: int) -> bool:
        """Record that the follower has all entries up to ``index``; return whether that was not known before."""
        if self.mode != REPLICATE and index >= self.match:
            self.mode = REPLICATE
            self.waiting = False
            self.next = index + 1
        elif index >= self.next:
            self.next = index + 1
        if index <= self.match:
            return False
        self.match = index
        return True

    def rejected(self, prev_index: int, hint: int, hint_term: int, log: RaftLog) -> bool:
        """Lower the next index to send, because the follower's log differs at ``prev_index``.

        ``hint`` and ``hint_term`` identify the follower's last entry that may match. Return False, and change nothing,
        if the rejection is outdated.
        """
        if self.mode == REPLICATE:
            if prev_index <= self.match:
                return False
        elif self.mode == SNAPSHOT or prev_index != self.next - 1:
            return False
        meet = hint if hint < log.base_index else log.last_not_above(hint, hint_term)[0]
        self.mode = PROBE
        self.waiting = False
        self.next = max(min(prev_index, meet + 1), 1)
        return True

    def check_lost(self, last_index: int, seq: int) -> None:
        """Send again what was lost, given that the log ended at ``last_index`` when message ``seq`` arrived.

        Links keep the order of messages, so entries that were sent before and are not in that log were lost.
        """
        if self.mode == REPLICATE:
            if last_index < self.next - 1:
                self.mode = PROBE
                self.next = last_index + 1
                self.waiting = False
        elif self.waiting and seq > self.sent_seq:
            self.mode = PROBE
            self.waiting = False


class Leadership:
    """The leader's state in one term.

    Attributes:
        first_index: the no-op with which the term begins.
        transferee: the member to which the leadership is being transferred.
    """

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self.term = raft.log.term
        self.first_index = raft.log.last_index + 1
        self.transferee: str | None = None
        self._progress = {peer: Progress(self.first_index) for peer in raft.others}
        self.lease = LeaderLease(raft.node.monotonic, raft.config.lease_ns, raft.others)
        self._pending: dict[int, Callable[[bool], object]] = {}  # callbacks of proposals, by index
        self._early_reads: list[ReadDone] = []  # wait until an entry of this term is committed
        self._reads: deque[tuple[int, ReadDone]] = deque()  # wait until the entry at that index is applied

    def begin(self) -> None:
        """Append a no-op: a leader may count entries of earlier terms as committed only below one of its own."""
        self._append(None)
        self._raft.node.after(self._raft.config.heartbeat_ns, self._heartbeat_tick)
        self._raft.node.after(self._raft.config.election_ns, self._check_quorum)

    def end(self) -> None:
        """Fail all pending proposals and reads, because this member leads no more."""
        reads = [*self._early_reads, *self.lease.abandon(), *(done for _, done in self._reads)]
        proposals = list(self._pending.values())
        if proposals:
            self._raft.node.network.reached[LEADER_LOST_WRITE] += 1
        for done in (*proposals, *reads):
            done(False)

    # Proposals.

    @property
    def has_all_followers(self) -> bool:
        """Whether every follower receives new entries without delay: none is far behind or unreachable."""
        return all(progress.mode == REPLICATE for progress in self._progress.values())

    def propose(self, data: Any, done: Callable[[bool], object]) -> None:
        """Append ``data`` to the Raft log and replicate it; call ``done(True)`` once this member has applied it.

        Call ``done(False)`` if the leadership is being transferred, or is lost first.
        """
        if self.transferee is not None:
            done(False)
            return
        self._pending[self._raft.log.last_index + 1] = done
        self._append(data)

    def _append(self, data: Any) -> None:
        raft = self._raft
        raft.log.write_entries([RaftEntry(raft.log.last_index + 1, self.term, data)])
        for peer, progress in self._progress.items():
            self._send_append(peer, progress)
        raft.entries_written(self._advance_commit)

    def _advance_commit(self) -> None:
        raft = self._raft
        if raft.leadership is not self:
            return
        matches = sorted([raft.stable, *(progress.match for progress in self._counted())])
        index = matches[(len(matches) - 1) // 2]
        if index > raft.commit and index >= self.first_index:
            raft.commit = index
            if self._early_reads:
                reads, self._early_reads = self._early_reads, []
                for done in reads:
                    self.read(done)
        raft.apply_committed()

    def _counted(self) -> list[Progress]:
        """Return the followers that count for a majority: all of them."""
        return list(self._progress.values())

    def applied(self, index: int) -> None:
        """Complete the proposal and the reads that waited for the entry at ``index``."""
        done = self._pending.pop(index, None)
        if done is not None:
            done(True)
        while self._reads and self._reads[0][0] <= index:
            self._reads.popleft()[1](True)

    # Replication.

    def _send_append(self, peer: str, progress: Progress, *, ask: bool = False) -> None:
        """Send the entries that the follower lacks, unless a reply is awaited. ``ask``: send even if there are none."""
        if progress.waiting:
            return
        raft = self._raft
        log = self._raft.log
        if progress.next > log.last_index and not ask and progress.mode == REPLICATE:
            return
        prev = progress.next - 1
        prev_term = log.term_at(prev)
        seq, sent = self.lease.stamp()
        progress.sent_seq = seq
        if prev_term is None or prev < log.base_index:
            self._send_snapshot(peer, progress, seq, sent)
            return
        entries = log.entries(progress.next, log.last_index)
        if progress.mode == PROBE:
            progress.waiting = True
        else:
            progress.next = log.last_index + 1
        raft.send(peer, AppendEntries(raft.me, self.term, seq, sent, prev, prev_term, entries, raft.commit))

    def _send_snapshot(self, peer: str, progress: Progress, seq: int, sent: int) -> None:
        raft = self._raft
        progress.mode = SNAPSHOT
        progress.waiting = True
        progress.next = raft.applied_index + 1
        state = raft.machine.snapshot()
        raft.send(peer, InstallSnapshot(raft.me, self.term, seq, sent, raft.applied_index, raft.applied_term, state))

    def on_append_reply(self, reply: AppendReply) -> None:
        """Commit what a majority has acknowledged, and send the follower what it lacks."""
        progress = self._record_reply(reply)
        if reply.accepted:
            if progress.accepted(reply.index):
                self._advance_commit()
            if self._raft.leadership is not self:
                return
            self._finish_transfer()
            self._send_append(reply.src, progress)
        elif progress.rejected(reply.prev_index, reply.index, reply.log_term, self._raft.log):
            self._send_append(reply.src, progress)
        self._serve_confirmed_reads()

    def on_heartbeat_reply(self, reply: HeartbeatReply) -> None:
        """Send the follower again what it has not received or not acknowledged."""
        progress = self._record_reply(reply)
        progress.check_lost(reply.last_index, reply.seq)
        if progress.match < self._raft.log.last_index:
            self._send_append(reply.src, progress, ask=True)
        self._serve_confirmed_reads()

    def _record_reply(self, reply: AppendReply | HeartbeatReply) -> Progress:
        self.lease.answered(reply.src, reply.seq, reply.sent)
        progress = self._progress[reply.src]
        progress.active = True
        return progress

    def on_all_disks(self) -> int | None:
        """Return the last entry that all members have on disk, or None if one of them needs a snapshot."""
        lowest = min([self._raft.stable, *(progress.match for progress in self._progress.values())])
        snapshot = any(progress.mode == SNAPSHOT for progress in self._progress.values())
        return None if snapshot or lowest < self._raft.log.base_index else lowest

    # Heartbeats.

    def _heartbeat_tick(self) -> None:
        if self._raft.leadership is self:
            self.broadcast_heartbeat()
            self._raft.node.after(self._raft.config.heartbeat_ns, self._heartbeat_tick)

    def broadcast_heartbeat(self) -> None:
        """Send all followers a heartbeat with the last committed entry."""
        raft = self._raft
        for peer, progress in self._progress.items():
            seq, sent = self.lease.stamp()
            raft.send(peer, Heartbeat(raft.me, self.term, seq, sent, min(progress.match, raft.commit)))

    def _check_quorum(self) -> None:
        """Step down if no quorum has replied since the last check, one election timeout ago.

        The leader stays while its lease is valid, because no other member can lead then. A lease is shorter than the
        time between two checks, so this matters only when clocks break their assumptions.
        """
        if self._raft.leadership is not self:
            return
        counted = self._counted()
        active = 1 + sum(progress.active for progress in counted)
        for progress in counted:
            progress.active = False
        if active <= (len(counted) + 1) // 2 and not self.lease.valid():
            self._raft.step_down(self.term, None)
        else:
            self._raft.node.after(self._raft.config.election_ns, self._check_quorum)

    # Reads.

    def read(self, done: ReadDone) -> None:
        """Call ``done(True)`` once the applied state can answer a linearizable read.

        Call ``done(False)`` if the leadership is lost first.
        """
        raft = self._raft
        if raft.node.network.leading[raft.group] > 1:
            raft.node.network.reached[READ_BETWEEN_LEADERS] += 1
        if raft.commit < self.first_index:
            self._early_reads.append(done)
        elif self.lease.valid():
            self._when_applied(raft.commit, done)
        else:
            raft.node.network.reached[LEASE_EXPIRED] += 1
            self.lease.await_quorum(raft.commit, done)
            self.broadcast_heartbeat()

    def _serve_confirmed_reads(self) -> None:
        for index, done in self.lease.confirmed():
            self._when_applied(index, done)

    def _when_applied(self, index: int, done: ReadDone) -> None:
        if self._raft.applied_index >= index:
            done(True)
        else:
            self._reads.append((index, done))

    # Leadership transfer.

    def transfer(self, target: str) -> None:
        """Start to transfer the leadership to the follower ``target``; give up after an election timeout.

        Do nothing if a transfer is under way.
        """
        if target not in self._progress or self.transferee is not None:
            return
        self.transferee = target
        self.lease.suspend()
        self._raft.node.after(self._raft.config.election_ns, self._give_up_transfer)
        self._finish_transfer()

    def _finish_transfer(self) -> None:
        """Ask the target to start an election, once it has all entries."""
        target = self.transferee
        if target is not None and self._progress[target].match == self._raft.log.last_index:
            self._raft.send(target, TimeoutNow(self._raft.me, self.term))

    def _give_up_transfer(self) -> None:
        self.transferee = None
