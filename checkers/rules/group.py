"""What the messages have shown of one Raft group, which is one region."""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from quorumquake.checkers.rules.wording import entry_line
from quorumquake.harness.core.broken_rule import Sighting
from quorumquake.harness.history.store_message import Entry, Message


class Logged(msgspec.Struct, gc=False):
    """An entry, with the first append that carried it.

    Attributes:
        previous_term: the term of the entry before it; 0 if the append did not say.
        safe_point: garbage collection had not passed this timestamp when the entry was proposed.
        is_whole: whether that is certainly the first append, and the check knows what its leader had received.
    """

    entry: Entry
    message: Message
    previous_term: int
    safe_point: int
    is_whole: bool

    def line(self, key: bytes = b"") -> Sighting:
        """Describe the entry; with ``key``, only what it does to that key."""
        return entry_line(self.message, self.entry, key)


@dataclass(slots=True)
class Term:
    """One term of a group. Peers are given by their ids.

    Attributes:
        leader: the first message that only a leader sends.
        is_whole: whether the check knows all messages of the term before that one.
        electors: the peers whose vote for the leader may have reached it by then.
        commit: the leader's message with the highest commit index.
        log: the terms of the entries that the leader has, by their index, as far as it has named them.
        campaigns: the first request for votes of each candidate.
        votes: the first vote of each peer. A candidate votes for itself.
        grants: by candidate, the peers whose vote the relay has not lost.
        acks: each peer's acknowledgement of the highest index.
        acks_before: by a peer and an index, its highest acknowledgement before the first append after that index.

    The other attributes sum up the earlier parts of a long record:
        is_judged: whether they had the leader already.
        appended: by peer, the highest index after which the leader has sent an append.
        proposed: the index of the leader's last entry.
        change: the last entry up to there that changes the epoch or shortens the log.
        snapshot: the leader's snapshot with the highest index.
    """

    leader: Message | None = None
    is_whole: bool = False
    electors: frozenset[int] = frozenset()
    commit: Message | None = None
    log: dict[int, int] = field(default_factory=dict)
    campaigns: dict[int, Message] = field(default_factory=dict)
    votes: dict[int, Message] = field(default_factory=dict)
    grants: dict[int, set[int]] = field(default_factory=dict)
    acks: dict[int, Message] = field(default_factory=dict)
    acks_before: dict[tuple[int, int], Message | None] = field(default_factory=dict)
    is_judged: bool = False
    appended: dict[int, int] = field(default_factory=dict)
    proposed: int = 0
    change: Logged | None = None
    snapshot: Message | None = None


class MergeStart(NamedTuple):
    """A ``prepare-merge``, and by peer the most that its leader could know: acknowledgements and commit indices."""

    logged: Logged
    acks: dict[int, Message]
    commits: dict[int, Message]


class ReadIndex(NamedTuple):
    """The first recorded request for a read index with one id, and the highest commit before that request.

    ``is_whole`` says that the record cannot have missed an earlier request with the same id.
    """

    request: Message
    commit: Message | None
    is_whole: bool


class Resume(NamedTuple):
    """The first entry that was not replayed yet, and the highest version that an earlier one may have raised."""

    next_index: int = 0
    spent: float = 0


@dataclass(slots=True)
class Group:
    """The terms and entries of a region.

    Attributes:
        entries: by index and term, whether committed or not.
        commit: the message of any leader with the highest commit index.
        commits: by a leader and a follower, the response with the highest commit index that the relay has not lost.
        log_ends: the messages in which a peer says where its log ends.
        reads: each response with a read index, after its request.
        claims: the first announcement of each safe timestamp, by its version, index and timestamp.
        is_whole: false if the check of a long record has discarded all that it knew of the region.
        other_commits: the highest commit index of the responses that it has discarded from ``commits``.
        resume: where the replay of the committed log has ended.
    """

    terms: dict[int, Term] = field(default_factory=lambda: defaultdict(Term))
    entries: dict[tuple[int, int], Logged] = field(default_factory=dict)
    commit: Message | None = None
    commits: dict[tuple[int, int], Message] = field(default_factory=dict)
    log_ends: list[Message] = field(default_factory=list)
    snapshots: list[Message] = field(default_factory=list)
    merges: list[MergeStart] = field(default_factory=list)
    asked: dict[bytes, ReadIndex] = field(default_factory=dict)
    reads: list[tuple[ReadIndex, Message]] = field(default_factory=list)
    claims: dict[tuple[int, int, int], Message] = field(default_factory=dict)
    is_whole: bool = True
    other_commits: int = 0
    resume: Resume = field(default_factory=Resume)
