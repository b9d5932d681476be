"""The lookout of a drill, against canned answers of PD."""

import asyncio
import base64
import json

import httpx
import pytest

from quorumquake.cluster.api.drill import SeenRegion
from quorumquake.cluster.tikv import drill
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.harness.core.stored_keys import encode_key

STORES = {"stores": [
    {"store": {"id": at, "address": f"kv{at}:1", "status_address": "0.0.0.0:2", "state_name": "Up"},
     "status": {"slow_score": at}} for at in (1, 2)
]}  # fmt: skip
EVICTOR = "/pd/api/v1/scheduler-config/evict-slow-store-scheduler"


def asked(monkeypatch, answer, question):
    """Return what ``question`` gets from a lookout whose requests go to ``answer``; None is no answer."""

    def respond(request):
        if (content := answer(request)) is None:
            raise httpx.ReadTimeout("", request=request)
        return httpx.Response(200, json=content)

    monkeypatch.setattr(Access, "http_client", lambda *_: httpx.AsyncClient(transport=httpx.MockTransport(respond)))
    members = ["pd1:1", "pd2:1", "pd3:1"]
    return asyncio.run(question(drill.TikvLookout(members, PLAIN, lambda at: at[:3], [b"a", b"b", b"c"])))


def test_pd_is_asked_only_for_the_range_of_the_keys(monkeypatch):
    def region(number, start, end):
        borders = {"start_key": start and encode_key(start).hex(), "end_key": end and encode_key(end).hex()}
        peers = [{"store_id": 1}, {"store_id": 2}, {"store_id": 3, "is_learner": True}]
        return {"id": number, **borders, "peers": peers, "leader": {"store_id": 2}, "pending_peers": peers[:1]}

    def answer(request):
        if request.url.path.endswith("/regions/key"):
            assert (request.url.params["key"][0], request.url.params["end_key"][0]) == ("a", "c")
            return {"regions": [region(9, b"b2", ""), region(7, "", b"b1"), region(8, b"b1", b"b2")]}
        return {"/pd/api/v1/stores": STORES}.get(request.url.path)

    rest = ("kv2", ("kv1", "kv2"), ("kv1",))
    found = asked(monkeypatch, answer, lambda lookout: lookout.regions())
    assert found == [SeenRegion(7, range(2), *rest), SeenRegion(9, range(2, 3), *rest)]


@pytest.mark.parametrize(
    ("views", "leader"),
    [(["pd1", "pd2", "pd2"], "pd2"), ([None, "pd2", "pd2"], "pd2"), (["pd1", "", ""], ""), (["pd1", None, None], None)],
)
def test_only_a_majority_names_pds_leader(monkeypatch, views, leader):
    def answer(request):
        view = views[int(request.url.host[-1]) - 1]
        return None if view is None else {"client_urls": view and [f"http://{view}:1"]}

    assert asked(monkeypatch, answer, lambda lookout: lookout.pd_leader()) == leader


@pytest.mark.parametrize("content", [None, [], {"stores": 3, "regions": 3}, "text"])
def test_no_answer_and_a_strange_one_are_unknown(monkeypatch, content):
    async def everything(lookout):
        return [
            await lookout.regions(),
            await lookout.stores(),
            await lookout.count_regions(),
            (await lookout.timers())[1],
        ]

    assert asked(monkeypatch, lambda _: content, everything) == [None, None, None, {}]


def test_the_timers_are_those_of_the_running_stores(monkeypatch):
    def answer(request):
        if request.url.path == "/config":
            return {"raftstore": {"raft-base-tick-interval": {"kv1": "2s", "kv2": "500ms"}[request.url.host]}}
        return {"/pd/api/v1/stores": STORES, "/pd/api/v1/config": {"lease": 7}}.get(request.url.path)

    timers, settings = asked(monkeypatch, answer, lambda lookout: lookout.timers())
    assert timers.election_ms == 40_000
    assert settings == {"raftstore.raft-base-tick-interval": "2s or 500ms", "pd.lease": "7"}


def test_a_readmission_keeps_the_settings_of_the_scheduler(monkeypatch):
    schedulers = {"evict-slow-store-scheduler": {"recovery-duration": 900, "evict-stores": [2]}}

    def answer(request):
        path = request.url.path
        if request.method == "DELETE":
            schedulers.clear()
        elif request.method == "POST" and path.endswith("/schedulers"):
            schedulers[json.loads(request.content)["name"]] = {"recovery-duration": 1800, "evict-stores": None}
        elif path == f"{EVICTOR}/config":
            schedulers["evict-slow-store-scheduler"] |= json.loads(request.content)
        pages = {"/pd/api/v1/stores": STORES, f"{EVICTOR}/list": schedulers.get("evict-slow-store-scheduler")}
        return pages.get(path, list(schedulers))

    async def readmit(lookout):
        before = await lookout.stores()
        await lookout.readmit()
        return before.evicted, before.slow_scores, (await lookout.stores()).evicted

    monkeypatch.setattr(drill, "_CLEAN_UP_S", 0)
    assert asked(monkeypatch, answer, readmit) == (("kv2",), {"kv1": 1, "kv2": 2}, ())
    assert schedulers["evict-slow-store-scheduler"]["recovery-duration"] == 900


@pytest.mark.parametrize("page", [{"recovery-duration": 600, "evict-stores": None}, None], ids=["v8.5.4", "v7.5"])
def test_an_eviction_is_seen_although_the_page_of_the_scheduler_omits_it(monkeypatch, page):
    def answer(request):
        if request.url.path == "/v3/kv/range":
            key = base64.b64decode(json.loads(request.content)["key"])
            assert key == b"/pd/7/scheduler_config/evict-slow-store-scheduler"
            return {"kvs": [{"value": base64.b64encode(b'{"evict-stores":[2]}').decode()}]}
        pages = {"/pd/api/v1/stores": STORES, "/pd/api/v1/cluster": {"id": 7}, f"{EVICTOR}/list": page}
        return pages.get(request.url.path)

    assert asked(monkeypatch, answer, lambda lookout: lookout.stores()).evicted == ("kv2",)


def test_a_healthy_cluster_gets_few_questions_and_a_change_is_seen_at_once(monkeypatch):
    asked_for, leader, status = [], ["pd2"], {"slow_score": 1}

    def answer(request):
        asked_for.append(request.url.path)
        if request.url.path.endswith("/leader"):
            return {"client_urls": [f"http://{leader[0]}:1"]}
        if request.url.path.endswith("/stores"):
            return {"stores": [{**STORES["stores"][0], "status": status}]}
        return {"evict-stores": [1] if status["slow_score"] == 100 else []}

    async def poll(lookout):
        asked_for.clear()
        return await lookout.pd_leader(), (await lookout.stores()).evicted, len(asked_for)

    async def story(lookout):
        found = [await poll(lookout), await poll(lookout)]
        leader[0], status["slow_score"] = "pd3", 100
        return [*found, await poll(lookout)]

    assert asked(monkeypatch, answer, story) == [("pd2", (), 5), ("pd2", (), 2), ("pd3", ("kv1",), 6)]


def test_the_metrics_of_a_server_show_its_process(monkeypatch):
    page = "process_cpu_seconds_total 1.5\nprocess_resident_memory_bytes 2e+06\nprocess_start_time_seconds 17\n"
    monkeypatch.setattr(drill, "fetch_page", lambda *_, **__: asyncio.sleep(0, page.encode()))
    assert asked(monkeypatch, dict, lambda lookout: lookout.process("pd1")) == (17, 1.5, 2_000_000)
    assert asked(monkeypatch, dict, lambda lookout: lookout.process("unknown")) is None
