"""A run that stops at the first violation, and says so."""

import json

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import Op
from quorumquake.harness.fail_fast import FailFast
from quorumquake.harness.history.history import History


def run(tmp_path, capsys, *options):
    arguments = ["run", "bank", *options, "--out", str(tmp_path), "--format", "json"]
    code = invoke(arguments)
    return code, json.loads(capsys.readouterr().out), History.load(tmp_path / "bank" / "latest")


@pytest.mark.long
@pytest.mark.parametrize(("bug", "seed"), [("skip-write-conflict", "1"), ("minority-leader", "1")])
def test_a_planted_bug_ends_the_run(tmp_path, capsys, bug, seed):
    code, said, history = run(tmp_path, capsys, "--bug", bug, "--seed", seed, "--fail-fast")
    assert code is ExitCode.ANOMALY
    assert said["interrupted"] is False
    assert history.time[-1] < 55e9
    results = json.loads((tmp_path / "bank" / "latest" / "results.json").read_text())
    assert any("--fail-fast stopped the run" in warning for warning in results["warnings"])
    assert "--fail-fast stopped the run" in (tmp_path / "bank" / "latest" / "report.html").read_text()
    assert "--fail-fast" in json.loads((tmp_path / "bank" / "latest" / "spec.json").read_text())["command"]


@pytest.mark.long
def test_a_valid_run_continues_to_its_end(tmp_path, capsys):
    code, said, history = run(tmp_path, capsys, "--seed", "3", "--nemesis", "kill", "--time-limit", "20", "--fail-fast")
    assert (code, said["valid"]) == (ExitCode.VALID, True)
    assert history.time[-1] > 20e9
    results = json.loads((tmp_path / "bank" / "latest" / "results.json").read_text())
    assert results["warnings"] == []


class Broken:
    violation = None
    figures = {}  # noqa: RUF012

    def observe(self, op):
        raise KeyError(op.index)

    def finish(self):
        raise NotImplementedError


def test_a_crashing_checker_does_not_stop_the_run():
    follower = FailFast(Broken)
    observe = follower.observer()
    for index in range(2):
        observe(Op(index, 0, 0, "invoke", "read"))
    assert not follower.found()
    assert follower.reason == "--fail-fast gave up: KeyError: 0"
