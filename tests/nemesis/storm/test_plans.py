"""The programs, options and faults of a storm, before anything starts."""

import itertools
import tomllib
from collections import Counter

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.records.storm.steps import parse_program, program_text
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.nemesis.storm import draw
from quorumquake.nemesis.storm.draw import draw_program
from quorumquake.workloads.storm import Storm

pytestmark = pytest.mark.usefixtures("assumed_engine")


def plan(program="drawn", **options):
    return plan_run(make_spec("storm", {"program": program}, **{"cluster": "docker", "nemesis": "kill", **options}))


@pytest.mark.parametrize(("replicas", "stores"), [(3, 4), (5, 7)])
def test_each_drawn_program_can_be_given_back_and_all_steps_occur(replicas, stores):
    programs = [draw_program(Streams(seed)(), replicas, stores) for seed in range(300)]
    for steps in programs:
        assert Storm({"ranges": 1, "program": program_text(steps)}, "test").program == steps
    assert {store for steps in programs for step in steps for store in step.stores} == set(range(1, stores + 1))
    assert len({step.verb for steps in programs for step in steps}) == 18


def test_a_few_programs_have_neighbouring_steps_swapped(monkeypatch):
    monkeypatch.setattr(draw, "_PLOTS", ("truncate a; wait; idle",))  # no random step is one of these
    programs = ([step.verb for step in draw_program(Streams(seed)(), 3, 4)] for seed in range(300))
    orders = Counter(" ".join(verbs) for verbs in programs)
    assert orders["truncate wait idle"] > 150
    assert orders["wait truncate idle"] > 0 < orders["truncate idle wait"]
    assert not orders["idle wait truncate"]


def test_steps_may_stand_on_their_own_lines():
    assert program_text(parse_program(" split\tb\r\n\r\nmerge  a b;\n")) == "split b; merge a b"


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"program": ";"}, "has no step"),
        ({"program": "spilt b"}, "split"),
        ({"program": "merge a c"}, "must look like 'merge a b'"),
        ({"program": "move a 2 2"}, "must look like"),
        ({"program": "lose a to 2 apend"}, "append"),
        ({"program": "hold a to 2 timeout-now"}, "known bug"),
        ({"program": "voter a 5"}, "add --kv 5"),
        ({"kv": 3}, "spare store"),
        ({"nemesis": "churn"}, "does not work with the nemesis churn"),
        ({"cluster": "sim"}, "use --cluster docker"),
    ],
)
def test_a_wrong_storm_is_refused(options, words):
    with pytest.raises(UsageError, match=words):
        plan(**options)


def test_the_load_leaves_resting_ranges_alone():
    workload, stream = Storm({"ranges": 2, "program": "drawn"}, "test"), Streams(1)()
    workload.resting.add(0)
    keys = {workload.stored_key(workload.next_write(stream)[1][0], 0) for _ in range(50)}
    borders = workload.borders(1)
    assert sorted([*borders, *keys])[::2] == borders


def test_kills_hit_one_store_and_a_scenario_keeps_them_and_the_program(tmp_path):
    first = plan("split b; merge a b", seed=1)
    assert {node[:2] for fault in first.schedule.faults for (node,) in [fault.plan["nodes"]]} == {"kv"}
    write_scenario(tmp_path / "storm.toml", scenario_of(first.spec, first.schedule))
    again = plan_run(read_scenario(tmp_path / "storm.toml", {}).spec)
    assert again.workload.program == first.workload.program
    assert again.workload.ranges == first.workload.ranges
    assert [each.start for each in again.schedule.faults] == [each.start for each in first.schedule.faults]


def test_the_timers_of_a_storm_win_over_deep_and_varied_ones():
    setup = plan(deep=True, vary_settings=True, seed=1).cluster.setup
    raftstore = tomllib.loads(setup.config("tikv").decode())["raftstore"]
    assert (raftstore["raft-log-gc-count-limit"], raftstore["max-leader-missing-duration"]) == (12, "8000ms")


def test_failpoints_hold_one_store_at_a_time_and_a_scenario_keeps_that(tmp_path):
    first = plan(nemesis="failpoints,kill", seed=1, time_limit=600)
    write_scenario(tmp_path / "storm.toml", scenario_of(first.spec, first.schedule))
    faults = plan_run(read_scenario(tmp_path / "storm.toml", {}).spec).schedule.faults
    holds = [each for each in faults if each.plan.get("stalls") == "hold"]
    assert {each.kind for each in faults} == {"failpoint-delay", "failpoint-panic", "kill"}
    assert {each.plan["points"][0] for each in holds} == {"on_handle_apply", "raft_between_save", "region_apply_snap"}
    assert all(earlier.stop < later.start for earlier, later in itertools.pairwise(holds))
