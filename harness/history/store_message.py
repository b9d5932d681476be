"""One message between two stores, as the package ``transcript`` of the Go program writes it into the record.

Each structure is an array in msgpack, so the order of its fields is a part of the format. Keys are as TiKV stores
them: in groups of eight bytes, and without a timestamp. An empty ``end`` lies above all keys.
"""

from typing import Final, Literal

import msgspec

# What the relay did with a message. A held message is recorded again as ``RELEASED``, without entries, when it goes on.
PASSED, LOST, HELD, RELEASED = range(4)
# The roles of peers, and the changes of members, by their numbers in kvproto.
VOTER, LEARNER, INCOMING, DEMOTING = range(4)
ADD_VOTER, REMOVE, ADD_LEARNER = range(3)

MessageType = Literal[
    "append", "append-response", "heartbeat", "heartbeat-response", "pre-vote", "pre-vote-response", "vote",
    "vote-response", "read-index", "read-index-response", "snapshot", "transfer-leader", "timeout-now", "transfer-vote",
    "check-leader", "check-leader-response", "other",
]  # fmt: skip
Members = tuple[tuple[int, int], ...]  # the id and the role of each peer, in TiKV's order

FIRST_INDEX: Final = 6  # of the log of a new region


class Region(msgspec.Struct, array_like=True, gc=False):
    """A region, as a snapshot or a merge describes it."""

    id: int
    version: int = 0
    conf_ver: int = 0
    start: bytes = b""
    end: bytes = b""
    members: Members = ()


class NewRegion(msgspec.Struct, array_like=True, gc=False):
    """A region that a split creates. A border that it shares with the old region's range is empty."""

    id: int
    start: bytes = b""
    end: bytes = b""
    peers: tuple[int, ...] = ()  # in the order of the old region's members


class Lock(msgspec.Struct, array_like=True, gc=False):
    """A lock that an entry writes or removes."""

    key: bytes
    kind: str = (
        ""  # P (put), D (delete), L (lock), S (pessimistic) or H (shared, without further fields); empty: removed
    )
    start_ts: int = 0
    primary: bytes = b""  # encoded like ``key``
    for_update_ts: int = 0
    min_commit_ts: int = 0
    is_async: bool = False
    is_pipelined: bool = False


class Write(msgspec.Struct, array_like=True, gc=False):
    """A write record that an entry writes or removes."""

    key: bytes
    ts: int
    kind: str = ""  # P (put), D (delete), L (lock) or R (rollback); empty: removed
    start_ts: int = 0
    is_protected: bool = False  # of a rollback
    marks_rollback: bool = False  # it also stands for the rollback of the transaction that started at ``ts``
    is_rewritten: bool = False  # it has a GC fence, which TiKV adds when it puts that mark on an older record


class Command(msgspec.Struct, array_like=True, gc=False):
    """What an entry does if it is applied.

    Attributes:
        kind: ``write``, ``split``, ``prepare-merge``, ``commit-merge``, ``rollback-merge``, ``change-members`` or
            ``compact-log``. ``bulk`` deletes a range or ingests a file. ``other`` changes neither data nor the region.
            ``unknown`` is any further command, and ``unknown-record`` a write with a lock or record of an unknown form.
        version, conf_ver: the epoch in its header. TiKV skips the command if the region has changed since.
        index: ``min_index`` of ``prepare-merge``; the index of that entry, for the end of its merge; or the last
            index that ``compact-log`` discards.
        other: the target of ``prepare-merge``, or the source of ``commit-merge``.
        changes: the kind of each change of members, and its peer. Several enter a joint configuration; none leaves it.
    """

    kind: str = "other"
    version: int = 0
    conf_ver: int = 0
    locks: tuple[Lock, ...] = ()
    writes: tuple[Write, ...] = ()
    is_one_phase: bool = False
    index: int = 0
    other: Region | None = None
    new_regions: tuple[NewRegion, ...] = ()
    changes: tuple[tuple[int, int], ...] = ()


class Entry(msgspec.Struct, array_like=True, gc=False):
    """An entry of a Raft log."""

    index: int
    term: int
    hash: int  # of its type and data
    command: Command


class Message(msgspec.Struct, array_like=True, gc=False):
    """A Raft message, or what a ``CheckLeader`` call or its answer says about one region.

    Attributes:
        time: when the relay saw it, which is after it was sent and before it can arrive. Nanoseconds.
        link: the names of the two stores, as ``tikv1>tikv2``.
        sender, receiver: the ids of the peers. ``check-leader`` names only its leader, which receives the answer.
        version, conf_ver: the sender's epoch; 0 if it has no data of the region yet.
        index, log_term: as in Raft. A snapshot has those of its last entry, and ``check-leader`` its applied index.
        reject: as in Raft; for ``check-leader-response``, that the store did not confirm the leader.
        hint: of a rejected append: the last index at which the logs may match.
        read_id: joins ``read-index`` with its response.
        state: the region in a snapshot.
    """

    time: int
    type: MessageType
    fate: int
    link: str
    region: int
    sender: int = 0
    receiver: int = 0
    term: int = 0
    version: int = 0
    conf_ver: int = 0
    index: int = 0
    log_term: int = 0
    commit: int = 0
    reject: bool = False
    hint: int = 0
    entries: tuple[Entry, ...] = ()
    read_id: bytes = b""
    safe_ts: int = 0
    state: Region | None = None


class Batch(msgspec.Struct):
    """Consecutive messages of a record, in the order of their times, which count from the start of the history.

    Attributes:
        follows_gap: whether messages may be missing between the previous batch, or the relay's start, and this one.
        safe_point: garbage collection had not passed this timestamp when the relay saw the last of the messages.
    """

    messages: list[Message]
    follows_gap: bool = False
    safe_point: int = 0
