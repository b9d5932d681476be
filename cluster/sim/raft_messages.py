"""Messages between the members of a Raft group, and the entries of their log. They must not change after sending.

Each message of a leader carries ``seq`` and ``sent``, and the reply repeats them. ``seq`` numbers the leader's
messages: a read index needs a reply to a message that was sent after the read arrived. ``sent`` is the leader's clock
at sending, in nanoseconds: its lease starts there.
"""

from typing import Any

from msgspec import Struct


class RaftEntry(Struct, frozen=True, gc=False):
    """One entry of the log. ``data`` is None in the no-op with which a leader begins its term."""

    index: int
    term: int
    data: Any


class VoteRequest(Struct, frozen=True, gc=False):
    """Ask for a vote in ``term``; with ``pre``, ask whether the receiver would vote.

    ``force``: the leader itself started this election to transfer its leadership, so voters ignore its lease.
    """

    src: str
    term: int
    pre: bool
    force: bool
    last_index: int
    last_term: int


class VoteReply(Struct, frozen=True, gc=False):
    """Reply to a VoteRequest. ``term`` is the request's term if the vote was granted, else the voter's own term."""

    src: str
    term: int
    pre: bool
    granted: bool


class _Numbered(Struct, frozen=True, gc=False):
    """A message of a leader, or the reply to it."""

    src: str
    term: int
    seq: int
    sent: int


class AppendEntries(_Numbered, frozen=True, gc=False):
    """Entries that follow the entry at ``prev_index``. An empty list asks how long the follower's log is."""

    prev_index: int
    prev_term: int
    entries: list[RaftEntry]
    commit: int


class AppendReply(_Numbered, frozen=True, gc=False):
    """Reply to an AppendEntries or an InstallSnapshot.

    If ``accepted``, the follower's log is durable up to ``index``. Otherwise its log does not match the leader's at
    ``prev_index``. Then ``index`` and ``log_term`` name the last entry, up to there, whose term is not above the
    leader's: the logs may match there.
    """

    accepted: bool
    prev_index: int
    index: int
    log_term: int


class Heartbeat(_Numbered, frozen=True, gc=False):
    """Show a follower that the leader is alive. ``commit`` is not beyond the entries that the follower acknowledged."""

    commit: int


class HeartbeatReply(_Numbered, frozen=True, gc=False):
    """Reply to a Heartbeat. ``last_index`` is the end of the follower's log: the leader finds lost messages by it."""

    last_index: int


class InstallSnapshot(_Numbered, frozen=True, gc=False):
    """The state after the entry at ``index``, for a follower that needs entries which the leader has compacted."""

    index: int
    log_term: int
    state: Any


class TimeoutNow(Struct, frozen=True, gc=False):
    """Notify a follower to start an election at once, because the leader transfers its leadership to it."""

    src: str
    term: int


Message = (
    VoteRequest | VoteReply | AppendEntries | AppendReply | Heartbeat | HeartbeatReply | InstallSnapshot | TimeoutNow
)
