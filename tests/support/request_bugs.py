"""Models of a store with one bug each. ``BUGS`` has the anomaly that the judge must report for each."""

from msgspec.structs import replace

from quorumquake.cluster.request_model.locks import Granted
from quorumquake.cluster.request_model.records import PESSIMISTIC, ROLLBACK, Refused, message
from quorumquake.cluster.request_model.store import ModelStore
from quorumquake.harness.records.fuzz.requests import HIGHEST

BUGS = {}


def shows(anomaly):
    def register(store):
        BUGS[store] = anomaly
        return store

    return register


@shows("wrong-outcome")
class RetryForgetsFallback(ModelStore):
    """Before TiKV's PR 9884, a repeated one-phase prewrite reported a commit although it had fallen back."""

    def repeated(self, batch, own):
        return own.min_commit_ts


@shows("outdated-answer")
class RollbackHidesValue(ModelStore):
    """Before TiKV's PR 18307, a lock of several keys missed a value after its start, behind a rollback record."""

    def lock_first(self, mutation, request, wanted):
        granted = super().lock_first(mutation, request, wanted)
        is_newer = granted.found and granted.found.commit_ts > request["start_version"]
        is_hidden = is_newer and self.row(mutation["key"]).writes[0].kind == ROLLBACK
        return Granted(None) if is_hidden and len(request["mutations"]) > 1 else granted


@shows("wrong-record")
class CommitTruncatesValue(ModelStore):
    def put_write(self, key, write):
        super().put_write(key, replace(write, value=write.value.removesuffix("+")))


@shows("torn-commit")
class ResolverRollsBackCommitted(ModelStore):
    def resolve_lock(self, request):
        return super().resolve_lock(request | {"commit_version": 0})


@shows("wrong-outcome")
class StatusForgetsCommit(ModelStore):
    def status_without_lock(self, key, start_ts, request):
        answer = super().status_without_lock(key, start_ts, request)
        return {} if "commit_version" in answer else answer


@shows("wrong-timestamp")
class CommitIgnoresMinimum(ModelStore):
    def lowest_commit_ts(self, batch, lock):
        return super().lowest_commit_ts(batch, replace(lock, min_commit_ts=0))


@shows("missed-conflict")
class PrewriteIgnoresNewerCommit(ModelStore):
    def check_conflicts(self, batch, mutation, action):
        try:
            super().check_conflicts(batch, mutation, action)
        except Refused as refused:
            is_optimistic = refused.error.get("conflict", {}).get("reason") == "Optimistic"
            if not is_optimistic or self.row(mutation["key"]).outcome(batch.lock.start_ts) is not None:
                raise


@shows("missed-conflict")
class LostLockIsAlwaysAmended(ModelStore):
    def amend(self, batch, key):
        if self.row(key).outcome(batch.lock.start_ts) is not None:
            super().amend(batch, key)


@shows("duplicate-insert")
class InsertOverwrites(ModelStore):
    def check_conflicts(self, batch, mutation, action):
        super().check_conflicts(batch, {"key": mutation["key"]}, action)


@shows("duplicate-insert")
class LockIgnoresInsert(ModelStore):
    def lock_key(self, mutation, request):
        return super().lock_key(mutation | {"assertion": "None"}, request)


@shows("missed-assertion")
class AssertionsPass(ModelStore):
    def assertion_failure(self, batch, mutation):
        return None


@shows("wrong-snapshot")
class ReadPassesLocks(ModelStore):
    def blocks(self, key, lock, ts):
        return False


@shows("wrong-snapshot")
class ReadLeavesMaxTs(ModelStore):
    def raise_max_ts(self, ts):
        pass


@shows("wrong-snapshot")
class ScanIgnoresLimit(ModelStore):
    def scan(self, request):
        return super().scan(request | {"limit": 1024})


@shows("wrong-snapshot")
class CompactionDropsVisibleValue(ModelStore):
    def surviving_writes(self, row):
        return tuple(write for write in row.writes if write.commit_ts > self.safe_point)


@shows("wrong-snapshot")
class FlashbackSkipsLastKey(ModelStore):
    def keys_to_restore(self, request):
        return super().keys_to_restore(request)[:-1]


@shows("uncommitted-read")
class ReadTakesValueOfLock(ModelStore):
    def read(self, key, request):
        owners = [lock.start_ts for lock in self.row(key).locks]
        return super().read(key, request | {"context": request.get("context", {}) | {"committed_locks": owners}})


@shows("outdated-answer")
class BufferLosesValues(ModelStore):
    def buffer_batch_get(self, request):
        return {"pairs": [{"key": pair["key"]} for pair in super().buffer_batch_get(request).get("pairs", ())]}


@shows("wrong-error")
class NewerLockStopsRead(ModelStore):
    def blocks(self, key, lock, ts):
        return True


@shows("wrong-error")
class DeletedKeyExists(ModelStore):
    def check_conflicts(self, batch, mutation, action):
        super().check_conflicts(batch, mutation, action)
        if mutation.get("op") == "Insert" and self.row(mutation["key"]).writes:
            raise Refused(already_exist={"key": mutation["key"]})


@shows("lock-stays")
class PessimisticLockStays(ModelStore):
    def unlock(self, key, start_ts):
        if self.row(key).lock_of(start_ts).kind != PESSIMISTIC or not self.row(key).shared:
            super().unlock(key, start_ts)


@shows("feed-stalled")
class RollbackHoldsResolvedTs(ModelStore):
    def resolved_ts(self, feed):
        rollbacks = (write.start_ts for row in self.rows.values() for write in row.writes if write.kind == ROLLBACK)
        return min([super().resolved_ts(feed), *rollbacks])


@shows("feed-missing-write")
class FeedSkipsOnePhase(ModelStore):
    def live_events(self, key):
        return (event for event in super().live_events(key) if event["type"] != "COMMITTED")


@shows("feed-missing-write")
class ResolvedTsPassesLocks(ModelStore):
    def resolved_ts(self, feed):
        return self.pd_ts


@shows("feed-phantom-write")
class FeedReportsLockRecords(ModelStore):
    def scanned_events(self, key, checkpoint_ts):
        yield from super().scanned_events(key, checkpoint_ts)
        locks = (replace(write, kind="Put") for write in self.row(key).writes if write.kind == "Lock")
        yield from (self.committed_event(key, write) for write in locks)


@shows("feed-missing-write")
class FeedScanSkipsLocks(ModelStore):
    def scanned_events(self, key, checkpoint_ts):
        return (event for event in super().scanned_events(key, checkpoint_ts) if event["type"] != "PREWRITE")


@shows("feed-wrong-write")
class FeedLosesLongValue(ModelStore):
    def prewrite_event(self, key, lock):
        return super().prewrite_event(key, replace(lock, value="") if lock.value.endswith("+") else lock)


@shows("feed-wrong-old-value")
class OldValueIgnoresForUpdateTs(ModelStore):
    def prewrite_event(self, key, lock):
        return super().prewrite_event(key, replace(lock, for_update_ts=0))


@shows("wrong-raw-answer")
class RawRangeIncludesEnd(ModelStore):
    def raw_keys(self, start, end):
        return super().raw_keys(start, f"{end}~")


@shows("outdated-answer")
class ReverseScanSkipsCheck(ModelStore):
    def scan(self, request):
        context = request.get("context", {})
        is_skipped = request.get("reverse") and context.get("isolation_level") == "RCCheckTS"
        return super().scan(request | {"context": context | {"isolation_level": "SI"}} if is_skipped else request)


@shows("wrong-error")
class RetryConflictsWithItsCommit(ModelStore):
    """Before TiKV's PR 10522, a repeated prewrite failed at its own commit record."""

    def repeats_commit(self, batch, key):
        return bool(self.row(key).locks) and super().repeats_commit(batch, key)


@shows("feed-missing-rollback")
class FeedSkipsOverlappedRollback(ModelStore):
    """Before TiKV's PR 9446, the feed sent nothing for a rollback that only marked the commit at its timestamp."""

    def live_events(self, key):
        marked = {write.commit_ts for write in self.row(key).writes if write.overlapped}
        events = super().live_events(key)
        return (each for each in events if each["type"] != "ROLLBACK" or each["start_ts"] not in marked)


@shows("feed-passed-lock")
class ResolvedTsPassesDeletes(ModelStore):
    def resolved_ts(self, feed):
        locks = (row.exclusive for key, row in self.rows.items() if feed.covers(key))
        return min([self.pd_ts, *(lock.start_ts for lock in locks if lock and lock.kind == "Put")])


@shows("feed-phantom-write")
class FeedReportsCommitAsRollback(ModelStore):
    def live_events(self, key):
        yield from super().live_events(key)
        locks = (write for write in self.row(key).writes[:1] if write.kind == "Lock")
        yield from ({"type": "ROLLBACK", "key": key, "start_ts": write.start_ts} for write in locks)


@shows("wrong-error")
class LostLockIsNeverAmended(ModelStore):
    def amend(self, batch, key):
        raise Refused(abort="PessimisticLockNotFound")


@shows("wrong-error")
class AssertionSeesLockRecord(ModelStore):
    def assertion_failure(self, batch, mutation):
        is_covered = any(write.kind == "Lock" for write in self.row(mutation["key"]).writes[:1])
        if is_covered and mutation.get("assertion") == "Exist":
            return {"key": mutation["key"], "assertion": "Exist"}
        return super().assertion_failure(batch, mutation)


@shows("wrong-error")
class RepeatedRollbackFails(ModelStore):
    def roll_back_key(self, key, start_ts, protect=False):
        if self.row(key).outcome(start_ts) == 0:
            raise Refused(abort="Committed")
        super().roll_back_key(key, start_ts, protect)


@shows("wrong-lock")
class LockExpiresEarly(ModelStore):
    def is_expired(self, lock, now):
        return super().is_expired(replace(lock, ttl=lock.ttl - 1), now)


@shows("wrong-lock")
class PrewriteForgetsPush(ModelStore):
    def write_lock(self, batch, mutation, own):
        return super().write_lock(batch, mutation, own and replace(own, min_commit_ts=0))


@shows("wrong-lock")
class LateUnlockRemovesNewerLock(ModelStore):
    def pessimistic_rollback(self, request):
        return super().pessimistic_rollback(request | {"for_update_ts": HIGHEST})


@shows("wrong-lock")
class LockScanSkipsAsyncPrimary(ModelStore):
    def scan_lock(self, request):
        locks = super().scan_lock(request).get("locks", ())
        return message(locks=[each for each in locks if "secondaries" not in each])


@shows("wrong-record")
class RollbackIsNeverProtected(ModelStore):
    def collapse(self, key, start_ts):
        for write in [write for write in self.row(key).writes if write.commit_ts < start_ts][:1]:
            if write.kind == ROLLBACK:
                self.remove_write(key, write)


@shows("wrong-record")
class OptimisticPrimaryIsNotProtected(ModelStore):
    """TiKV's issue 16620."""

    def roll_back_lock(self, key, lock, collapse=True):
        super().roll_back_lock(key, lock if lock.for_update_ts else replace(lock, primary=""), collapse)


@shows("wrong-outcome")
class LockIgnoresRollback(ModelStore):
    def was_rolled_back(self, key, start_ts):
        return False


@shows("wrong-timestamp")
class CommitIgnoresPush(ModelStore):
    def check_commit_ts(self, key, lock, commit_ts):
        pass


@shows("wrong-snapshot")
class ReadCommittedStopsAtLockRecord(ModelStore):
    def read(self, key, request):
        is_covered = any(write.kind == "Lock" for write in self.row(key).writes[:1])
        is_weak = request.get("context", {}).get("isolation_level") == "RC"
        return None if is_covered and is_weak else super().read(key, request)


@shows("feed-stalled")
class FeedKeepsLockOfOverlappedRollback(ModelStore):
    """The feed sends the rollback that only marks a commit, but tracks its lock until the key gets another one."""

    def __init__(self):
        super().__init__()
        self.kept = {}

    def live_events(self, key):
        marked = {write.commit_ts for write in self.row(key).writes if write.overlapped}
        lock = self.before[key].exclusive if key in self.before else None
        for event in super().live_events(key):
            if event["type"] == "PREWRITE":
                self.kept.pop(key, None)
            elif (
                lock and lock.kind in ("Put", "Del") and lock.start_ts == event["start_ts"] and lock.start_ts in marked
            ):
                self.kept[key] = lock.start_ts
            yield event

    def subscribe(self, request):
        if not self.subscriptions:
            self.kept.clear()
        return super().subscribe(request)

    def resolved_ts(self, feed):
        return min([super().resolved_ts(feed), *(ts for key, ts in self.kept.items() if feed.covers(key))])
