"""A run changes or ignores no value of a scenario without a note, and recorded scenarios get no note."""

import dataclasses
import tomllib
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import Scenario, read_scenario, write_scenario
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.scenario_notes import has_drawn_time, scenario_notes
from quorumquake.nemesis.schedule import complete_schedule, draw_schedule, tightened
from tests.harness.run.test_scenario import TOPOLOGY
from tests.support.properties import examples

CASES = Path(__file__).parent / "cases"
TESTS = Path(__file__).parents[2]


@pytest.fixture
def dry_run(tmp_path, capsys):
    """Return a function that checks a scenario's text without Docker, and returns the exit code and both outputs."""

    def run(text):
        (tmp_path / "a.toml").write_text(text)
        code = guarded(lambda: invoke(["run", "--scenario", str(tmp_path / "a.toml"), "--dry-run"]))
        return code, *(" ".join(each.split()) for each in capsys.readouterr())

    return run


def simulated(fault, options=""):
    return f'scenario = 1\nworkload = "bank"\ntime-limit = "30s"\n{options}\nfaults = [{{ at = 3, {fault} }}]\n'


@pytest.mark.parametrize(("kind", "name"), [("raft-partition", "for_ms"), ("raft-hold", "hold_ms")])
def test_for_on_a_trigger_names_the_key_to_use(dry_run, kind, name):
    code, _, said = dry_run((CASES / "03a-for-on-a-trigger.toml").read_text().replace("raft-partition", kind))
    assert (code, f"{name} = 8000" in said) == (2, True), said


def test_a_trigger_without_a_length_gets_one_and_says_so(dry_run):
    text = (CASES / "03b-trigger-without-length.toml").read_text()
    code, plan, said = dry_run(text)
    assert (code, "for_ms 0" in plan, "for_ms is missing" in said) == (0, False, True), said
    code, plan, said = dry_run(text + "for_ms = 0\n")
    assert (code, "for_ms 0" in plan, "for_ms" in said) == (0, True, False), said


@pytest.mark.parametrize(
    ("options", "ignored"), [('version = "v8.1.2"', "version"), ("nodes = 4\nkv = 5", "kv"), ("kv = 4", None)]
)
def test_an_option_for_another_cluster_is_named(dry_run, options, ignored):
    code, _, said = dry_run(simulated('kind = "pd-transfer"', options))
    assert (code, said.rpartition(": ")[2]) == (0, ignored or "")


@pytest.mark.parametrize(
    ("fault", "words"),
    [
        ('kind = "kill", on = "stores", nodes = 5', "nodes must be a list"),
        ('kind = ["kill"]', "unknown kind"),
        ('kind = "kill", on = "kv1", for_ms = 5', "did you mean 'for'"),
    ],
)
def test_a_wrong_value_is_a_usage_error(dry_run, fault, words):
    code, _, said = dry_run(simulated(fault))
    assert (code, words in said) == (2, True), said


@pytest.mark.parametrize(
    ("kind", "times", "plan", "words"),
    [
        ("clock-skew", (3, 5), 'on = ["kv1", "pd2"], offsets_ms = [0, 10001]', "limited to 10000"),
        ("clock-skew", (3, 5), 'on = ["kv1", "pd2"], offsets_ms = [99000, 10000]', None),
        ("clock-skew", (3, 5), 'on = "kv1", period_ms = 5000', "period_ms"),
        ("clock-drift", (3, 5), 'on = ["kv1", "kv1"], ppm = [1, 2]', "last value of ppm"),
        ("kill", (3, 5), 'on = "kv1", key = 2', "key is ignored"),
        ("kill", (3, 5), 'on = "kv1", nodes = ["kv2"]', "nodes is ignored"),
        ("kill", (3, 5), 'on = "stores", nodes = ["kv2", "kv9"]', "takes kv2"),
        ("kill", (3, 5), 'on = "region-leader", nodes = "kv2"', "takes kv1"),
        ("kill", (3, 5), 'on = "pds", nodes = ["kv2"]', "on is ignored"),
        ("kill", (3, 0.2), 'on = "kv1"', "raised to 1 s"),
        ("kill", (50, 10), 'on = "kv1"', None),
        ("partition", (3, 5), 'shape = "halves", on = ["kv1"], nodes = ["kv2"]', "on is ignored"),
        ("network", (3, 5), 'on = "kv1", reorder_ppm = 9, loss_ppm = 9', "without delay_ms"),
        ("disk-full", (3, 2), 'on = "kv1"', "reserve_ms = 3000"),
        ("power-loss", (3, 2), 'on = "kv1", after_start_ms = 4000', "after_start_ms"),
        ("failpoint-delay", (3, 5), 'on = "kv1", points = ["on_schedule_merge"], sleep_ms = 9', "sleep_ms"),
        ("split", (3, 0), "key = 4", "next possible key"),
        ("requests", (57, 0), "for_ms = 5000", "cuts for_ms short"),
        ("raft-hold", (5, 0), "for_ms = 500", "hold_ms"),
        ("raft-pause", (5, 0), "", "lasts 5000 ms"),
        ("raft-slow-disk", (5, 0), "", "lasts 3000 ms"),
        ("raft-kill", (5, 0), "", None),
        ("raft-power-loss", (5, 0), "lagging = true, stall_ms = 9", "lagging"),
    ],
)
def test_each_changed_value_has_one_note(kind, times, plan, words):
    start, duration = (round(time * SECOND) for time in times)
    faults = [PlannedFault(1, kind, start, duration, tomllib.loads(f"plan = {{ {plan} }}")["plan"])]
    notes = scenario_notes(faults, complete_schedule(faults, TOPOLOGY, 60 * SECOND), TOPOLOGY)
    assert [words in note for note in notes] == [True] if words else not notes, notes


@settings(deadline=None, max_examples=examples(300))
@given(st.integers(0, 2**32), st.sets(st.sampled_from(sorted(FAULTS)), min_size=1), st.integers(3, 100), st.booleans())
def test_a_drawn_schedule_repeats_without_notes(tmp_path_factory, seed, kinds, limit_s, is_short):
    limit_ns = limit_s * SECOND
    schedule = draw_schedule(sorted(kinds), TOPOLOGY, Streams(seed), interval_ns=2 * SECOND, limit_ns=limit_ns)
    faults = (tightened(schedule) if is_short else schedule).faults
    file = tmp_path_factory.mktemp("scenario") / "a.toml"
    write_scenario(file, Scenario(dataclasses.replace(make_spec("bank", time_limit=limit_s), faults=faults)))
    scenario = read_scenario(file, {})
    written = scenario.spec.faults
    assert not scenario.notes
    assert not scenario.spec.keeps_times
    completed = complete_schedule(written, TOPOLOGY, limit_ns)
    assert not scenario_notes(
        written,
        completed,
        TOPOLOGY,
        is_written=lambda each: not has_drawn_time(each, TOPOLOGY, limit_ns),
        may_wait=True,
    )


@pytest.mark.long
def test_the_scenarios_that_we_ship_have_no_notes():
    folders = (TESTS / "scenarios", TESTS / "compat", TESTS.parent / "examples")
    files = [file for folder in folders for file in folder.rglob("*.toml") if "\nscenario = 1" in file.read_text()]
    assert len(files) > 50
    with without_engine(lambda _: None):
        scenarios = {file.name: read_scenario(file, {}) for file in files}
        notes = {name: (*each.notes, *plan_run(each.spec).notes) for name, each in scenarios.items()}
    assert {name: found for name, found in notes.items() if found} == {}
