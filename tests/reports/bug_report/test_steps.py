"""``bug-report`` names known bugs, and gives steps that a maintainer can follow."""

import shlex
import shutil
import zipfile

import msgspec
import pytest

from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.shipped import shipped_findings
from quorumquake.reports.bug_report.facts import PROMISES, expectation
from quorumquake.reports.bug_report.steps import program_notes
from quorumquake.reports.words.verdicts import ANOMALIES
from tests.support.relabelled_runs import edit_json

SERVERS = {
    "pd": 1,
    "kv": 3,
    "pd_image": "pingcap/pd",
    "kv_image": "pingcap/tikv",
    "version": "v8.5.4",
    "subnet": "198.18.0.0/24",
}
IN_DOCKER = {"cluster": "docker", "docker": SERVERS, "hosts": "", "cacert": "", "cert": "", "key": ""}
IMAGES, OWN_CLUSTER, RELAY = (
    "add `--pd-image pingcap/pd --kv-image pingcap/tikv",
    "add `--cluster docker",
    "overtake a held one",
)


@pytest.fixture
def folder(copy_of_invalid_run, tmp_path):
    folder = copy_of_invalid_run(tmp_path / "gate" / "bank" / "failed")
    folder.history.write_text("{\n")  # saves the time for report.html
    return folder


def issue_of(folder):
    assert guarded(lambda: invoke(["bug-report", str(folder.path)])) == 0
    return (folder.path / "bug-report.md").read_text()


@pytest.mark.parametrize(
    ("name", "advice"), [("late-timeout-now", "file no new issue"), ("forgotten-lock", "no upstream report")]
)
def test_a_known_bug_is_named_even_if_another_anomaly_leads(folder, capsys, name, advice):
    finding = shipped_findings()[name]
    anomalies = [Anomaly("lost-update", [], "x"), Anomaly("stale-read", [], "y", recognition=finding.resemblance())]
    verdict = {"checker": "bank", "valid": False, "anomalies": msgspec.to_builtins(anomalies)}
    edit_json(folder.results, verdicts=[verdict], incidents=[])
    issue = issue_of(folder)
    said = " ".join(capsys.readouterr().err.split())
    assert finding.link in issue
    assert said.index(f"look at {finding.link} first") < said.index(advice) < said.index("file it at")
    assert "suggested title: Lost update in the workload bank" in said


@pytest.mark.parametrize(
    ("spec", "notes"),
    [
        ({}, [OWN_CLUSTER]),
        (IN_DOCKER, []),
        (IN_DOCKER | {"docker": SERVERS | {"kv_image": "mine/tikv"}, "nemesis": ["raft"]}, [IMAGES, RELAY]),
    ],
)
def test_the_steps_explain_private_servers_and_the_relay(folder, spec, notes):
    edit_json(folder.spec, **spec)
    issue = issue_of(folder)
    assert [note for note in (IMAGES, OWN_CLUSTER, RELAY) if note in issue] == notes


def test_the_steps_of_a_program_explain_private_images():
    assert IMAGES in program_notes(["--kv-image", "mine/tikv"], is_own_cluster=False)[0]
    assert program_notes(["--version", "v8.5.4"], is_own_cluster=False) == []


@pytest.mark.parametrize(("comments", "is_inline"), [(0, True), (300, False)])
def test_the_commands_find_the_scenario_and_a_short_one_is_inline(folder, tmp_path, monkeypatch, comments, is_inline):
    scenario = 'scenario = 1\nworkload = "bank"\ncluster = "docker"\nfaults = []\n'
    folder.scenario.write_text(scenario + "# a comment\n" * comments)
    edit_json(folder.spec, **IN_DOCKER, faults=[])
    issue = issue_of(folder)
    assert (scenario in issue) == is_inline
    place, command = issue.partition("unzip bug-report.zip && cd ")[2].splitlines()[:2]
    with zipfile.ZipFile(folder.path / "bug-report.zip") as archive:
        archive.extractall(tmp_path / "received")
    monkeypatch.chdir(tmp_path / "received" / place)
    assert guarded(lambda: invoke([*shlex.split(command)[1:], "--dry-run"])) == 0


def test_the_expectation_is_a_promise():
    assert PROMISES.keys() <= ANOMALIES.keys()
    assert expectation(Results(), Anomaly("garbage-read", [], "")) == [
        "The following never happens: A transaction read a value that was never written."
    ]


def test_the_folder_of_a_gate_names_the_runs_to_report(folder, capsys):
    gate = folder.path.parents[1]
    passed = RunFolder(shutil.copytree(folder.path, folder.path.with_name("passed")))
    edit_json(passed.results, valid=True, verdicts=[])
    assert guarded(lambda: invoke(["bug-report", str(gate)])) == 2
    said = capsys.readouterr().err
    assert (str(folder.path) in said, str(passed.path) in said) == (True, False)
    shutil.rmtree(folder.path)
    assert guarded(lambda: invoke(["bug-report", str(gate)])) == 2
    assert "none has anything to report" in " ".join(capsys.readouterr().err.split())
