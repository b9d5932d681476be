"""Slow syncs in the simulation. tests/cluster/hosts/test_slow_servers.py has both faults on real processes."""

from statistics import median

import pytest

from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.op import INVOKE, OK
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology


@pytest.mark.long
def test_writes_are_slow_only_while_the_syncs_are(judged):
    plan = {"on": "stores", "nodes": ["kv1", "kv2", "kv3"], "delay_ms": 50}
    schedule = Schedule((PlannedFault(1, "disk-latency", SECOND, 2 * SECOND, plan),))
    _, history = judged(schedule, "set", nemesis="disk-latency", nodes=3, seed=1, time_limit=5)
    assert [(each.verified, each.removal_verified) for each in faults_of(history)] == [(True, True)]

    began, took = {}, {second: [] for second in (0, 2, 4)}
    for op in history.ops():
        if op.type == INVOKE:
            began[op.process] = op.time
        elif op.type == OK and op.f == "add":
            took.get(began[op.process] // SECOND, []).append(op.time - began[op.process])
    assert [median(each) > 50 * MILLISECOND for each in took.values()] == [False, True, False]


@pytest.mark.long
@pytest.mark.parametrize(("on", "role"), [("pd-leader", "pd"), ("region-leader", "kv")])
def test_a_delay_of_ten_seconds_is_verified_and_no_anomaly(judged, on, role):
    topology = Topology(("pd1", "pd2", "pd3"), ("kv1", "kv2", "kv3"), keys=1)
    plan = FAULTS["disk-latency"].complete({"on": on, "delay_ms": 10_000}, topology)
    schedule = Schedule((PlannedFault(1, "disk-latency", SECOND, 25 * SECOND, plan),))
    results, history = judged(schedule, "set", nemesis="disk-latency", nodes=3, seed=1, time_limit=45, rate=5)
    (fault,) = faults_of(history)
    assert (fault.verified, fault.removal_verified, [node[:2] for node in fault.targets]) == (True, True, [role])
    assert results.valid is True


def test_the_simulation_says_why_it_cannot_starve_a_store():
    with pytest.raises(EnvironmentFailure, match="no CPU time"):
        plan_run(make_spec("bank", nemesis="cpu-starve"))
