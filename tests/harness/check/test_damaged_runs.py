"""Run folders that someone else made, damaged, or filled with traps."""

import json
import os
import secrets
import shutil

import pytest

from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaders import LEADERS
from quorumquake.harness.run.stored import judge_run
from tests.support.forked import quorumquake


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    folder = tmp_path_factory.mktemp("run")
    run = ["run", "bank", "--time-limit", "4", "--nemesis", "kill", "--seed", "3", "--out", str(folder)]
    assert invoke(run) == ExitCode.VALID
    return folder / "bank" / "latest"


@pytest.fixture
def folder(finished, tmp_path):
    shutil.copytree(finished, tmp_path / "run")
    return RunFolder(tmp_path / "run")


def test_no_file_is_written_through_a_link(tmp_path, monkeypatch):
    folder = RunFolder(tmp_path)
    monkeypatch.setattr(secrets, "token_hex", lambda _: "guessed")
    victim = tmp_path / "victim"
    victim.write_text("mine")
    folder.results.with_name(".results.json.guessed").symlink_to(victim)
    with pytest.raises(EnvironmentFailure, match=r"cannot write .*results.json: File exists"):
        folder.write_json(folder.results, {})
    assert victim.read_text() == "mine"


@pytest.mark.long
def test_pipes_instead_of_files_do_not_block_a_report(folder):
    folder.logs.mkdir()
    (folder.logs / "kv1.log").touch()
    for file in (LEADERS.path(folder), folder.columns, folder.results, folder.origin):
        file.unlink(missing_ok=True)
        os.mkfifo(file)
    done = quorumquake("report", folder.path)
    assert (done.returncode, done.stdout) == (ExitCode.VALID, f"{folder.report}\n")


def damages(spec):
    """Specs with one field missing or wrong."""
    for table, name in [(None, name) for name in spec] + [
        ("workload_options", name) for name in spec["workload_options"]
    ]:
        for value in (None, "missing", ["x"]):
            damaged = json.loads(json.dumps(spec))
            fields = damaged[table] if table else damaged
            fields[name] = value
            if value == "missing":
                del fields[name]
            yield name, value, damaged


@pytest.mark.long
def test_a_damaged_spec_is_a_usage_error_with_one_sentence(folder, capsys):
    def judge():
        judge_run(folder)
        return ExitCode.VALID

    spec = json.loads(folder.spec.read_bytes())
    for name, value, damaged in damages(spec):
        folder.spec.write_text(json.dumps(damaged))
        code = guarded(judge)
        said = capsys.readouterr().err
        needed = name in {"nemesis", "seed", "workload"} or damaged.get("workload_options") != spec["workload_options"]
        is_older_run = name in {"scans", "lock_runs", "load"} and value == "missing"
        if code != ExitCode.VALID or (needed and not is_older_run):
            assert (code, said.count("\n")) == (ExitCode.USAGE, 1), (name, value, said)
    del spec["workload_options"]["accounts"]
    folder.spec.write_text(json.dumps(spec))
    for command in ("check", "replay"):
        assert guarded(lambda command=command: invoke([command, str(folder.path)])) == ExitCode.USAGE
        assert "no value for the workload option accounts" in capsys.readouterr().err
