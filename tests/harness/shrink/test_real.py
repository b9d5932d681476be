"""``shrink`` of a real run, with a script in place of the runs in Docker."""

import json
import shutil

import pytest
from msgspec.structs import replace

from quorumquake.cluster.tikv_in_docker import cluster as tikv_in_docker
from quorumquake.harness.check.findings import sort_of
from quorumquake.harness.cli import commands, guarded, invoke
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.shrink.real import command
from tests.support.broken_rules import FORGOTTEN, broken, rules_with
from tests.support.relabelled_runs import edit_json, invalid_run_on_users_cluster


@pytest.fixture(scope="module")
def failed(tmp_path_factory):
    return invalid_run_on_users_cluster(tmp_path_factory.mktemp("runs"))


@pytest.fixture
def shrink(failed, tmp_path, monkeypatch, capsys):
    """Return a function that shrinks the run with these outcomes, and returns the code, the output and the specs."""
    monkeypatch.setattr(tikv_in_docker, "engine_answers", lambda: False)
    monkeypatch.chdir(tmp_path)
    folder = shutil.copytree(failed.folder.path, tmp_path / "run", ignore=shutil.ignore_patterns("shrunk.json"))

    def call(outcomes, *words, **changes):
        specs = []

        def run(plan):
            specs.append(plan.spec)
            if isinstance(outcome := outcomes[len(specs) - 1], BaseException):
                raise outcome
            return outcome

        monkeypatch.setattr(command, "run", run)
        edit_json(folder / "spec.json", **{"out": str(tmp_path), **changes})
        with without_engine(lambda _: None):
            code = guarded(lambda: invoke(["shrink", str(folder), *words]))
        return code, capsys.readouterr(), specs

    return call


@pytest.mark.long
def test_only_fresh_runs_with_the_same_finding_count_and_ctrl_c_keeps_the_best(shrink, failed, tmp_path):
    crash = Verdict(
        "servers",
        False,
        [
            Anomaly(
                "server-crash", [], "server-crash: the server kv1 crashed: oops", facts=Facts.of_crash("kv1", "oops")
            )
        ],
    )
    crashed = replace(failed, results=Results(valid=False, verdicts=[crash]))
    outcomes = [failed, failed, EnvironmentFailure("no start"), crashed, failed, replace(failed, got_signal=True)]
    code, printed, specs = shrink(outcomes)
    assert code == 1
    assert all(fact in printed.out for fact in ("3 kinds", "2 of 3"))
    assert "not confirmed" in printed.out
    assert "also found: server-crash" in printed.out
    result = json.loads((tmp_path / "run" / "shrunk.json").read_text())
    assert {fault.kind for fault in specs[-1].faults} == set(result["best"]["kinds"])
    assert [file.read_text() for file in tmp_path.glob("shrink/*/scenario.toml")] == [result["scenario"]]


def test_nothing_of_the_users_cluster_reaches_a_repeat(shrink):
    own = [{"id": 1, "kind": "own:private-command", "start": 0, "duration": 1, "plan": {"on": "private-node"}}]
    code, _, [spec] = shrink([KeyboardInterrupt()], keyspace="private-space", context="private-context", faults=own)
    assert code == 130
    assert (spec.cluster, spec.docker.version, spec.fail_fast, spec.no_keep_data) == ("docker", "v8.1.2", True, True)
    assert "private-" not in repr(spec)
    assert ".invalid" not in repr(spec)


def test_the_repeats_of_a_broken_rule_record_and_count_only_that_rule(shrink, failed, tmp_path):
    def having(rule):
        return replace(failed, results=Results(stage="judged", valid=True, rules=rules_with(rule)))

    same = having(broken("safe-ts"))
    failed.folder.write_json(tmp_path / "run" / "results.json", same.results)
    assert shrink([having(FORGOTTEN), KeyboardInterrupt()])[0] == 130
    code, _, specs = shrink([same, KeyboardInterrupt()])
    assert code == 1
    assert all(spec.record_messages and "raft" not in spec.nemesis for spec in specs)


@pytest.mark.parametrize(("words", "below"), [([], "runs"), (["--out", "mine"], "mine")])
def test_the_removed_folder_of_a_round_does_not_return(shrink, tmp_path, words, below):
    shrink([KeyboardInterrupt()], *words, out=str(tmp_path / "round3-scratch"))
    assert {folder.parent.name for folder in tmp_path.glob("*/shrink")} == {below}


def test_three_errors_in_a_row_end_the_search(shrink):
    assert shrink([EnvironmentFailure("no image")] * 3)[0] == 4


@pytest.mark.parametrize(
    ("words", "changes", "named"),
    [
        ([], {"driver": "their-program"}, "runs code"),
        ([], {"description": {}}, "--version"),
        ([], {"cluster": "mysql://db.invalid/test"}, "SQL"),
        (["--time-limit", "20s"], {}, "--time-limit"),
        (["--kv", "4"], {"cluster": "sim"}, "--kv"),
    ],
)
def test_what_cannot_be_repeated_is_refused_before_any_run(shrink, words, changes, named):
    code, printed, specs = shrink([], *words, **changes)
    assert (code, specs) == (2, [])
    assert named in printed.err


@pytest.mark.parametrize("target", [".", "finding-1"])
def test_a_search_is_refused_with_the_next_step(tmp_path, target):
    (tmp_path / "finding-1").mkdir()
    (tmp_path / "fuzz.json").write_text("{}")
    with pytest.raises(UsageError, match="quorumquake bug-report"):
        commands.shrink(tmp_path / target, {}, None)


def test_wrong_data_is_one_sort_of_finding_and_each_panic_another():
    def sorts(*findings):
        return len({sort_of(Anomaly(name, [], "", facts=Facts.of_crash("kv1", text))) for name, text in findings})

    assert sorts(("stale-read", "a"), ("lost-update", "b"), ("wrong-total", "c")) == 1
    assert sorts(("stale-read", ""), ("protocol-breach", ""), ("slow-recovery", "")) == 3
    assert sorts(("server-crash", "region 5"), ("server-crash", "region 71"), ("server-crash", "no peer")) == 2
