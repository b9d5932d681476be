"""A run that has shown too little goes on, with fewer faults, for at most twice its time limit."""

import dataclasses

import pytest

from quorumquake.harness.check.stored_run import write_spec
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.features.extension import CALM_NS, main_phase_coverage, spread_out
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of
from quorumquake.nemesis.schedule import Schedule

LIMIT_S = 60


def carry_out(folder, *, extends, **options):
    """Run the ledger while elections take most of the time. Return the history, and what the main phase has shown."""
    common = {"nodes": 3, "time_limit": f"{LIMIT_S}s", "nemesis": "partition,kill,pause", "out": str(folder)}
    spec = make_spec("ledger", **common, **options)
    plan = plan_run(dataclasses.replace(spec, extends=extends))
    run = RunFolder.create(folder, "ledger", f"extends-{extends}")
    write_spec(run, plan.spec, plan.cluster)
    record_run(plan, run)
    return History.load(run.path), main_phase_coverage(check_of(plan.spec), run)


@pytest.mark.long
def test_a_run_with_few_operations_goes_on_until_they_are_enough(tmp_path):
    history, coverage = carry_out(tmp_path, extends=False, seed=3, rate=2.6)
    assert coverage.valid == "unknown"
    longer, coverage = carry_out(tmp_path, extends=True, seed=3, rate=2.6)
    assert coverage.valid is True
    assert history.time[-1] < longer.time[-1] < 2 * LIMIT_S * SECOND
    later = [fault for fault in faults_of(longer) if fault.start_ns > LIMIT_S * SECOND]
    assert [fault.start_ns >= LIMIT_S * SECOND + CALM_NS for fault in later] == [True]


@pytest.mark.long
def test_a_run_that_never_shows_enough_ends_after_twice_its_time(tmp_path):
    history, coverage = carry_out(tmp_path, extends=True, seed=1, rate=1)
    assert coverage.valid == "unknown"
    assert 2 * LIMIT_S * SECOND - 5 * SECOND < history.time[-1] < 2 * LIMIT_S * SECOND + 15 * SECOND


@pytest.mark.long
def test_a_run_that_has_shown_enough_ends_on_time(tmp_path):
    history, coverage = carry_out(tmp_path, extends=True, seed=7, rate=4)
    assert coverage.valid is True
    assert history.time[-1] < (LIMIT_S + 5) * SECOND


@pytest.mark.parametrize(
    ("options", "extends"),
    [
        ({"cluster": "docker"}, True),
        ({"cluster": "docker", "time_limit": "60s"}, False),
        ({"cluster": "pd://127.0.0.1:1"}, False),
        ({}, False),
    ],
)
def test_a_run_in_docker_may_go_on_unless_its_time_is_given(options, extends):
    assert make_spec("append", nemesis="kill", client="tikv-client" if options else None, **options).extends is extends


@pytest.mark.parametrize(("first", "kinds"), [((), ["kill", "pause"]), ({"partition"}, ["partition", "kill"])])
def test_the_further_faults_leave_time_to_recover(first, kinds):
    faults = [
        PlannedFault(number, kind, number * SECOND, 20 * SECOND, {})
        for number, kind in enumerate(("kill", "pause", "partition"), 1)
    ]
    further = spread_out(Schedule(tuple(faults), 110 * SECOND), first).faults
    assert [fault.kind for fault in further] == kinds
    assert [(fault.id, fault.start) for fault in further] == [(4, CALM_NS), (5, 2 * CALM_NS + 20 * SECOND)]
