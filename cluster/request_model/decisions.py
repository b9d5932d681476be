"""The calls that commit a transaction, roll it back, or find out its status."""

from msgspec.structs import replace

from quorumquake.cluster.request_model.records import (
    PESSIMISTIC,
    ROLLBACK,
    Lock,
    ModelPanic,
    Records,
    Refused,
    Write,
    message,
)
from quorumquake.harness.records.fuzz.requests import HIGHEST, Message


class Decisions(Records):
    """Turns locks into records."""

    def commit(self, request: Message) -> Message:
        """Answer ``KvCommit``."""
        start_ts, commit_ts = request["start_version"], request.get("commit_version", 0)
        if commit_ts <= start_ts:
            raise Refused(abort="InvalidTxnTso")
        for key in request.get("keys", ()):
            self.commit_key(key, start_ts, commit_ts)
        self.committed.add(start_ts)
        return {"commit_version": commit_ts}

    def commit_key(self, key: str, start_ts: int, commit_ts: int) -> None:
        """Commit one key. A pessimistic lock was not part of the commit, so it leaves no record."""
        lock = self.row(key).lock_of(start_ts)
        if not lock:
            if not self.row(key).outcome(start_ts):
                raise Refused(retryable="TxnLockNotFound")
            return
        self.check_commit_ts(key, lock, commit_ts)
        self.unlock(key, start_ts)
        if lock.kind != PESSIMISTIC:
            overlapped = commit_ts in lock.rollback_ts
            self.put_write(key, Write(lock.kind, start_ts, commit_ts, lock.value, lock.source, overlapped=overlapped))

    def check_commit_ts(self, key: str, lock: Lock, commit_ts: int) -> None:
        """Refuse a commit before a read that has passed the lock."""
        if commit_ts < lock.min_commit_ts:
            expired = {"start_ts": lock.start_ts, "attempted_commit_ts": commit_ts, "key": key}
            raise Refused(commit_ts_expired=expired | {"min_commit_ts": lock.min_commit_ts})

    def batch_rollback(self, request: Message) -> Message:
        """Answer ``KvBatchRollback``."""
        for key in request.get("keys", ()):
            self.roll_back_key(key, request["start_version"])
        return {}

    def cleanup(self, request: Message) -> Message:
        """Answer ``KvCleanup``."""
        key, start_ts, now = request["key"], request["start_version"], request.get("current_ts")
        self.raise_max_ts(start_ts)
        row = self.row(key)
        lock = row.lock_of(start_ts)
        if lock and now and not self.is_expired(lock, now):
            raise Refused(locked=row.lock_info(key))
        if not lock and (commit_ts := row.outcome(start_ts)):
            return {"commit_version": commit_ts}
        self.roll_back_key(key, start_ts, protect=True)
        return {}

    def roll_back_key(self, key: str, start_ts: int, protect: bool = False) -> None:
        """Roll back one key, whether the transaction has locked it or not."""
        row = self.row(key)
        if lock := row.lock_of(start_ts):
            self.roll_back_lock(key, lock, collapse=not protect)
        elif row.outcome(start_ts):
            raise Refused(abort="Committed")
        elif row.outcome(start_ts) is None:
            if not protect:
                self.collapse(key, start_ts)
            self.record_rollback(key, start_ts, protect)

    def roll_back_lock(self, key: str, lock: Lock, collapse: bool = True) -> None:
        """Replace a lock by a rollback record."""
        row = self.row(key)
        outcome = row.outcome(lock.start_ts)
        if outcome:
            raise ModelPanic(f"txn record found but not expected: {lock.start_ts} has committed {key}")
        self.unlock(key, lock.start_ts)
        if outcome is None:
            if row.shared and key == lock.primary:
                raise ModelPanic(f"the shared lock of {lock.start_ts} is on its primary {key}")
            if collapse:
                self.collapse(key, lock.start_ts)
            self.record_rollback(key, lock.start_ts, protect=key == lock.primary or lock.generation > 0)

    def collapse(self, key: str, start_ts: int) -> None:
        """Remove the record before a new rollback, if it is an unprotected rollback."""
        previous = next((write for write in self.row(key).writes if write.commit_ts <= start_ts), None)
        if previous and previous.kind == ROLLBACK and not previous.protected:
            self.remove_write(key, previous)

    def record_rollback(self, key: str, start_ts: int, protect: bool) -> None:
        """Record a rollback. A commit at the same timestamp stays, and carries the rollback if it is protected."""
        same = next((write for write in self.row(key).writes if write.commit_ts == start_ts), None)
        if not same:
            self.put_write(key, Write(ROLLBACK, start_ts, start_ts, protected=protect))
            if protect:
                self.note_rollback_in_lock(key, start_ts)
        elif protect:
            self.put_write(key, replace(same, overlapped=True))

    def note_rollback_in_lock(self, key: str, start_ts: int) -> None:
        """Keep a rollback whose record an async commit of another transaction may replace."""
        lock = self.row(key).exclusive
        if lock and lock.async_commit and lock.min_commit_ts <= start_ts:
            self.put_lock(key, replace(lock, rollback_ts=(*lock.rollback_ts, start_ts)))

    def check_txn_status(self, request: Message) -> Message:
        """Answer ``KvCheckTxnStatus``."""
        key, start_ts = request["primary_key"], request["lock_ts"]
        for name in ("lock_ts", "current_ts", "caller_start_ts"):
            self.raise_max_ts(request.get(name, 0))
        row = self.row(key)
        lock = row.lock_of(start_ts)
        misplaced = lock and request.get("verify_is_primary") and lock.primary != key
        if lock and not row.shared and lock.kind == PESSIMISTIC:
            if misplaced:
                stale = not request.get("resolving_pessimistic_lock")
            else:
                stale = lock.forced and row.outcome(start_ts) is not None
            if stale:
                self.unlock(key, start_ts)
                return self.status_without_lock(key, start_ts, request)
        if row.shared or misplaced:
            raise Refused(primary_mismatch={"lock_info": row.lock_info(key)})
        return self.status_of_lock(key, lock, request) if lock else self.status_without_lock(key, start_ts, request)

    def status_without_lock(self, key: str, start_ts: int, request: Message) -> Message:
        """Return the status of a transaction whose primary is not locked, and roll it back on request."""
        outcome = self.row(key).outcome(start_ts)
        if outcome:
            self.committed.add(start_ts)
        if outcome is not None:
            return message(commit_version=outcome)
        if not request.get("rollback_if_not_exist"):
            raise Refused(txn_not_found={"start_ts": start_ts, "primary_key": key})
        if request.get("resolving_pessimistic_lock"):
            return {"action": "LockNotExistDoNothing"}
        self.record_rollback(key, start_ts, protect=True)
        return {"action": "LockNotExistRollback"}

    def status_of_lock(self, key: str, lock: Lock, request: Message) -> Message:
        """Roll back an expired primary lock, or move a living one past the caller's read."""
        now, caller = request.get("current_ts", 0), request.get("caller_start_ts", 0)
        if lock.async_commit and not request.get("force_sync_commit"):
            return message(lock_ttl=lock.ttl, lock_info=lock.info(lock.primary))
        if self.is_expired(lock, now):
            if lock.kind == PESSIMISTIC and request.get("resolving_pessimistic_lock"):
                self.unlock(key, lock.start_ts)
                return {"action": "TTLExpirePessimisticRollback"}
            self.roll_back_lock(key, lock)
            return {"action": "TTLExpireRollback"}
        if 0 < lock.min_commit_ts <= caller < HIGHEST:
            lock = replace(lock, min_commit_ts=max(caller + 1, now))
            self.put_lock(key, lock)
        pushed = 0 < caller < lock.min_commit_ts or caller == HIGHEST
        return message(lock_ttl=lock.ttl, action=pushed and "MinCommitTSPushed", lock_info=lock.info(lock.primary))

    def check_secondary_locks(self, request: Message) -> Message:
        """Answer ``KvCheckSecondaryLocks``. The first key that is not prewritten decides."""
        start_ts = request["start_version"]
        self.raise_max_ts(start_ts)
        infos = []
        for key in request.get("keys", ()):
            row = self.row(key)
            lock = None if row.shared else row.lock_of(start_ts)
            if not lock or lock.kind == PESSIMISTIC:
                return message(commit_ts=self.decide_secondary(key, start_ts, lock))
            infos.append(lock.info(key))
        return message(locks=infos)

    def decide_secondary(self, key: str, start_ts: int, pessimistic: Lock | None) -> int:
        """Return the commit timestamp of a key that is not prewritten, or 0 once it is rolled back."""
        outcome = self.row(key).outcome(start_ts)
        if pessimistic:
            if outcome is not None and not pessimistic.forced:
                raise ModelPanic(f"txn record found but not expected: {start_ts} has a lock and a record on {key}")
            self.unlock(key, start_ts)
        if outcome is None:
            self.collapse(key, start_ts)
            self.record_rollback(key, start_ts, protect=True)
        elif outcome:
            self.committed.add(start_ts)
        return outcome or 0

    def resolve_lock(self, request: Message) -> Message:
        """Answer ``KvResolveLock``. Without keys, it covers the region."""
        start_ts, commit_ts = request.get("start_version", 0), request.get("commit_version", 0)
        if start_ts:
            outcomes = {start_ts: commit_ts}
        else:
            outcomes = {info["txn"]: info.get("status", 0) for info in request.get("txn_infos", ())}
        targets = [(key, start_ts) for key in request.get("keys", ())] or [
            (key, lock.start_ts)
            for key in self.keys_between()
            for lock in self.rows[key].locks
            if lock.start_ts in outcomes
        ]
        for key, txn in targets:
            if outcomes[txn]:
                self.commit_key(key, txn, outcomes[txn])
            else:
                self.roll_back_key(key, txn)
        self.committed.update(txn for _, txn in targets if outcomes[txn])
        return {}

    def txn_heart_beat(self, request: Message) -> Message:
        """Answer ``KvTxnHeartBeat``. Only a pipelined transaction can raise its ``min_commit_ts`` this way."""
        key, start_ts = request["primary_lock"], request["start_version"]
        row = self.row(key)
        lock = row.lock_of(start_ts)
        if not lock:
            raise Refused(txn_not_found={"start_ts": start_ts, "primary_key": key})
        if row.shared:
            raise Refused(primary_mismatch={"lock_info": row.lock_info(key)})
        lock = replace(lock, ttl=max(lock.ttl, request.get("advise_lock_ttl", 0)))
        if lock.generation:
            lock = replace(lock, min_commit_ts=max(lock.min_commit_ts, request.get("min_commit_ts", 0)))
        self.put_lock(key, lock)
        return message(lock_ttl=lock.ttl)

    def broadcast_txn_status(self, request: Message) -> Message:
        """Answer ``BroadcastTxnStatus``."""
        for status in request.get("txn_status", ()):
            if status.get("commit_ts"):
                self.committed.add(status["start_ts"])
            elif status.get("is_completed") and not status.get("rolled_back"):
                raise ModelPanic(f"{status['start_ts']} is completed, but neither committed nor rolled back")
        return {}
