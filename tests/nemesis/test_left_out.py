"""A short run on real servers leaves out faults of ``all``, and says so."""

import dataclasses
import json
import shlex

import pytest

from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.compare.command import _test_of
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.nemesis.registry import FAULTS, NEMESES
from quorumquake.nemesis.schedule import (
    ELECTION_NS,
    QUICK_ELECTION_NS,
    choose_left_out,
    draw_schedule,
    short_run_calm_ns,
    tightened,
)
from quorumquake.nemesis.situation import Topology
from tests.support import properties
from tests.support.forked import quorumquake

DISRUPTIVE = {"partition", "kill", "stop", "pause", "membership"}
IN_DOCKER = tuple(
    name for name in NEMESES if name in {*DISRUPTIVE, "clock", "network", "pd", "schedule", "client-kill"}
)
TOPOLOGY = Topology(("pd1", "pd2", "pd3"), ("kv1", "kv2", "kv3"), 16, (4, 8, 12))
SEEDS = range(50)


def kept(seed, limit_s, named=(), election_ns=ELECTION_NS) -> set[str]:
    optional, stream = set(IN_DOCKER) - set(named), Streams(seed)("left out")
    left_out = choose_left_out(IN_DOCKER, optional, stream, limit_ns=limit_s * SECOND, election_ns=election_ns)
    return set(IN_DOCKER) - set(left_out)


@pytest.mark.parametrize("election_ns", [ELECTION_NS, QUICK_ELECTION_NS])
def test_a_minute_has_any_two_of_the_three_quick_disruptions_and_all_that_disrupts_nothing(election_ns):
    lacking = {frozenset(set(IN_DOCKER) - kept(seed, 60, election_ns=election_ns)) for seed in SEEDS}
    assert lacking == {frozenset({"stop", "membership", name}) for name in ("partition", "kill", "pause")}


def test_longer_runs_have_more():
    assert all(kept(seed, 120) == set(IN_DOCKER) - {"stop", "membership"} for seed in SEEDS)
    assert all(kept(seed, 190) == set(IN_DOCKER) - {"membership"} for seed in SEEDS)
    assert {frozenset(set(IN_DOCKER) - kept(seed, 250)) for seed in SEEDS} == {
        frozenset({"stop"}),
        frozenset({"membership"}),
    }
    assert all(kept(seed, 350) == set(IN_DOCKER) for seed in SEEDS)


def test_the_shortest_run_has_one_quick_disruption():
    assert set().union(*(kept(seed, 1) for seed in SEEDS)) == {"partition", "kill", "pause"}


@pytest.mark.parametrize("limit_s", [1, 60])
def test_a_named_fault_stays_and_takes_the_time_of_the_others(limit_s):
    assert all(kept(seed, limit_s, ["stop", "pd"]) & {*DISRUPTIVE, "pd"} == {"stop", "pd"} for seed in SEEDS)


@pytest.mark.parametrize("limit_s", [10, 30, 60, 120, 190, 300])
def test_each_nemesis_that_stays_begins_in_time_and_no_stop_outlasts_the_run(limit_s):
    limit = limit_s * SECOND
    for seed in range(8 * properties.SEEDS):
        names = kept(seed, limit_s)
        kinds = [kind for name in sorted(names) for kind in NEMESES[name].kinds]
        timing = {"interval_ns": 5 * SECOND, "limit_ns": limit, "calm_end_ns": short_run_calm_ns(limit)}
        faults = tightened(draw_schedule(kinds, TOPOLOGY, Streams(seed), **timing)).faults
        early = {
            each.kind for each in faults if each.start < limit - min(FAULTS[each.kind].real_ms * 10**6, limit // 2)
        }
        assert all(early & set(NEMESES[name].kinds) for name in names), seed
        assert all(each.start + 40 * SECOND <= limit for each in faults if each.kind == "stop")


@pytest.mark.long
def test_the_verdict_names_what_was_left_out_and_the_stored_run_repeats_the_rest(tmp_path):
    """The simulated cluster stands in for Docker, where alone the options set ``unnamed``."""
    whole = make_spec("bank", seed=3, time_limit=20, rate=20, out=str(tmp_path))
    plan = plan_run(dataclasses.replace(whole, unnamed=whole.nemesis))
    folder = run(plan).folder
    left_out = json.loads(folder.results.read_text())["left_out"]
    assert left_out
    assert sorted([*left_out, *plan.spec.nemesis]) == sorted(whole.nemesis)
    sentence = f"Faults left out for lack of time: {', '.join(left_out)}."
    checked = quorumquake("check", folder.path, "--details")
    assert checked.returncode == 0
    assert sentence in " ".join(checked.stdout.split())
    assert sentence in folder.report.read_text()
    assert plan_run(read_spec(folder)).schedule == plan.schedule
    assert _test_of(read_spec(folder), names_upgrade=True) == _test_of(whole, names_upgrade=True)


@pytest.mark.long
@pytest.mark.usefixtures("docker_engine")
def test_in_docker_the_printed_command_repeats_the_faults():
    words = ("run", "bank", "--cluster", "docker", "--client", "tikv-client", "--seed", "1", "--dry-run")
    first = quorumquake(*words, "--nemesis", "all,stop", "--time-limit", "60s")
    command, *faults = first.stdout.splitlines()
    kinds = {word for line in faults for word in line.split()} & {*DISRUPTIVE, "store-replacement", "rolling-restart"}
    assert kinds == {"partition", "kill", "stop"}
    assert "Faults left out for lack of time: pause, membership." in first.stderr
    assert quorumquake(*shlex.split(command)[2:], "--dry-run").stdout == first.stdout
