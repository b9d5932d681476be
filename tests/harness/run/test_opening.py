"""In Docker, every run of ``all`` or ``deep`` begins with the central faults, and ends with the probes."""

import dataclasses
import shlex

import pytest

from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import features_of
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.harness.stalls.feature import Stalls
from quorumquake.nemesis.registry import FAULTS
from tests.support.properties import SEEDS

THREE = {"partition", "kill", "clock-skew"}


pytestmark = pytest.mark.usefixtures("assumed_engine")


def spec_in_docker(**options):
    return make_spec("bank", **{"cluster": "docker", "client": "client-go", "seed": 1} | options)


def drawn_faults(spec):
    """Return the faults of a plan, without those that go on beside all others at fixed times."""
    faults = plan_run(spec).schedule.faults
    return [each for each in faults if not FAULTS[each.kind].fixed_times(spec.time_limit_ns)]


@pytest.mark.long
@pytest.mark.parametrize("options", [{}, {"deep": True}, {"nemesis": "all,stop"}])
def test_the_plans_of_all_seeds_begin_with_the_three_faults_and_a_pause(options):
    for seed in range(1, 1 + 15 * SEEDS):
        faults = drawn_faults(spec_in_docker(seed=seed, **options))
        kinds = list(dict.fromkeys(each.kind for each in faults))
        assert set(kinds[:4]) == {*THREE, "pause"}, seed
        assert len(kinds) > 4, seed
        assert next(each for each in faults if each.kind == kinds[3]).start < 30 * SECOND, seed


def test_even_a_short_run_has_the_three():
    for seed in (1, 2):
        assert {each.kind for each in drawn_faults(spec_in_docker(seed=seed, time_limit="10s"))} >= THREE


@pytest.mark.parametrize(
    ("options", "limit_s"),
    [
        ({}, 120),
        ({"deep": True}, 120),
        ({"nemesis": "all,stop"}, 220),
        ({"nemesis": "all,-kill,-pause"}, 60),
        ({"nemesis": "kill"}, 60),
        ({"time_limit": "45s"}, 45),
    ],
)
def test_the_default_time_limit_has_room_for_the_opening_and_the_named_faults(options, limit_s):
    spec = spec_in_docker(**options)
    assert spec.time_limit_s == limit_s
    assert ("--time-limit" in shlex.split(spec.command_line())) == ("time_limit" in options)


def test_a_stored_run_without_an_opening_may_lack_one_of_the_three():
    specs = (dataclasses.replace(spec_in_docker(seed=seed, time_limit="60s"), has_opening=False) for seed in range(20))
    assert any("kill" in plan_run(spec).spec.left_out for spec in specs)


def test_the_simulation_has_probes_for_a_bug_that_only_they_see():
    assert make_spec("bank", bug="leaked-latch", nemesis="partition").probes
    assert not make_spec("bank", bug="skip-write-conflict").probes
    assert not make_spec("bank").probes


@pytest.mark.parametrize(
    ("options", "has_probes"),
    [({}, True), ({"nemesis": "none"}, True), ({"nemesis": "stale-lease"}, False)],
)
def test_new_servers_are_probed_if_they_must_recover(options, has_probes, monkeypatch):
    monkeypatch.setattr(Stalls, "_prepare", lambda _: True)
    (settling,) = (each for each in features_of(spec_in_docker(**options)).each if isinstance(each, Stalls))
    assert settling.join() is has_probes


@pytest.mark.long
def test_probes_that_fail_make_a_run_unknown(monkeypatch):
    """The simulation stands in for Docker, where alone a run has probes by default."""

    async def fail(*_):
        raise EnvironmentFailure("PD has not answered")

    monkeypatch.setattr(Stalls, "applies", staticmethod(lambda _: True))
    monkeypatch.setattr(Stalls, "_open_probes", fail)
    results, _ = simulate_and_judge(make_spec("register", nemesis="none", time_limit=2, seed=1, probes=False))
    assert results.valid == "unknown"
    assert any("PD has not answered" in verdict.note for verdict in results.verdicts)
