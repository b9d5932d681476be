"""The table of what a run reached, from pages of metrics. Those in metrics/ are excerpts of a TiKV of August 2026."""

import asyncio
import contextlib
import gzip
import json
import re
from functools import partial
from pathlib import Path

import pytest

from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv.status import meter as module
from quorumquake.cluster.tikv.status.metrics_page import MetricsPage
from quorumquake.harness.records.reach import ROWS

DEEP, DEFAULT = ((Path(__file__).parent / "metrics" / f"{name}.txt").read_text() for name in ("deep", "default"))


def counts(page: str) -> dict[str, int]:
    return MetricsPage(page.encode()).counts()


def changed(page: str, series: str, value: object) -> str:
    return re.sub(rf"(?m)^{re.escape(series)} .*\n", "", page) + f"{series} {value}\n"


def test_a_deep_store_shows_its_work():
    assert counts(DEEP) == {
        "elections": 124, "splits": 1, "merges": 2, "flushes": 25, "compactions": 19, "long-values": 463,
        "snapshots-with-data": 8, "versions-collected": 0, "locks-resolved": 129,
    }  # fmt: skip


def test_a_store_with_the_usual_settings_has_seen_little():
    found = counts(DEFAULT)  # it has built six empty snapshots, and has no series of flushes yet
    never = {"flushes", "compactions", "long-values", "snapshots-with-data", "versions-collected"}
    assert {row for row in ROWS if found[row] == 0} == never


def test_large_locks_are_no_long_values():
    assert counts(changed(DEFAULT, "tikv_raftstore_apply_value_size_count", 5000))["long-values"] == 0


def test_an_absent_series_is_not_measured():
    assert "long-values" not in counts(DEEP.replace("apply_value_size", "other"))  # as before TiKV 8
    assert counts("process_start_time_seconds 1.79820315937e+09\n") == {}


@pytest.mark.parametrize(
    ("value", "expected"), [("1.5e+06", 1_500_000), ("7 1798203161000", 7), ("NaN", 0), ("1e999", 0)]
)
def test_the_forms_of_a_number(value, expected):
    page = changed(DEEP, 'tikv_storage_mvcc_gc_delete_versions_sum{key_mode="txn"}', value)
    assert counts(page)["versions-collected"] == expected


class Server:
    """A host whose server answers HTTP on loopback, as PD or as the status port of a store."""

    address = "127.0.0.1"

    def __init__(self, name: str, role: str) -> None:
        self.name, self.role, self.port = name, role, 0
        self.status, self.starts, self.flushes, self.requests = "running", 1, 0, 0
        self.hangs = False
        self.stores: list[Server] = []
        self.on_end = lambda: None

    def answer(self, path: str) -> str:
        if path == "/metrics":
            page = changed(DEEP, "process_start_time_seconds", self.starts)
            page = changed(page, 'tikv_raftstore_admin_cmd_total{status="success",type="commit_merge"}', self.flushes)
            page = re.sub(r'(?m)^.*"flush".*\n', "", page)
            return page + f'tikv_engine_event_total{{cf="write",db="kv",type="flush"}} {self.flushes}\n'
        stores = [
            {"store": {"id": at, "address": f"127.0.0.1:{at}", "status_address": f"0.0.0.0:{store.port}"}}
            for at, store in enumerate(self.stores, 1)
        ]
        return json.dumps({"stores": stores, "max-replicas": 3, "name": "pd1"})

    async def serve(self, reader, writer) -> None:
        with contextlib.closing(writer):
            path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
            self.requests += 1
            if self.hangs:
                await reader.read()
            elif self.status == "running":
                body = gzip.compress(self.answer(path).encode())
                writer.write(b"HTTP/1.0 200 OK\r\nContent-Encoding: gzip\r\n\r\n" + body)

    async def state(self) -> ServerState:
        return ServerState(self.status, pid=1)

    async def order(self, order: str) -> None:
        self.status = {"start": "running", "resume": "running", "pause": "paused"}.get(order, "dead")
        if self.status == "dead":
            self.on_end()
            self.starts, self.flushes = self.starts + 1, 0


def on_cluster(test):
    """Run a test with a cluster of PD and three stores, which have flushed 100 times each."""

    async def main():
        pd, *stores = Server("pd1", "pd"), *(Server(f"kv{at}", "tikv") for at in (1, 2, 3))
        pd.stores = stores
        async with contextlib.AsyncExitStack() as stack:
            for member in (pd, *stores):
                server = await asyncio.start_server(member.serve, member.address, 0)
                stack.callback(server.close)
                member.port, member.flushes = server.sockets[0].getsockname()[1], 100
            cluster = TikvCluster([pd, *stores])
            cluster.servers.name_at = lambda address: f"kv{address[-1]}"  # all have the same host
            stack.push_async_callback(cluster.stop)
            stack.push_async_callback(cluster.meter.close)
            await test(cluster, *stores)

    def run(monkeypatch):
        for name in ("READ_S", "BEFORE_END_S"):
            monkeypatch.setattr(module, name, 60.0)  # a busy machine must not cause a gap
        asyncio.run(main())

    return run


@on_cluster
async def test_the_counts_begin_with_the_main_phase_and_survive_the_ends_of_servers(cluster, kv1, kv2, kv3):
    await cluster.meter.begin()
    for store in (kv1, kv2, kv3):
        store.flushes += 2
    await cluster.faults.kill("kv1")
    await cluster.faults.stop("kv2")
    await cluster.servers["kv1"].order("start")
    kv1.flushes = 300  # more than before, so only the time of its start shows that it is another process
    reach = await cluster.meter.read()
    assert (reach.counts["flushes"], reach.counts["merges"], reach.counts["compactions"]) == (306, 102, 19)
    assert reach.gaps == []


@on_cluster
async def test_before_version_8_long_values_are_the_rises_of_what_the_stores_hold(cluster, *stores):
    async def read(held):
        old = changed(
            DEEP.replace("apply_value_size", "other"), 'tikv_engine_estimate_num_keys{cf="default",db="kv"}', held
        )
        for store in stores:
            store.answer = lambda _, store=store: changed(old, "process_start_time_seconds", store.starts)
        return await (cluster.meter.begin() if held == 500 else cluster.meter.read())

    await read(500)
    assert (await read(530)).counts["long-values"] == 30
    await cluster.faults.kill("kv1")
    await cluster.servers["kv1"].order("start")
    await read(100)  # after garbage collection
    assert (await read(107)).counts["long-values"] == 37


@on_cluster
async def test_a_crash_keeps_the_last_reading_and_is_a_gap(cluster, kv1, *_):
    await cluster.meter.begin()
    kv1.flushes += 5
    await cluster.meter.read()
    kv1.starts, kv1.flushes = 2, 1
    reach = await cluster.meter.read()
    assert (reach.counts["flushes"], reach.gaps) == (6, ["kv1"])


@on_cluster
async def test_the_earlier_work_of_a_store_that_answers_late_does_not_count(cluster, kv1, *_):
    kv1.status = "dead"
    await cluster.meter.begin()
    kv1.status = "running"
    reach = await cluster.meter.read()
    assert (reach.counts["flushes"], reach.gaps) == (0, ["kv1"])


@on_cluster
async def test_a_kill_does_not_ask_a_paused_store(cluster, kv1, *_):
    await cluster.meter.begin()
    await cluster.faults.pause("kv1")
    assert (await cluster.faults.kill("kv1")).verified
    assert kv1.requests == 1
    assert (await cluster.meter.read()).gaps == ["kv1"]


@on_cluster
async def test_servers_end_together_although_one_does_not_answer(cluster, kv1, kv2, *_):
    await cluster.meter.begin()
    module.BEFORE_END_S, kv1.hangs = 0.1, True
    ended = []
    waiting = asyncio.gather(cluster.servers["kv2"].order("kill"), cluster.servers["kv1"].order("kill"))
    began = asyncio.get_running_loop().time()
    kv2.on_end = lambda: ended.append(asyncio.get_running_loop().time() - began)
    await waiting
    assert (kv1.status, kv2.status) == ("dead", "dead")
    assert ended[0] >= 0.09


@on_cluster
async def test_stores_without_metrics_measure_nothing(cluster, *stores):
    for store in stores:
        store.answer = lambda _: "<html>no metrics</html>"
    await cluster.meter.begin()
    reach = await cluster.meter.read()
    assert (reach.not_measured(), reach.not_seen()) == (list(ROWS), [])


@on_cluster
async def test_the_counts_of_a_cluster_of_others_are_marked_as_shared(cluster, kv1, *_):
    meter = ExternalCluster(f"pd://{cluster.pd_addresses[0]}").meter
    meter._open_api = partial(type(cluster.api), cluster.pd_addresses, 60.0)
    await meter.begin()
    kv1.flushes += 1
    reach = await meter.read()
    await meter.close()
    assert (reach.counts["flushes"], reach.shared) == (1, True)
