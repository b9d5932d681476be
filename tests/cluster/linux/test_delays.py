"""Delay by queues, between network namespaces. A busy machine makes packets later, so only lower limits are tested."""

import asyncio
import os
import signal
import socket
import time

import pytest

from quorumquake.cluster.api import CLIENTS, QUEUED_DELAY, Cut, Degradation
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.linux import delay_queue, netfilter
from quorumquake.cluster.linux.delays import Delays
from quorumquake.cluster.linux.netns import NetworkNamespace, try_commands
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import MILLISECOND
from tests.cluster.linux.namespaces import delay_processes, inside
from tests.cluster.linux.test_netfault_degrade import assert_lost, kbit_of
from tests.support.needs import missing

pytestmark = pytest.mark.xdist_group("delays")

ZONES = Zones.of("edge,east,west", "61ms,east-west=20ms")
ZONE_OF = {"n1": "edge", "n2": "east", "n3": "west", "n4": "edge", "n5": "east"}
TO_N1 = Cut.one_way(["n2", "n3"], ["n1"])


def late(ms):
    return Degradation(delay_ns=ms * MILLISECOND)


@pytest.fixture
def networks(lab):
    made = NodeNetworks(lambda: lab.nodes, try_commands)
    if not (queues := made.capabilities()[QUEUED_DELAY]).available:
        missing(f"delay by queues: {queues.reason}")
    return made


@pytest.fixture
def play(lab, networks):
    """Run a coroutine function with the delays of the lab; nothing may be left afterwards."""
    delays = Delays(networks, lambda: lab.nodes, lambda: inside(lab.gateway, socket.socket))

    async def main(body):
        try:
            await body(delays)
        finally:
            assert await delays.clear() == []
        assert await delays.residue() == []
        await until(lambda: not delay_processes(lab.nodes))

    yield lambda body: asyncio.run(main(body))
    assert not any("QUORUMQUAKE-DELAY" in lab.run(node, "iptables-save") for node in lab.nodes)


async def until(condition):
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.02)


def round_trip_ms(lab, pid, to):
    """This does not use the code under test."""
    stream = inside(pid, socket.socket)
    with stream:
        stream.settimeout(30)
        began = time.monotonic()
        stream.connect((to.address, to.port))
        return 1000 * (time.monotonic() - began)


def test_zones_are_as_far_apart_as_planned_and_only_nodes_have_rules(lab, play):
    n1, n2, n3, n4, n5 = lab.nodes

    async def body(delays):
        await delays.place(ZONES, ZONE_OF)
        for source, target, least in ((n1.pid, n2, 61), (n3.pid, n4, 61), (n2.pid, n3, 20), (lab.gateway, n5, 61)):
            assert round_trip_ms(lab, source, target) >= least
        table = {n2.address: 31, n3.address: 30, n4.address: 0, n5.address: 31, "": 0}
        assert await delay_queue.read_table(n1) == table
        assert (await delays.measure([(CLIENTS, "n2"), ("n2", "n3"), ("n1", "n4")])).verified
        assert "QUORUMQUAKE" not in lab.run(NetworkNamespace("gateway", "", lab.gateway, 0), "iptables-save")
        assert "n3 has rules that delay packets by up to 61 ms" in await delays.residue()

    play(body)


def test_a_stream_arrives_whole_and_a_cut_still_cuts(lab, networks, play):
    n1, n2 = lab.nodes[:2]
    data = os.urandom(1 << 20)

    async def body(delays):
        await delays.place(ZONES, ZONE_OF)
        stream = lab.connect(n1.pid, n2, timeout=60)
        with lab.accepted(n2, stream) as end, end.makefile("rb") as arriving:
            sending = asyncio.create_task(asyncio.to_thread(stream.sendall, data))
            assert await asyncio.to_thread(arriving.read, len(data)) == data
            await sending
        await networks.partition(Cut.between(["n1"], ["n2"]))
        assert lab.heard([(n1, n2), (n2, n1)], timeout=0.2) == set()

    play(body)


def test_a_fault_adds_to_the_distance_and_its_end_leaves_the_distance(lab, networks, play):
    if networks.capabilities()["delay"].available:
        return  # netem does it
    n1, n2 = lab.nodes[:2]

    async def body(delays):
        await delays.place(ZONES, ZONE_OF)
        before = await delay_queue.read_table(n1)
        evidence = await delays.degrade(["n2"], Degradation(delay_ns=100 * MILLISECOND))
        assert evidence.verified
        assert {each["planned_ms"] for link, each in evidence.measured.items() if link != "silent"} <= {100, 120, 161}
        assert min(round_trip_ms(lab, n1.pid, n2), round_trip_ms(lab, lab.gateway, n2)) >= 161
        await delays.degrade(["n2"], Degradation())
        assert await delay_queue.read_table(n1) == before

    play(body)


def test_a_delay_that_is_missing_is_not_verified(lab, play):
    async def body(delays):
        await delays.place(Zones.of("edge,east", "500ms"), {"n2": "east"})
        await delay_queue.write_table(lab.nodes[1], {})
        assert not (await delays.measure([(CLIENTS, "n2")])).verified

    play(body)


def test_a_program_that_ends_is_started_again_or_else_the_run_fails(lab, play, monkeypatch):
    n2 = lab.nodes[1]

    async def body(delays):
        await delays.place(Zones.of("edge,east", "200ms"), {"n2": "east"})
        (first,) = delay_processes([n2])
        os.kill(first, signal.SIGKILL)
        await until(lambda: set(delay_processes([n2])) - {first})
        await delays.place(Zones.of("edge,east", "200ms"), {"n2": "east"})  # waits until the new one has answered
        assert round_trip_ms(lab, lab.gateway, n2) >= 200
        monkeypatch.setattr("sys._base_executable", "/no/such/python")
        os.kill(*delay_processes([n2]), signal.SIGKILL)
        await until(delays.failures)
        with pytest.raises(EnvironmentFailure, match="the delay at n2 ended: /no/such/python"):
            await delays.end()

    play(body)


def test_single_links_are_late_in_one_direction_only(lab, play):
    n1, n2, n3, n4, n5 = lab.nodes

    async def body(delays):
        assert (await delays.degrade_links(TO_N1, late(80), on=True)).verified
        assert round_trip_ms(lab, n2.pid, n1) >= 80
        assert await delay_queue.read_table(n1) == {n2.address: 80, n3.address: 80, n4.address: 0, n5.address: 0, "": 0}
        assert await delay_queue.read_table(n2) is None
        assert (await delays.degrade_links(TO_N1, late(80), on=False)).verified
        assert await delays.residue() == []

    play(body)


def test_a_late_link_does_not_spoil_the_proofs_of_a_loss(play):
    async def body(delays):
        await delays.degrade_links(TO_N1, late(1_500), on=True, measures=False)
        assert (await delays.degrade(["n1"], Degradation(loss_ppm=50_000))).verified
        assert (await delays.degrade(["n1"], Degradation())).verified

    play(body)


def test_faults_of_single_links_overlap_and_each_undoes_only_its_own_part(lab, networks, play):
    n1, n2, n3 = lab.nodes[:3]
    wide, narrow = Cut.one_way(["n1"], ["n2", "n3"]), Cut.one_way(["n1"], ["n2"])
    lossy, lossier, thin = Degradation(loss_ppm=200_000), Degradation(loss_ppm=600_000), Degradation(kbit=4_000)

    async def body(delays):
        async def switch(cut, how, *, on):
            evidence = await delays.degrade_links(cut, how, on=on)
            assert evidence.verified, evidence

        await switch(wide, lossy, on=True)
        await switch(narrow, lossier, on=True)
        for *link, share in (
            ("n1", "n2", 0.6),
            ("n1", "n3", 0.2),
            ("n2", "n1", 0),
            ("n4", "n2", 0),
            ("gateway", "n2", 0),
        ):
            assert_lost(lab, *link, share)
        await switch(narrow, lossier, on=False)
        assert_lost(lab, "n1", "n2", 0.2)
        await switch(narrow, thin, on=True)
        await switch(wide, lossy, on=False)
        assert kbit_of(lab, "n1", "n2", 200_000) < 5_000
        assert min(kbit_of(lab, "n1", "n3", 8_000_000), kbit_of(lab, "n2", "n1", 8_000_000)) > 10_000
        assert (await delays.degrade(["n1"], Degradation(kbit=9_000))).verified
        await switch(narrow, thin, on=False)
        assert await networks.residue() == ["n1 sends through tbf, 9000 kbit/s at most"]
        await delays.degrade(["n1"], Degradation())
        await switch(wide, late(40), on=True)
        await switch(narrow, late(90), on=True)
        await switch(wide, late(40), on=False)
        assert round_trip_ms(lab, n1.pid, n2) >= 90
        assert await delay_queue.read_table(n3) is None

    play(body)


def test_a_fault_on_the_wrong_links_is_not_verified(play, monkeypatch):
    right = netfilter.rules_for

    async def body(delays):
        for loss_from in ({}, dict.fromkeys(ZONE_OF, 900_000)):
            monkeypatch.setattr(netfilter, "rules_for", lambda *others, wrong=loss_from: right(*others[:4], wrong))
            assert not (await delays.degrade_links(TO_N1, Degradation(loss_ppm=900_000), on=True)).verified

    play(body)


def test_a_link_has_the_worse_of_its_own_delay_and_that_of_its_node(lab, networks, play):
    n1, n2 = lab.nodes[:2]
    link = Cut.one_way(["n1"], ["n2"])
    of_netem = 100 * networks.capabilities()["delay"].available

    async def body(delays):
        async def queued_ms():
            return (await delay_queue.read_table(n2) or {}).get(n1.address, 0)

        assert (await delays.degrade(["n1"], late(100))).verified
        assert (await delays.degrade_links(link, late(200), on=True)).verified
        assert await queued_ms() == 200 - of_netem
        assert (await delays.degrade(["n1"], Degradation())).verified
        assert await queued_ms() == 200
        assert (await delays.degrade(["n1"], late(100))).verified
        assert (await delays.degrade_links(link, late(200), on=False)).verified
        assert await queued_ms() == 100 - of_netem

    play(body)
