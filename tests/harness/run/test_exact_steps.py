"""A written step hits just what it names, with just the effect that it names."""

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.harness.shrink.simulated import simulate_and_judge
from tests.support.truth.faults import DEAD, PAUSED, recording_faults
from tests.support.truth.scenarios import Drawn

OPTIONS = {"workload": "register", "seed": 1, "rate": 3, "concurrency": 2, "time-limit": 12}


def step(kind, on, at, length, **keys):
    return {"kind": kind, "at": at, **({"on": on} if on else {}), **({"for": length} if length else {}), **keys}


@pytest.fixture
def spec_of(tmp_path):
    def read(*steps, **options):
        given = {name: value for name, value in (OPTIONS | options).items() if value is not None}
        return Drawn(given, steps).spec(tmp_path)

    return read


@pytest.fixture
def play(spec_of):
    """Return a function that runs steps, and returns the results, the recorded faults and the truth."""

    def run(*steps, **options):
        with recording_faults() as truth:
            results, history = simulate_and_judge(spec_of(*steps, **options))
        return results, faults_of(history), truth

    return run


def objection(results):
    return "".join(verdict.note for verdict in results.verdicts if verdict.checker == "scenario")


@pytest.mark.parametrize("options", [{}, {"waits": True}])
def test_a_second_kill_keeps_its_server_down(play, options):
    results, faults, truth = play(step("kill", "kv1", 1, 3), step("kill", "kv1", 2, 4), **options)
    assert ([fault.targets for fault in faults], objection(results)) == ([["kv1"]] * 2, "")
    assert truth.changes == {("process", "kv1"): [(SECOND, DEAD), (6 * SECOND, 0)]}


def test_a_drawn_fault_still_avoids_a_server_that_is_down(play):
    _, faults, _ = play(step("kill", "kv1", 1.000000001, 3), step("kill", "kv1", 2, 4))
    assert [fault.targets for fault in faults] == [["kv1"], ["kv2"]]


def test_a_dead_server_is_paused_when_it_returns(play):
    results, _, truth = play(step("kill", "pd3", 1, 3), step("pause", ["pd3", "kv5"], 2, 6))
    assert ([truth.at(("process", "pd3"), at * SECOND) for at in (3, 5, 9)], objection(results)) == (
        [DEAD, PAUSED, 0],
        "",
    )


def test_a_step_that_needs_a_running_server_misses_its_overlap(play):
    results, faults, _ = play(step("kill", "kv1", 1, 3), step("disk-latency", ["kv1", "kv2"], 2, 3))
    assert faults[1].targets == ["kv1", "kv2"]
    assert ("overlap with fault 1" in objection(results), "kv1 is dead" in objection(results)) == (True, True)


def test_a_late_step_that_another_has_overtaken_is_unknown(play):
    steps = step("kill", "pds", 1, 2), step("pause", "pd-leader", 3, 1), step("kill", "kv1", 4, 1)
    results, faults, truth = play(*steps, **{"time-limit": 30})
    assert faults[-1].targets == [truth.leaders[faults[-1].start_ns].pd]
    assert "before fault 3" in objection(results)


def test_a_role_that_is_briefly_unknown_only_delays_its_step(play):
    results, faults, _ = play(step("kill", "most-leaders", 2, 2, repeat=2), **{"time-limit": None})
    assert [(fault.verified, fault.attempts > 1) for fault in faults] == [(True, False), (True, True)]
    assert faults[1].removal_ns - faults[1].start_ns == 2 * SECOND
    assert (objection(results), any("late" in warning for warning in results.warnings)) == ("", True)


@pytest.mark.long
@pytest.mark.parametrize("kind", ["leader-transfer", "merge"])
def test_a_change_of_a_region_takes_no_other_region(play, kind):
    steps = step("split", "", 0, 0, key=13), step("kill", "region-leader", 1, 9), step(kind, "", 2, 0, key=0)
    results, faults, _ = play(*steps, workload="bank", **{"time-limit": 10})
    assert ([fault.verified for fault in faults], "fault 3" in objection(results)) == ([True, True, False], True)


DELAY = step("delay", "kv1", 1, 6, delay_ms=100)


@pytest.mark.parametrize(
    ("plain", "default"),
    [
        (DELAY, {"direction": "both"}),
        (DELAY, {"repeat": 1}),
        (DELAY | {"on": "clients"}, {"direction": "both"}),
        (DELAY | {"direction": "out"}, {"to": "others"}),
        (DELAY | {"kind": "network"}, {"direction": "both", "loss_ppm": 0}),
        (step("partition", "kv1", 1, 2), {"direction": "both", "shape": "alone"}),
    ],
)
def test_writing_out_a_default_changes_nothing(spec_of, plain, default):
    one, other = (plan_run(spec_of(table, **{"time-limit": None})) for table in (plain, plain | default))
    assert one.schedule == other.schedule


@pytest.mark.parametrize(
    ("table", "key"),
    [
        (step("network", "kv1", 1, 2), "loss_ppm"),
        (step("network", "kv1", 1, 2, to="kv2", loss_ppm=0), "loss_ppm"),
        (step("clock-skew", "stores", 1, 2, offsets_ms=0), "offsets_ms"),
        (step("clock-drift", "kv1", 1, 2, ppm=0), "ppm"),
        (step("kill", "majority", 1, 2, nodes=["kv1", "kv2", "kv9"]), "kv9"),
        (step("delay", "kv1", 1, 2, target="pds"), "at, .*direction, .*repeat, to, wait_for, with"),
    ],
)
def test_a_step_that_cannot_do_what_it_says_is_refused(spec_of, table, key):
    with pytest.raises(UsageError, match=key):
        plan_run(spec_of(table))


def test_the_steps_of_a_file_last_30_days_at_most(spec_of):
    with pytest.raises(UsageError, match="30"):
        spec_of(step("kill", "kv1", 0, 1, repeat=1000, every="700h"), **{"time-limit": None})


def test_a_title_may_have_invisible_characters_but_only_one_line(tmp_path):
    def title_of(escape):
        (tmp_path / "a.toml").write_text(f'scenario = 1\ntitle = "5{escape}s"\nfaults = []')
        return read_scenario(tmp_path / "a.toml", {}).title

    assert (title_of(r"\u00a0"), title_of(r"\u200d")) == ("5\u00a0s", "5\u200ds")
    with pytest.raises(UsageError, match="000A"):
        title_of(r"\n")


def test_each_step_of_a_long_chain_knows_only_the_steps_that_it_needs(spec_of, monkeypatch):
    sizes = []
    monkeypatch.setattr(
        "quorumquake.nemesis.schedule.require_clear_names", lambda *args: sizes.append(len(args[2].steps))
    )
    chain = [step("kill", "s0", 0, 1, name=f"s{number}", after=f"s{number - 1}") for number in range(1, 100)]
    plan = plan_run(spec_of(step("kill", "kv3", 0, 1, name="s0"), *chain, **{"time-limit": None}))
    assert (plan.schedule.faults[-1].plan["nodes"], max(sizes) < 20) == (["kv3"], True)


@pytest.mark.parametrize("options", [{}, {"waits": True}])
def test_a_written_scenario_stays_written_when_it_is_saved(spec_of, tmp_path, options):
    spec = spec_of(DELAY | {"to": "others"}, step("kill", "pd-leader", 2, 1), **options)
    plan = plan_run(spec)
    write_scenario(tmp_path / "saved.toml", scenario_of(spec, plan.schedule, simulate_and_judge(spec)[0]))
    assert plan_run(read_scenario(tmp_path / "saved.toml", {}).spec).schedule == plan.schedule
    assert (plan.schedule.is_written, "else" in plan.schedule.describe()) == (True, False)
