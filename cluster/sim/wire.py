"""Messages between clients, TiKV servers and PD, after TiKV's kvproto. They must not change after sending.

A timestamp is ``physical << 18 | logical``. The physical part is in milliseconds since 1970.
"""

from typing import Any, Final, Literal

from msgspec import Struct

from quorumquake.cluster.api import LOGICAL_BITS, ReadFrom

INFINITY: Final = b""  # the end key of a range without an upper bound


def compose_ts(physical_ms: int, logical: int) -> int:
    """Return the timestamp with these parts."""
    return physical_ms << LOGICAL_BITS | logical


def physical_ms(ts: int) -> int:
    """Return the physical part of a timestamp, in milliseconds since 1970."""
    return ts >> LOGICAL_BITS


def is_expired(start_ts: int, ttl_ms: int, now: int) -> bool:
    """Return whether a lock has expired at the timestamp ``now``."""
    return physical_ms(start_ts) + ttl_ms < physical_ms(now)


# Regions.


class RegionEpoch(Struct, frozen=True):
    """The version of a region. ``conf_ver`` counts changes of its replicas, ``version`` changes of its bounds."""

    conf_ver: int
    version: int


class Region(Struct, frozen=True):
    """A range of keys, ``start <= key < end``, with replicas on the servers ``peers``."""

    id: int
    start: bytes
    end: bytes
    epoch: RegionEpoch
    peers: tuple[str, ...]

    def reaches(self, end: bytes) -> bool:
        """Return whether the region has the keys just before ``end``."""
        return self.start < end and (self.end == INFINITY or end <= self.end)

    def contains(self, key: bytes) -> bool:
        """Return whether the key is in the range."""
        return self.start <= key and (self.end == INFINITY or key < self.end)

    def end_within(self, end: bytes) -> bytes:
        """Return ``end``, or the end of the region if that comes first."""
        return end if self.reaches(end) else self.end

    def overlaps(self, other: Region) -> bool:
        """Return whether the two ranges have a key in common."""
        return self.contains(other.start) or other.contains(self.start)


class RegionContext(Struct, frozen=True):
    """The header of a request: the region as the client knows it."""

    region_id: int
    epoch: RegionEpoch


# Region errors. The request was not executed, except perhaps after StaleCommand. The client retries it.


class NotLeader(Struct, frozen=True):
    """This server does not lead the region. ``leader`` is the leader, if it knows one."""

    region_id: int
    leader: str | None


class EpochNotMatch(Struct, frozen=True):
    """The region has changed. ``current`` contains it and the regions that were split off."""

    current: tuple[Region, ...]


class RegionNotFound(Struct, frozen=True):
    """This server has no replica of the region."""

    region_id: int


class KeyNotInRegion(Struct, frozen=True):
    """The key is outside the region."""

    key: bytes


class StaleCommand(Struct, frozen=True):
    """The leader lost its leadership during the command, which may still be executed."""


class ServerIsBusy(Struct, frozen=True):
    """The server cannot serve the request now."""

    why: str


class DataIsNotReady(Struct, frozen=True):
    """This replica may lack data of a stale read's timestamp."""


RegionError = NotLeader | EpochNotMatch | RegionNotFound | KeyNotInRegion | StaleCommand | ServerIsBusy | DataIsNotReady

# Key errors.

LockKind = Literal["put", "delete", "lock", "pessimistic"]


class _TxnError(Struct, frozen=True):
    """What happened at ``key`` to the transaction of ``start_ts``."""

    key: bytes
    start_ts: int


class Locked(Struct, frozen=True):
    """Another transaction has locked the key."""

    key: bytes
    primary: bytes
    start_ts: int
    ttl_ms: int
    kind: LockKind
    for_update_ts: int = 0


class WriteConflictAnswer(_TxnError, frozen=True):
    """Another transaction has written the key after this one's timestamp."""

    conflict_start_ts: int
    conflict_commit_ts: int


class AlreadyRolledBack(_TxnError, frozen=True):
    """Prewrite, PessimisticLock: another client has rolled this transaction back."""


class TxnLockNotFound(_TxnError, frozen=True):
    """Commit, TxnHeartBeat: the transaction has no lock on the key. It was rolled back, or never prewritten."""


class PessimisticLockNotFound(_TxnError, frozen=True):
    """Prewrite: the pessimistic transaction has lost its lock on the key."""


class Committed(_TxnError, frozen=True):
    """Rollback, Prewrite: the transaction is committed."""

    commit_ts: int


class AlreadyExists(Struct, frozen=True):
    """Prewrite: a key that must not exist does."""

    key: bytes


class DefaultNotFound(_TxnError, frozen=True):
    """A read: the version of ``key`` that the transaction of ``start_ts`` wrote is there, but its value is not."""


class TxnNotFound(_TxnError, frozen=True):
    """CheckTxnStatus: the key has neither a lock nor a record of the transaction."""


class PrimaryMismatch(_TxnError, frozen=True):
    """CheckTxnStatus: the transaction has locked the key, but its primary is another one by now."""


# Commands for one region. ``StoreRequest`` adds the header.

MutationKind = Literal["put", "delete", "lock", "insert", "check_not_exists"]


class Mutation(Struct, frozen=True):
    """The change of one key. ``pessimistic``: the transaction holds a pessimistic lock on it."""

    kind: MutationKind
    key: bytes
    value: bytes | None = None
    pessimistic: bool = False


class Get(Struct, frozen=True):
    """Read one key. Answer: GetResult | Locked."""

    key: bytes
    ts: int


class BatchGet(Struct, frozen=True):
    """Read several keys. Answer: PairsResult | Locked."""

    keys: tuple[bytes, ...]
    ts: int


class Scan(Struct, frozen=True):
    """Read at most ``limit`` keys of a range, in order or from its end. Answer: PairsResult | Locked."""

    start: bytes
    end: bytes
    limit: int
    ts: int
    reverse: bool = False


ReadCommand = Get | BatchGet | Scan


class EarlyCommit(Struct, frozen=True):
    """Part of a Prewrite that is also the commit: of async commit, or of one-phase commit.

    The server chooses the commit_ts. In an async commit, each server chooses the lowest possible one for its keys, and
    the highest of these counts.

    Attributes:
        lowest_ts: the lowest commit_ts that the client accepts.
        highest_ts: above this timestamp, the server only locks the keys, for a commit in two phases.
        one_phase: commit now. The request must contain all mutations of the transaction.
        secondaries: in an async commit, all locked keys but the primary. They are stored in the primary's lock.
    """

    lowest_ts: int
    highest_ts: int
    one_phase: bool
    secondaries: tuple[bytes, ...] = ()


class Prewrite(Struct, frozen=True):
    """First phase of a commit: lock the keys and store their values. ``for_update_ts`` is 0 if it is optimistic.

    Answer: Done if a second phase must follow, Prewritten if async commit is possible, Committed | key error.
    """

    mutations: tuple[Mutation, ...]
    primary: bytes
    start_ts: int
    ttl_ms: int
    for_update_ts: int = 0
    early: EarlyCommit | None = None


class Commit(Struct, frozen=True):
    """Second phase of a commit: make the values visible. Answer: Done | key error."""

    keys: tuple[bytes, ...]
    start_ts: int
    commit_ts: int


class Rollback(Struct, frozen=True):
    """Remove the locks, and record the rollback. Answer: Done | Committed."""

    keys: tuple[bytes, ...]
    start_ts: int


class PessimisticLock(Struct, frozen=True):
    """Lock keys and read their newest values. Answer: PairsResult | key error."""

    keys: tuple[bytes, ...]
    primary: bytes
    start_ts: int
    for_update_ts: int
    ttl_ms: int


class PessimisticRollback(Struct, frozen=True):
    """Remove pessimistic locks up to ``for_update_ts``, without a record. Answer: Done."""

    keys: tuple[bytes, ...]
    start_ts: int
    for_update_ts: int


class TxnHeartBeat(Struct, frozen=True):
    """Raise the TTL of the primary lock. Answer: TtlResult | TxnLockNotFound."""

    primary: bytes
    start_ts: int
    ttl_ms: int


class CheckTxnStatus(Struct, frozen=True):
    """Ask for the outcome of a transaction, at its primary key. Answer: TxnStatus | TxnNotFound | PrimaryMismatch.

    The server rolls the transaction back if its lock has expired at ``current_ts``. With ``rollback_if_not_exist`` it
    also records a rollback if there is no lock, which stops a late prewrite. It never rolls back an async commit,
    unless ``force_two_phase`` says that one of the other keys prevents it.
    """

    primary: bytes
    lock_ts: int
    current_ts: int
    rollback_if_not_exist: bool
    force_two_phase: bool = False


class CheckSecondaryLocks(Struct, frozen=True):
    """Ask for the state of secondary keys in an async commit. Answer: SecondaryLocks.

    If a key is not prewritten, the server records a rollback, so that the transaction can never commit.
    """

    keys: tuple[bytes, ...]
    start_ts: int


class ResolveLock(Struct, frozen=True):
    """Commit (``commit_ts`` > 0) or roll back the locks of a transaction on these keys. Answer: Done."""

    start_ts: int
    commit_ts: int
    keys: tuple[bytes, ...]


class ScanLocks(Struct, frozen=True):
    """Find the locks of transactions that began at or before ``max_ts``, from ``start`` on. Answer: Locks."""

    start: bytes
    max_ts: int


Command = (
    Get
    | BatchGet
    | Scan
    | Prewrite
    | Commit
    | Rollback
    | PessimisticLock
    | PessimisticRollback
    | TxnHeartBeat
    | CheckTxnStatus
    | CheckSecondaryLocks
    | ResolveLock
    | ScanLocks
)


class StoreRequest(Struct, frozen=True):
    """A command with its header. Answer: RegionError | key error | the command's result.

    A read may ask any replica: with ``read_from`` other than ``leader``, the answer is RegionError | ReplicaAnswer.
    """

    context: RegionContext
    command: Command
    read_from: ReadFrom = "leader"


# Results.


class Done(Struct, frozen=True):
    """The request was executed, now or earlier."""


class GetResult(Struct, frozen=True):
    """A value, or None if the key is absent."""

    value: bytes | None


class PairsResult(Struct, frozen=True):
    """The existing keys with their values, in the order of keys."""

    pairs: tuple[tuple[bytes, bytes], ...]


class TtlResult(Struct, frozen=True):
    """The current TTL of the lock."""

    ttl_ms: int


class TxnStatus(Struct, frozen=True):
    """The outcome of a transaction: committed (commit_ts > 0), still locked (ttl_ms > 0), or else rolled back.

    If ``min_commit_ts`` > 0, the lock is part of an async commit, and ``secondaries`` are the other keys.
    """

    commit_ts: int = 0
    ttl_ms: int = 0
    min_commit_ts: int = 0
    secondaries: tuple[bytes, ...] = ()


class Prewritten(Struct, frozen=True):
    """The keys are locked. The transaction is committed as soon as this is true of all its keys."""

    min_commit_ts: int


class SecondaryLocks(Struct, frozen=True):
    """The state of secondary keys: committed (commit_ts > 0), not all prewritten (commit_ts 0), or else all locked.

    Then ``min_commit_ts`` is the lowest possible commit_ts, or 0 if a lock of two-phase commit is among them.
    """

    commit_ts: int | None
    min_commit_ts: int = 0


class Locks(Struct, frozen=True):
    """The locks that were found."""

    locks: tuple[Locked, ...]


class ReplicaAnswer(Struct, frozen=True):
    """The answer of a replica to a read, and the way in which it has served it."""

    served_as: ReadFrom
    answer: Any


# Between TiKV servers.


class ReadIndex(Struct, frozen=True):
    """Ask a region's leader what a follower must apply before it serves ``command``, a read.

    Answer: AppliedIndex | Locked | NotLeader | RegionNotFound.
    """

    region_id: int
    command: ReadCommand


class AppliedIndex(Struct, frozen=True):
    """The index and the term of the last entry that the leader has applied."""

    index: int
    term: int


# Administration. With real TiKV these requests go through PD.


class SplitRegion(Struct, frozen=True):
    """Split the region of ``key`` at ``key``. Answer: Done | RegionError."""

    key: bytes


class TransferLeader(Struct, frozen=True):
    """Transfer the leadership of the region to ``target``. Answer: Done | RegionError."""

    region_id: int
    target: str


class MergeRegion(Struct, frozen=True):
    """Merge the region into its neighbour ``target``. Answer: Done once the region is prepared | RegionError."""

    region_id: int
    target: Region


# Requests to PD, and its answers. Any member may answer PdNotLeader.


class PdNotLeader(Struct, frozen=True):
    """This member does not lead. ``leader`` is the leader, if it knows one."""

    leader: str | None


class GetTimestamps(Struct, frozen=True):
    """Get ``count`` timestamps. Answer: Timestamps | PdNotLeader."""

    count: int


class Timestamps(Struct, frozen=True):
    """The last of the requested timestamps. The others are the numbers just below it."""

    last: int


class GetRegion(Struct, frozen=True):
    """Get the region of a key, or that of the keys just ``before`` it. Answer: RegionInfo | PdNotLeader."""

    key: bytes
    before: bool = False


class RegionInfo(Struct, frozen=True):
    """A region and its leader. Either is None if PD does not know it."""

    region: Region | None
    leader: str | None


class RegionHeartbeat(Struct, frozen=True):
    """Tell PD who leads a region, in which Raft term. Answer: SafePointResult | PdNotLeader."""

    region: Region
    leader: str
    term: int


class AskSplit(Struct, frozen=True):
    """Get an id for a new region. Answer: SplitId | PdNotLeader."""

    region_id: int


class SplitId(Struct, frozen=True):
    """The id of the new region."""

    region_id: int


class RaiseSafePoint(Struct, frozen=True):
    """Let servers remove what no snapshot at or after ``ts`` shows. Answer: SafePointResult | PdNotLeader."""

    ts: int


class HoldGarbage(Struct, frozen=True):
    """Set a service safe point for so long. Answer: SafePointResult, the lowest of all services | PdNotLeader."""

    service: str
    ts: int
    seconds: int


class SafePointResult(Struct, frozen=True):
    """The highest safe point so far; 0: there was none."""

    ts: int


PdRequest = GetTimestamps | GetRegion | RegionHeartbeat | AskSplit | RaiseSafePoint | HoldGarbage
