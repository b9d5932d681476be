"""Pessimistic locks, and the requests that wait for them."""

from copy import deepcopy
from typing import NamedTuple

from msgspec.structs import replace

from quorumquake.cluster.request_model.records import PESSIMISTIC, Lock, Records, Refused, Write, conflict, message
from quorumquake.harness.records.fuzz.requests import Message


class Granted(NamedTuple):
    """The result for one key: the put that it holds, and the timestamp of a conflict that a fair lock passed."""

    found: Write | None
    conflict_ts: int = 0


class _Waiter(NamedTuple):
    request: Message
    key: str
    holders: tuple[int, ...]


def _is_fair(request: Message) -> bool:
    return request.get("wake_up_mode") == "WakeUpModeForceLock"


class Locks(Records):
    """Takes and releases pessimistic locks. It does not detect deadlocks."""

    def __init__(self) -> None:
        super().__init__()
        self._waiters: dict[int, _Waiter] = {}
        self._served: dict[int, Message] = {}

    def pessimistic_lock(self, request: Message) -> Message:
        """Answer ``KvPessimisticLock`` without waiting."""
        mutations = request.get("mutations", ())
        if _is_fair(request) and len(mutations) > 1:
            raise Refused(abort="a fair request locks only one key")
        if request.get("lock_only_if_exists") and not request.get("return_values"):
            raise Refused(abort="LockIfExistsFailed")
        try:
            results = [self.lock_key(mutation, request) for mutation in mutations]
        except Refused as refused:
            if "locked" not in refused.error:
                raise
            self.undo()
            answer: Message = {"errors": [refused.error]}
            if not self.shrink(refused.error["locked"]["key"]) and _is_fair(request):
                answer["results"] = [{"type": "LockResultFailed"}]
            return answer
        if _is_fair(request):
            return message(results=[_fair_result(result, request) for result in results])
        return message(
            values=request.get("return_values") and [found.value if found else "" for found, _ in results],
            not_founds=_reads(request) and [found is None for found, _ in results],
        )

    def shrink(self, key: str) -> bool:
        """Close the shared locks of a key to new holders. Return whether they were open."""
        row = self.row(key)
        if not row.shared or row.shrinking:
            return False
        self.rows[key] = replace(row, shrinking=True)
        return True

    def lock_key(self, mutation: Message, request: Message) -> Granted:
        """Lock one key."""
        key, shared = mutation["key"], mutation.get("op") == "SharedPessimisticLock"
        wanted = Lock(
            PESSIMISTIC,
            request["start_version"],
            request.get("primary_lock", ""),
            ttl=request.get("lock_ttl", 0),
            for_update_ts=request.get("for_update_ts", 0),
            min_commit_ts=request.get("min_commit_ts", 0),
        )
        if _reads(request) or _must_be_new(mutation):
            self.raise_max_ts(wanted.for_update_ts)
        row = self.row(key)
        own = row.lock_of(wanted.start_ts)
        if own and shared and row.shared:
            if wanted.for_update_ts > own.for_update_ts:
                self.put_lock(key, wanted, shared=True)
            return Granted(None)
        if own and not shared and not row.shared:
            return self.lock_again(mutation, request, wanted, own)
        if row.locks and not (shared and row.shared and not row.shrinking):
            raise Refused(locked=row.lock_info(key))
        return self.lock_first(mutation, request, wanted)

    def lock_first(self, mutation: Message, request: Message, wanted: Lock) -> Granted:
        """Lock a key on which the transaction has no lock."""
        key, shared = mutation["key"], mutation.get("op") == "SharedPessimisticLock"
        newer, found = self.newer_write(key, wanted.for_update_ts), self.current_value(key)
        if newer and not _is_fair(request):
            raise _retry(key, wanted, newer)
        if self.was_rolled_back(key, wanted.start_ts):
            raise Refused(abort="PessimisticLockRolledBack")
        if found and _must_be_new(mutation):
            raise _retry(key, wanted, newer) if newer else Refused(already_exist={"key": key})
        if request.get("lock_only_if_exists") and not found and not shared:
            if newer:
                raise _retry(key, wanted, newer)
            return Granted(None)
        self.put_lock(key, replace(wanted, for_update_ts=newer.commit_ts, forced=True) if newer else wanted, shared)
        return Granted(found, newer.commit_ts if newer else 0)

    def lock_again(self, mutation: Message, request: Message, wanted: Lock, own: Lock) -> Granted:
        """Lock a key on which the transaction has an exclusive lock."""
        key = mutation["key"]
        if own.kind != PESSIMISTIC:
            raise Refused(abort="LockTypeNotMatch")
        conflict_ts = own.for_update_ts if _is_fair(request) and wanted.for_update_ts < own.for_update_ts else 0
        found = self.row(key).visible(conflict_ts or wanted.for_update_ts)
        if found and _must_be_new(mutation):
            unseen = found.commit_ts > wanted.for_update_ts
            raise _retry(key, wanted, found) if unseen else Refused(already_exist={"key": key})
        if wanted.for_update_ts > own.for_update_ts:
            self.put_lock(key, replace(wanted, forced=own.forced))
        return Granted(found, conflict_ts)

    def newer_write(self, key: str, for_update_ts: int) -> Write | None:
        """Return the newest record, of any kind, if it conflicts with a lock at ``for_update_ts``."""
        writes = self.row(key).writes
        return writes[0] if writes and writes[0].commit_ts > for_update_ts else None

    def current_value(self, key: str) -> Write | None:
        """Return the put that a new lock reports."""
        return self.row(key).visible()

    def was_rolled_back(self, key: str, start_ts: int) -> bool:
        """Return whether a rollback record forbids a new pessimistic lock."""
        return self.row(key).outcome(start_ts) == 0

    def pessimistic_rollback(self, request: Message) -> Message:
        """Answer ``KVPessimisticRollback``. Without keys, it covers the region."""
        for key in request.get("keys") or self.keys_between():
            lock = self.row(key).lock_of(request["start_version"])
            if lock and lock.kind == PESSIMISTIC and lock.for_update_ts <= request.get("for_update_ts", 0):
                self.unlock(key, lock.start_ts)
        return {}

    def queue(self, request: Message) -> Message:
        """Answer ``queue``. The request that closes shared locks to new holders does not wait."""
        answer = self.pessimistic_lock(request)
        locked = answer["errors"][0].get("locked") if "errors" in answer else None
        if not locked or request.get("wait_timeout", 0) < 0 or self.rows != self.before:
            return answer
        holders = tuple(lock.start_ts for lock in self.row(locked["key"]).locks)
        self._waiters[request["start_version"]] = _Waiter(deepcopy(request), locked["key"], holders)
        return {"waiting": True}

    def serve_waiters(self) -> None:
        """Answer the requests whose locks are gone, the oldest first. Only a fair one gets the lock."""
        for start_ts, (request, key, holders) in sorted(self._waiters.items()):
            row = self.row(key)
            if any(row.lock_of(holder) for holder in holders) or (row.locks and _is_fair(request)):
                continue
            del self._waiters[start_ts]
            self.before = dict(self.rows)
            try:
                if not _is_fair(request):
                    released = Write("Lock", holders[-1], row.outcome(holders[-1]) or 0)
                    raise conflict(key, start_ts, request.get("primary_lock", ""), released, "PessimisticRetry")
                self._served[start_ts] = self.pessimistic_lock(request)
            except Refused as refused:
                self._served[start_ts] = {"errors": [refused.error]}

    def wake(self, request: Message) -> Message:
        """Answer ``wake``. A request that still waits times out."""
        start_ts = request["start_version"]
        if waiter := self._waiters.pop(start_ts, None):
            raise Refused(locked=self.row(waiter.key).lock_info(waiter.key))
        if start_ts not in self._served:
            raise Refused(abort="no request of this transaction is waiting")
        return self._served.pop(start_ts)


def _reads(request: Message) -> bool:
    return bool(request.get("return_values") or request.get("check_existence"))


def _must_be_new(mutation: Message) -> bool:
    return mutation.get("assertion") == "NotExist"


def _retry(key: str, wanted: Lock, other: Write) -> Refused:
    return conflict(key, wanted.start_ts, wanted.primary, other, "PessimisticRetry")


def _fair_result(result: Granted, request: Message) -> Message:
    found, conflict_ts = result
    return message(
        type=conflict_ts and "LockResultLockedWithConflict",
        value=found and (conflict_ts or request.get("return_values")) and found.value,
        existence=bool(found and (conflict_ts or _reads(request))),
        locked_with_conflict_ts=conflict_ts,
    )
