"""The watch and its samples, on the simulated cluster. Real processes stand in for the servers where CPU counts."""

import asyncio
import subprocess
import sys
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from quorumquake.cluster.api.drill import SeenProcess, SeenRegion, SeenStores
from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.sim import cluster as simulation
from quorumquake.cluster.sim.drill import SimLookout
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND, Since
from quorumquake.harness.records.series import Server
from quorumquake.harness.watch import sampler
from quorumquake.harness.watch.beginning import warnings_at_start
from quorumquake.harness.watch.machine import LocalServers
from quorumquake.harness.watch.watch import ClusterWatch


def watched(monkeypatch, lookout, story, loop="follow"):
    """Return the samples of a loop, while ``story`` gets the cluster and the watch."""
    monkeypatch.setattr(simulation, "SimLookout", lookout)
    cluster, watch, samples = simulation.SimCluster(Streams(5)), ClusterWatch(), []

    async def main():
        await cluster.start([])
        watch.open(facilities_of(cluster).lookout([b"k"]), 1)
        watch.clock = Since(cluster.clock)
        task = asyncio.create_task(getattr(sampler.Sampler(watch, cluster, samples.append), loop)())
        await story(cluster, watch)
        assert task.cancel()

    cluster.run(main())
    return samples


def test_a_sample_has_pds_view_and_the_lag_and_no_figure_of_a_dead_store(monkeypatch):
    class Troubled(SimLookout):
        async def stores(self):
            found = await super().stores()
            figures = dict.fromkeys(found.states, 7)
            return found._replace(leaders=figures, slow_scores=figures, evicted=("kv2",))

        async def replica(self, group, node):
            state = await super().replica(group, node)
            if isinstance(state, str):
                return state
            return replace(state, committed=500, applied=500 if state.role == "leader" else 460)

    async def story(cluster, watch):
        await asyncio.sleep(1)
        roles.extend(sorted(watch.regions[0].voters, key=lambda store: store == watch.regions[0].leader))
        await cluster.faults.kill(roles[0])
        await asyncio.sleep(2)

    roles = []
    last = watched(monkeypatch, Troubled, story)[-1]
    dead, follower, leader = roles
    assert last.servers[dead] == Server("Disconnected", evicted=dead == "kv2")
    assert last.servers[follower] == Server("Up", follower == "kv2", leaders=7, lag=40, slow=7)
    assert last.servers[leader].lag == 0
    assert [server.state for node, server in last.servers.items() if node.startswith("pd")].count("leader") == 1


def test_a_silent_pd_leaves_a_gap_and_the_pauses_grow(monkeypatch):
    class Silent(SimLookout):
        async def stores(self):
            return None

    monkeypatch.setattr(sampler, "_SAMPLES", 2)
    samples = watched(monkeypatch, Silent, lambda *_: asyncio.sleep(14))
    assert [sample.time / SECOND for sample in samples] == [0, 2, 4, 6, 9, 13.5]
    assert not any(server.state == "Up" for sample in samples for server in sample.servers.values())


def test_the_cpu_of_a_remote_server_spans_no_restart(monkeypatch):
    readings = iter([(1, 5.0), (1, 20.0), None, (2, 1.0), (3, 2.0)])

    class Remote(SimLookout):
        async def process(self, node):
            reading = next(readings, None) if node == "kv1" else None
            return reading and SeenProcess(*reading, 1000)

    async def story(_, watch):
        await watch.refresh()
        await asyncio.sleep(1)

    monkeypatch.setattr(sampler, "_SAMPLE_NS", SECOND // 100)
    monkeypatch.setattr(sampler, "_ALL_PAGES_NS", SECOND // 100)
    [sample] = watched(monkeypatch, Remote, story, "follow_remote_servers")
    assert next(readings, "none left") == "none left"
    assert sample.servers == {
        "kv1": Server(cpu=pytest.approx(15 * SECOND / (sample.time - sample.since), abs=0.001), memory=1000)
    }


def test_only_a_wait_makes_the_watch_poll_quickly(monkeypatch):
    class Counting(SimLookout):
        asked = 0

        async def regions(self):
            self.asked += 1
            return await super().regions()

    async def story(_, watch):
        async def asked_in_two_seconds():
            before = watch.lookout.asked
            await asyncio.sleep(2)
            return watch.lookout.asked - before

        await asyncio.sleep(0.1)
        counts = [await asked_in_two_seconds()]
        async with watch.closely():
            async with watch.closely():
                await asyncio.sleep(0.1)
                counts.append(await asked_in_two_seconds())
            counts.append(await asked_in_two_seconds())
        assert [*counts, await asked_in_two_seconds()] == [1, 8, 8, 1]

    watched(monkeypatch, Counting, story)


def test_a_local_server_is_read_until_it_ends():
    asked = []

    async def pid_of(node):
        asked.append(node)
        return server.pid if server.poll() is None else 0

    servers = LocalServers(pid_of)
    with subprocess.Popen(
        [sys.executable, "-c", "print(flush=True); input()"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as server:
        server.stdout.readline()
        first, second = (asyncio.run(servers.read("kv1")) for _ in range(2))
        server.kill()
    assert (first.started, first.memory > 2**20, asked) == (second.started, True, ["kv1"])
    assert asyncio.run(servers.read("kv1")) is None


@pytest.mark.parametrize(
    ("leaders", "differences", "words"),
    [
        ("abca", {}, ""),
        ("bc", {}, ""),
        ("bcbc", {}, "a led 0"),
        ("bcbc", {"sync": ("sync", 1)}, ""),
        ("bcbc", {"evicted": ("a",)}, "evicted a"),
        ("bcbc", {"state": "Down"}, "a as Down"),
    ],
)
def test_earlier_damage_is_named_once(leaders, differences, words):
    stores = SeenStores({"a": differences.get("state", "Up"), "b": "Up", "c": "Up"}, {}, differences.get("evicted"))
    regions = [SeenRegion(number, range(1), leader, ("a", "b", "c")) for number, leader in enumerate(leaders)]
    lookout = SimpleNamespace(
        stores=lambda: asyncio.sleep(0, stores),
        regions=lambda: asyncio.sleep(0, regions),
        sync_state=lambda: asyncio.sleep(0, differences.get("sync", ("", 0))),
    )
    found = asyncio.run(warnings_at_start(lookout, with_balance=True))
    assert [words in warning for warning in found] == ([True] if words else [])
