"""What ``--preload`` asks for, and when it is refused. Only a real TiKV can be filled."""

import asyncio
import shutil
from collections import Counter
from types import SimpleNamespace
from urllib.parse import unquote_to_bytes

import httpx
import pytest

from quorumquake.cluster.api.stalls import Route
from quorumquake.cluster.tikv.access import PRELOAD_START, Access
from quorumquake.cluster.tikv.pd.api import PdApi, Preloaded
from quorumquake.cluster.tikv.preload import ROW_BYTES, Census, border_of, files_of
from quorumquake.cluster.tikv.preload_room import require_space
from quorumquake.cluster.tikv.settings.disk_size import disk_size
from quorumquake.harness.config.preload import Preload
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.stored_keys import encode_key
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.stalls.regions import RegionProbe

pytestmark = pytest.mark.usefixtures("assumed_engine")


def planned(preload, workload="bank", **options):
    return plan_run(make_spec(workload, **{"cluster": "docker", "nemesis": "none", "preload": preload, **options}))


@pytest.mark.parametrize(
    ("given", "stored", "preload"),
    [
        ("2000-regions", "2000-regions", Preload(0, 2000)),
        ("500-regions, 0.3gb", "307M,500-regions", Preload(307 << 20, 500)),
        ("2GiB", "2G", Preload(2 << 30, 22)),  # no region is so large that TiKV would split it
        ("2G,3-regions", "2G,3-regions", Preload(2 << 30, 22)),
    ],
)
def test_a_run_stores_its_preload_and_plans_enough_regions(given, stored, preload):
    plan = planned(given)
    assert (plan.spec.preload, plan.cluster.preloader.preload) == (stored, preload)
    assert plan.cluster.api.access.has_preload
    assert plan.cluster.memory.preloaded > 0


@pytest.mark.parametrize("value", ["2", "2K", "0G", "2T", "1G,2G", "0-regions", "20001-regions", "2G,", "-1G", 2, True])
def test_a_wrong_value_is_refused(value):
    with pytest.raises(UsageError, match="preload must be"):
        planned(value)


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"cluster": "sim"}, "--cluster docker"),
        ({"cluster": "docker:kept"}, "--cluster docker"),
        ({"workload": "raw"}, "raw keys"),
        ({"workload": "placement", "kv": 6}, "all regions"),
        ({"deep": True, "preload": "100G"}, "split at"),
    ],
)
def test_a_run_that_cannot_have_a_preload_is_refused(options, named):
    with pytest.raises(UsageError, match=named):
        planned(**{"preload": "1G", **options})


def test_the_stores_and_the_machine_must_have_room(tmp_path, monkeypatch):
    (config := tmp_path / "tikv.toml").write_text('raftstore.capacity = "4GB"')
    planned("2G", kv_config=str(config))
    with pytest.raises(UsageError, match=r"raftstore\.capacity"):
        planned("4G", kv_config=str(config))
    assert disk_size("tikv", b"", 10**11).size > 10**11 + disk_size("tikv", b"").size

    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=20 * 10**9))
    require_space(10**10, 1, tmp_path / "not" / "yet")
    with pytest.raises(EnvironmentFailure, match="20 GB are free"):
        require_space(10**10, 3, tmp_path)


@pytest.mark.parametrize("preload", [Preload(10**6, 1), Preload(10**6, 2000), Preload(10**9, 11)])
def test_the_files_have_each_row_once_and_lie_in_their_regions(preload):
    rows = Counter()
    for file in files_of(preload):
        assert file["first"] == rows[file["prefix"]]
        rows[file["prefix"]] += file["count"]
    assert rows.total() * ROW_BYTES == preload.size
    assert max(rows.values()) - min(rows.values()) <= 1
    assert all(border_of(number) <= prefix < border_of(number + 1) for number, prefix in enumerate(rows))


def test_a_store_without_leaders_counts_as_not_spread():
    assert Census(90, leaders={1: 33, 2: 30, 3: 27}).lacking_leaders(3) == 0
    assert Census(90, leaders={1: 45, 2: 45}).lacking_leaders(3) > 0


def test_pd_lists_only_the_other_regions_and_counts_the_preloaded_ones(monkeypatch):
    asked = []

    def answer(request):
        name, _, key = request.url.query.partition(b"&")[0].partition(b"=")
        asked.append((request.url.path.removeprefix("/pd/api/v1"), name, unquote_to_bytes(key)))
        return httpx.Response(200, json={"store_leader_count": {"4": 2}, "store_peer_count": {"4": 7}})

    monkeypatch.setattr(Access, "http_client", lambda *_: httpx.AsyncClient(transport=httpx.MockTransport(answer)))
    api = PdApi(["pd:1"], access=Access(has_preload=True))
    asyncio.run(api.regions())
    assert asyncio.run(api.preloaded()) == Preloaded({4: 2}, {4: 7})
    border = encode_key(PRELOAD_START)
    assert asked == [("/regions/key", b"end_key", border), ("/stats/region", b"start_key", border)]


@pytest.mark.parametrize(("last_end", "is_settled"), [(PRELOAD_START, True), (b"q", False)])
def test_the_regions_must_cover_all_keys_before_the_preload(last_end, is_settled):
    async def sweep(_):
        return []

    prober = SimpleNamespace(sweep=sweep, routes=[Route(7, b"", last_end, (1, 1), "kv1", {"kv1": 1}, (("kv1",),))])
    assert (asyncio.run(RegionProbe(prober, [], PRELOAD_START).look()) == []) == is_settled
