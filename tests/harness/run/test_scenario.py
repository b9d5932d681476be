"""Scenarios: every run can be written to a file, edited and run again."""

import dataclasses

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.planned import PlannedOp
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import Scenario, read_scenario, scenario_of, scenario_text, write_scenario
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import complete_schedule, draw_schedule
from quorumquake.nemesis.situation import Topology
from tests.nemesis.any_cluster import ZONES
from tests.support.needs import need_root
from tests.support.properties import examples

LIMIT = 100 * SECOND
STORES = tuple(f"kv{number}" for number in range(1, 6))
TOPOLOGY = Topology(
    ("pd1", "pd2", "pd3"), STORES, 16, (4, 8, 12), ("loss", "delay", "duplicate", "reorder", "rate"), zones=ZONES
)

JSON = st.recursive(
    st.none() | st.integers(-9, 9) | st.text("ab'\"\\é\n", max_size=4), lambda inner: st.lists(inner, max_size=3)
)
OPERATIONS = st.builds(
    PlannedOp,
    start=st.integers(0, LIMIT),
    client=st.integers(0, 9),
    f=st.sampled_from(["transfer", "read"]),
    value=JSON,
    modes=st.fixed_dictionaries({}, optional={"commit": st.just("async"), "staleness_ms": st.integers(0, 9)}),
)


@settings(deadline=None, max_examples=examples(60))
@given(st.integers(0, 2**32), st.sets(st.sampled_from(sorted(FAULTS)), min_size=1), st.data())
def test_every_drawn_schedule_survives_a_file(tmp_path_factory, seed, kinds, data):
    schedule = draw_schedule(sorted(kinds), TOPOLOGY, Streams(seed), interval_ns=2 * SECOND, limit_ns=LIMIT)
    operations = data.draw(st.none() | st.lists(OPERATIONS, max_size=3).map(tuple))
    spec = make_spec("escrow", seed=seed, time_limit=100, nemesis="none")  # takes any JSON
    spec = dataclasses.replace(spec, operations=operations)
    file = tmp_path_factory.mktemp("scenario") / "a.toml"
    write_scenario(file, Scenario(dataclasses.replace(spec, faults=schedule.faults)))
    again = read_scenario(file, {}).spec
    completed = complete_schedule(again.faults, TOPOLOGY, again.time_limit_ns)
    # The order of the keys matters, too: it is that in the history.
    assert msgspec.json.encode(completed.faults) == msgspec.json.encode(schedule.faults)
    assert dataclasses.replace(again, faults=None, nemesis=()) == spec


@pytest.mark.long
def test_a_scenario_has_the_history_of_its_run(tmp_path, capsys):
    file, again = tmp_path / "a.toml", tmp_path / "b.toml"
    run = ["run", "append", "--seed", "3", "--time-limit", "12", "--rate", "20", "--commit", "mixed"]
    code = invoke([*run, "--out", str(tmp_path), "--save-scenario", str(file)])
    assert invoke(["run", "--scenario", str(file), "--out", str(tmp_path), "--save-scenario", str(again)]) == code
    assert "the same as" in capsys.readouterr().err
    assert file.read_text() == again.read_text()


BY_HAND = """
scenario = 1
workload = "append"
time-limit = "30s"
seed = 4

[[faults]]
at = 5
for = "8s"
kind = "kill"
on = "region-leader"

[[faults]]
at = "7s"
kind = "pause"
on = ["kv1", "pd2"]

[[faults]]
at = "6.5s"
for = "4s"
kind = "kill"
on = "kv3"

[[faults]]
at = 20
kind = "clock-skew"
for = 2
on = "pds"
offsets_ms = -5000
"""


def test_a_schedule_written_by_hand_needs_only_what_matters(tmp_path):
    file = tmp_path / "a.toml"
    file.write_text(BY_HAND)
    faults = plan_run(read_scenario(file, {}).spec).schedule.faults
    times = [(fault.start / SECOND, fault.duration / SECOND) for fault in faults]
    assert times == [(5, 8), (6.5, 4), (7, 23), (20, 2)]
    assert [fault.plan["nodes"] for fault in faults[1:]] == [["kv3"], ["kv1", "pd2"], ["pd1", "pd2", "pd3"]]
    assert faults[-1].plan["offsets_ms"] == [-5000] * 3


@pytest.mark.parametrize(
    ("old", "new", "named"),
    [
        ("scenario = 1", "scenario = 2", "format 2"),
        ("scenario = 1", "", "`scenario = 1`"),
        ('workload = "append"', "workload = 7", "workload must be a text"),
        ('workload = "append"', 'workload = "apend"', "'append'"),
        ("seed = 4", "sede = 4", "'seed'"),
        ("seed = 4", 'seed = "x"', "seed must"),
        ("seed = 4", 'nemesis = "kill"', "unknown key 'nemesis'"),
        ("seed = 4", "recorded = 7", "recorded is"),
        ('time-limit = "30s"', 'time-limit = "12s"', "13.000 s"),
        ('kind = "pause"', "", "a.toml: line 13: fault 2: kind is missing"),
        ("at = 5\n", 'at = "soon"\n', "fault 1: at"),
        ('kind = "pause"', 'kind = "paus"', "'pause'"),
        ('kind = "pause"', 'kind = "pd-transfer"\nfor = 3', "at once"),
        ('on = "kv3"', 'on = "kv8"', "'kv8'"),
        ('on = "kv3"', "", "on must"),
        ('on = "kv3"', 'on = "kv3"\nhard = true', "'hard'"),
        ('on = "region-leader"', 'on = "region-leader"\nkey = 99', "0 to 15"),
        ("offsets_ms = -5000", "offsets_ms = [1, 2]", "offsets_ms needs"),
        ("offsets_ms = -5000", "offsets_ms = [1, 2", "TOML"),
        ("seed = 4", "seed = 4\noperations = [{ at = 1, client = 0, do = 'txn', value = '7' }]", "operation 1"),
    ],
)
def test_a_mistake_in_a_scenario_is_one_sentence(tmp_path, old, new, named):
    assert old in BY_HAND
    file = tmp_path / "a.toml"
    file.write_text(BY_HAND.replace(old, new))
    with pytest.raises(UsageError) as caught:
        invoke(["run", "--scenario", str(file), "--dry-run"])
    assert named in str(caught.value)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        ([], "WORKLOAD"),
        (["bank", "--scenario", "a.toml"], "workload bank"),
        (["--scenario", "a.toml"], "a.toml"),
        (["bank", "--repeat", "2", "--dry-run"], "--repeat.*--dry-run"),
        (["bank", "--repeat", "0"], "--repeat.*'0'"),
    ],
)
def test_arguments_that_do_not_go_together_are_refused(arguments, named):
    with pytest.raises(UsageError, match=named):
        invoke(["run", *arguments])


def test_a_scenario_cannot_be_cut_off_unnoticed(tmp_path):
    plan = plan_run(make_spec("bank", seed=3, time_limit=20))
    operations = (PlannedOp(SECOND, 1, "read", {"id": 1, "via": "scan"}),)
    text = scenario_text(
        Scenario(dataclasses.replace(scenario_of(plan.spec, plan.schedule).spec, operations=operations))
    )
    file = tmp_path / "a.toml"
    for end in range(0, len(text) - 2, 11):
        file.write_text(text[:end])
        with pytest.raises(UsageError):
            read_scenario(file, {})


@pytest.mark.usefixtures("docker_engine")
def test_a_scenario_of_the_simulation_runs_in_docker(tmp_path):
    need_root()
    file = tmp_path / "a.toml"
    file.write_text(BY_HAND.replace("seed = 4", 'seed = 4\nnodes = 4\nbug = "unsynced-log"'))
    spec = read_scenario(file, {"cluster": "docker"}).spec
    assert spec.bug is None
    assert spec.docker is not None
    assert (spec.docker.pd, spec.docker.kv) == (3, 4)  # the faults may name any of them
    plan = plan_run(spec)
    assert [node.name for node in plan.cluster.nodes] == ["pd1", "pd2", "pd3", "kv1", "kv2", "kv3", "kv4"]
    assert plan.schedule == plan_run(read_scenario(file, {}).spec).schedule


def test_a_fault_that_the_cluster_cannot_have_is_refused(tmp_path):
    file = tmp_path / "a.toml"
    file.write_text(BY_HAND.replace('on = "kv3"', "").replace('for = "4s"\nkind = "kill"', 'kind = "client-kill"'))
    with pytest.raises(EnvironmentFailure) as caught:
        invoke(["run", "--scenario", str(file), "--dry-run"])
    assert "client-kill" in str(caught.value)


@pytest.mark.long
@pytest.mark.usefixtures("runs_here")
def test_a_repeated_scenario_has_another_timing_each_time(tmp_path, capsys):
    file = tmp_path / "a.toml"
    file.write_text(
        BY_HAND.replace('"30s"', '"23s"').replace("seed = 4", 'seed = 4\nrate = 25\nbug = "skip-write-conflict"')
    )
    assert (
        invoke(["run", "--scenario", str(file), "--repeat", "2", "--details", "--out", str(tmp_path)])
        == ExitCode.ANOMALY
    )
    assert "G-single" in capsys.readouterr().out
    first, second = sorted(tmp_path.glob("append/2*/history.jsonl"))
    assert first.read_bytes() != second.read_bytes()


def test_a_scenario_keeps_the_upgrade(tmp_path):
    servers = {"cluster": "docker", "version": "v8.5.3", "upgrade_to": "v8.5.4"}
    spec = dataclasses.replace(make_spec("bank", nemesis="none", time_limit="5m", **servers), faults=())
    write_scenario(tmp_path / "upgrade.toml", Scenario(spec))
    again = read_scenario(tmp_path / "upgrade.toml", {}).spec
    assert (again.docker.version, again.upgrade_to) == ("v8.5.3", "v8.5.4")
    assert read_scenario(tmp_path / "upgrade.toml", {"cluster": "sim"}).spec.upgrade_to == ""
