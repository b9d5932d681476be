"""The cases in which TiKV's answer is not obvious."""

import pytest

from quorumquake.cluster.request_model.store import ModelPanic, ModelStore
from quorumquake.harness.records.fuzz.requests import HIGHEST, Ask, after_pause

FAIR = {"wake_up_mode": "WakeUpModeForceLock"}


class Client:
    def __init__(self):
        self.store = ModelStore()

    def __call__(self, call, at="a", **request):
        return self.store.answer(Ask(call, request, at))

    def prewrite(self, ts, keys="a", value="v", op="Put", **fields):
        mutations = [{"op": op, "key": key, "value": value} for key in keys]
        return self("KvPrewrite", **{"primary_lock": keys[0]} | fields, start_version=ts, mutations=mutations)

    def commit(self, ts, commit_ts, keys="a"):
        return self("KvCommit", start_version=ts, commit_version=commit_ts, keys=list(keys))

    def put(self, ts, commit_ts, keys="a", value="v", op="Put"):
        assert self.prewrite(ts, keys, value, op) == {}
        assert self.commit(ts, commit_ts, keys) == {"commit_version": commit_ts}

    def lock(self, ts, key="a", op="PessimisticLock", call="KvPessimisticLock", **fields):
        fields = {"primary_lock": key, "for_update_ts": ts} | fields
        return self(call, start_version=ts, mutations=[{"op": op, "key": key}], **fields)

    def status(self, ts, key="a", **fields):
        return self("KvCheckTxnStatus", primary_key=key, lock_ts=ts, **fields)

    def records(self, key="a"):
        return self("MvccGetByKey", key=key)["info"]


@pytest.fixture
def kv():
    return Client()


def test_a_refused_prewrite_locks_no_key(kv):
    kv.prewrite(1, "b")
    assert kv.prewrite(2, "ab")["errors"][0]["locked"]["lock_version"] == 1
    assert kv.records("a") == {}


def test_a_read_passes_a_lock_only_for_a_reason(kv):
    kv.put(1, 2, value="old")
    kv.prewrite(3, value="new", min_commit_ts=5, lock_ttl=9)
    assert "locked" in kv("KvGet", key="a", version=6)["error"]
    assert kv("KvGet", key="a", version=4) == kv("KvGet", key="a", version=HIGHEST) == {"value": "old"}
    assert kv("KvGet", key="a", version=6, context={"resolved_locks": [3]}) == {"value": "old"}
    assert kv("KvGet", key="a", version=6, context={"committed_locks": [3]}) == {"value": "new"}
    assert "conflict" in kv("KvGet", key="a", version=2, context={"isolation_level": "RCCheckTS"})["error"]
    assert kv.status(3, caller_start_ts=6, current_ts=7)["action"] == "MinCommitTSPushed"
    assert kv.commit(3, 6)["error"]["commit_ts_expired"]["min_commit_ts"] == 7


def test_a_scan_stays_in_its_region_and_counts_locked_keys(kv):
    kv.put(1, 2, "abcd")
    kv.prewrite(3, "c")
    kv("split", key="b")
    pairs = kv("KvScan", at="b", start_key="z", end_key="a", reverse=True, key_only=True, version=4, limit=2)["pairs"]
    assert [list(pair) for pair in pairs] == [["key"], ["error"]]
    assert kv("KvScan", start_key="a", version=4, limit=9) == {"pairs": [{"key": "a", "value": "v"}]}


def test_a_retry_after_a_fallback_falls_back_too(kv):
    kv("KvGet", key="a", version=9)
    assert kv.prewrite(1, try_one_pc=True, max_commit_ts=9) == {}
    assert kv.prewrite(1, try_one_pc=True, max_commit_ts=99) == {}
    assert kv.records() == {"lock": {"start_ts": 1, "primary": "a", "short_value": "v"}}


def test_a_retry_of_a_one_phase_commit_returns_its_timestamp(kv):
    assert kv.prewrite(1, try_one_pc=True) == {"one_pc_commit_ts": 2}
    kv("KvGet", key="a", version=9)
    assert kv.prewrite(1, try_one_pc=True) == {"one_pc_commit_ts": 2}
    assert len(kv.records()["writes"]) == 1


@pytest.mark.parametrize("restart", [False, True])
def test_only_the_cache_stops_a_late_prewrite_of_a_key_without_a_lock(kv, restart):
    kv.prewrite(1, for_update_ts=1)
    kv.commit(1, 2)
    if restart:
        kv("restart")
    assert kv.prewrite(1, for_update_ts=1) == {}
    assert ("lock" in kv.records()) == restart
    if restart:
        with pytest.raises(ModelPanic):
            kv("KvBatchRollback", start_version=1, keys=["a"])


@pytest.mark.parametrize("commit_first", [False, True])
def test_a_commit_and_a_rollback_at_one_timestamp_both_survive(kv, commit_first):
    assert kv.prewrite(1, use_async_commit=True) == {"min_commit_ts": 2}
    if commit_first:
        kv.commit(1, 2)
    assert kv.status(2, rollback_if_not_exist=True) == {"action": "LockNotExistRollback"}
    kv.commit(1, 2)
    assert kv("KvGet", key="a", version=2) == {"value": "v"}
    assert kv.prewrite(2)["errors"][0]["conflict"]["reason"] == "SelfRolledBack"


@pytest.mark.parametrize("overwritten", [False, True])
def test_a_prewrite_amends_a_lost_lock_unless_the_key_changed(kv, overwritten):
    kv.lock(1)
    kv("restart")
    if overwritten:
        kv.put(2, 3)
    assert ("errors" in kv.prewrite(1, for_update_ts=4, pessimistic_actions=["DO_PESSIMISTIC_CHECK"])) == overwritten


def test_checking_a_secondary_rolls_back_its_pessimistic_lock(kv):
    kv.lock(1, "b", primary_lock="a")
    assert kv("KvCheckSecondaryLocks", start_version=1, keys=["b"]) == {}
    assert kv.lock(1, "b") == {"errors": [{"abort": "PessimisticLockRolledBack"}]}


def test_only_a_fair_waiter_gets_the_released_lock(kv):
    kv.prewrite(1)
    for ts, fields in [(2, {}), (3, {}), (4, FAIR)]:
        assert kv.lock(ts, call="queue", **fields) == {"waiting": True}
    assert "locked" in kv("wake", start_version=2)["errors"][0]
    kv.commit(1, 5)
    assert kv.lock(6)["errors"][0]["locked"]["lock_version"] == 4
    assert kv("wake", start_version=3)["errors"][0]["conflict"]["conflict_commit_ts"] == 5
    granted = {"type": "LockResultLockedWithConflict", "value": "v", "existence": True, "locked_with_conflict_ts": 5}
    assert kv("wake", start_version=4) == {"results": [granted]}
    kv("KVPessimisticRollback", start_version=4, for_update_ts=4)
    assert kv.records()["lock"]["start_ts"] == 4


def test_a_writer_closes_shared_locks_to_new_holders(kv):
    share = {"op": "SharedPessimisticLock", "primary_lock": "b"}
    assert kv.lock(1, **share) == kv.lock(2, **share) == {}
    assert len(kv.lock(3, call="queue")["errors"][0]["locked"]["shared_lock_infos"]) == 2
    assert "locked" in kv.lock(4, **share)["errors"][0]
    kv("KvResolveLock", txn_infos=[{"txn": 1}, {"txn": 2}])
    assert kv.lock(4, **share) == {}


def test_a_late_flush_does_not_replace_a_newer_one(kv):
    for generation in (1, 3, 2):
        mutations = [{"key": "a", "value": f"g{generation}"}]
        assert kv("KvFlush", start_ts=1, primary_key="a", generation=generation, mutations=mutations) == {}
    assert kv("KvBufferBatchGet", keys=["a", "b"], version=1) == {"pairs": [{"key": "a", "value": "g3"}]}


def test_a_feed_reports_old_values_and_waits_for_locks(kv):
    kv.put(1, 2, value="old")
    assert [event["type"] for event in kv("subscribe", id=1, checkpoint_ts=1)["events"]] == ["COMMITTED", "INITIALIZED"]
    kv.prewrite(3, value="new+")
    kv("KvBatchRollback", start_version=4, keys=["y"])
    kv("pause", clock=4)
    row = {"start_ts": 3, "op_type": "PUT", "key": "a"}
    assert kv("drain", id=1, marker=4)["events"] == [
        row | {"type": "PREWRITE", "value": "new+", "old_value": "old"},
        {"start_ts": 4, "type": "ROLLBACK", "key": "y"},
    ]
    assert kv("drain", id=1, resolved=4) == {"events": [{"resolved": 3}], "stalled": True}
    kv.commit(3, 5)
    events = [row | {"type": "COMMIT", "commit_ts": 5}, {"resolved": after_pause(4) - 1}]
    assert kv("drain", id=1, resolved=4) == {"events": events}
    kv("change-leader")
    kv.prewrite(6)
    assert kv("drain", id=1, ended=True) == {"events": [{"error": "not_leader"}]}


def test_a_compaction_keeps_what_the_safe_point_sees(kv):
    kv.put(1, 2, "ab")
    kv.put(3, 4, "a")
    kv.put(5, 6, "b", op="Del")
    kv.put(7, 8, "a")
    kv("safe-point", safe_point=6)
    kv("compact")
    assert [write["commit_ts"] for write in kv.records("a")["writes"]] == [8, 4]
    assert kv.records("b") == {}


def test_a_flashback_restores_values_and_rolls_back_locks(kv):
    kv.put(1, 2, value="old")
    kv.put(3, 4, "ab")
    kv.prewrite(5, "c")
    kv("KvPrepareFlashbackToVersion", version=2, start_ts=6)
    assert "region_error" in kv("KvGet", key="a", version=6)
    kv("KvFlashbackToVersion", version=2, start_ts=6, commit_ts=7)
    assert kv("KvScan", version=7, limit=9) == {"pairs": [{"key": "a", "value": "old"}]}


def test_a_raw_key_with_the_shortest_ttl_expires_in_a_pause(kv):
    kv("RawBatchPut", pairs=[{"key": key, "value": "v"} for key in "abc"], ttls=[1, 0, 99])
    assert kv("RawCompareAndSwap", key="a", value="w", previous_not_exist=True) == {"previous_value": "v"}
    kv("pause")
    assert kv("RawScan", start_key="z", reverse=True, key_only=True, limit=9) == {"kvs": [{"key": "c"}, {"key": "b"}]}
    assert kv("RawGetKeyTTL", key="c") == {"ttl": 99}


def test_no_lock_outlives_a_pause(kv):
    kv.prewrite(1, lock_ttl=100)
    kv("pause", clock=2)
    kv("resume")
    assert kv.status(1, current_ts=2)["lock_ttl"] == 100
    assert kv.status(1, current_ts=after_pause(2)) == {"action": "TTLExpireRollback"}
