"""Output options destroy nothing, printed commands can be copied, and a closed standard output does no harm."""

import json
import os
import shlex
import subprocess
import sys
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.history.run_folder import RunFolder

SHORT = ("--time-limit", "3s", "--nemesis", "none")


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    "command",
    [
        "run bank --dry-run --save-scenario",
        "shrink run --save-scenario",
        "compare a b --out",
        "selftest --table",
        "soak --tally",
        *(f"{each} --junit" for each in ("run bank", "gate g", "drill", "explore", "fuzz", "past-bugs", "guarantees")),
    ],
)
def test_a_file_of_another_kind_stays(command):
    Path("history.jsonl").write_text('{"index": 0}\n')
    os.mkfifo("pipe")
    for name in ("history.jsonl", "pipe"):
        with pytest.raises(UsageError, match=f"{name} exists and is not"):
            invoke([*command.split(), name])
    assert Path("history.jsonl").read_text() == '{"index": 0}\n'


def test_selftest_keeps_a_foreign_file_in_its_folder():
    Path("unsynced-log.toml").write_text("mine = true")
    with pytest.raises(UsageError, match="is not a scenario"):
        invoke(["selftest", "unsynced-log", "--scenarios", "."])


def test_a_report_and_the_link_to_the_latest_run_keep_foreign_files():
    Path("h.edn").write_text("{:process 0 :type :invoke :f :write :value 1}\n{:process 0 :type :ok :f :write :value 1}")
    for name in ("h.edn.html", "latest"):
        Path(name).write_text("mine")
    with pytest.raises(UsageError, match="is not a page"):
        invoke(["report", "h.edn"])
    RunFolder.create(Path(), "bank", "seed1").make_latest()
    assert Path("h.edn.html").read_text() == Path("latest").read_text() == "mine"


def test_a_scenario_replaces_a_scenario_and_its_command_is_quoted(capsys):
    Path("my file.toml").touch()
    for seed in "12":
        invoke(["run", "bank", "--dry-run", "--seed", seed, "--save-scenario", "my file.toml"])
    assert "seed = 2" in Path("my file.toml").read_text()
    capsys.readouterr()
    invoke(["run", "--scenario", "my file.toml", "--dry-run"])
    assert shlex.split(capsys.readouterr().out.splitlines()[0])[-2:] == ["--scenario", "my file.toml"]


@pytest.mark.long
@pytest.mark.parametrize(("bug", "code"), [((), ExitCode.VALID), (("--bug", "skip-write-conflict"), ExitCode.ANOMALY)])
def test_a_single_run_has_its_verdict_on_the_screen_in_markdown_and_in_junit(capsys, bug, code):
    assert invoke(["run", "bank", "--seed", "1", *SHORT, *bug, "--junit", "j.xml", "--markdown", "m.md"]) == code
    suite = ET.parse("j.xml").getroot()
    assert (suite.get("tests"), suite.get("failures")) == ("1", str(len(bug) // 2))
    operations = suite.find("properties/property[@name='operations']").get("value")
    assert operations in capsys.readouterr().out
    assert operations in Path("m.md").read_text()


@pytest.mark.long
def test_results_replace_their_own_kind_and_name_their_cluster(capsys):
    for out in "ab":
        invoke(["run", "bank", "--seeds", "1", *SHORT, "--out", out, "--junit", "junit.xml", "--format", "json"])
        assert json.loads(capsys.readouterr().out)[0]["tested"] == "bank on a simulated cluster"
    assert ET.parse("junit.xml").find("properties/property").get("value") == "bank on a simulated cluster"
    invoke(["check", "a/latest", "--format", "json"])
    assert json.loads(capsys.readouterr().out)["tested"].startswith("simulated, 5 stores")
    for _ in "12":
        invoke(["compare", "a", "b", "--out", "page.html"])
    with pytest.raises(UsageError, match="is not the page of a comparison"):
        invoke(["compare", "a", "b", "--out", "a/latest/report.html"])


@pytest.mark.long
def test_workers_do_their_work_with_a_closed_standard_output():
    command = shlex.join([sys.executable, "-m", "quorumquake", "run", "bank", "--seeds", "1", *SHORT])
    done = subprocess.run(["sh", "-c", f"{command} >&-"], capture_output=True, text=True, check=False, timeout=300)
    assert (done.returncode, "Traceback" in done.stderr) == (ExitCode.VALID, False), done.stderr


def test_new_k8s_grants_no_rights_that_nobody_named():
    with pytest.raises(UsageError, match="--nemesis"):
        invoke(["new", "k8s", "shop"])
    assert not list(Path().iterdir())
