"""What plans and dry runs know of clock faults, for a user without root too."""

import platform

import pytest

from quorumquake.cluster.hosts.docker import trials
from quorumquake.cluster.linux.clock.clocks import why_no_clocks
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds.command import RoundsTally, _checked_sample
from quorumquake.harness.explore.rounds.survey import preview_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario
from tests.compat.conftest import call

GATE = 'workloads = ["bank"]\nseeds = "1"\n[options]\ncluster = "docker"\ntime-limit = "2m"\n'


@pytest.fixture
def _without_root(assumed_engine, monkeypatch):
    del assumed_engine
    if reason := why_no_clocks():
        pytest.skip(reason)
    monkeypatch.setattr(trials, "has_capabilities", lambda *_: False)


@pytest.mark.usefixtures("_without_root")
@pytest.mark.parametrize(
    ("nemesis", "has_clocks"),
    [("all", True), ("stale-lease", True), ("all,-clock", False), ("kill", False)],
)
def test_a_user_without_root_gets_clock_faults_and_their_servers_are_checked_before_the_run(nemesis, has_clocks):
    plan = plan_run(make_spec("bank", cluster="docker", nemesis=nemesis, seed=1))
    assert (
        bool({fault.kind for fault in plan.schedule.faults} & {"clock-skew", "clock-drift", "stale-lease"})
        == has_clocks
    )
    assert plan.cluster.needs_clocks == has_clocks


@pytest.mark.usefixtures("_without_root")
def test_the_servers_of_a_written_clock_fault_are_checked_before_the_run(tmp_path):
    fault = '{ at = "1s", for = "2s", kind = "clock-skew", on = "kv1" }'
    (tmp_path / "s.toml").write_text(f'scenario = 1\nworkload = "bank"\ncluster = "docker"\nfaults = [{fault}]')
    assert plan_run(read_scenario(tmp_path / "s.toml", {}).spec).cluster.needs_clocks


@pytest.mark.long
@pytest.mark.parametrize("command", ["run bank --cluster docker --seed 1", "gate gate.toml"])
def test_a_dry_run_names_a_default_fault_that_it_drops(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    (tmp_path / "gate.toml").write_text(GATE)
    done = call(*command.split(), "--dry-run")
    assert done.code == ExitCode.VALID, done.err
    said = " ".join(done.err.split())
    assert [words in said for words in ("clock-skew", "x86-64", "lack of time")] == [True] * 3, said


@pytest.mark.usefixtures("assumed_engine")
def test_the_dry_run_of_a_search_names_a_default_fault_that_it_drops(monkeypatch):
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    notes = preview_engine(_checked_sample(RoundsTally(1, None, {"cluster": "docker"}))).notes
    assert any("clock" in note and "x86-64" in note for note in notes), notes
