"""What the harness reads from an idle store. metrics/idle.txt is an excerpt of a TiKV of August 2026."""

import asyncio
import os
import re
import time
from pathlib import Path
from types import SimpleNamespace

import httpx
import pytest

from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.linux.process_usage import usage_of
from quorumquake.cluster.tikv import leaks as holdings
from quorumquake.cluster.tikv.leaks import leak_timers_of
from quorumquake.cluster.tikv.pd.api import PdRegion, Preloaded, StoreInfo
from quorumquake.harness.records.leaks import HOLDINGS

IDLE = (Path(__file__).parent / "status/metrics/idle.txt").read_text()
REPLICAS = 'tikv_raftstore_region_count{type="region"}'
UUID = "0f0e0d0c-0b0a-4908-8706-050403020100"
REPLICA = {
    "raft_status": {
        "id": 41,
        "applied": 5,
        "soft_state": {"leader_id": 0, "raft_state": "Follower"},
        "hard_state": {"term": 5, "commit": 5},
    },
    "raft_apply": {"applied_index": 5},
    "region_state": {"peers": [], "epoch": {"version": 1, "conf_ver": 1}, "merge_state": None},
}


def changed(page, series, value):
    return re.sub(rf"(?m)^{re.escape(series)} .*\n", "", page) + (f"{series} {value}\n" if value is not None else "")


@pytest.fixture
def read(tmp_path, monkeypatch):
    """Reads a store on which PD lists the region 30 at version 4 and conf_ver 2. It also has a replica of region 20."""
    monkeypatch.setattr(holdings, "seen_by", lambda _, path: tmp_path / Path(path).name)
    for name in ("snap", "import"):
        (tmp_path / name).mkdir()

    async def returning(value):
        return value

    def read(page=IDLE, replicas=1, suspects=(), version="", preloaded=0):
        def serve(request):
            if request.url.path == "/metrics":
                return httpx.Response(200, text=changed(page, REPLICAS, replicas)) if page else httpx.Response(503)
            region = int(request.url.path.rpartition("/")[2])
            return httpx.Response(200, json=REPLICA) if region == 20 else httpx.Response(404, text=f"region({region})")

        api = SimpleNamespace(
            stores=lambda: returning([StoreInfo(1, "kv1:1", version, "Up", 1, status_address="kv1:2")]),
            regions=lambda: returning([PdRegion(30, b"", b"", (1,), 1, healthy=True, epoch=(4, 2))]),
            preloaded=lambda: returning(Preloaded(replicas={1: preloaded} if preloaded else {})),
            access=SimpleNamespace(
                url=lambda address, path: f"http://{address}{path}",
                http_client=lambda _: httpx.AsyncClient(transport=httpx.MockTransport(serve)),
            ),
        )
        hosts = {"kv1": SimpleNamespace(role="tikv", state=lambda: returning(ServerState("running", 1)))}
        settings = [{"raftstore": {"snap-gc-timeout": age}} for age in ("30s", "1s")]
        stores = holdings.StoreHoldings(api, hosts, lambda _: "kv1", lambda: settings, shares_machine=True)
        return asyncio.run(stores.read(0, None, suspects))[0]

    return read


def test_preloaded_replicas_are_no_leak_and_hide_none(read):
    assert read(replicas=501, preloaded=500).held["replicas"] == 0
    found = read(replicas=502, preloaded=500, suspects=["kv1"])
    assert (found.held["replicas"], found.named) == (1, {})


def test_an_idle_store_has_each_gauge_at_zero(read):
    found = read()
    assert (found.held, found.unseen) == (dict.fromkeys(HOLDINGS, 0), {})
    assert found.process > 10**9


def test_a_missing_gauge_and_a_silent_store_are_unseen(read):
    assert read(changed(IDLE, "tikv_scheduler_contex_total", None)).unseen.keys() == {"commands"}
    assert read("").held == {}


@pytest.mark.parametrize(
    ("version", "has_gauge"),
    [("7.5.7", False), ("8.5.8", False), ("9.0.0-beta.1", False), ("9.0.0-beta.2", True), ("", True)],
)
def test_a_release_without_the_gauge_of_connections_says_so(read, version, has_gauge):
    found = read(changed(IDLE, "tikv_cdc_grpc_connection_count", None), version=version)
    assert ("release" not in found.unseen["feed-connections"]) == has_gauge
    assert read(version=version).unseen == {}  # a backport counts


def test_only_a_suspect_is_asked_for_its_removed_replicas(read):
    assert (read(replicas=2).held["replicas"], read(replicas=2).named) == (1, {})
    assert read(replicas=2, suspects=["kv1"]).named == {"replicas": ["replica 41 of region 20"]}


@pytest.mark.parametrize(("files", "oldest_s", "is_judged"), [(1, 1, True), (11, 0, False), (0, 90, False)])
def test_ranges_wait_for_a_busy_engine_and_for_an_old_snapshot(read, files, oldest_s, is_judged):
    page = changed(IDLE, "tikv_pending_delete_ranges_of_stale_peer", 2)
    page = changed(page, 'tikv_engine_num_files_at_level{cf="write",db="kv",level="0"}', files)
    page = changed(page, 'tikv_engine_oldest_snapshot_duration{db="kv"}', oldest_s)
    assert ("ranges" in read(page).held) == is_judged


@pytest.mark.parametrize(
    ("name", "age_s", "is_obsolete"),
    [
        ("snap/gen_30_6_9.meta", 0, False),
        ("snap/gen_30_6_9.meta", 40, True),
        ("snap/rev_30_6_9.meta", 9999, False),  # TiKV keeps it until the log is truncated
        ("snap/rev_20_6_9.meta", 9999, False),  # the removed replica is still there
        ("snap/rev_10_6_9.meta", 0, True),
        ("snap/del_range_1.sst.tmp", 9999, False),
        (f"import/{UUID}_30_2_4_write_2.sst", 9999, False),  # it may still be ingested
        (f"import/{UUID}_30_2_3_write_2.sst", 0, True),
        (f"import/{UUID}_30_1_4_write_2.sst", 0, True),
        (f"import/{UUID}_10_2_4_write_2.sst", 0, True),
        (f"import/{UUID}_10_2_4_write.sst", 0, False),
    ],
)
def test_only_files_that_tikv_must_collect_count(read, tmp_path, name, age_s, is_obsolete):
    (tmp_path / name).touch()
    os.utime(tmp_path / name, (0, time.time() - age_s))
    assert [name for names in read().named.values() for name in names] == [Path(name).name] * is_obsolete


def test_the_bounds_follow_the_settings():
    usual = leak_timers_of({}).bounds_ms
    assert (usual["commands"], usual["snapshot-files"], usual["replicas"]) == (46_000, 166_000, 30_646_000)
    own = {"server": {"grpc-keepalive-time": "1m"}, "raftstore": {"cleanup-import-sst-interval": "0s"}}
    bounds = leak_timers_of(own | {"pessimistic-txn": {"wait-for-lock-timeout": 5000}}).bounds_ms
    assert (bounds["commands"], bounds["waiting-locks"]) == (146_000, 156_040)
    assert bounds["import-files"] > 10**10


@pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="needs /proc")
def test_the_usage_of_a_process_follows_what_it_opens_and_writes(tmp_path):
    (tmp_path / "db").mkdir()
    before = usage_of(os.getpid(), str(tmp_path))
    with (tmp_path / "db/1.sst").open("wb", buffering=0) as file:
        file.write(os.urandom(100_000))
        os.fsync(file.fileno())
        after = usage_of(os.getpid(), str(tmp_path))
    assert after["disk"] - before["disk"] >= 100_000
    assert after["memory"] > 10**7
    assert min(after["files"], 3 * after["threads"]) >= 3
    assert usage_of(2**30) == {}
