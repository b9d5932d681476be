"""How options choose a driver, what a run leaves out for it, and that no file can start one."""

import json
from types import SimpleNamespace

import pytest

from quorumquake.cluster.tikv.clients import library
from quorumquake.harness.campaigns.tally import write_tally
from quorumquake.harness.check.stored_run import read_spec, write_spec
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.cli.commands import _spec_for_replay
from quorumquake.harness.cli.run_checks import document_of_run
from quorumquake.harness.compare.conditions import other_options
from quorumquake.harness.config.library_facts import LibraryFacts
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.explore.rounds.deep_run import round_spec
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.feature.services import collects_garbage
from quorumquake.harness.gate.command import _runs, read_gate
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.run import chosen_driver
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.harness.run.stored import features_of
from quorumquake.reports.document.screen import screen_text
from tests.support.rounds import draw_of

PD = "pd://127.0.0.1:1"  # the tests only plan
PLAIN = ("optimistic", "two-phase")


@pytest.fixture(autouse=True)
def started(monkeypatch, tmp_path):
    """The commands that were started. Each answers as a driver whose arguments are its further abilities."""
    commands = []

    def hello(command):
        commands.append(command[0])
        return SimpleNamespace(library=command[0], version="1", can=[*PLAIN, *command[1:]])

    monkeypatch.setattr(library, "ask_hello", hello)
    monkeypatch.setattr(library, "is_dry_run", lambda: False)  # only the engine is assumed
    monkeypatch.setattr(chosen_driver, "_remembered_driver", library.find_driver)
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    monkeypatch.chdir(tmp_path)
    with without_engine(lambda _: None):
        yield commands


def planned(workload="bank", workload_options=None, **options):
    return plan_run(make_spec(workload, workload_options, **{"cluster": PD, "driver": "mine", **options}))


def stored(path, plan):
    folder = RunFolder(path)
    path.mkdir()
    write_spec(folder, plan.spec, plan.cluster)
    folder.history.touch()
    return folder


def test_the_replay_command_names_the_typed_driver_but_not_a_stored_one(tmp_path):
    plan = planned(driver="mine async")
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read")], PlainEncoder())
    folder = stored(tmp_path / "run", plan)
    for spec, driver in ((plan.spec, "'mine async'"), (read_spec(folder), "COMMAND")):
        text = screen_text(document_of_run(Results(), history, folder, spec, details=True), details=True)
        assert f"replay {tmp_path}/run --driver {driver}" in text


def test_a_deep_run_leaves_out_what_the_driver_lacks_and_names_it():
    plan = planned(cluster="docker", deep=True, driver="mine async scan snapshot")
    modes = plan.workload.modes
    assert (modes.locks, modes.commit, modes.read_from) == (("optimistic",), ("two-phase", "async"), ("leader",))
    assert plan.spec.library.has_relay
    assert "requests" in plan.spec.nemesis
    (note,) = (note for feature in features_of(plan.spec).each for note in feature.notes() if "left out" in note)
    lacking = {"pessimistic", "one-phase", "follower", "stale", "scan-reverse", "lock", "insert"}
    assert set(note.split("`")[1::2]) == lacking


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"commit": "async"}, "--commit async does not work with mine 1"),
        ({"locks": "fair"}, "lacks `fair`"),
        ({"read_from": "safe-ts"}, "needs the pinned client-go"),
        ({"workload": "set"}, "the workload set .* lacks `scan`"),
        ({"workload": "levels"}, "lacks `follower`"),
        ({"workload": "raw", "raw_cluster": True}, "lacks `raw-get`"),
        ({"workload": "time-travel"}, "cannot run here"),  # it would collect garbage without a tap
        ({"workload_options": {"scans": "reverse"}}, "lacks `scan-reverse`"),
        ({"keyspace": "shop"}, "needs `keyspace`"),
        ({"client": "client-go"}, "omit --client"),
        ({"client_source": "."}, "omit --client-source"),
        ({"cluster": "sim"}, "--driver needs a real cluster"),
        ({"cluster": "k8s://a/b"}, "does not work on Kubernetes"),
        ({"target": "http://127.0.0.1:1"}, "no --target"),
        ({"driver": "'open"}, "driver must be a program"),
        ({"driver": ""}, "--driver is empty"),
        ({"driver": " "}, "driver must be a program"),
    ],
)
def test_what_cannot_work_is_refused(options, words):
    with pytest.raises(UsageError, match=words):
        planned(**options)


@pytest.mark.parametrize("nemesis", ["requests", "connection-cut"])
def test_faults_of_the_tap_are_refused_without_it(nemesis):
    with pytest.raises(EnvironmentFailure, match="needs the client proxy"):
        planned(nemesis=nemesis)


def test_no_garbage_is_collected_if_the_tap_cannot_recognise_transactions():
    plans = [planned(cluster="docker", deep=True, driver=driver) for driver in ("mine", "mine no-start-ts")]
    assert [collects_garbage(features_of(plan.spec)) for plan in plans] == [True, False]
    with pytest.raises(UsageError, match="collects no garbage"):
        planned("time-travel", cluster="docker", driver="mine no-start-ts")


@pytest.mark.long
def test_a_search_draws_only_rounds_that_the_driver_can_run():
    tally = RoundsTally(1, None, {"driver": "mine"})
    for number in range(10):
        plan_run(round_spec(RoundOrder(number, draw_of("guided", tally, number), 90, tally.given)))


def test_a_stored_run_has_the_facts_of_its_library_and_compare_names_them(tmp_path):
    a, b = (read_spec(stored(tmp_path / name, planned(driver=name))) for name in ("old", "new"))
    assert a.library == LibraryFacts("old", "1", "", PLAIN, has_relay=False)
    assert ["old 1" in line and "new 1" in line for line in other_options([a], [b])] == [True]


@pytest.mark.parametrize("key", ["driver", "client-source", "client_source"])
@pytest.mark.parametrize(
    ("file", "head", "command"),
    [
        ("quorumquake.toml", "", "run bank --dry-run"),
        ("pyproject.toml", "[tool.quorumquake]", "run bank --seeds 1-2"),
        ("theirs.toml", "", "run bank --config theirs.toml"),
        ("theirs.toml", 'scenario = 1\nworkload = "bank"\nfaults = []', "run --scenario theirs.toml"),
        ("theirs.toml", 'scenario = 1\nworkload = "bank"\nfaults = []', "shrink theirs.toml"),
        ("theirs.toml", 'workloads = ["bank"]\n[options]', "gate theirs.toml"),
    ],
)
def test_no_file_of_options_starts_a_program(tmp_path, capsys, started, *, key, file, head, command):
    (tmp_path / file).write_text(f'{head}\ncluster = "{PD}"\n{key} = "theirs"\n')
    assert guarded(lambda: invoke(command.split())) == ExitCode.USAGE
    assert "runs code" in capsys.readouterr().err
    assert not started


@pytest.mark.parametrize("key", ["driver", "client_source"])
@pytest.mark.parametrize("command", ["replay run", "explore --resume ."])
def test_no_stored_run_or_search_starts_a_program(tmp_path, capsys, started, key, command):
    folder = stored(tmp_path / "run", planned(driver=None))
    folder.spec.write_text(json.dumps(json.loads(folder.spec.read_text()) | {key: "theirs", "client": ""}))
    write_tally(tmp_path, RoundsTally(1, None, {key: "theirs"}))
    assert guarded(lambda: invoke(command.split())) == ExitCode.USAGE
    assert "runs code" in capsys.readouterr().err
    assert not started


@pytest.mark.parametrize(("typed", "commands"), [({"driver": "mine"}, {"mine"}), ({"client": "client-go"}, set())])
def test_a_typed_choice_replaces_that_of_a_file(tmp_path, started, typed, commands):
    plan = planned(driver="theirs")
    write_scenario(tmp_path / "run.toml", scenario_of(plan.spec, plan.schedule))
    (tmp_path / "gate.toml").write_text(f'workloads = ["bank"]\n[options]\ncluster = "{PD}"\nclient-source = "theirs"')
    started.clear()
    for spec in (
        _spec_for_replay(stored(tmp_path / "run", plan), typed),
        read_scenario(tmp_path / "run.toml", typed).spec,
        next(_runs(read_gate(tmp_path / "gate.toml"), 1, typed))[1],
    ):
        assert bool(plan_run(spec).spec.library) == bool(commands)
    assert set(started) == commands
