"""Written faults keep their times and must be verified. A saved scenario repeats its run with the waits."""

import dataclasses
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import INVOKE, NEMESIS, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.nemesis.executor.written import Written
from quorumquake.nemesis.schedule import Schedule
from tests.support.executors import executor_of

COMPAT = Path(__file__).parents[2] / "compat" / "files"
KILL = '{ at = "1s", for = "2s", kind = "kill", on = "kv1" }'


@pytest.fixture
def written(tmp_path, monkeypatch):
    """Return a function that makes the spec of a scenario with these faults and top lines."""
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)

    def read(*faults, top="", limit="4s"):
        file = tmp_path / "written.toml"
        options = f'workload = "bank"\nseed = 1\nrate = 30\ntime-limit = "{limit}"'
        file.write_text(f"scenario = 1\n{top}\n{options}\nfaults = [{', '.join(faults)}]\n")
        return read_scenario(file, {}).spec

    with without_engine(lambda _: None):
        yield read


def steps_on_a_stuck_cluster(faults, took_s):
    """Return the second in which each step begins, if no client ever succeeds and each step takes this long."""
    planned = [PlannedFault(0, kind, at * SECOND, lasts * SECOND, {"on": "one"}) for kind, at, lasts in faults]
    generator = executor_of(Schedule.of(planned, 75 * SECOND), Written)
    threads = {0: 0, NEMESIS: NEMESIS}
    begun = []
    for now in range(0, 75 * SECOND, SECOND // 10):
        for op in begun:
            if op.time + took_s * SECOND == now:
                generator.update(op.replace(time=now, value={**op.value, "evidence": {"verified": True}}))
        op = generator.next(Context(now, (NEMESIS,), threads, Streams(1)))
        generator.update(Op(0, now, 0, INVOKE, "read"))
        if isinstance(op, Op) and op.time <= now:
            begun.append(op)
    return [(op.time // SECOND, op.f) for op in begun]


@pytest.mark.parametrize(
    ("faults", "starts", "stops"),
    [
        ([("kill", 5, 30), ("kill", 36, 25)], [5, 36], [35, 61]),
        ([("stop", 5, 30), ("stop", 5, 31)], [5, 5], [35, 36]),
        ([("rolling-restart", 5, 0), ("kill", 6, 9), ("deaf-leader", 7, 0)], [5, 6, 7], [15]),
        ([("kill", 68, 6)], [68], [74]),
    ],
)
def test_written_faults_keep_their_times_on_a_real_cluster(faults, starts, stops):
    steps = steps_on_a_stuck_cluster(faults, took_s=4)
    assert [second for second, f in steps if not f.startswith("stop-")] == starts
    assert [second for second, f in steps if f.startswith("stop-")] == stops


def test_a_step_that_waits_for_a_slow_repair_keeps_its_order_and_overlaps():
    faults = [("kill", 5, 10), ("partition", 6, 11), ("pause", 15, 10), ("split", 17, 0)]
    assert steps_on_a_stuck_cluster(faults, took_s=4)[2:6] == [
        (15, "stop-kill"),
        (19, "start-pause"),
        (19, "stop-partition"),
        (23, "split"),
    ]


def test_a_run_is_unknown_if_one_written_fault_is_missing(written):
    slow = '{ at = "1s", for = "2s", kind = "disk-latency", on = "kv1" }'
    results, history = simulate_and_judge(written('{ at = "0.5s", kind = "kill", on = "kv1" }', slow))
    assert [fault.verified for fault in faults_of(history)] == [True, False]
    assert (results.valid, results.exit_code) == ("unknown", 3)
    assert ["fault 2" in each.note for each in results.verdicts if each.checker == "scenario"] == [True]


@pytest.mark.parametrize(
    ("top", "fault", "keeps_times"),
    [
        ("", KILL, True),
        ("waits = true", KILL, False),
        ('recorded = { by = "0.6.0" }', KILL, False),
        ('recorded = { by = "0.6.0" }\nwaits = false', KILL, True),
        ("", KILL.replace('"1s"', '"1.234567891s"'), False),
    ],
)
def test_a_scenario_keeps_its_kind_when_it_is_saved_again(written, tmp_path, top, fault, keeps_times):
    plan = plan_run(written(fault, top=top))
    write_scenario(tmp_path / "saved.toml", scenario_of(plan.spec, plan.schedule))
    assert plan.spec.keeps_times is read_scenario(tmp_path / "saved.toml", {}).spec.keeps_times is keeps_times


def test_drawn_faults_wait_also_if_an_earlier_release_saved_them(written, tmp_path):
    del written
    assert not read_scenario(COMPAT / "dea329fd" / "deep-scenario.toml", {}).spec.keeps_times
    plan = plan_run(make_spec("bank", nemesis="stale-lease", seed=1))
    file = tmp_path / "saved.toml"
    write_scenario(file, scenario_of(plan.spec, plan.schedule))
    file.write_text(file.read_text().replace("waits = true\n", ""))
    assert not read_scenario(file, {}).spec.keeps_times


def test_the_plan_says_that_a_fault_in_a_saved_scenario_may_wait(written):
    spec = written(KILL, top='cluster = "docker"\nclient = "client-go"\nrecorded = { by = "0.6.0" }')
    assert ["waits = false" in note for note in plan_run(spec).notes] == [True]
    assert not plan_run(dataclasses.replace(spec, keeps_times=True)).notes


def test_the_plan_says_where_an_outage_moves_a_fault(written):
    outage = '{ at = "20s", for = "80s", kind = "outage-kill", on = "kv1" }'
    pauses = [f'{{ at = "{at}s", for = "15s", kind = "pause", on = "kv2" }}' for at in (1, 30, 101)]
    notes = plan_run(written(outage, *pauses, top="deep = true", limit="120s")).notes
    assert len(notes) == 2, notes
    assert "fault 1" in notes[0]
    assert all(fact in notes[1] for fact in ("fault 3", "100 s"))


@pytest.mark.parametrize(
    ("fault", "words"),
    [
        ('kind = "partition", on = ["pd-leader", "kv2"], shape = "halves"', "takes only nodes"),
        ('kind = "partition", on = "stores", shape = "from-stores"', "cuts no link"),
        ('kind = "partition", on = "all"', "cuts no link"),
        ('kind = "partition", on = ["kv1", "kv2"], shape = "ring"', "cuts no link"),
    ],
)
def test_impossible_targets_are_refused_before_the_run(written, fault, words):
    with pytest.raises(UsageError, match=words):
        plan_run(written(f'{{ at = "1s", for = "2s", {fault} }}'))


@pytest.mark.parametrize("line", ["backups = true", "record-messages = true", 'upgrade-to = "v8.5.8"'])
def test_a_check_in_a_scenario_is_not_dropped_on_a_cluster_that_lacks_it(written, line):
    with pytest.raises(UsageError, match="needs --cluster docker"):
        written(KILL, top=line)
