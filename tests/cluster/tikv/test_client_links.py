"""Clients lose nodes in the proxy, while others still reach them. The nodes here echo what they get."""

import asyncio
import time
from types import SimpleNamespace
from typing import Any, cast

import pytest

from quorumquake.cluster.api import CLIENTS, CUT_CONNECTIONS, SILENCE, Capability, CombinedFaults, Cut, Degradation
from quorumquake.cluster.connections.packet_loss import dropped_packets, has_filter
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.tikv import client_links
from quorumquake.cluster.tikv.client_links import ClientLinks
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.run_folder import JournalEntry
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.nemesis.journal_healing import heal_from_journal


async def echo(reader, writer):
    while data := await reader.read(100):
        writer.write(data)
    writer.close()


def with_links(work):
    """Call ``work(links, ask)``. ``ask(node)`` sends a word by a new connection, and returns the task that reads."""

    async def main():
        server = await asyncio.start_server(echo, "127.0.0.1", 0)
        address, port = server.sockets[0].getsockname()
        roles = {"kv1": "tikv", "kv2": "tikv", "pd1": "pd"}
        links, writers = ClientLinks(), []
        links.proxy = Proxy()
        hosts: Any = [SimpleNamespace(name=name, role=role, address=address, port=port) for name, role in roles.items()]
        await links.open(hosts)
        ports = {name: int(route.rpartition(":")[2]) for name, route in zip(roles, links.routes, strict=True)}

        async def ask(node):
            reader, writer = await asyncio.open_connection(address, ports.get(node, port))
            writers.append(writer)
            writer.write(b"word")
            return asyncio.create_task(reader.readexactly(4))

        try:
            async with asyncio.timeout(60):
                await work(links, ask)
        finally:
            for writer in writers:
                writer.close()
            await links.close()
            server.close()

    asyncio.run(main())


def lost(*nodes):
    return Cut.between([CLIENTS], nodes)


def test_one_direction_is_cut_late_or_narrow_and_the_other_is_not(monkeypatch):
    monkeypatch.setattr(client_links, "TRAFFIC_S", 0)
    replies = Cut.one_way(["kv1"], [CLIENTS])

    async def work(links, ask):
        route = links.proxy.routes["kv1"]
        await (await ask("kv1"))
        await links.degrade_clients(replies, SILENCE, on=True)
        waiting = await ask("kv1")
        while not route.replies.waiting:  # noqa: ASYNC110 (so the request has passed)
            await asyncio.sleep(0.001)
        assert not waiting.done()
        await links.degrade_clients(replies, SILENCE, on=False)
        await waiting
        for how in (Degradation(delay_ns=30_000_000), Degradation(kbit=1)):
            assert (await links.degrade_clients(replies, how, on=True)).verified
            began = time.monotonic()
            await (await ask("kv1"))
            assert time.monotonic() - began >= route.replies.fastest_s >= 0.03
            assert (route.requests.latency_s, route.requests.kbit) == (0, 0)
            assert (await links.degrade_clients(replies, how, on=False)).verified

    with_links(work)


@pytest.mark.long
def test_packets_are_lost_in_one_direction_and_tcp_repeats_them(monkeypatch):
    monkeypatch.setattr(client_links, "TRAFFIC_S", 0)
    fault = (Cut.one_way([CLIENTS], ["kv1"]), Degradation(loss_ppm=200_000))

    async def work(links, ask):
        route = links.proxy.routes["kv1"]
        reader, writer = await asyncio.open_connection("127.0.0.1", int(links.routes[0].rpartition(":")[2]))
        await (await ask("kv1"))
        assert (await links.degrade_clients(*fault, on=True)).verified
        while not any(map(dropped_packets, route.requests.receivers)):
            writer.write(b"word")
            assert await reader.readexactly(4) == b"word"
        assert not any(map(has_filter, route.replies.receivers))
        ended = await links.degrade_clients(*fault, on=False)
        assert (ended.verified, ended.measured["dropped"] > 0) == (True, True)
        assert not any(map(has_filter, route.requests.receivers))
        writer.close()

    with_links(work)


def test_data_waits_until_the_last_partition_of_its_node_ends(monkeypatch):
    monkeypatch.setattr(client_links, "TRAFFIC_S", 0)

    async def work(links, ask):
        await (await ask("kv1"))
        for nodes in (["kv1"], ["kv1", "pd1"]):
            assert (await links.degrade_clients(lost(*nodes), SILENCE, on=True)).verified
        waiting = await ask("kv1")
        while not links.proxy.routes["kv1"].requests.waiting:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        assert (await links.degrade_clients(lost("kv1", "pd1"), SILENCE, on=False)).verified
        for node in ("kv2", "pd1", "directly"):
            assert await (await ask(node)) == b"word"
        assert not waiting.done()
        healed = await links.degrade_clients(lost("kv1"), SILENCE, on=False)
        assert (healed.verified, healed.measured["held_bytes"], await waiting) == (True, 4, b"word")

    with_links(work)


def test_a_node_without_clients_is_no_target(monkeypatch):
    monkeypatch.setattr(client_links, "TRAFFIC_S", 0)

    async def work(links, _):
        with pytest.raises(EnvironmentFailure, match="no client is connected to kv2"):
            await links.degrade_clients(lost("kv2"), SILENCE, on=True)

    with_links(work)


def test_broken_connections_spare_pd():
    async def work(links, ask):
        await (await ask("kv1"))
        links.proxy.requests.hold()
        assert await (await ask("pd1")) == b"word"
        assert links.proxy.cut() == 1

    with_links(work)


def test_nothing_is_left_to_undo_after_the_harness_of_an_earlier_release_has_died():
    entry = JournalEntry(1, "client-partition", {"effects": [{"type": "Unreachable", "nodes": ["kv1"]}]})
    faults = cast("Any", CombinedFaults(ClientLinks()))
    healing = asyncio.run(heal_from_journal([entry], faults, lambda _: None))
    assert (healing.undone, healing.failures) == (["links clients>kv1 kv1>clients loss_ppm=1000000"], [])


@pytest.mark.parametrize(
    ("nemesis", "options", "reason"),
    [
        ("commit-deadline", {}, "a real TiKV with --client client-go, and no --target"),
        ("commit-deadline", {"cluster": "pd://127.0.0.1:1", "client": "tikv-client"}, "--client client-go.*"),
        ("client-partition", {"cluster": "pd://127.0.0.1:1", "client": "client-go"}, "--cluster docker"),
    ],
)
def test_other_clusters_say_what_the_faults_need(nemesis, options, reason):
    with pytest.raises(EnvironmentFailure, match=f"is not available here: it needs .*{reason}$"):
        plan_run(make_spec("bank", nemesis=nemesis, **options))


@pytest.mark.parametrize(
    ("client", "proxy", "lacking"),
    [
        ("client-go", None, "--nemesis connection-cut"),
        ("tikv-client", Proxy(), "--client client-go"),
        ("tikv-client", None, "--client client-go and --nemesis connection-cut"),
    ],
)
def test_a_cut_of_connections_asks_only_for_what_the_run_lacks(client, proxy, lacking):
    links = ClientLinks()
    links.proxy = proxy
    for found in (links.capabilities(client), ExternalCluster("pd://127.0.0.1:1", client, proxy).capabilities()):
        assert found[CUT_CONNECTIONS] == Capability(False, f"it needs {lacking}")


def test_the_proxy_adds_only_what_is_worse_than_the_fault_of_the_node(monkeypatch):
    monkeypatch.setattr(client_links, "TRAFFIC_S", 0)

    async def work(links, ask):
        route = links.proxy.routes["kv1"]
        await (await ask("kv1"))
        await links.degrade_clients(lost("kv1"), Degradation(600_000, 30_000_000), on=True)
        links.allow_for("kv1", Degradation(500_000, 20_000_000))
        found = [(link.loss_ppm, link.latency_s) for link in (route.requests, route.replies)]
        assert found == [(200_000, 0.03), (200_000, 0.01)]
        links.allow_for("kv1", Degradation())
        assert (route.replies.loss_ppm, route.replies.latency_s) == (600_000, 0.03)

    with_links(work)
