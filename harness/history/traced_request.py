"""One request to a store, as ``cluster/go/trace/fields.go`` of client-go writes it into the request trace."""

from typing import Final

import msgspec

NO_PROCESS: Final = -1
READ_TYPES: Final = ("Get", "BatchGet", "Scan", "BufferBatchGet")


class MetLock(msgspec.Struct, omit_defaults=True, gc=False):
    """A lock in a store's answer. A key is None if it is not ours."""

    start_ts: int = 0
    key: bytes | None = None
    primary: bytes | None = None
    kind: str = ""  # Put, Del, Lock, Insert or PessimisticLock
    ttl_ms: int = 0
    min_commit_ts: int = 0
    is_async: bool = False


class StoreAnswer(msgspec.Struct, omit_defaults=True, gc=False):
    """How a request ended. The trace has the answer even if a fault hid that answer from the library.

    Attributes:
        time: when it ended, in nanoseconds of the history.
        error: empty after a success. TiKV's name for an error of the region (``NotLeader``, ``DataIsNotReady``) or of
            a key (``Locked``, ``Conflict``, ``CommitTsExpired``). ``NoAnswer``: the call failed, so the store may or
            may not have carried it out. ``NotSent``: it never left.
        detail: more about the error, such as the reason of a conflict.
        action: what CheckTxnStatus did, in TiKV's words: ``TTLExpireRollback``, ``MinCommitTSPushed``, ``NoAction``.
        status: what CheckTxnStatus, CheckSecondaryLocks or Cleanup says of the owner: ``locked``, ``committed`` or
            ``rolled-back``; empty if it says none of these.
        locks: the first locks that the request met or checked.
        commit_ts: of a one-phase commit, of the checked owner, or of the write that caused a conflict (also
            if a fair lock was granted despite it).
        min_commit_ts: of an async prewrite (0: TiKV fell back to two phases), or of ``CommitTsExpired``.
        conflict_ts: the start_ts of the other transaction in a conflict or a deadlock.
        safe_ts: of ``DataIsNotReady``.
        leader_store_id: of ``NotLeader``; 0 if the store knows no leader.
        found: how many values a read returned.
    """

    time: int = 0
    error: str = ""
    detail: str = ""
    action: str = ""
    status: str = ""
    locks: tuple[MetLock, ...] = ()
    commit_ts: int = 0
    min_commit_ts: int = 0
    conflict_ts: int = 0
    safe_ts: int = 0
    leader_store_id: int = 0
    found: int = 0


class TracedRequest(msgspec.Struct, omit_defaults=True, gc=False):
    """One attempt to send a request to a store. A number that the request lacks is 0.

    Attributes:
        type: client-go's name: ``Get``, ``Prewrite``, ``CheckTxnStatus``, ``ResolveLock``, ``RawPut`` ...
        sent: when it left, after any delay of ours, in nanoseconds of the history. The set-up has negative times.
        process: the logical process whose client sent it; ``NO_PROCESS`` for the harness's own and tapped requests.
        began: a time within the operation that caused it, also if it was sent later; None if that is unknown.
        relayed: whether another library sent it through the tap.
        job: the harness's own work that sent it, such as ``sweep-locks`` or ``collect-garbage``.
        start_ts: the sender's start_ts, or the timestamp of its snapshot. A read reads at it.
        owner_ts: the start_ts of the transaction whose locks it checks or resolves.
        keys: its first keys; ``more_keys`` counts the others. A ResolveLock without keys covers its region.
        start, end: the lower and upper bound of a scan; None where it goes beyond our keys.
        commit_ts: of Commit or ResolveLock. A ResolveLock without it rolls back.
        current_ts: by which CheckTxnStatus judges whether the lock has expired.
        ignored_locks: a read passes the locks of these transactions, as rolled back or pushed above its timestamp.
        committed_locks: a read takes the locks of these transactions for committed values.
        modes: of ``async``, ``one-phase``, ``pessimistic``, ``fair``, ``replica-read``, ``stale-read``, ``reverse``,
            ``read-committed``, ``retry``, ``rollback-if-not-exist`` and ``force-sync-commit``.
        store: the address of the receiver.
        version, conf_ver: the region's epoch, as the sender knew it.
        faults: what we did to it, each with its milliseconds: ``delayed`` and ``late`` (by so much before ``sent``),
            ``lost``, ``abandoned``, ``former-leader`` and ``brief-lock`` (the lifetime). If a former leader does not
            serve a read, the library learns nothing of it, and the history notes no fault.
        dropped_before: how many requests of its sender the trace has left out since the previous one.
        answer: None if the client process ended first.
    """

    type: str
    sent: int
    process: int = NO_PROCESS
    began: int | None = None
    relayed: bool = False
    job: str = ""
    start_ts: int = 0
    owner_ts: int = 0
    keys: tuple[bytes, ...] = ()
    more_keys: int = 0
    primary: bytes | None = None
    start: bytes | None = None
    end: bytes | None = None
    for_update_ts: int = 0
    min_commit_ts: int = 0
    commit_ts: int = 0
    current_ts: int = 0
    ttl_ms: int = 0
    ignored_locks: tuple[int, ...] = ()
    committed_locks: tuple[int, ...] = ()
    modes: tuple[str, ...] = ()
    store: str = ""
    store_id: int = 0
    region: int = 0
    version: int = 0
    conf_ver: int = 0
    faults: tuple[tuple[str, int], ...] = ()
    dropped_before: int = 0
    answer: StoreAnswer | None = None

    @property
    def locks_of(self) -> int:
        """The start_ts of the transaction whose locks it makes, checks or removes."""
        return self.owner_ts or self.start_ts

    def touches(self, key: bytes) -> bool:
        """Return whether the request names the key, or a range with the key. A scan may end earlier, at a border."""
        if self.type in ("Scan", "RawScan", "Cop"):
            return (self.start or b"") <= key and (self.end is None or key < self.end)
        return key in self.keys


class RouteEnd(msgspec.Struct, gc=False):
    """The fields of a ``StoreAnswer`` that say when and how a request ended."""

    time: int = 0
    error: str = ""


class Route(msgspec.Struct, gc=False):
    """The fields of a ``TracedRequest`` that say who sent it where and when. They decode faster than the whole."""

    type: str
    sent: int
    process: int = NO_PROCESS
    began: int | None = None
    relayed: bool = False
    start_ts: int = 0
    store: str = ""
    region: int = 0
    answer: RouteEnd | None = None

    def is_under_way(self, since: int, until: int) -> bool:
        """Return whether the request had been sent, and had no answer yet, at some moment of the interval."""
        if self.answer is None:
            return since <= self.sent <= until
        return self.sent <= until and since <= self.answer.time and self.answer.error != "NotSent"

    def counted_from(self, origin: int) -> Route:
        """Return a copy whose times count from ``origin``."""
        began = None if self.began is None else self.began - origin
        answer = self.answer and RouteEnd(self.answer.time - origin, self.answer.error)
        return msgspec.structs.replace(self, sent=self.sent - origin, began=began, answer=answer)
