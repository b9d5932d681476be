"""The real client-go, and a stand-in that applies each commit and spoils its answers."""

import json
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.clients.library import describe_library
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.history import History
from quorumquake.harness.history.mvcc_records import read_captures
from quorumquake.harness.history.run_folder import RunFolder
from tests.support.forked import quorumquake
from tests.support.standin.processes import StandIn

pytestmark = pytest.mark.long


@pytest.fixture
def spoiled(request, standin_binaries, tmp_path):
    standin = StandIn(standin_binaries, tmp_path, 1)
    with (tmp_path / "tikv.toml").open("a") as settings:
        settings.write(f"[standin]\n{request.param} = 1\n")
    try:
        standin.start()
        yield standin
    finally:
        standin.stop()


def run_set(standin, folder, *options):
    """Each client adds one element, and waits for the deadline of its commit. The final read follows."""
    words = ["run", "set", "--cluster", standin.url, "--client", "client-go", "--client-anomalies", "fail", *options]
    return quorumquake(*words, "--time-limit", "3", "--concurrency", "12", "--out", str(folder), "--format", "json")


@pytest.mark.parametrize("spoiled", ["stale-commits"], indirect=True)
def test_client_go_denies_a_commit_that_was_answered_with_stale_command(spoiled, tmp_path):
    ran = run_set(spoiled, tmp_path / "runs")
    assert ran.returncode == ExitCode.ANOMALY, ran.stdout + ran.stderr
    summary = json.loads(ran.stdout)
    verdicts = json.loads(Path(summary["run"], "results.json").read_text())["verdicts"]
    assert {name for verdict in verdicts for name in verdict.get("counts", ())} == {"false-failure"}
    assert describe_library("client-go") in Path(summary["report"]).read_text()
    assert quorumquake("check", summary["run"]).returncode == ExitCode.ANOMALY

    [capture] = read_captures(RunFolder(Path(summary["run"])))
    denied = capture.keys[0]
    [write] = [each for each in denied.replicas[0].writes if each.type == "Put"]
    assert write.start_ts in denied.around


@pytest.mark.parametrize("spoiled", ["lost-answers"], indirect=True)
def test_a_lost_answer_is_no_finding(spoiled, tmp_path):
    ran = run_set(spoiled, tmp_path / "runs")
    assert ran.returncode == ExitCode.UNKNOWN, ran.stdout + ran.stderr  # no write has succeeded
    ops = list(History.load(json.loads(ran.stdout)["run"]).ops())
    unanswered = {op.value for op in ops if op.error_word == "undetermined"}
    assert unanswered & {element for op in ops if (op.f, op.type) == ("read", "ok") for element in op.value}
    assert not any("client_said" in (op.ext or {}) for op in ops)

    refused = run_set(spoiled, tmp_path / "runs", "--commit", "pipelined")
    assert refused.returncode == ExitCode.ENVIRONMENT
    assert "--commit pipelined needs TiKV 8.0 or newer, and the store 127.0.0.1:" in refused.stderr
