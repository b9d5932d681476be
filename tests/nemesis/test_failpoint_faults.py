"""Which failpoints the nemesis sets, and where."""

import pytest

from quorumquake.cluster.api import SET_FAILPOINTS, Capability, CombinedFaults
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.nemesis.failpoint_faults import BUSY, POSTPONING, RARE, FailpointDelay, FailpointPanic
from quorumquake.nemesis.registry import expand
from quorumquake.nemesis.situation import Situation, Topology

TOPOLOGY = Topology(("pd1", "pd2", "pd3"), ("kv1", "kv2", "kv3"))


def test_all_points_get_their_turn_on_stores_and_return_only_where_it_postpones():
    seen, situation = set(), Situation(CombinedFaults(), TOPOLOGY, ())
    for seed in range(200):
        for fault in (FailpointDelay(), FailpointPanic()):
            plan = fault.draw(Streams(seed)("plan"), TOPOLOGY)
            assert fault.complete(plan, TOPOLOGY)["points"] == plan["points"]  # a scenario repeats it
            (armed,) = fault.resolve(plan, situation).effects
            assert set(armed.nodes) <= set(TOPOLOGY.stores)
            seen |= {(point.name, point.action) for point in armed.points}
    harmless = {(name, action) for name in (*BUSY, *RARE) for action in ("sleep", "panic")}
    assert seen == harmless | {(name, "return") for name in POSTPONING}


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ({"on": "kv1"}, "needs points"),
        ({"on": "kv1", "points": ["perform_read_local"]}, "perform_read_local"),
        ({"on": "kv1", "points": [POSTPONING[0]]}, POSTPONING[0]),
        ({"on": "kv1", "points": 5}, "points must be"),
        ({"on": "all", "points": [BUSY[0]]}, "pd1"),
    ],
)
def test_a_scenario_can_name_only_stores_and_reviewed_points(given, words):
    with pytest.raises(UsageError, match=words):
        FailpointPanic().complete(given, TOPOLOGY)


def test_failpoints_come_only_by_their_name():
    able = dict.fromkeys(("kill", SET_FAILPOINTS), Capability(available=True))
    assert expand(["all"], able) == ("kill",)
    assert expand(["all", "failpoints"], able) == ("kill", "failpoints")


@pytest.mark.parametrize("cluster", [{}, {"cluster": "pd://127.0.0.1:1", "client": "client-go"}])
def test_other_clusters_are_refused_before_any_connection(cluster):
    with pytest.raises(EnvironmentFailure, match="--cluster docker"):
        plan_run(make_spec("bank", nemesis="failpoints", **cluster))


def test_a_hold_stops_each_thread_at_a_busy_point_but_only_in_one_store():
    fault, hold = FailpointDelay(), {"points": ["on_handle_apply"], "sleep_ms": 1000, "stalls": "hold"}
    plan = fault.complete({"on": "kv1", **hold}, TOPOLOGY)
    (armed,) = fault.resolve(plan, Situation(CombinedFaults(), TOPOLOGY, ())).effects
    assert [(each.percent, each.sleep_ms) for each in armed.points] == [(100, 1000)]
    with pytest.raises(UsageError, match="one store at a time"):
        fault.complete({"on": "stores", **hold}, TOPOLOGY)
