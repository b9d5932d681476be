"""The Python half of the real probes, against a scripted program. The Go package ``probe`` tests the requests."""

import asyncio
import json
import sys
from operator import attrgetter

import httpx
import msgspec
import pytest

from quorumquake.cluster.api.stalls import Answer, Route
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.line_process import start_process
from quorumquake.cluster.tikv.clients.client_go.numbered_calls import NumberedCalls
from quorumquake.cluster.tikv.clients.client_go.stalls import ProbeReply
from quorumquake.cluster.tikv.stalls import ProbedCluster, TikvProbes
from quorumquake.cluster.tikv.status.replica_state import read_replica_state
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.records.stalls.probes import ReplicaState

PROGRAM = """
import json, sys
for reply in json.loads(sys.argv[1]):
    print(json.dumps({"id": json.loads(input())["id"], "outcome": "served"} | reply), flush=True)
"""
NAMES = {"p:1": "pd1", "q:1": "pd2", "a:2": "kv1", "b:2": "kv2"}
CLUSTER = ProbedCluster(lambda: ["p:1"], name_at=lambda address: NAMES.get(address, address))
ROUTE = Route(7, b"a", b"", (2, 3), "kv1", {"kv1": 11, "kv2": 12}, (("kv1", "kv2"),))


def routes(addresses):
    region = {"id": 7, "start": "YQ==", "epoch": [2, 3], "leader": 1, "peers": {1: 11, 2: 12}, "voters": [[2, 1]]}
    stores = [{"id": store, "address": address, "status_address": ""} for store, address in addresses.items()]
    return {"regions": [region], "stores": stores}


def with_replies(replies, work, cluster=CLUSTER):
    async def main():
        command = [sys.executable, "-c", PROGRAM, json.dumps(replies)]
        process = await start_process(command, None, None, msgspec.json.Decoder(ProbeReply).decode, attrgetter("id"))
        try:
            await work(TikvProbes(cluster, NumberedCalls("the program of the probes", process)))
        finally:
            await process.close()

    asyncio.run(main())


def test_stores_have_the_names_of_their_nodes():
    async def work(probes):
        assert await probes.routes("pd1") == [ROUTE]
        assert await probes.write(ROUTE, "kv1", b"a", 5, 1) == Answer("not-leader", "no", "kv2")
        assert (await probes.write(ROUTE, "kv3", b"a", 5, 1)).outcome == "stale-route"
        assert (await probes.replica(ROUTE, "kv1")).outcome == "unsupported"
        assert await probes.routes("pd1") == "no"
        assert await probes.routes("pd1") == [ROUTE]  # the node has left
        assert (await probes.routes("pd1"))[0].peers == {"kv1": 11, "store 2": 12}  # it has a new store

    refusal = {"outcome": "not-leader", "error": "no", "leader": 2}
    later = [routes({2: "gone:2"}), routes({3: "b:2", 2: "b:2"})]
    with_replies([routes({1: "a:2", 2: "b:2"}), refusal, refusal, *later], work)


def test_a_member_of_pd_can_be_replaced():
    addresses = ["p:1"]

    async def work(probes):
        assert await probes.members() == ["pd1"]
        addresses[0] = "q:1"
        assert await probes.members() == ["pd2"]
        assert not await probes.ping("pd1", 1)
        assert await probes.member_state("pd2") == ReplicaState("leader", 2, "pd2", 9, 9, 8, (0, 0))

    reply = {"leader": 2**63, "member": {"id": 2**63, "term": 2, "committed": 9, "applied": 8}}
    with_replies([reply], work, CLUSTER._replace(pd_addresses=lambda: addresses))


def test_a_foreign_cluster_gets_no_scan_of_records():
    async def work(probes):
        await probes.routes("pd1")
        assert isinstance(await probes.records(ROUTE, "kv1", 0, 1), str)

    with_replies([routes({1: "a:2"}), {"records": {"applied": [1, 1], "keys": {}}}], work)


def answer_http(monkeypatch, answer):
    monkeypatch.setattr(Access, "http_client", lambda *_: httpx.AsyncClient(transport=httpx.MockTransport(answer)))


@pytest.mark.parametrize(("is_ours", "orders"), [(True, ["all", "evict-slow-store-scheduler"]), (False, [])])
def test_only_our_own_pd_stops_balancing(monkeypatch, is_ours, orders):
    sent = []

    def answer(request):
        sent.append(request)
        return httpx.Response(200, json=["evict-slow-store-scheduler"] if "schedulers" in request.url.path else [])

    answer_http(monkeypatch, answer)
    with_replies([], TikvProbes.cancel_orders, CLUSTER._replace(is_ours=is_ours))
    assert [request.url.path.partition("/schedulers/")[2] for request in sent if request.method != "GET"] == orders


@pytest.mark.parametrize(
    ("headers", "wall_ms"), [({"Date": "Thu, 01 Jan 1970 00:01:40 GMT"}, 100_000), ({"Date": "soon"}, None), ({}, None)]
)
def test_the_clock_of_a_member_is_the_date_of_its_page(monkeypatch, headers, wall_ms):
    async def work(probes):
        assert await probes.wall_ms("pd1") == wall_ms

    answer_http(monkeypatch, lambda _: httpx.Response(200, headers=headers))
    with_replies([], work)


def test_the_reply_to_a_cancelled_request_is_dropped():
    async def work(probes):
        first = asyncio.create_task(probes.timestamp("pd1", 1))
        await asyncio.sleep(0)
        first.cancel()
        assert (await probes.timestamp("pd1", 1)).ts == 2

    with_replies([{"ts": 1}, {"ts": 2}], work)


@pytest.mark.parametrize("replies", [[], [{"outcome": "nonsense"}]])
def test_a_failure_of_the_program_is_no_answer_of_a_server(replies):
    async def work(probes):
        for _ in range(2):
            with pytest.raises(EnvironmentFailure):
                await probes.timestamp("pd1", 1)

    with_replies(replies, work)


def state_from(status, text):
    client = httpx.AsyncClient(transport=httpx.MockTransport(lambda _: httpx.Response(status, text=text)))
    return asyncio.run(read_replica_state(client, "http://store", 7, "kv{}".format))


@pytest.mark.parametrize(("leader", "name"), [(0, ""), (11, "kv1"), (13, "replica 13")])
def test_the_status_page_gives_the_state_of_a_replica(leader, name):
    page = {
        "group_state": "Idle",
        "raft_status": {
            "id": 12,
            "hard_state": {"term": 6, "commit": 20},
            "soft_state": {"leader_id": leader, "raft_state": "Follower"},
            "applied": 19,
            "last_index": 21,
        },
        "raft_apply": {"applied_index": 18},
        "region_state": {
            "epoch": {"version": 2, "conf_ver": 3},
            "peers": [{"id": 11, "store_id": 1}],
            "merge_state": {"region_id": 8},
        },
    }
    expected = ReplicaState("follower", 6, name, 21, 20, 18, (2, 3), peer=12, merges_into=8, hibernates=True)
    assert state_from(200, json.dumps(page)) == expected


@pytest.mark.parametrize(
    ("status", "text", "outcome"),
    [
        (404, "region(7) not found", "not-leader"),
        (404, "path not found", "unsupported"),
        (403, "certificate role error", "unsupported"),
        (200, "[]", "unsupported"),
        (500, "query failed", "refused"),
    ],
)
def test_a_page_that_we_cannot_use_does_not_blame_the_replica(status, text, outcome):
    answer = state_from(status, text)
    assert isinstance(answer, Answer)
    assert answer.outcome == outcome
