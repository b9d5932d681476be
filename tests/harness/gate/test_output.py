"""What a gate shows besides its verdict, and the files that it writes."""

import re
import threading
import xml.etree.ElementTree as ET
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorumquake.harness.campaigns import trial
from quorumquake.harness.campaigns.announcements import tested_words as words_on
from quorumquake.harness.campaigns.parts import Budget, Part
from quorumquake.harness.campaigns.suite import Outputs, Suite
from quorumquake.harness.campaigns.suite_runner import SuiteRunner
from quorumquake.harness.cli import invoke
from quorumquake.harness.config.command_options import output_of
from quorumquake.harness.core.broken_rule import Breach, BrokenRule
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.gate import command as gate
from quorumquake.harness.records.rules import RuleResults
from quorumquake.harness.run.plan import spec_of
from quorumquake.harness.run.run import run
from quorumquake.reports.campaigns import live_runs
from quorumquake.reports.campaigns.many_runs import effort_facts, warnings_in
from quorumquake.reports.campaigns.suite import SuiteResult
from quorumquake.reports.campaigns.trial import Effort, RunOutcome, RunWarning
from quorumquake.reports.index.page import find_runs, write_index
from tests.support.suites import PROCESSES

VALID = RunOutcome(ExitCode.VALID, "", "", "")
ANOMALY = RunOutcome(ExitCode.ANOMALY, "", "", "")
BROKEN = BrokenRule("one-vote", "", 1, [Breach("kv1 voted twice.", 2, 1, [])])


def publish(outcomes, output, junit):
    return Suite(tested="", parts=[]).publish(SuiteResult(outcomes), Outputs(output, junit))


def short_spec(out, seed=1):
    return spec_of("bank", {"time-limit": 1.0, "nemesis": (), "seed": seed, "out": str(out)}, {})


@pytest.mark.long
@pytest.mark.parametrize("details", [False, True])
def test_a_valid_run_shows_its_broken_rule_and_its_warning_everywhere(details, tmp_path, monkeypatch, capsys):
    def run_with_remarks(plan):
        finished = run(plan)
        finished.results.rules = RuleResults(broken=[BROKEN])
        finished.results.warnings.append("kv1 lost its log")
        finished.folder.write_json(finished.folder.results, finished.results)
        return finished

    monkeypatch.setattr(trial, "run", run_with_remarks)
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    outcome = trial.RunTrial(short_spec(tmp_path))()
    assert publish({"bank": outcome}, output_of({"details": details}), tmp_path / "junit.xml") == ExitCode.VALID
    screen = capsys.readouterr().out
    index = write_index(tmp_path, list(find_runs(tmp_path)))
    for text in (screen, *(file.read_text() for file in (tmp_path / "junit.xml", tmp_path / "summary.md", index))):
        assert "one-vote" in text
        assert "only reported" in text
        assert "kv1 lost its log" in text
    suite = ET.parse(tmp_path / "junit.xml").getroot()
    assert [suite.get(name) for name in ("tests", "skipped", "failures", "errors")] == ["2", "1", "0", "0"]
    assert f"{outcome.effort.ok:,} ok" in screen


def test_warnings_that_differ_only_in_numbers_share_a_line():
    texts = ("3 lines were lost", "40 lines were lost", "the disk is full")
    outcomes = [RunOutcome(ExitCode.VALID, "", "", "", warnings=[RunWarning("warning", text)]) for text in texts]
    lost, full = warnings_in(outcomes)
    assert ("2 runs" in lost.text, texts[0] in lost.text, texts[2] in full.text) == (True, True, True)


def test_the_effort_names_the_weakest_run():
    efforts = (Effort(1000, 1.0, "TiKV 8.5.4"), Effort(40, 0.255, "TiKV 8.5.4"))
    facts = effort_facts([VALID, *(RunOutcome(ExitCode.VALID, "", "", "", effort=effort) for effort in efforts)])
    assert [re.findall(r"\d[\d,.]*", fact) for fact in facts.values()] == [["8.5.4"], ["1,040", "40"], ["25"]]


def test_the_tested_images_are_named():
    specs = [
        spec_of("bank", {"cluster": "docker", "nemesis": (), "kv-image": "my/kv", "version": tag}, {})
        for tag in ("v1", "v2")
    ]
    assert words_on(specs).endswith("(my/kv and pingcap/pd at v1 and v2)")


@pytest.mark.parametrize(("outcome", "code"), [(ANOMALY, ExitCode.ANOMALY), (VALID, ExitCode.ENVIRONMENT)])
def test_files_that_cannot_be_written_hide_no_verdict(outcome, code, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "gone" / "summary.md"))
    assert publish({"bank": outcome}, output_of({}), tmp_path / "gone" / "junit.xml") == code
    out, err = capsys.readouterr()
    assert out.startswith("1 run: 1 ")
    assert "junit.xml" in err
    assert "summary.md" in err


@pytest.mark.parametrize(
    "command",
    ["gate g --junit", "fuzz --junit", "run bank --save-scenario", "compare a b --out", "soak --tally"],
)
def test_a_file_that_cannot_be_written_is_refused_first(command, tmp_path):
    (tmp_path / "file").touch()
    for path, problem in ((tmp_path, "it is a folder"), (tmp_path / "file" / "x", "cannot create the folder")):
        with pytest.raises(UsageError, match=problem):
            invoke([*command.split(), str(path)])


@pytest.mark.long
def test_runs_are_listed_at_any_depth_and_once(tmp_path, capsys):
    folder = trial.RunTrial(short_spec(tmp_path / "v8.5.4"))().folder
    invoke(["list", "runs", "--out", str(tmp_path)])
    assert capsys.readouterr().out.split() == [folder, "valid"]


def test_progress_appears_while_no_run_ends(monkeypatch, virtual_clock):
    monkeypatch.setattr(live_runs, "_TICK_S", 0.001)
    lines, printed = [], threading.Event()
    live = live_runs.LiveRuns(2)
    monkeypatch.setattr(live, "_show", lambda line: line and (lines.append(line), printed.set()))
    with live:
        virtual_clock.sleep(31)
        assert printed.wait(60)
    assert [re.findall(r"\d+", line) for line in lines] == [["0", "2", "31"]]


def test_a_run_is_counted_before_the_next_one_begins(monkeypatch):
    events = []

    def carry_out(trial):
        events.append(f"begin {trial.spec.out}")
        return VALID

    monkeypatch.setattr(trial.RunTrial, "carry_out", carry_out)
    specs = {name: spec_of("bank", {"cluster": "docker", "nemesis": (), "out": name}, {}) for name in "ab"}
    monkeypatch.setattr(PROCESSES, lambda **_: ThreadPoolExecutor(1))
    part = Part()
    part.trials = {name: trial.RunTrial(spec) for name, spec in specs.items()}
    part.judge = lambda name, outcome: events.append(f"end {name}") or outcome
    SuiteRunner([part], (), 1, keeps_data_once=False).run(Budget(), details=False)
    assert events == ["begin a", "end a", "begin b", "end b"]


def test_a_single_version_gets_a_hint_at_versions(tmp_path):
    (tmp_path / "gate.toml").write_text('workloads = ["bank"]\nversion = "master"')
    with pytest.raises(UsageError, match=r"\[options\], or write versions = \["):
        gate.read_gate(tmp_path / "gate.toml")
