"""Short runs on the simulated cluster: a fault of each requested kind takes effect, or the run is refused."""

import dataclasses

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.nemesis.registry import FAULTS, expand, select
from quorumquake.nemesis.schedule import draw_schedule, shortest_limit_ns
from quorumquake.nemesis.situation import Topology
from tests.support import properties

TOPOLOGY = Topology(("pd1", "pd2", "pd3"), ("kv1", "kv2", "kv3", "kv4", "kv5"), 16, (4, 8, 12))
SIMULATED = plan_run(make_spec("bank", seed=1, nemesis="none")).cluster.capabilities()
NAMES = [*expand(["all"], SIMULATED), "clock-beyond", "stale-lease"]

seeds = st.integers(0, 2**32)
kind_sets = st.lists(st.sampled_from(NAMES), min_size=1, unique=True).map(lambda names: select(names, SIMULATED).kinds)


def draw(seed, kinds, limit):
    streams = Streams(seed)
    return draw_schedule(kinds, TOPOLOGY, streams, interval_ns=5 * SECOND, limit_ns=limit, calm_start=True).faults


@settings(deadline=None)
@given(seeds, kind_sets, st.integers(0, 60 * SECOND))
def test_every_kind_starts_when_it_is_possible(seed, kinds, more):
    """Those that need leaders precede all that may take these away, and a pause finds a process that runs."""
    limit = shortest_limit_ns(kinds, TOPOLOGY) + more
    faults = draw(seed, kinds, limit)
    assert {fault.kind for fault in faults} == set(kinds)
    assert all(0 <= fault.start <= fault.stop < limit for fault in faults)
    need_leaders = {kind for kind in kinds if FAULTS[kind].calm_ms}
    opening = [fault for fault in faults if "stale-lease" not in fault.kind][: len(need_leaders)]
    assert {fault.kind for fault in opening} == need_leaders
    if "pause" in kinds:
        before = faults[: next(at for at, fault in enumerate(faults) if fault.kind == "pause")]
        assert not any(fault.kind == "kill" and fault.plan["on"] == "all" for fault in before)


@settings(deadline=None)
@given(seeds, kind_sets)
def test_each_fault_of_the_calm_start_has_its_time(seed, kinds):
    opening = [fault for fault in draw(seed, kinds, 60 * SECOND) if FAULTS[fault.kind].calm_ms]
    assume(opening)
    end = opening[0].start
    for fault in opening[: len({fault.kind for fault in opening})]:
        assert fault.start == end
        end += FAULTS[fault.kind].calm_ms * MILLISECOND


def test_a_run_that_is_too_short_for_its_faults_is_refused():
    with pytest.raises(UsageError, match=r"--time-limit 1\.5s.* 10 .* 1\.8s"):
        plan_run(make_spec("bank", seed=1, time_limit="1500ms"))
    assert plan_run(make_spec("bank", seed=1, time_limit="1800ms")).schedule.faults
    assert plan_run(make_spec("bank", seed=1, time_limit="1s", nemesis="partition,kill,pause,clock")).schedule.faults


def test_a_scenario_decides_itself_how_short_it_is():
    spec = make_spec("bank", seed=1, time_limit="500ms")
    written = (PlannedFault(1, "kill", 0, SECOND // 4, {"on": "kv1"}),)
    assert len(plan_run(dataclasses.replace(spec, faults=written)).schedule.faults) == 1


def every_kind_took_effect(judged, seed, **options):
    results, history = judged(seed=seed, **options)
    assert results.valid is True, (seed, [verdict.note for verdict in results.verdicts if verdict.valid is not True])
    verified = {fault.kind for fault in faults_of(history) if fault.verified}
    assert verified == set(plan_run(make_spec("bank", seed=seed, **options)).selection.kinds), seed


@pytest.mark.long
@pytest.mark.parametrize("seed", [3, 9])
def test_a_kill_of_all_servers_does_not_prevent_other_faults(judged, seed):
    """In these runs, the regions have no leaders from the first seconds to the end."""
    every_kind_took_effect(judged, seed, time_limit=10)


@pytest.mark.long
@pytest.mark.parametrize("chunk", range(properties.SEEDS))
@pytest.mark.parametrize("nemesis", ["all", "kill,pause,schedule"])
def test_every_kind_takes_effect_in_a_short_run(judged, nemesis, chunk):
    for seed in range(2 * chunk, 2 * chunk + 2):
        every_kind_took_effect(judged, seed, nemesis=nemesis, time_limit=(3, 5)[seed % 2])
