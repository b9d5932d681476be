"""Healing restores the cluster, whatever was injected, in any order, and whatever failed in between."""

import asyncio

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.api.slow_stores import DELAY_SYNCS
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.core.op import HEAL_ALL
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.effects import Drifting
from quorumquake.nemesis.fault import LastingFault
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import draw_schedule
from quorumquake.nemesis.situation import Topology
from tests.nemesis.any_cluster import ZONES
from tests.support.properties import examples

LASTING = [kind for kind, fault in FAULTS.items() if isinstance(fault, LastingFault)]
MODELLED = [name for name, each in SimCluster(Streams(0)).capabilities().items() if each.available]
OF_DISKS = {DELAY_SYNCS}  # the idle servers of these tests have no disks
SIMULATED = [kind for kind in LASTING if set(FAULTS[kind].needs) <= set(MODELLED) - OF_DISKS]
PDS = ("pd1", "pd2", "pd3")
STORES = ("kv1", "kv2", "kv3", "kv4", "kv5")
TOPOLOGY = Topology(PDS, STORES, 8, (2, 4, 6), zones=ZONES)


def faults_of(seed: int, kinds: list[str] = SIMULATED, count: int = 12):
    schedule = draw_schedule(kinds, TOPOLOGY, Streams(seed), interval_ns=SECOND, limit_ns=(count + 1) * SECOND)
    return schedule.faults[:count]


@settings(deadline=None, max_examples=examples(60))
@given(st.integers(0, 2**32), st.data())
def test_any_order_of_faults_can_be_healed_if_clocks_belong_to_processes(make_docker_like, seed, data):
    cluster = make_docker_like()
    client = cluster.nemesis()
    faults = faults_of(seed, LASTING, 16)
    order = data.draw(st.permutations([(fault, verb) for fault in faults for verb in ("start", "stop")]))

    async def main():
        verified = 0
        for fault, verb in order:
            value = {"id": fault.id, **fault.plan} if verb == "start" else {"id": fault.id}
            done = await client.do(f"{verb}-{fault.kind}", value)
            assert done.value["evidence"]["verified"] or "error" in done.value
            verified += verb == "start" and done.value["evidence"]["verified"]
            for active in client.in_force():
                check_rates(cluster, client, active)
            await cluster.loop.sleep_until(cluster.loop.now() + SECOND // 3)
        assert verified  # otherwise there is nothing to heal
        done = await client.do(HEAL_ALL, {})
        assert done.error is None
        assert [line for line in cluster.abnormal() if "off by" not in line] == []
        assert client.in_force() == []

    cluster.run(main())


def check_rates(cluster, client, fault):
    """Every running process has the rate of one of the drifts in force on it."""
    in_force = [effect for other in client.in_force() for effect in other.effects]
    for effect in fault.effects:
        if isinstance(effect, Drifting) and cluster.state(effect.node) == "running":
            asked = [other.ppm for other in in_force if isinstance(other, Drifting) and other.node == effect.node]
            assert cluster.servers[effect.node].clocks.ppm in asked


@settings(deadline=None, max_examples=examples(80))
@given(st.lists(st.tuples(st.sampled_from(["kill", "pause"]), st.sampled_from(["kv1", "pd1"])), max_size=8), st.data())
def test_a_node_is_down_exactly_while_a_fault_holds_it_down(make_cluster, events, data):
    """The model: a node is dead if there is a kill, else paused if there is a pause, else running."""
    cluster = make_cluster()
    client = cluster.nemesis()
    holding: dict[int, tuple[str, str]] = {}

    async def check():
        held = set(holding.values())
        for node in ("kv1", "pd1"):
            want = "dead" if ("kill", node) in held else "paused" if ("pause", node) in held else "running"
            assert cluster.state(node) == want

    async def main():
        for number, (kind, node) in enumerate(events):
            done = await client.do(f"start-{kind}", {"id": number, "on": "one", "nodes": [node]})
            if "error" not in done.value:
                holding[number] = (kind, done.value["targets"][0])
            await check()
            if holding and data.draw(st.booleans()):
                gone = data.draw(st.sampled_from(sorted(holding)))
                kind_gone, _ = holding.pop(gone)
                await client.do(f"stop-{kind_gone}", {"id": gone})
                await check()

    cluster.run(main())


class Flaky:
    """Forwards calls to real faults; some calls fail before they have an effect, some after it."""

    def __init__(self, faults, failures: list[str]) -> None:
        self._faults = faults
        self._failures = failures

    def __getattr__(self, name):
        real = getattr(self._faults, name)
        if not asyncio.iscoroutinefunction(real):
            return real

        async def call(*args, **kwargs):
            how = self._failures.pop() if self._failures else ""
            if how == "before":
                raise OSError("the injector itself is flaky")
            result = await real(*args, **kwargs)
            if how == "after":
                raise OSError("the injector itself is flaky")
            return result

        return call


@settings(deadline=None, max_examples=examples(60))
@given(st.integers(0, 2**32), st.lists(st.sampled_from(["", "before", "after"]), max_size=25))
def test_an_unreliable_injector_leaves_nothing_behind(make_cluster, seed, failures):
    cluster = make_cluster()
    cluster.faults = Flaky(cluster.faults, failures)
    client = cluster.nemesis()

    async def main():
        for fault in faults_of(seed):
            if fault.kind == "clock-step":
                continue  # nobody knows whether a failed step must be undone
            done = await client.do(f"start-{fault.kind}", {"id": fault.id, **fault.plan})
            assert done.value["evidence"]["verified"] or done.value["error"]
        failures.clear()
        healing = await client.heal_all()
        assert healing.failures == []
        assert [line for line in cluster.abnormal() if "off by" not in line] == []

    cluster.run(main())


def test_a_fault_that_cannot_be_undone_is_reported_and_does_not_block_others(cluster):
    client = cluster.nemesis()
    real = cluster.faults.start

    async def broken(node: str):
        if node == "kv2":
            raise OSError("no such container")
        return await real(node)

    async def main():
        for number, (f, node) in enumerate([("kill", "kv1"), ("kill", "kv2"), ("pause", "kv3")]):
            await client.do(f"start-{f}", {"id": number, "on": "one", "nodes": [node]})
        cluster.faults.start = broken
        done = await client.do(HEAL_ALL, {})
        assert all(fact in done.error for fact in ("kill 1", "no such container"))
        assert not done.value["evidence"]["verified"]
        assert cluster.abnormal() == ["kv2 is dead"]
        cluster.faults.start = real
        assert (await client.heal_all()).healed == [1]
        assert cluster.abnormal() == []

    cluster.run(main())


def test_a_cancelled_injection_is_healed(cluster):
    client = cluster.nemesis()

    async def main():
        nodes = [*PDS, *STORES]
        task = asyncio.ensure_future(client.do("start-kill", {"id": 1, "on": "all", "nodes": nodes}))
        await asyncio.sleep(0.001)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert cluster.state("kv1") == "dead"
        await client.close()
        assert cluster.abnormal() == []

    cluster.run(main())


def test_all_targets_are_killed_at_the_same_moment(cluster):
    """Otherwise a node could still replicate what another one lost."""
    client = cluster.nemesis()
    died: list[int] = []
    for node in cluster.servers.values():
        node.on_kill = lambda: died.append(cluster.loop.now())

    async def main():
        await client.do("start-kill", {"id": 1, "on": "all", "nodes": [*PDS, *STORES]})

    cluster.run(main())
    assert len(died) == len(cluster.servers)
    assert len(set(died)) == 1


def test_restoring_a_degraded_node_leaves_the_others_degraded(cluster):
    client = cluster.nemesis()

    async def main():
        for number, nodes in enumerate((["kv1", "kv2"], ["kv2", "kv3"])):
            plan = {"id": number, "on": "some", "nodes": nodes, "loss_ppm": 0, "delay_ms": 10 * (number + 1)}
            await client.do("start-network", plan)
        await client.do("stop-network", {"id": 1})
        assert cluster.degraded("kv1", "kv2")
        assert not cluster.degraded("kv3", "kv4")
        await client.do("stop-network", {"id": 0})
        assert cluster.abnormal() == []

    cluster.run(main())
