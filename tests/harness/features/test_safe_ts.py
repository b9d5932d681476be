"""``--read-from safe-ts`` on simulated stores whose safe timestamps the tests choose. Go tests the requests."""

import asyncio
from types import SimpleNamespace
from unittest import mock

import pytest

from quorumquake.cluster.api import LOGICAL_BITS, ReadSource
from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.cluster.api.layer import Layer
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.tikv.clients.client_go.snapshots import GoReplicaSnapshot, SafeReplica
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.features import safe_ts
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.reports.words.verdicts import modes_used

REAL = {"cluster": "pd://127.0.0.1:1", "client": "client-go", "nemesis": "none"}  # planning does not connect


class Replicas(Layer):
    """A store whose safe timestamps are ``age_ms`` old, and whose replicas lack the last ``lag_ms`` before them."""

    def __init__(self, inner, age_ms, lag_ms):
        super().__init__(inner)
        self._age = age_ms << LOGICAL_BITS
        self._lag = lag_ms << LOGICAL_BITS

    async def find_safe_replica(self, start, end, oldest_ts):
        ts = await self.inner.current_timestamp() - self._age
        if ts < oldest_ts:
            raise UnavailableBeforeCommit
        return SafeReplica(ts, b"kv1", b"", start, end)

    async def snapshot(self, ts, *how, replica=None):
        if replica is None:
            return await self.inner.snapshot(ts, *how)
        snapshot = Layer(await self.inner.snapshot(ts - self._lag))
        vars(snapshot)["read_sources"] = [ReadSource("kv1", "safe-ts")]
        return snapshot


@pytest.fixture
def run(judged, monkeypatch):
    def run(workload, age_ms=10, lag_ms=0, **options):
        connect = SimCluster.store
        monkeypatch.setattr(SimCluster, "store", lambda *args: Replicas(connect(*args), age_ms, lag_ms))
        monkeypatch.setattr(safe_ts, "require_client_go", mock.Mock())
        short = {"seed": 1, "nemesis": "none", "time_limit": 2, "rate": 50, "staleness": "500ms"}
        return judged(workload=workload, read_from="safe-ts", **short | options)

    return run


@pytest.mark.long
@pytest.mark.parametrize("workload", ["bank", "register", "scans"])
def test_sound_replicas_are_valid_and_their_reads_are_counted(run, workload):
    results, _ = run(workload, value_size="300")
    assert results.valid is True, results.verdicts
    assert "safe-ts" in modes_used(results)


def test_a_replica_that_promises_too_much_is_found(run):
    results, _ = run("register", lag_ms=200)
    assert "stale-read" in results.anomaly_names()


@pytest.mark.long
def test_a_run_whose_safe_timestamps_all_precede_the_set_up_is_unknown(run):
    results, _ = run("bank", age_ms=5000)
    assert results.valid == "unknown"
    assert any("safe timestamp" in each.note for each in results.verdicts)


def test_each_epoch_skips_the_timestamps_before_its_own_set_up():
    inner = mock.AsyncMock()
    store = safe_ts.SafeTsStore(inner)
    for after_set_up, epoch in [(10, 0), (20, 0), (30, 1), (40, 1)]:
        asyncio.run(store.safe_snapshot(after_set_up, epoch).batch_get([b"a"]))
    assert [call.args[2] for call in inner.find_safe_replica.call_args_list] == [10, 10, 30, 30]


@pytest.mark.long
def test_a_deep_run_skips_timestamps_that_garbage_collection_may_pass(run):
    results, history = run("bank", age_ms=15_000, deep=True, time_limit=20, rate=10)
    assert not results.anomaly_names()
    assert "too-old" in {op.error_word for op in history.ops()}
    assert "safe-ts" not in modes_used(results)


@pytest.mark.parametrize(("end", "own"), [(b"c", [b"b"]), (b"", [b"b", b"c"])])
def test_the_replica_answers_exactly_the_keys_of_its_region(end, own):
    async def ask(operation, keys, **_):
        values = [b"replica" if operation == "read-safe-replica" else b"leader"] * len(keys)
        return SimpleNamespace(values=values, sources=[])

    snapshot = GoReplicaSnapshot(mock.Mock(ask=ask), 7, SafeReplica(7, "kv1", b"", b"b", end))
    keys = [b"a", b"b", b"c"]
    assert asyncio.run(snapshot.batch_get(keys)) == {key: b"replica" if key in own else b"leader" for key in keys}


@pytest.mark.parametrize(
    ("workload", "options", "message"),
    [
        ("bank", {"read_from": "safe-ts"}, "--read-from safe-ts needs a real TiKV"),
        ("bank", {"locks": "fair"}, "--locks fair needs a real TiKV"),
        ("bank", REAL | {"locks": "fair", "client": "tikv-client"}, "add --client client-go"),
        ("levels", REAL | {"read_from": "safe-ts"}, "chooses its own timestamps"),
        ("time-travel", REAL | {"read_from": "safe-ts"}, "chooses its own timestamps"),
    ],
)
def test_a_run_that_cannot_have_the_mode_is_refused(workload, options, message):
    with pytest.raises(UsageError, match=message):
        plan_run(make_spec(workload, **options))
