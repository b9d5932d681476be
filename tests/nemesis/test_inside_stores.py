"""Slow threads, changed settings and damaged files: where they may happen, and what they excuse."""

import pytest

from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.records.stalls.probes import Conditions
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.stalls.surroundings import FaultWatch
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.situation import Topology
from tests.nemesis.conftest import PDS, STORES, DockerLikeFaults, IdleCluster


def plan_of(kind, on="kv1", **given):
    return FAULTS[kind].complete({"on": on, **given}, Topology(PDS, STORES))


@pytest.mark.parametrize("nemesis", ["slow-threads", "settings", "damage", "damage-beyond"])
def test_a_cluster_of_the_user_gets_none(nemesis):
    with pytest.raises(EnvironmentFailure, match="not available"):
        plan_run(make_spec("bank", nemesis=nemesis, cluster="pd://127.0.0.1:1"))


def test_a_cluster_of_the_user_gets_no_weak_reads():
    with pytest.raises(UsageError, match="that the run creates"):
        plan_run(make_spec("weak-reads", cluster="pd://127.0.0.1:1"))


@pytest.mark.usefixtures("assumed_engine")
def test_damage_needs_a_spare_store():
    with pytest.raises(EnvironmentFailure, match="--kv 6"):
        plan_run(make_spec("bank", nemesis="damage", cluster="docker", kv=5, replicas=5))


@pytest.mark.parametrize(
    ("kind", "given", "hint"),
    [
        ("slow-threads", {"on": "pd1"}, "only stores"),
        ("slow-threads", {"pools": ["aply"]}, "apply"),
        ("setting-change", {}, "it needs settings"),
        ("setting-change", {"settings": ["gc.batch-keys = 5"]}, "write gc.batch-keys=1"),
        ("table-damage", {"on": "stores"}, "one store at a time"),
    ],
)
def test_a_wrong_plan_gets_a_hint(kind, given, hint):
    with pytest.raises(UsageError, match=hint):
        plan_of(kind, **given)


@pytest.mark.parametrize(
    ("kind", "conditions"),
    [("slow-threads", Conditions(weak=("kv1",))), ("table-damage", Conditions(excuses=("table-damage",)))],
)
def test_such_a_store_is_not_healthy_but_may_still_lead(kind, conditions):
    cluster = IdleCluster(DockerLikeFaults)
    nemesis = cluster.nemesis()
    cluster.run(nemesis.do(f"start-{kind}", plan_of(kind), id=1))
    assert FaultWatch().conditions(nemesis.in_force(), ()) == conditions


def test_no_second_store_is_damaged_before_the_first_is_replaced():
    cluster = IdleCluster(DockerLikeFaults)
    nemesis = cluster.nemesis()
    cluster.run(nemesis.do("start-table-damage", plan_of("table-damage"), id=1))
    cluster.run(nemesis.do("start-power-loss", plan_of("power-loss"), id=2))
    cluster.run(nemesis.do("stop-power-loss", id=2))
    assert cluster.run(nemesis.do("start-torn-write", plan_of("torn-write", "kv2"), id=3)).error == "kv1 is down"
    assert "kv1 is damaged" in cluster.abnormal()
    cluster.run(nemesis.heal_all())
    assert cluster.abnormal() == []
