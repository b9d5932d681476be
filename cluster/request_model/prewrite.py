"""Prewrites, with async and one-phase commit, and the flushes of pipelined transactions."""

from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.request_model.records import (
    PESSIMISTIC,
    ROLLBACK,
    Lock,
    Records,
    Refused,
    Write,
    conflict,
    message,
)
from quorumquake.harness.records.fuzz.requests import HIGHEST, Message

_SKIP: Final = "SKIP_PESSIMISTIC_CHECK"
_LOCKED: Final = "DO_PESSIMISTIC_CHECK"
_CONSTRAINT: Final = "DO_CONSTRAINT_CHECK"
_LOCK_KINDS: Final = frozendict({"Put": "Put", "Insert": "Put", "Del": "Del", "Lock": "Lock", "SharedLock": "Lock"})
_LOST: Final = "PessimisticLockNotFound"


@dataclass(slots=True)
class Batch:
    """A prewrite or flush in progress.

    Attributes:
        lock: the fields that all its locks have in common.
        min_commit_ts: the highest one among the keys so far.
        written: the keys that it has locked so far.
    """

    request: Message
    lock: Lock
    retry: bool = False
    async_commit: bool = False
    one_phase: bool = False
    min_commit_ts: int = 0
    written: list[str] = field(default_factory=list)

    def action(self, index: int) -> str:
        """Return the pessimistic action for a mutation."""
        actions = self.request.get("pessimistic_actions")
        return actions[index] if actions and self.lock.for_update_ts else _SKIP


class Prewrites(Records):
    """Turns mutations into locks."""

    def prewrite(self, request: Message) -> Message:
        """Answer ``KvPrewrite``."""
        context = request.get("context", {})
        lock = Lock(
            "Put",
            request["start_version"],
            request.get("primary_lock", ""),
            ttl=request.get("lock_ttl", 0),
            for_update_ts=request.get("for_update_ts", 0),
            min_commit_ts=request.get("min_commit_ts", 0),
            txn_size=request.get("txn_size", 0),
            source=context.get("txn_source", 0),
        )
        retry = context.get("is_retry_request") or lock.start_ts in self.committed
        batch = Batch(request, lock, retry, request.get("use_async_commit", False), request.get("try_one_pc", False))
        errors = self._lock_all(batch)
        if errors:
            self.undo()
        elif batch.one_phase:
            self.commit_one_phase(batch)
        return message(
            errors=errors,
            min_commit_ts=batch.async_commit and batch.min_commit_ts,
            one_pc_commit_ts=batch.one_phase and not errors and batch.min_commit_ts,
        )

    def flush(self, request: Message) -> Message:
        """Answer ``KvFlush``. Unlike a prewrite, it keeps its other locks if a key is locked."""
        if not request.get("generation"):
            raise Refused(abort="a flush needs a generation")
        lock = Lock(
            "Put",
            request["start_ts"],
            request.get("primary_key", ""),
            ttl=request.get("lock_ttl", 0),
            min_commit_ts=request["start_ts"] + 1,
            txn_size=HIGHEST,
            generation=request["generation"],
            source=request.get("context", {}).get("txn_source", 0),
        )
        return message(errors=self._lock_all(Batch(request, lock)))

    def _lock_all(self, batch: Batch) -> list[Message]:
        """Return the errors for locked keys, and raise any other. A failed assertion yields to later errors."""
        locked: list[Message] = []
        failed: Refused | None = None
        for index, mutation in enumerate(batch.request.get("mutations", ())):
            try:
                min_commit_ts = self.prewrite_key(batch, index, mutation)
            except Refused as refused:
                if "assertion_failed" in refused.error:
                    failed = failed or refused
                elif "already_exist" not in refused.error and self.repeats_commit(batch, mutation["key"]):
                    return []
                elif "locked" in refused.error:
                    locked.append(refused.error)
                else:
                    raise
                continue
            if min_commit_ts:
                batch.min_commit_ts = max(batch.min_commit_ts, min_commit_ts)
            elif batch.async_commit or batch.one_phase:
                if mutation["key"] in batch.written and self.repeats_commit(batch, mutation["key"]):
                    return []
                self.fall_back(batch)
        if failed:
            raise failed
        return locked

    def repeats_commit(self, batch: Batch, key: str) -> bool:
        """Return whether the transaction has committed this key. If so, the batch writes nothing and succeeds."""
        commit_ts = self.row(key).outcome(batch.lock.start_ts)
        if commit_ts:
            self.undo()
            batch.written.clear()
            batch.min_commit_ts = commit_ts
        return bool(commit_ts)

    def fall_back(self, batch: Batch) -> None:
        """Go on as a two-phase commit. The locks so far stay as they are."""
        batch.async_commit = batch.one_phase = False
        batch.min_commit_ts = 0

    def commit_one_phase(self, batch: Batch) -> None:
        """Replace the new locks by commit records."""
        for key in batch.written:
            lock = self.rows[key].locks[0]
            self.unlock(key, lock.start_ts)
            self.put_write(
                key, Write(lock.kind, lock.start_ts, batch.min_commit_ts, lock.value, lock.source, one_phase=True)
            )
        self.committed.add(batch.lock.start_ts)

    def prewrite_key(self, batch: Batch, index: int, mutation: Message) -> int:
        """Check and lock one key. Return its lowest commit timestamp, or 0 if it needs a two-phase commit."""
        key, op, action = mutation["key"], mutation.get("op", "Put"), batch.action(index)
        must_be_new = op in {"Insert", "CheckNotExists"}
        if op == "CheckNotExists" and batch.lock.for_update_ts:
            raise Refused(abort="a pessimistic prewrite cannot have CheckNotExists")
        if must_be_new:
            self.raise_max_ts(batch.lock.start_ts)
        own = self.own_lock(batch, key, op, action)
        if own and own.kind == PESSIMISTIC:
            self.check_pessimistic_lock(batch, index, own)
        elif own:
            if 0 < batch.lock.generation <= own.generation:
                return 0
            if must_be_new and own.generation and own.kind == "Put":
                raise Refused(already_exist={"key": key})
            if not batch.lock.generation:
                return self.repeated(batch, own)
        elif action == _LOCKED:
            self.amend(batch, key)
        self._check_records(batch, mutation, action, own)
        if op == "CheckNotExists":
            return max(batch.lock.min_commit_ts, batch.lock.start_ts + 1)
        return self.write_lock(batch, mutation, own)

    def own_lock(self, batch: Batch, key: str, op: str, action: str) -> Lock | None:
        """Return the transaction's lock, or None if the key is free. Refuse a key that another transaction holds."""
        row, shared = self.row(key), op == "SharedLock"
        own = row.lock_of(batch.lock.start_ts)
        if own and shared == row.shared:
            return own
        if own and row.shared:
            raise Refused(abort="only SharedLock can prewrite a shared lock")
        if not row.locks and not (shared and action == _LOCKED):
            return None
        if row.locks and shared != row.shared:
            raise Refused(locked=row.lock_info(key))
        if shared or action == _LOCKED:
            raise Refused(abort=_LOST)
        other = replace(row.locks[0], ttl=0) if batch.lock.for_update_ts else row.locks[0]
        raise Refused(locked=other.info(key))

    def check_pessimistic_lock(self, batch: Batch, index: int, own: Lock) -> None:
        """Refuse a pessimistic lock that is not the one that the client expects."""
        if not batch.lock.for_update_ts:
            raise Refused(abort="LockTypeNotMatch")
        for constraint in batch.request.get("for_update_ts_constraints", ()):
            if constraint.get("index", 0) == index and constraint.get("expected_for_update_ts") != own.for_update_ts:
                raise Refused(abort=_LOST)

    def repeated(self, batch: Batch, own: Lock) -> int:  # noqa: ARG002 - an override may need the batch
        """Return the lowest commit timestamp of a key that is already prewritten."""
        return own.min_commit_ts if own.async_commit else 0

    def amend(self, batch: Batch, key: str) -> None:
        """Accept a lost pessimistic lock, unless the key got a record since the transaction began."""
        writes = self.row(key).writes
        if writes and writes[0].commit_ts >= batch.lock.start_ts:
            raise Refused(abort=_LOST)

    def _check_records(self, batch: Batch, mutation: Message, action: str, own: Lock | None) -> None:
        if batch.lock.for_update_ts:
            checked = action == _CONSTRAINT or (action == _SKIP and batch.retry)
        else:
            checked = not batch.request.get("skip_constraint_check")
        if checked:
            self.check_conflicts(batch, mutation, action)
        level, amended = batch.request.get("assertion_level"), action == _LOCKED and not own
        flushed_before = own and own.kind != PESSIMISTIC
        if flushed_before or not (level == "Strict" or (level == "Fast" and (checked or amended))):
            return
        if failure := self.assertion_failure(batch, mutation):
            self.check_conflicts(batch, mutation, action)  # a conflict explains the failure, so it comes first
            raise Refused(assertion_failed=failure)

    def check_conflicts(self, batch: Batch, mutation: Message, action: str) -> None:
        """Refuse a key that has the transaction's rollback or a newer record, and an insert of an existing key."""
        key, lock = mutation["key"], batch.lock
        for write in self.row(key).writes:
            if write.commit_ts == lock.start_ts and (write.kind == ROLLBACK or write.overlapped):
                raise conflict(key, lock.start_ts, lock.primary, write, "SelfRolledBack")
            if write.commit_ts > lock.start_ts and (not lock.for_update_ts or action == _CONSTRAINT):
                reason = "LazyUniquenessCheck" if lock.for_update_ts else "Optimistic"
                raise conflict(key, lock.start_ts, lock.primary, write, reason)
            if write.commit_ts <= (lock.for_update_ts or lock.start_ts):
                break
            if write.kind != ROLLBACK:
                raise Refused(abort=_LOST)
        if mutation.get("op") in {"Insert", "CheckNotExists"} and self.row(key).visible():
            raise Refused(already_exist={"key": key})

    def assertion_failure(self, batch: Batch, mutation: Message) -> Message | None:
        """Return the ``AssertionFailed``, if the mutation's assertion is false."""
        key, assertion = mutation["key"], mutation.get("assertion")
        found = self.row(key).visible()
        if assertion != ("NotExist" if found else "Exist"):
            return None
        newest = self.row(key).writes[:1]
        shown = found or next((write for write in newest if write.kind == "Del"), None)
        return message(
            start_ts=batch.lock.start_ts,
            key=key,
            assertion=assertion,
            existing_start_ts=shown and shown.start_ts,
            existing_commit_ts=shown and shown.commit_ts,
        )

    def write_lock(self, batch: Batch, mutation: Message, own: Lock | None) -> int:
        """Lock a key that passed the checks. Return its lowest commit timestamp, or 0 for a two-phase commit."""
        key, kind = mutation["key"], _LOCK_KINDS[mutation.get("op", "Put")]
        lock = replace(batch.lock, kind=kind, value=mutation.get("value", "") if kind == "Put" else "")
        if own and own.kind == PESSIMISTIC:
            lock = replace(
                lock,
                ttl=max(lock.ttl, own.ttl),
                for_update_ts=max(lock.for_update_ts, own.for_update_ts),
                min_commit_ts=max(lock.min_commit_ts, own.min_commit_ts),
            )
        min_commit_ts = self.lowest_commit_ts(batch, lock) if batch.async_commit or batch.one_phase else 0
        if min_commit_ts > (batch.request.get("max_commit_ts") or HIGHEST):
            min_commit_ts = 0
        shared = self.row(key).shared
        if min_commit_ts:
            if shared:
                raise Refused(abort="a shared lock needs a two-phase commit")
            secondaries = batch.request.get("secondaries", ()) if batch.async_commit and key == lock.primary else ()
            lock = replace(
                lock, min_commit_ts=min_commit_ts, async_commit=batch.async_commit, secondaries=tuple(secondaries)
            )
        self.put_lock(key, lock, shared)
        batch.written.append(key)
        return min_commit_ts

    def lowest_commit_ts(self, batch: Batch, lock: Lock) -> int:
        """Return the first timestamp at which an async or one-phase commit changes no earlier read."""
        return max(lock.min_commit_ts, max(self.max_ts, lock.start_ts, batch.lock.for_update_ts) + 1)
