"""Steps of a scenario follow each other, repeat and wait. Each mistake in them is refused with its line."""

import dataclasses

import msgspec
import pytest

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import HEAL_ALL, WAIT_FOR
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, scenario_text, write_scenario
from quorumquake.harness.shrink.fixed_times import at_recorded_times
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.nemesis.steps import REST_NS, without_orphans
from quorumquake.reports.words.faults import plan_words

FIRST = 'name = "first", at = "1s", kind = "kill", on = "most-leaders", for = "6s"'
SECOND_KILL = 'after = "first", wait_for = "log-behind", kind = "kill", on = "most-leaders", for = "2s"'
PAUSE = 'kind = "pause", on = "kv1", for = "1s"'


@pytest.fixture
def read(tmp_path):
    """Return a function that reads a scenario whose steps stand in the lines from 5 on."""

    def read_steps(*steps, top='workload = "bank"\nrate = 20'):
        file = tmp_path / "steps.toml"
        lines = [f"  {{ {step} }}," for step in steps]
        file.write_text("\n".join(["scenario = 1", top, "faults = [ # { not a fault }", *lines, "]", "seed = 1"]))
        return read_scenario(file, {})

    return read_steps


def scenario_note(results):
    return next((verdict.note for verdict in results.verdicts if verdict.checker == "scenario"), "")


def test_the_file_of_a_row_needs_no_workload_and_no_time_limit(read):
    scenario = read(FIRST, SECOND_KILL, top='title = "Two stores die"\nscaled = true')
    assert (scenario.title, scenario.scaled, scenario.written) == ("Two stores die", True, {"seed": 1})
    assert scenario.spec.workload == "payments"
    assert scenario.spec.time_limit_s > 1 + 6 + 60 + 2


def test_a_file_without_an_order_keeps_its_length_and_its_stored_faults(read):
    spec = read('at = "1s", kind = "kill", on = "kv1"').spec
    assert (spec.time_limit_s, spec.ends_with_faults) == (60, False)
    assert msgspec.json.decode(msgspec.json.encode(spec.faults)) == [
        {"id": 1, "kind": "kill", "start": SECOND, "duration": 59 * SECOND, "plan": {"on": "kv1"}}
    ]


def test_a_run_without_a_time_limit_outlasts_its_faults(read):
    late = 'at = "5m", kind = "kill", on = "kv1"'
    assert plan_run(read(f'{late}, for = "1m"').spec).spec.time_limit_s > 360
    with pytest.raises(UsageError, match="line 5: fault 1: for is missing"):
        read(late)


def test_the_plan_says_the_order_and_survives_saving(read, tmp_path):
    rounds = f'with = "first", at = "2s", {PAUSE}, repeat = 2, every = "3s"'
    plan = plan_run(read(SECOND_KILL, rounds, FIRST).spec)
    assert [(fault.kind, fault.start // SECOND) for fault in plan.schedule.faults] == [
        ("kill", 1),
        ("pause", 3),
        ("pause", 6),
        ("kill", 7),
    ]
    assert all("first" in line for line in plan.schedule.describe().splitlines()[:2])
    write_scenario(tmp_path / "saved.toml", scenario_of(plan.spec, plan.schedule))
    again = plan_run(read_scenario(tmp_path / "saved.toml", {}).spec)
    assert again.schedule.describe() == plan.schedule.describe()
    assert (again.spec.time_limit_s, again.spec.ends_with_faults) == (plan.spec.time_limit_s, True)
    stored = msgspec.json.encode(plan.spec)
    assert str(tmp_path).encode() not in stored
    assert plan_run(RunSpec.of(msgspec.json.decode(stored))).schedule == plan.schedule
    assert without_orphans(plan.schedule.faults[1:]) == ()


@pytest.mark.long
def test_the_second_kill_falls_while_the_first_store_lags(read):
    again = 'after = "first", at = "4s", kind = "pause", on = "first", for = "1s"'
    spec = read(FIRST.replace("6s", "25s"), SECOND_KILL, again).spec
    results, history = simulate_and_judge(spec)
    first, second, pause = faults_of(history)
    assert not scenario_note(results)
    assert first.targets == pause.targets != second.targets
    (store,) = first.targets
    assert store in plan_words(second)
    seen = [op for op in history.nemesis_ops() if op.f == WAIT_FOR][-1]
    assert (seen.time, seen.value["targets"]) == (second.start_ns, [store])
    before, after = seen.value["evidence"]["measured"]["logs"][store], second.measured["logs"][store]
    assert any(after[region]["last"] < before[region]["committed"] for region in before)
    healed = next(op.time for op in history.nemesis_ops() if op.f == HEAL_ALL)
    assert REST_NS <= healed - pause.end_ns < REST_NS + 10 * SECOND

    plan = plan_run(spec)
    fixed = tuple(at_recorded_times(plan.schedule.faults, history.nemesis_ops()))
    plain = plan_run(dataclasses.replace(spec, faults=fixed))
    assert [fault.start for fault in plain.schedule.faults] == [first.start_ns, second.start_ns, pause.start_ns]
    assert "first" not in scenario_text(scenario_of(plain.spec, plain.schedule)).partition("faults = ")[2]


@pytest.mark.long
def test_a_wait_in_vain_makes_the_run_unknown_and_stops_its_followers(read):
    waiting = f'name = "a", wait_for = {{ state = "log-behind", on = "kv2", limit = "2s" }}, {PAUSE}'
    results, history = simulate_and_judge(read(waiting, f'after = "a", {PAUSE}').spec)
    assert (results.valid, faults_of(history)) == ("unknown", [])
    assert all(fact in scenario_note(results) for fact in ("kv2", "fault 1", "fault 2"))


@pytest.mark.long
def test_a_fault_can_wait_until_the_leaders_have_left(read):
    second = 'with = "first", wait_for = "leaders-left", kind = "pause", on = "pd-follower", for = "1s"'
    results, history = simulate_and_judge(read(FIRST.replace("6s", "25s"), second).spec)
    kill, pause = faults_of(history)
    assert not scenario_note(results)
    assert kill.start_ns + SECOND // 2 < pause.start_ns < kill.end_ns


@pytest.mark.parametrize(
    ("step", "words"),
    [
        (f'after = "frist", {PAUSE}', "mean 'first'"),
        (f'name = "first", {PAUSE}', "name 'first'"),
        (f'name = "a", after = "a", {PAUSE}', "circle"),
        (f'name = "kv2", {PAUSE}', "'kv2'"),
        (f'name = "most-leaders", {PAUSE}', "'most-leaders'"),
        (f'name = "a,b", {PAUSE}', "name must be a word"),
        (f'after = "first", with = "first", {PAUSE}', "omit after or with"),
        (f'every = "2s", {PAUSE}', "every needs repeat"),
        (f'repeat = 2, every = "0.5s", {PAUSE}', "cannot be shorter than for"),
        (f"repeat = 0, {PAUSE}", "1 to 1000"),
        ('after = "first", kind = "kill", on = "kv1"', "for is missing"),
        ('at = "20s", kind = "kill", on = "first", for = "1s"', "step 'first'"),
        ('kind = "kill", on = "kv9", for = "1s"', "no node or role 'kv9'"),
        ('kind = "kill", on = "zone=z1", for = "1s"', "no node has the label"),
        (f'after = "first", wait_for = "log-behnd", {PAUSE}', "did you mean 'log-behind'?"),
        (f'wait_for = "log-behind", {PAUSE}', "wait_for needs its stores"),
        (f'wait_for = {{ state = "log-behind", on = "pds" }}, {PAUSE}', "is a state of stores"),
        (f'wait_for = {{ state = "sync", limt = 3 }}, {PAUSE}', "unknown key 'limt'"),
        (f'after = "first", wait_for = "evicted", {PAUSE}', "simulated"),
        (f'wait_for = "async", {PAUSE}', "async needs DR Auto-Sync"),
    ],
)
def test_a_wrong_step_is_refused_with_its_line(read, step, words):
    with pytest.raises(UsageError, match=r"^\S+steps\.toml: line 6: fault \d") as caught:
        plan_run(read(FIRST, step).spec)
    assert words in str(caught.value)


def test_a_circle_names_only_its_steps(read):
    steps = [f'name = "{name}", after = "{earlier}", {PAUSE}' for name, earlier in ("xa", "ab", "bc", "ca")]
    with pytest.raises(UsageError, match=r"line 6: .*circle[^x]*'a'.*'b'.*'c'.*'a'$"):
        read(*steps)


def test_the_line_of_a_table_ignores_comments_and_strings(tmp_path):
    file = tmp_path / "a.toml"
    file.write_bytes(
        b'scenario = 1\r\ntitle = "faults = [{"\r\n# [[faults]]\r\n[[faults]]\r\nkind = """\r\npause"""\r\n'
        b'on = "kv1"\r\nfor = 1\r\n\r\n[[ "faults" ]]\r\nkind = "kill"\r\non = "kv9"\r\nfor = 1\r\n'
    )
    with pytest.raises(UsageError, match=r"a\.toml: line 10: fault 2 "):
        plan_run(read_scenario(file, {}).spec)
