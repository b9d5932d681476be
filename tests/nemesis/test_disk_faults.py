"""Which disks the nemesis chooses, and what it asks of the cluster."""

import re
from pathlib import Path

import pytest

from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.run.plan import make_spec
from quorumquake.nemesis.schedule import draw_schedule
from quorumquake.nemesis.situation import Topology

TOPOLOGY = Topology(("pd1", "pd2", "pd3"), ("kv1", "kv2", "kv3"), 8)
INTERVAL_NS = make_spec("bank", nemesis="none").interval_ns


def plans(kind, seed, limit_s):
    streams = Streams(seed).below("nemesis")
    schedule = draw_schedule([kind], TOPOLOGY, streams, interval_ns=INTERVAL_NS, limit_ns=limit_s * SECOND)
    return [fault.plan for fault in schedule.faults]


def test_power_loss_hits_all_nodes_and_those_that_have_just_started():
    drawn = plans("power-loss", 1, 1000)
    assert any(plan["nodes"] == list(TOPOLOGY.servers) for plan in drawn)
    assert {plan["nodes"][0][:2] for plan in drawn if "after_start_ms" in plan} == {"pd", "kv"}
    assert {node for plan in plans("store-power-loss", 1, 1000) for node in plan["nodes"]} == set(TOPOLOGY.stores)


def test_the_documented_command_cuts_the_power_of_pd_after_a_restart():
    page = (Path(__file__).parents[2] / "docs/findings/pd-manifest-lost.md").read_text()
    seed, limit_s = re.findall(r"--nemesis power-loss --seed (\d+) --time-limit (\d+)", page)[0]
    (plan,) = plans("power-loss", int(seed), int(limit_s))
    assert (plan["on"], plan["after_start_ms"]) == ("pd-leader", 8000)


def test_a_node_that_is_down_loses_power_too_but_is_not_started_for_it(docker_like):
    cuts = []

    async def cut_power(node, after_start_ms):
        cuts.append((node, after_start_ms))
        return await docker_like.faults.kill(node)

    docker_like.faults.cut_power = cut_power
    nemesis = docker_like.nemesis()

    async def main():
        await nemesis.do("start-kill", id=1, on="one", nodes=["kv1"])
        await nemesis.do("start-power-loss", id=2, on="some", nodes=["kv1", "kv2"], after_start_ms=500)
        await nemesis.do("stop-kill", id=1)
        assert docker_like.state("kv1") == "dead"
        await nemesis.do("stop-power-loss", id=2)

    docker_like.run(main())
    assert cuts == [("kv1", 0), ("kv2", 500)]
    assert docker_like.abnormal() == []


@pytest.mark.parametrize(
    ("kind", "method", "key"), [("disk-slow", "slow_disk", "iops"), ("cpu-starve", "limit_cpu", "percent")]
)
def test_the_worse_of_two_limits_counts(docker_like, monkeypatch, kind, method, key):
    limits, change = [], getattr(docker_like.faults, method)
    monkeypatch.setattr(docker_like.faults, method, lambda node, limit: limits.append(limit) or change(node, limit))
    nemesis = docker_like.nemesis()
    for number, limit in enumerate((5, 50)):
        docker_like.run(nemesis.do(f"start-{kind}", {key: limit}, id=number, on="one", nodes=["kv1"]))
    for number in range(2):
        docker_like.run(nemesis.do(f"stop-{kind}", id=number))
    assert limits == [5, 50, 0]
