"""A gate passes only with all that its file names, and stores that verdict."""

import json
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest

from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME, RunTrial
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.gate import command as gate
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.support.inline_executor import Inline
from tests.support.suites import PROCESSES


@pytest.fixture
def verdict_of(tmp_path, monkeypatch, virtual_clock):
    """Return the exit code of a gate whose runs are all valid. Each run takes an hour of virtual time."""

    def carry_out(trial):
        virtual_clock.sleep(3600)
        measures = {"p50": 0.25} | ({"recovery": 2.0} if trial.spec.nemesis else {})
        return RunOutcome(ExitCode.VALID, f"runs/bank/{trial.spec.seed}", "Valid", "", measures=measures)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(RunTrial, "carry_out", carry_out)
    monkeypatch.setattr(PROCESSES, Inline)
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", "summary.md")

    def run(lines, nemesis='["none"]', workloads='["bank"]'):
        text = f'workloads = {workloads}\nnemesis = {nemesis}\n{lines}\n[options]\ncluster = "sim"'
        Path("gate.toml").write_text(text)
        return gate.run_gate(Path("gate.toml"), {}, Path("junit.xml"))

    return run


def skipped():
    return [case.get("name") for case in ET.parse("junit.xml").iterfind("testcase[skipped]")]


def stored():
    (file,) = Path("runs/gates").iterdir()
    return json.loads(file.read_text())


def test_a_repetition_has_all_combinations(verdict_of):
    verdict_of('seeds = "1-5"\nbudget = "7h"', '["none", "partition"]', '["bank", "register"]')
    assert [entry["name"] for entry in stored()["entries"]] == [
        *(f"{workload}, {nemesis}, seed 1" for workload in ("bank", "register") for nemesis in ("none", "partition")),
        "budget",
    ]
    assert len(skipped()) == 4 * 4


def test_a_gate_announces_its_runs_and_counts_those_of_an_interrupted_repetition(verdict_of, monkeypatch, capsys):
    outcomes = [RunOutcome(ExitCode.VALID, "", "Valid", "")] * 2 + [INTERRUPTED_OUTCOME]
    monkeypatch.setattr(RunTrial, "carry_out", lambda _: outcomes.pop(0))
    assert verdict_of('seeds = "1-9"') == ExitCode.INTERRUPTED
    out, err = capsys.readouterr()
    assert all(fact in out for fact in ("3 runs", "1 interrupted", "2 valid"))
    assert "9 runs" in err.splitlines()[0]
    assert "3 of 9" in err
    assert (len(ET.parse("junit.xml").findall("testcase")), skipped()) == (3, [])


@pytest.mark.parametrize(("budget", "runs"), [("1s", 1), ("179m", 2), ("3h", 3), ("9h", 4)])
def test_a_repetition_begins_only_if_it_would_end_within_the_budget(verdict_of, budget, runs):
    verdict_of(f'seeds = "1-4"\nbudget = "{budget}"')
    assert len(skipped()) == 4 - runs


@pytest.mark.parametrize(("seeds", "code"), [('seeds = "1-3"', ExitCode.UNKNOWN), ("", ExitCode.VALID)])
def test_dropped_seeds_are_listed_and_count_if_they_were_named(verdict_of, capsys, seeds, code):
    assert verdict_of(f'budget = "1s"\n{seeds}') == code == stored()["code"]
    assert skipped() == ["bank, none, seed 2", "bank, none, seed 3"]
    for text in (capsys.readouterr().out, Path("summary.md").read_text()):
        assert "dropped 2" in text
        assert "seeds 2 and 3" in " ".join(text.split())


@pytest.mark.parametrize(
    ("limit", "nemesis", "code"),
    [
        ("p99 < 1s", '["none"]', ExitCode.UNKNOWN),
        ("recovery < 9s", '["none"]', ExitCode.UNKNOWN),
        ("recovery < 9s", '["none", "kill"]', ExitCode.VALID),
    ],
)
def test_a_limit_needs_its_figure(verdict_of, limit, nemesis, code):
    assert verdict_of(f'seeds = "1"\nlimits = ["{limit}"]', nemesis) == code


def test_a_red_gate_stores_its_result_and_shows_its_limits_in_ci(verdict_of, capsys):
    assert verdict_of('seeds = "1"\nlimits = ["p50 < 100ms"]') == ExitCode.ANOMALY == stored()["code"]
    assert [(entry["verdict"], entry["folder"]) for entry in stored()["entries"]] == [("broken limit", "bank/1")]
    screen = capsys.readouterr().out
    assert "quorumquake report runs\n" in screen
    assert "150 ms" in screen
    summary = Path("summary.md").read_text()
    assert all(fact in summary for fact in ("broken", "150 ms", "250 ms", "simulated"))


def test_faults_and_a_seed_among_the_options_count(tmp_path):
    file = tmp_path / "gate.toml"
    file.write_text('workloads = ["bank"]\noptions = {nemesis = ["kill", "pause"], seed = 7}')
    assert (gate.read_gate(file).nemesis, gate.read_gate(file).seeds) == (("kill,pause",), "7")
    file.write_text('workloads = ["bank"]\nseeds = "1"\noptions = {seed = 7}')
    with pytest.raises(UsageError, match="seeds replaces seed"):
        gate.read_gate(file)
