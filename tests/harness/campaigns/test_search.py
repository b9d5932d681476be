"""The search for runs that break a promise: what it draws, and that its result depends on the seed alone."""

from __future__ import annotations

import itertools
from concurrent.futures import ThreadPoolExecutor

import msgspec
import pytest

from quorumquake.cluster.sim.states import STATES
from quorumquake.harness.campaigns import search as searching
from quorumquake.harness.campaigns.explore import Exploration
from quorumquake.harness.campaigns.search import GENERATION, RunSearch, SearchTrial, try_run
from quorumquake.harness.config.command_options import EXPLORE, ExploreOptions
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.reports.many_runs import RunOutcome
from quorumquake.reports.search import LiveSearch
from quorumquake.workloads.parts.registry import WORKLOADS


def search(fixed=(), **options):
    return RunSearch(make_spec("append", nemesis="all", **{"seed": 3, **options}), frozenset(fixed))


def reached(spec, **states):
    return SearchTrial(spec, ExitCode.VALID, reached={name.replace("_", "-"): count for name, count in states.items()})


def test_runs_differ_and_leave_some_faults_out():
    runs = search().generation()
    assert len(runs) == GENERATION
    assert len({spec.seed for spec in runs}) == GENERATION
    everything = set(search().base.nemesis)
    assert set().union(*(spec.nemesis for spec in runs)) == everything
    assert all(len(spec.nemesis) < len(everything) for spec in runs[:5])
    for field in ("latency", "nodes", "concurrency", "commit", "read_from", "locks", "time_limit_s", "rate"):
        assert len({getattr(spec, field) for spec in runs}) > 1, field
    for spec in runs:
        plan_run(spec)


@pytest.mark.parametrize("workload", [name for name in WORKLOADS if name not in {"http", "placement", "raw"}])
def test_all_workloads_accept_what_is_drawn(workload):
    specs = RunSearch(make_spec(workload, nemesis="all", seed=3), frozenset()).generation(20)
    assert [plan_run(spec).workload.name for spec in specs] == [workload] * 20


def test_given_options_stay():
    runs = search(
        ["commit", "nodes", "option.keys"], commit="async", nodes=4, workload_options={"keys": 3}
    ).generation()
    assert {(spec.commit, spec.nodes, spec.workload_options["keys"]) for spec in runs} == {("async", 4, 3)}
    assert len({spec.workload_options["length"] for spec in runs}) > 1


def test_runs_that_reach_new_states_are_changed_and_tried_again():
    steered, blind = search(), search()
    for number, spec in enumerate(steered.generation()):
        steered.merge(reached(spec, late_prewrite=1) if number == 7 else reached(spec))
        blind.merge(reached(spec))
    parent = search().generation()[7]
    children = [spec for spec in steered.generation() if spec not in blind.generation()]
    assert len(children) > GENERATION // 4
    fields = parent.__dataclass_fields__
    for child in children:
        assert sum(getattr(child, field) != getattr(parent, field) for field in fields) <= 5
    again = search()
    for spec in again.generation():
        again.merge(reached(spec))
    assert again.generation() == blind.generation()


@pytest.mark.long
def test_a_trial_has_the_verdict_and_the_states():
    trial = try_run(make_spec("append", seed=1, bug="skip-write-conflict", time_limit="10s", rate=40, nemesis="none"))
    assert trial.code == ExitCode.ANOMALY
    assert trial.found
    assert trial.operations > 100
    assert set(trial.reached) <= set(STATES)


def test_a_run_that_fails_is_a_finding(monkeypatch):
    monkeypatch.setattr(searching, "simulate_run", lambda _plan: 1 // 0)
    trial = try_run(make_spec("append", seed=1))
    assert (trial.code, trial.found) == (ExitCode.INTERNAL, "ZeroDivisionError")


@pytest.fixture
def quick(monkeypatch):
    """Trials that take no time, with a finding in every 40th run."""
    numbers = itertools.count(1)

    def trial(spec):
        next(numbers)
        found = spec.seed % 40 == 0
        return SearchTrial(
            spec, ExitCode(found), "lost-update" * found, "", 10, 1, {"late-prewrite": spec.seed % 99 + 1}
        )

    monkeypatch.setattr("quorumquake.harness.campaigns.explore.try_run", trial)
    monkeypatch.setattr(
        "quorumquake.harness.campaigns.explore.run_one", lambda spec: RunOutcome(0, str(spec.seed), "", "")
    )
    return numbers


def explored(workers, **options):
    given = {name.replace("_", "-"): value for name, value in options.items()}
    with ThreadPoolExecutor(1) as reporter, ThreadPoolExecutor(workers) as executor:
        exploration = Exploration(search(), ExploreOptions(**fields_of(EXPLORE, given)), reporter)
        with LiveSearch(exploration.summary) as live:
            assert exploration.carry_out(executor, live) is None
    return exploration.summary


def test_the_result_does_not_depend_on_the_number_of_workers(quick):
    one, many = explored(1, runs=230), explored(7, runs=230)
    assert one.runs == 230
    assert one.findings
    assert msgspec.json.encode(one) == msgspec.json.encode(many)


def test_until_found_stops_at_the_first_finding(quick):
    one, many = explored(1, until_found=True), explored(5, until_found=True)
    assert msgspec.json.encode(one) == msgspec.json.encode(many)
    assert [finding.number for finding in one.findings] == [one.runs]


def test_a_time_limit_ends_the_search_after_a_whole_generation(quick):
    assert explored(2, time_limit=0.001).runs == GENERATION
