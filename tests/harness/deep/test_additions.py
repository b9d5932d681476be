"""What ``--deep`` adds in Docker unless the user names the faults. These tests only plan runs."""

from pathlib import Path

import pytest

from quorumquake.harness.cli import commands
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario

DEEP = {"cluster": "docker", "client": "client-go", "deep": True, "time_limit": "3m"}
SLOW_SEED = 2  # it draws the long tick


@pytest.fixture(autouse=True)
def _without_docker(assumed_engine, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)


def deep(workload="bank", own=None, **options):
    return make_spec(workload, own, **{**DEEP, "seed": SLOW_SEED, **options})


def test_deep_adds_raft_and_churn_but_all_does_not():
    assert {"raft", "churn"} <= set(deep().nemesis)
    assert {"raft", "churn"}.isdisjoint(deep(nemesis="all").nemesis)


def test_added_raft_faults_are_fewer_than_named_ones():
    def count(spec):
        return sum(fault.kind.startswith("raft-") for fault in plan_run(spec).schedule.faults)

    assert 10 < count(deep(seed=1)) < 0.6 * count(deep(seed=1, nemesis="raft"))


def test_only_a_run_with_time_for_slow_elections_draws_a_long_tick():
    specs = [deep(), deep(time_limit="1m"), deep("recovery"), deep(tick_ms=300)]
    assert [spec.docker.tick_ms for spec in specs] == [600, 200, 200, 300]


def test_each_of_several_seeds_draws_its_own_tick(monkeypatch):
    specs = []
    monkeypatch.setattr(commands, "many_runs", lambda _spec, seeded, _times: specs.extend(seeded))
    monkeypatch.setattr(commands, "run_suite", lambda plan, *_: plan())
    typed = {"cluster": "docker", "client": "client-go", "deep": True, "time-limit": 180.0}
    unused = dict.fromkeys(("config", "repeat", "junit", "scenario", "save_scenario"))
    commands.run("bank", typed, dry_run=False, seeds=[1, SLOW_SEED], **unused)
    assert [(spec.seed, spec.docker.tick_ms) for spec in specs] == [(1, 200), (SLOW_SEED, 600)]


@pytest.mark.parametrize(("own", "has_hot_account"), [({}, True), ({"accounts": 2}, False), ({"lock_runs": 0}, False)])
def test_the_bank_gets_a_hot_account_if_the_users_options_allow_it(own, has_hot_account):
    assert bool(plan_run(deep("bank", own)).spec.workload_options.get("lock_runs")) is has_hot_account


def test_a_saved_scenario_keeps_the_additions(tmp_path):
    plan = plan_run(deep())
    write_scenario(tmp_path / "run.toml", scenario_of(plan.spec, plan.schedule))
    again = plan_run(read_scenario(tmp_path / "run.toml", {}).spec)
    assert (again.spec.docker.tick_ms, again.spec.workload_options) == (600, plan.spec.workload_options)
    assert [fault.kind for fault in again.schedule.faults] == [fault.kind for fault in plan.schedule.faults]


def test_a_scenario_of_an_earlier_release_gets_no_additions():
    spec = read_scenario(Path(__file__).parents[2] / "compat/files/dea329fd/deep-scenario.toml", {}).spec
    assert "raft" not in spec.nemesis
    assert spec.docker.tick_ms is None
    assert (spec.workload_options["scans"], spec.workload_options["lock_runs"]) == ("forward", 0)
