"""The examples run as they are."""

import subprocess
import sys
from pathlib import Path

import pytest
from hatchling.builders.sdist import SdistBuilder
from hatchling.builders.wheel import WheelBuilder

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.run.clusters import without_engine
from tests.support.forked import quorumquake

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"


def files_in(folder):
    found = (path.relative_to(folder) for path in folder.rglob("*") if path.is_file())
    return {
        path.as_posix(): (folder / path).read_bytes()
        for path in found
        if not {"__pycache__", ".pytest_cache", "runs"} & set(path.parts)
    }


def test_new_examples_copies_all_of_them_and_replaces_nothing(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert invoke(["new", "examples"]) == ExitCode.VALID
    assert "'fastapi>=" in capsys.readouterr().out
    assert files_in(tmp_path / "examples") == files_in(EXAMPLES)
    (tmp_path / "examples" / "tickets.py").write_text("mine")
    with pytest.raises(UsageError, match="exists already"):
        invoke(["new", "examples"])
    assert (tmp_path / "examples" / "tickets.py").read_text() == "mine"


@pytest.mark.parametrize("builder", [WheelBuilder, SdistBuilder])
def test_the_examples_are_distributed(builder):
    shipped = {file.distribution_path for file in builder(str(EXAMPLES.parent)).recurse_included_files()}
    assert {f"quorumquake/examples/{name}" for name in files_in(EXAMPLES)} <= shipped


@pytest.mark.long
def test_the_example_finds_its_planted_bug(tmp_path):
    script = EXAMPLES / "find_a_planted_bug.py"
    done = subprocess.run(
        [sys.executable, script, "runs"], cwd=tmp_path, capture_output=True, text=True, check=False, timeout=120
    )
    assert done.returncode == 1, done.stderr
    assert done.stderr == ""
    assert "valid: False" in done.stdout
    assert "'lost-update'" in done.stdout
    report = Path(done.stdout.splitlines()[-1].removeprefix("report: "))
    assert (tmp_path / report).read_text().startswith("<!doctype html>")


@pytest.mark.long
def test_the_workload_of_the_example_finds_a_planted_bug(tmp_path):
    command = ["run", "examples.tickets:Tickets", "--seed", "1", "--time-limit", "10", "--out", tmp_path]
    for more, code in (([], 0), (["--bug", "skip-write-conflict"], 1)):
        done = quorumquake(*command, *more, cwd=EXAMPLES.parent)
        assert done.returncode == code, done.stdout + done.stderr
        assert ("sold-twice" in done.stdout) is bool(code)


@pytest.mark.long
@pytest.mark.parametrize("file", sorted((EXAMPLES / "incidents").glob("*.toml")), ids=lambda file: file.stem)
def test_a_drill_can_plan_each_incident(file, capsys):
    with without_engine(lambda _: None):
        assert invoke(["drill", "--scenario", str(file), "--dry-run"]) == ExitCode.VALID
    assert file.stem in capsys.readouterr().out


def test_the_example_file_of_options_gives_a_schedule(capsys):
    command = ["run", "bank", "--config", str(EXAMPLES / "quorumquake.toml"), "--seed", "7", "--dry-run"]
    assert invoke(command) == ExitCode.VALID
    assert "--time-limit 120 --concurrency 20 --rate 150 --seed 7" in capsys.readouterr().out
