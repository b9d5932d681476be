"""The scenarios of past bugs can be planned from any folder, and count only if all their faults happened."""

import json
import xml.etree.ElementTree as ET

import pytest

from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.past_bugs.command import SCENARIOS, past_bugs, why_incomplete
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.support.inline_executor import Inline
from tests.support.suites import PROCESSES

FILES = [*sorted(SCENARIOS.glob("*.toml")), SCENARIOS.parent / "late-timeout-now.toml"]


@pytest.fixture(autouse=True)
def _any_machine(monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.abilities.why_no_disks", lambda: "")


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_a_scenario_finds_its_settings_and_can_be_saved_again(file, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with without_engine(lambda _: None):
        plan = plan_run(read_scenario(file, {}).spec)
        write_scenario(tmp_path / "saved.toml", scenario_of(plan.spec, plan.schedule))
        again = plan_run(read_scenario(tmp_path / "saved.toml", {}).spec)
    assert again.schedule == plan.schedule
    assert again.cluster.setup.config("tikv") == plan.cluster.setup.config("tikv")
    assert plan.cluster.needs_relay == ('kind = "raft-' in file.read_text())


def happened(start_s, key=0, verified=True):
    return InjectedFault("merge", start_s * SECOND, 0, False, True, [], {"key": key}, {}, verified)


@pytest.mark.parametrize("second", [[], [happened(6)], [happened(3, verified=False)], [happened(3, key=1)]])
def test_each_step_needs_a_verified_fault_of_its_own_at_its_time(second):
    planned = [PlannedFault(number, "merge", number * SECOND, 0, {"key": 0}) for number in (2, 3)]
    assert not why_incomplete(planned, [happened(2), happened(3)])
    assert "merge at 3 s" in why_incomplete(planned, [happened(2), *second])


@pytest.mark.parametrize(
    ("name", "stores", "regions", "writes", "missing"),
    [
        ("tikv-11396", "11", "77", 700, ""),
        ("tikv-11396", "11", "77", 20, "only 20"),
        ("tikv-12618", "1111", "7777", 0, ""),
        ("tikv-12618", "1112", "7777", 0, "old leader"),
        ("tikv-12663", "231", "777", 0, ""),
        ("tikv-12663", "231", "778", 0, "other regions"),
        ("tikv-18129", "1211", "7677", 0, ""),
        ("tikv-18129", "1231", "7687", 0, "other regions"),
        ("tikv-18129", "1213", "7677", 0, "power loss"),
        ("tikv-18129", "1111", "7677", 0, "both regions"),
    ],
)
def test_verified_faults_must_also_fit_together(name, stores, regions, writes, missing):
    """Each digit is the store or the region of one fault. A region merges into the one before it."""
    with without_engine(lambda _: None):
        planned = plan_run(read_scenario(SCENARIOS / f"{name}.toml", {}).spec).schedule.faults
    injected = []
    for step, store, region in zip(planned, stores, map(int, regions), strict=True):
        times = (step.start, step.start + step.duration)
        measured = {"region": region, "into": region - 1}
        injected.append(InjectedFault(step.kind, *times, False, True, [f"kv{store}"], step.plan, measured, True))
    reason = why_incomplete(planned, injected[::-1], name, [0, *[5 * SECOND] * writes, 60 * SECOND])
    assert missing in reason
    assert bool(reason) == bool(missing)


def test_an_unknown_name_is_refused():
    with pytest.raises(UsageError, match="tikv-13353"):
        past_bugs(["tikv-1335"], {}, None)


def test_a_dry_run_lists_scenarios_and_programs_without_an_engine(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    program = min(SCENARIOS.glob("*.json")).stem
    assert (
        invoke(["past-bugs", "tikv-13353", program, "--dry-run", "--jobs", "2", "--format", "json"]) == ExitCode.VALID
    )
    listed = [(run["name"], bool(run["schedule"])) for run in json.loads(capsys.readouterr().out)]
    assert listed == [("tikv-13353", True), (program, False)]
    assert not list(tmp_path.iterdir())


def test_each_bug_has_its_verdict_in_both_files_for_ci(tmp_path, monkeypatch):
    outcomes = [
        RunOutcome(ExitCode.ENVIRONMENT, "", "Failed", "no disks"),
        RunOutcome(ExitCode.ANOMALY, "", "", "lost"),
    ]
    monkeypatch.setattr(RunTrial, "carry_out", lambda _: outcomes.pop(0))
    monkeypatch.setattr(PROCESSES, Inline)
    monkeypatch.chdir(tmp_path)
    words = ["past-bugs", "tikv-18129", "tikv-13353", "--junit", "junit.xml", "--markdown", "summary.md"]
    assert invoke(words) == ExitCode.ANOMALY
    assert [case[0].tag for case in ET.parse("junit.xml").iter("testcase")] == ["error", "failure"]
    assert all(text in (tmp_path / "summary.md").read_text() for text in ("tikv-18129: no disks", "tikv-13353: lost"))
