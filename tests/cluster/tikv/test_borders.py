"""PD merges small regions after an hour. The stand-in's stores cannot merge, so a PD in memory does it here."""

import asyncio
import itertools
import json
from types import SimpleNamespace

import httpx
import pytest

from quorumquake.cluster.hosts.inventory.file import read_hosts
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv.pd import operations
from quorumquake.cluster.tikv_on_hosts.cluster import ClusterWithHosts
from quorumquake.harness.core.stored_keys import encode_key
from tests.cluster.virtual_time import in_virtual_time

ENDS, INSIDE = (b"b", b"y"), (b"d", b"g", b"k")


class Pd:
    def __init__(self):
        self.leaders = {"": 1}  # by the start of the region
        self.ids = {"": 1}

    def borders(self):
        return {key for key in (*ENDS, *INSIDE) if encode_key(key).hex() in self.leaders}

    def answer(self, request):
        path, order = request.url.path.removeprefix("/pd/api/v1"), json.loads(request.content or "{}")
        starts = {number: start for start, number in self.ids.items()}
        for start in order.get("split_keys", ()):
            self.leaders.setdefault(start, 1)
            self.ids.setdefault(start, len(self.ids) + 1)
        if order.get("name") == "transfer-leader":
            self.leaders[starts[order["region_id"]]] = order["to_store_id"]
        if order.get("name") == "merge-region":
            del self.leaders[max(starts[order[f"{end}_region_id"]] for end in ("source", "target"))]
        regions = [
            {"id": self.ids[start], "start_key": start, "end_key": end, "leader": {"store_id": self.leaders[start]}}
            | {"peers": [{"store_id": store} for store in (1, 2, 3)]}
            for start, end in itertools.pairwise([*sorted(self.leaders), ""])
        ]
        about = {"regions": regions, "id": 7, "max-replicas": 3, "name": "pd1"}
        return httpx.Response(200, json=[] if path == "/health" else about)


async def ours(_):
    cluster = TikvCluster([SimpleNamespace(name="pd1", role="pd", address="127.0.0.1", port=1)])
    cluster.servers.check = lambda _: asyncio.sleep(0)
    await cluster.start([*ENDS, *INSIDE])
    return cluster


async def of_the_user(folder):
    path = folder / "hosts.toml"
    path.write_text('cluster-id = 7\n[faults.idle]\nstart = ":"\nverify = ":"\n')
    cluster = ClusterWithHosts(ExternalCluster("pd://127.0.0.1:1"), read_hosts(path), path)
    cluster.expect(["merge_region"], ENDS)
    await cluster.start(INSIDE)
    await cluster.occupy(INSIDE)
    return cluster


@pytest.mark.parametrize("start", [ours, of_the_user])
def test_the_merges_of_pd_are_undone_and_those_of_a_fault_are_not(start, monkeypatch, tmp_path):
    pd = Pd()
    monkeypatch.setattr(Access, "http_client", lambda *_: httpx.AsyncClient(transport=httpx.MockTransport(pd.answer)))

    async def main():
        cluster = await start(tmp_path)
        try:
            assert (await cluster.faults.merge_region(b"g")).verified
            await asyncio.sleep(2 * operations.BORDERS_S)
            assert pd.borders() == {*ENDS, b"d", b"k"}
            pd.leaders = {"": 1}
            await asyncio.sleep(2 * operations.BORDERS_S)
            assert pd.borders() == {*ENDS, b"d", b"k"}
            assert set(pd.leaders.values()) == {1, 2, 3}
        finally:
            await cluster.stop()
        assert asyncio.all_tasks() == {asyncio.current_task()}

    in_virtual_time(main())
