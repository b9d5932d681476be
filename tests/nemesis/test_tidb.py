"""Faults on a cluster with TiDB servers above its stores."""

from itertools import pairwise

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.api import CombinedFaults, Evidence
from quorumquake.cluster.tikv_in_docker import cluster as tikv_in_docker
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.fault_planning import topology_of
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.nemesis.schedule import complete_schedule
from tests.nemesis.any_cluster import run_schedule
from tests.nemesis.test_roles import MemoryCluster, completed
from tests.support.properties import examples

TIDBS = {"tidb1", "tidb2", "tidb3"}


@pytest.fixture(autouse=True, scope="module")
def _no_engine():
    with pytest.MonkeyPatch.context() as patch, without_engine(lambda _: None):
        patch.setattr(tikv_in_docker, "engine_answers", lambda: False)
        yield


def planned(**options):
    return plan_run(make_spec("bank", cluster="docker", **options))


def on_tidb(plan):
    return [fault for fault in plan.schedule.faults if TIDBS & set(fault.plan.get("nodes", ()))]


@pytest.mark.long
@settings(max_examples=examples(20), deadline=None)
@given(st.integers(0, 2**32), st.integers(1, 3))
def test_a_default_run_soon_skews_cuts_off_and_kills_one_tidb_at_a_time(seed, servers):
    plan = planned(seed=seed, tidb=servers)
    faults = on_tidb(plan)
    assert {"clock-skew", "partition", "kill"} <= {fault.kind for fault in faults if fault.stop < 60 * SECOND}
    assert all(len(fault.plan["nodes"]) == 1 for fault in faults)
    assert all(before.stop < after.start for before, after in pairwise(faults))
    # A saved scenario has the same faults.
    topology = topology_of(plan.spec, plan.cluster, plan.workload, plan.selection)
    assert complete_schedule(plan.schedule.faults, topology, plan.schedule.limit_ns).faults == plan.schedule.faults


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_the_faults_below_tidb_are_those_of_the_same_seed_without_it(seed):
    options = {"seed": seed, "nemesis": "kill,partition,clock,membership,pd", "time_limit": 300}
    plan = planned(tidb=3, **options)
    below = [fault for fault in plan.schedule.faults if fault not in on_tidb(plan)]
    unnumbered = [
        [msgspec.structs.replace(fault, id=0) for fault in faults]
        for faults in (below, planned(**options).schedule.faults)
    ]
    assert unnumbered[0] == unnumbered[1]


def test_the_resignation_needs_tidb():
    assert {fault.kind for fault in planned(tidb=2, nemesis="ddl-owner").schedule.faults} == {"owner-resign"}
    with pytest.raises(EnvironmentFailure, match="--tidb"):
        planned(nemesis="ddl-owner")


class Owners:
    owner = "tidb2"

    def ddl_owner(self):
        return self.owner

    async def resign_owner(self, node):
        assert node == self.owner
        self.owner = "tidb3"
        return Evidence(verified=True)


def three_tiers():
    cluster = MemoryCluster({"pd": 1, "tikv": 3, "tidb": 3})
    cluster.faults = CombinedFaults(cluster.servers, Owners())
    return cluster


def hit(cluster, *faults, is_written=True):
    steps = [PlannedFault(0, kind, at * SECOND, length * SECOND, plan) for kind, at, length, plan in faults]
    schedule = msgspec.structs.replace(complete_schedule(steps, cluster.topology, 60 * SECOND), is_written=is_written)
    done = cluster.run(run_schedule(cluster, schedule))
    assert set(cluster.servers.states.values()) == {"running"}
    return [op.value["targets"] for op in done if not op.f.startswith(("stop-", "heal")) and not op.error]


def test_targets_follow_the_owner_and_the_servers_that_run():
    assert hit(
        three_tiers(),
        ("pause", 1, 1, {"on": "ddl-owner"}),
        ("owner-resign", 3, 0, {}),
        ("pause", 4, 1, {"on": "ddl-owner"}),
        ("kill", 6, 5, {"on": "tidb1"}),
        ("pause", 7, 1, {"on": "any-tidb"}),
        ("kill", 12, 1, {"on": "tidb"}),
        ("kill", 14, 1, {"on": "majority"}),
    ) == [["tidb2"], ["tidb2"], ["tidb3"], ["tidb1"], ["tidb2"], sorted(TIDBS), ["tikv1", "tikv2"]]


def test_no_tidb_stands_in_for_a_dead_store_nor_the_other_way():
    cluster = three_tiers()
    for dead, target in ((["pd1", "stores"], "tikv1"), (["tidb"], "tidb1")):
        killed, *paused = hit(cluster, ("kill", 1, 9, {"on": dead}), ("pause", 2, 1, {"on": target}), is_written=False)
        assert target in killed
        assert paused in ([], [[target]])  # once it runs again


def test_a_rolling_restart_needs_no_majority_of_tidb():
    dead = ("kill", 1, 50, {"on": ["tidb1", "tidb2"]})
    assert hit(three_tiers(), dead, ("rolling-restart", 2, 0, {"on": ["tidb3"]}))[1] == ["tidb3"]


@pytest.mark.parametrize("kind", ["power-loss", "disk-stall", "disk-slow", "disk-full", "disk-latency", "outage-kill"])
@pytest.mark.parametrize("on", ["tidb1", "tidb", "ddl-owner", ["tikv1", "tidb1"]], ids=str)
def test_tidb_has_no_faults_of_disks(kind, on):
    with pytest.raises(UsageError, match="TiDB"):
        completed(three_tiers(), (kind, {"on": on}))


def test_a_power_loss_of_all_spares_tidb():
    (fault,) = completed(three_tiers(), ("power-loss", {"on": "all"})).faults
    assert fault.plan["nodes"] == ["pd1", "tikv1", "tikv2", "tikv3"]
