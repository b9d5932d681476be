"""The locks and records that a store must have before each request, by its own earlier answers.

A program sends one request at a time, and its trace also has the answers that a client has lost. So the answers decide
each prewritten lock and each commit record. They do not always decide a pessimistic lock, which a store may lose or
grant to a waiting request, or a rollback record, which a later one may replace. For these the state has only bounds.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from quorumquake.checkers.fuzz.requests.history import ABSENT, History, Version, start_of
from quorumquake.harness.records.fuzz.requests import CHECK, HIGHEST, Message, Sent

PESSIMISTIC: Final = "PessimisticLock"
SHARING: Final = ("SharedLock", "SharedPessimisticLock")
# Any other op keeps its name.
_KINDS: Final = frozendict({"Insert": "Put", "SharedLock": "Lock", "SharedPessimisticLock": PESSIMISTIC})
_ROLLS_BACK: Final = ("TTLExpireRollback", "LockNotExistRollback")


@dataclass
class Lock:
    """A lock that the store has granted, and has not been seen to remove.

    Attributes:
        request: the request that wrote it.
        is_certain: False for a pessimistic lock that may be gone, or may have other fields.
        is_async: None if the lock may have been written before its request fell back to two phases.
        ttl: its least lifetime; ``min_commit_ts`` is a lower bound too.
    """

    request: Message
    mutation: Message
    for_update_ts: int
    is_certain: bool = True
    is_async: bool | None = False
    ttl: int = field(init=False)
    min_commit_ts: int = field(init=False)

    def __post_init__(self) -> None:
        self.ttl, self.min_commit_ts = self.request.get("lock_ttl", 0), self.request.get("min_commit_ts", 0)

    @property
    def kind(self) -> str:
        """Its ``lock_type``."""
        op = self.mutation.get("op", "Put")
        return _KINDS.get(op) or op

    @property
    def primary(self) -> str:
        """The primary key that it names."""
        return self.request.get("primary_lock") or self.request.get("primary_key", "")


class State:
    """What the answers so far say about each key. A transaction is named by its start_ts.

    Attributes:
        locks: by key and transaction.
        commits: the timestamps of the commit records, by key and transaction.
        rollbacks: by key, the transactions that may have a rollback record.
        protected: the keys and transactions whose rollback must last, because it decides the transaction.
        unrecorded: the keys and transactions whose lock a rollback may have removed without a record
            (docs/findings/stuck-resolved-ts.md).
        flashbacks: the commit timestamp of each flashback, by its start_ts.
        stretch: the first timestamp since the last pause of the program.
    """

    def __init__(self, history: History) -> None:
        self.history = history
        self.locks: defaultdict[str, dict[int, Lock]] = defaultdict(dict)
        self.commits: defaultdict[str, dict[int, int]] = defaultdict(dict)
        self.rollbacks: defaultdict[str, set[int]] = defaultdict(set)
        self.protected: set[tuple[str, int]] = set()
        self.unrecorded: set[tuple[str, int]] = set()
        self.flashbacks: dict[int, int] = {}
        self._settings: Message = {}
        self.stretch = self.safe_point = 0
        self._border = ""
        self._waiting: dict[int, list[str]] = {}

    @property
    def keeps_locks_in_memory(self) -> bool:
        """Whether the store may never write a pessimistic lock."""
        return self._settings.get("pessimistic-txn.in-memory", True)

    def replay(self) -> Iterator[tuple[int, Sent]]:
        """Yield each exchange with its step, and apply it afterwards."""
        for step, sent in self.history.exchanges:
            yield step, sent
            self._apply(sent)

    def holders(self, key: str) -> set[int]:
        """Return the transactions that may have a lock on a key."""
        return {*self.locks[key], *(start for start, keys in self._waiting.items() if key in keys)}

    def certain(self, key: str, start: int) -> Lock | None:
        """Return the lock of a transaction, if it certainly has one."""
        lock = self.locks[key].get(start)
        return lock if lock and lock.is_certain else None

    def prewritten(self, key: str, start: int) -> Lock | None:
        """Return the lock of a transaction, unless it is a pessimistic one."""
        lock = self.locks[key].get(start)
        return lock if lock and lock.kind != PESSIMISTIC else None

    def newest_commit(self, key: str) -> int:
        """Return the timestamp of a key's newest commit record; 0 if it has none."""
        return max(self.commits[key].values(), default=0)

    def possible_records(self, key: str) -> set[tuple[int, int]]:
        """Return the start_ts and the timestamp of each record that a key may have."""
        return {*self.commits[key].items(), *self.flashbacks.items(), *((ts, ts) for ts in self.rollbacks[key])}

    def version_at(self, key: str, ts: int = HIGHEST) -> Version:
        """Return the newest version at a timestamp among those that have their commit record by now."""
        versions = (version for version in reversed(self.history.versions(key)) if version.ts <= ts)
        present = (
            version for version in versions if version.start in self.commits[key] or version.start in self.flashbacks
        )
        return next(present, Version(0, ABSENT, 0))

    def _apply(self, sent: Sent) -> None:
        request, answer, start = sent.request, sent.answer, start_of(sent.request)
        if "error" in answer:
            return
        match sent.call:
            case "KvPessimisticLock":
                self._lock(request, answer)
            case "KvPrewrite" | "KvFlush":
                self._prewrite(request, answer)
            case "KVPessimisticRollback":
                self._release(sent)
            case "KvCommit" | "KvBatchRollback" | "KvResolveLock":
                self._resolve(sent)
            case "KvCleanup" if not answer.get("commit_version"):
                self._roll_back(request["key"], start, protects=True)
            case "KvCheckTxnStatus":
                self._take_status(request["primary_key"], start, answer)
            case "KvCheckSecondaryLocks":
                self._decide_secondaries(request["keys"], start)
            case "KvTxnHeartBeat":
                self._prolong(request)
            case _:
                self._take_event(sent)

    def _take_event(self, sent: Sent) -> None:
        request = sent.request
        match sent.call:
            case "queue":
                self._waiting[start_of(request)] = [mutation["key"] for mutation in request["mutations"]]
            case "set":
                self._settings |= request
            case "resume":
                self.stretch = sent.clock
            case "safe-point":
                self.safe_point = request["safe_point"]
            case "split" | "merge" | "change-leader" | "restart":
                self._change_region(sent)
            case "KvPrepareFlashbackToVersion":
                for key in self._keys_in_region_of(sent.at):
                    for start in list(self.locks[key]):
                        self._end_found_lock(key, start, 0)
            case "KvFlashbackToVersion":
                self.flashbacks[request["start_ts"]] = request["commit_ts"]
            case _:
                pass

    def _change_region(self, sent: Sent) -> None:
        self._border = {"split": sent.request.get("key", ""), "merge": ""}.get(sent.call, self._border)
        for lock in (lock for locks in self.locks.values() for lock in locks.values()):
            if lock.kind == PESSIMISTIC and self._has_volatile_locks():
                lock.is_certain = False

    def _prolong(self, request: Message) -> None:
        if lock := self.locks[request["primary_lock"]].get(start_of(request)):
            lock.ttl = max(lock.ttl, request["advise_lock_ttl"])
            lock.min_commit_ts = max(lock.min_commit_ts, request.get("min_commit_ts", 0))

    def _decide_secondaries(self, keys: list[str], start: int) -> None:
        if key := next((key for key in keys if not self.prewritten(key, start)), None):
            self._roll_back(key, start, protects=True)

    def _has_volatile_locks(self) -> bool:
        """Return whether the store grants a pessimistic lock before it has written it."""
        return self._settings.get("pessimistic-txn.pipelined", True)

    def _keys_in_region_of(self, at: str) -> list[str]:
        return [key for key in self.locks if (key < self._border) == (at < self._border)]

    def _lock(self, request: Message, answer: Message) -> None:
        start = start_of(request)
        has_waited = start in self._waiting  # also true for a late request that overtakes the waiting one
        if may_wait(request):
            self._waiting.pop(start, None)
        if answer.get("errors") and not has_waited:
            return
        result = (answer.get("results") or [{}])[0]
        ts = max(request["for_update_ts"], result.get("locked_with_conflict_ts", 0))
        is_absent = not result.get("existence") if "results" in answer else any(answer.get("not_founds", ()))
        for mutation in request["mutations"]:
            locks = self.locks[mutation["key"]]
            if old := locks.get(start):
                if old.kind == PESSIMISTIC and ts > old.for_update_ts:
                    # A lock in memory can hide its successor (docs/findings/hidden-lock.md).
                    is_certain = old.is_certain and not has_waited and not self.keeps_locks_in_memory
                    locks[start] = Lock(request, mutation, ts, is_certain)
            elif has_waited or not (request.get("lock_only_if_exists") and is_absent):
                locks[start] = Lock(request, mutation, ts, not has_waited)

    def _prewrite(self, request: Message, answer: Message) -> None:
        start, errors, generation = start_of(request), answer.get("errors", ()), request.get("generation", 0)
        refused = {error.get("locked", {}).get("key") for error in errors}
        mutations = [
            mutation
            for mutation in request["mutations"]
            if mutation.get("op") != CHECK and mutation["key"] not in refused
        ]
        if (errors and (not generation or None in refused)) or any(start in self.commits[m["key"]] for m in mutations):
            return  # after an error only a flush still locks its other keys; a prewrite after the commit does nothing
        is_async: bool | None = False
        if request.get("use_async_commit"):
            is_async = True if answer.get("min_commit_ts") else None
        for mutation in mutations:
            key = mutation["key"]
            old = self.prewritten(key, start)
            if not old or generation > old.request.get("generation", 0):
                lock = Lock(request, mutation, request.get("for_update_ts", 0), is_async=is_async)
                if not old and (held := self.certain(key, start)):
                    lock.ttl, lock.min_commit_ts = max(lock.ttl, held.ttl), max(lock.min_commit_ts, held.min_commit_ts)
                self.locks[key][start] = lock
            if ts := answer.get("one_pc_commit_ts"):
                self._commit(key, start, ts)

    def _release(self, sent: Sent) -> None:
        request, start = sent.request, start_of(sent.request)
        for key in request.get("keys") or self._keys_in_region_of(sent.at):
            lock = self.locks[key].get(start)
            if lock and lock.kind == PESSIMISTIC and lock.for_update_ts <= request["for_update_ts"]:
                is_reached = lock.is_certain or request["for_update_ts"] == HIGHEST
                if is_reached and ("keys" in request or not self._has_volatile_locks()):
                    del self.locks[key][start]
                else:
                    lock.is_certain = False

    def _resolve(self, sent: Sent) -> None:
        for start, ts in outcomes_in(sent.request).items():
            for key in sent.request.get("keys", ()):
                if ts:
                    self._commit(key, start, ts)
                else:
                    self._roll_back(key, start)
            for key in () if "keys" in sent.request else self._keys_in_region_of(sent.at):
                if start in self.holders(key):
                    self._end_found_lock(key, start, ts)

    def _end_found_lock(self, key: str, start: int, ts: int) -> None:
        """End a lock that the store has to find by a scan, which can miss a pessimistic lock that is not written."""
        lock = self.locks[key].get(start)
        if not lock or (lock.kind == PESSIMISTIC and self._has_volatile_locks()):
            self.rollbacks[key].update(() if ts else (start,))
            if lock:
                lock.is_certain = False
        elif ts:
            self._commit(key, start, ts)
        else:
            self._roll_back(key, start)

    def _commit(self, key: str, start: int, ts: int) -> None:
        if self.prewritten(key, start):
            self.commits[key][start] = ts
        self.locks[key].pop(start, None)

    def _roll_back(self, key: str, start: int, *, protects: bool = False) -> None:
        lock, is_first = self.locks[key].pop(start, None), start not in self.rollbacks[key]
        if start in self.commits[key]:
            return
        is_primary = bool(lock and lock.is_certain and lock.primary == key)
        if lock and not lock.for_update_ts and not self.history.protects_optimistic:
            protects = is_primary = False
        if is_first and (protects or is_primary):
            self.protected.add((key, start))
        elif lock and not is_primary and (not is_first or start in self.commits[key].values()):
            self.unrecorded.add((key, start))
        self.rollbacks[key].add(start)

    def _take_status(self, key: str, start: int, answer: Message) -> None:
        if answer.get("action") in _ROLLS_BACK:
            self._roll_back(key, start, protects=True)
        elif not answer.get("lock_ttl"):
            self.locks[key].pop(start, None)
        elif lock := self.locks[key].get(start):
            lock.min_commit_ts = max(lock.min_commit_ts, answer.get("lock_info", {}).get("min_commit_ts", 0))


def outcomes_in(request: Message) -> dict[int, int]:
    """Return the commit timestamp, or 0 for a rollback, that a request orders for each transaction."""
    listed = {info["txn"]: info.get("status", 0) for info in request.get("txn_infos", ())}
    return listed or {start_of(request): request.get("commit_version", 0)}


def may_wait(request: Message) -> bool:
    """Return whether a request may have got its answer at an earlier state, while it waited for a lock."""
    return request.get("wait_timeout", -1) >= 0


def action_of(request: Message, key: str) -> str:
    """Return how a pessimistic prewrite checks a key; nothing for any other request."""
    keys = (mutation["key"] for mutation in request["mutations"])
    return dict(zip(keys, request.get("pessimistic_actions", ()), strict=False)).get(key, "")
