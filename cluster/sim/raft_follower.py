"""What a Raft member does while it does not lead: it follows the leader's log, votes, and stands for election.

Two rules protect the leader's lease. A member that heard from a leader within the election timeout refuses to vote,
unless the leader itself asked for the election. So does a member that started less than an election timeout ago,
because it does not know what it heard before. The second rule is stricter than raft-rs, where a quick restart may
depose a leader whose lease is still valid.
"""

from functools import partial

from quorumquake.cluster.sim.raft_messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    RaftEntry,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from quorumquake.cluster.sim.states import LOG_REPLACED, SNAPSHOT_LOADED
lazy from quorumquake.cluster.sim.raft import Raft

# Messages from a leader.


def on_append(raft: Raft, message: AppendEntries) -> None:
    """Write the leader's entries to the log, and reply when they are on disk; reject them if they leave a gap."""
    if not _accept_leader(raft, message):
        return
    log = raft.log
    new = _missing_entries(raft, message)
    if new is None:
        index, term = log.last_not_above(message.prev_index, message.prev_term)
        _reply(raft, message, False, message.prev_index, index, term)
        return
    last = message.prev_index + len(message.entries)
    if new:
        if new[0].index <= log.last_index:
            raft.node.network.reached[LOG_REPLACED] += 1
        log.write_entries(new)
    if message.commit > raft.commit:
        raft.commit = max(raft.commit, min(message.commit, last))
    if not new and last <= raft.stable:
        _acknowledge(raft, message, last)
    else:
        raft.entries_written(partial(_acknowledge, raft, message, last))


def on_heartbeat(raft: Raft, message: Heartbeat) -> None:
    """Apply what the leader reports as committed, and reply."""
    if not _accept_leader(raft, message):
        return
    if message.commit > raft.commit:
        raft.commit = min(message.commit, raft.log.last_index)
    raft.apply_committed()
    reply = HeartbeatReply(raft.me, message.term, message.seq, message.sent, raft.log.last_index)
    _send_durably(raft, message.src, reply)


def on_snapshot(raft: Raft, message: InstallSnapshot) -> None:
    """Load the leader's state, unless the log already contains it."""
    if not _accept_leader(raft, message):
        return
    log = raft.log
    if message.index <= raft.commit:
        _reply(raft, message, True, 0, min(raft.commit, raft.stable), 0)
        return
    if log.term_at(message.index) == message.log_term:
        raft.commit = message.index  # keep the entries: this member may have acknowledged later ones
    else:
        raft.node.network.reached[SNAPSHOT_LOADED] += 1
        log.reset(message.index, message.log_term)
        raft.machine.restore(message.state)
        raft.skip_to_base()
    raft.sync(partial(_acknowledge, raft, message, message.index))


def _accept_leader(raft: Raft, message: AppendEntries | Heartbeat | InstallSnapshot) -> bool:
    """Follow the sender; if its term has ended, send it the current term and return False."""
    term = raft.log.term
    if message.term < term:
        raft.send(message.src, HeartbeatReply(raft.me, term, message.seq, message.sent, raft.log.last_index))
        return False
    if message.term > term or raft.leader != message.src:
        raft.step_down(message.term, message.src)
    raft.election.heard_leader()
    return True


def _missing_entries(raft: Raft, message: AppendEntries) -> list[RaftEntry] | None:
    """Return the entries that this log lacks, or None if it does not match the leader's at ``prev_index``."""
    log = raft.log
    prev = message.prev_index
    if prev == log.last_index and message.prev_term == log.last_term:
        return message.entries
    if prev >= log.base_index and log.term_at(prev) != message.prev_term:
        return None
    # Compacted entries were committed, so they are the same in both logs.
    for i, entry in enumerate(message.entries):
        if entry.index > log.base_index and log.term_at(entry.index) != entry.term:
            return message.entries[i:]
    return []


def _acknowledge(raft: Raft, message: AppendEntries | InstallSnapshot, last: int) -> None:
    # In the same term, these entries are still in the log: a term has one leader, and it never replaces its entries.
    if message.term == raft.log.term:
        _reply(raft, message, True, 0, last, 0)
    raft.apply_committed()


def _reply(  # noqa: PLR0917 (the fields of the reply)
    raft: Raft, message: AppendEntries | InstallSnapshot, accepted: bool, prev_index: int, index: int, log_term: int
) -> None:
    reply = AppendReply(raft.me, raft.log.term, message.seq, message.sent, accepted, prev_index, index, log_term)
    _send_durably(raft, message.src, reply)


def _send_durably(raft: Raft, leader: str, reply: AppendReply | HeartbeatReply) -> None:
    # The leader's lease rests on this reply, so a restarted member must still know the leader's term.
    if raft.log.hard_state_synced:
        raft.send(leader, reply)
    else:
        raft.sync(partial(raft.send, leader, reply))


class Election:
    """One member's election timer, its candidacy, and its votes for others."""

    __slots__ = ("_heard_leader_at", "_pre", "_raft", "_timeout", "_timer_start", "_votes", "was_asked")

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self._votes: set[str] | None = None  # None: not a candidate
        self._pre = False  # whether the votes are those of a pre-vote
        self.was_asked = False  # by the leader, when this member last stood for election
        self._timer_start = raft.node.monotonic()
        # After a restart the member assumes that it has just heard from a leader.
        self._heard_leader_at: int | None = None if raft.log.fresh else self._timer_start
        self._timeout = 0
        self.restart_timer()
        raft.node.after(self._timeout, self._tick)

    # The timer. There is one for a member's life; it checks the timeout when it fires, and sleeps for the rest.

    def restart_timer(self) -> None:
        """Start a new timeout, drawn between one and two times ``election_ns``."""
        election_ns = self._raft.config.election_ns
        self._timer_start = self._raft.node.monotonic()
        self._timeout = election_ns + self._raft.stream.below(election_ns)

    def heard_leader(self) -> None:
        """Restart the timeout, because a message of the current leader has arrived."""
        self._votes = None
        self._timer_start = self._heard_leader_at = self._raft.node.monotonic()

    def _tick(self) -> None:
        raft = self._raft
        if raft.has_left:  # the timer would keep the data of a merged region in memory
            return
        if raft.leadership is not None:
            delay = raft.config.election_ns
        else:
            elapsed = raft.node.monotonic() - self._timer_start
            if elapsed < 0:  # the clock was stepped back: start again
                self._timer_start += elapsed
                elapsed = 0
            if elapsed >= self._timeout:
                self.campaign()
                elapsed = 0
            delay = self._timeout - elapsed
        raft.node.after(delay, self._tick)

    # The candidate.

    def campaign(self, *, force: bool = False) -> None:
        """Stand for election. ``force`` skips the pre-vote, because the leader asked for this election."""
        raft = self._raft
        if raft.me not in raft.peers:  # created by a message, and does not know its region yet
            return
        self.restart_timer()
        raft.leader = None
        self._votes = {raft.me}
        self.was_asked = force
        self._pre = not force
        if force:
            self._start_vote()
        elif not self._check_majority():
            self._request_votes(raft.log.term + 1)

    def abandon(self) -> None:
        """Stop being a candidate."""
        self._votes = None

    def _start_vote(self) -> None:
        raft = self._raft
        self._pre = False
        self._votes = set()
        term = raft.log.term + 1
        raft.log.write_hard_state(term, raft.me)
        raft.sync(lambda: self._own_vote_synced(term))

    def _own_vote_synced(self, term: int) -> None:
        if self._votes is not None and not self._pre and self._raft.log.term == term:
            self._votes.add(self._raft.me)
            if not self._check_majority():
                self._request_votes(term)

    def _request_votes(self, term: int) -> None:
        raft = self._raft
        log = raft.log
        request = VoteRequest(raft.me, term, self._pre, self.was_asked, log.last_index, log.last_term)
        for peer in raft.others:
            raft.send(peer, request)

    def _check_majority(self) -> bool:
        """Return whether a majority has voted for this member; if so, go on from pre-vote to vote, or become leader."""
        votes = self._votes
        raft = self._raft
        if votes is None or len(votes) <= len(raft.peers) // 2:
            return False
        if self._pre:
            self._start_vote()
        else:
            self._votes = None
            raft.become_leader()
        return True

    def on_reply(self, reply: VoteReply) -> None:
        """Count a vote."""
        raft = self._raft
        if reply.term > raft.log.term and not (reply.pre and reply.granted):
            raft.step_down(reply.term, None)
            return
        expected = raft.log.term + 1 if reply.pre else raft.log.term
        if self._votes is not None and reply.granted and reply.pre == self._pre and reply.term == expected:
            self._votes.add(reply.src)
            self._check_majority()

    def on_timeout_now(self, message: TimeoutNow) -> None:
        """Start an election, because the leader transfers its leadership to this member."""
        if message.term == self._raft.log.term and self._raft.leadership is None:
            self.campaign(force=True)

    # The voter.

    def on_request(self, request: VoteRequest) -> None:
        """Answer a candidate. Does not answer while a leader's lease may rest on this member."""
        raft = self._raft
        log = self._raft.log
        if not request.force and self._protects_leader():
            return
        up_to_date = (request.last_term, request.last_index) >= (log.last_term, log.last_index)
        if request.pre:
            granted = up_to_date and request.term > log.term
            raft.send(request.src, VoteReply(raft.me, request.term if granted else log.term, True, granted))
            return
        if request.term > log.term:
            raft.step_down(request.term, None)
        may_vote = log.vote == request.src or (log.vote is None and raft.leader is None)
        granted = up_to_date and request.term == log.term and may_vote
        if granted:
            if log.vote is None:
                log.write_hard_state(log.term, request.src)
            self.restart_timer()
        reply = VoteReply(raft.me, log.term, False, granted)
        raft.sync(lambda: raft.send(request.src, reply))

    def _protects_leader(self) -> bool:
        raft = self._raft
        if raft.leadership is not None:
            return True
        heard = self._heard_leader_at
        return heard is not None and raft.node.monotonic() - heard < raft.config.election_ns
