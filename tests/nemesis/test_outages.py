"""Outages: their plans, their time alone on the cluster, and what they excuse."""

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace

from quorumquake.checkers.run import server_exits
from quorumquake.checkers.run.coverage import Coverage, Shown
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.op import COLLECT
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.run.clusters import settings_of, without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.nemesis.outage_schedule import calm_ns

DOCKER = {"cluster": "docker", "client": "client-go", "deep": True, "seed": 1}


@pytest.fixture(autouse=True)
def _no_engine(monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    with without_engine(lambda _: None):
        yield


def written(kind, at_s, for_s, **plan):
    return PlannedFault(0, kind, at_s * SECOND, for_s * SECOND, plan)


def scenario(*faults, nemesis="outage", **options):
    return plan_run(dataclasses.replace(make_spec("bank", nemesis=nemesis, **options), faults=faults))


@pytest.mark.parametrize("options", [{}, {"deep": True}, {"time_limit": 900}, DOCKER, {**DOCKER, "deep": False}])
def test_a_drawn_outage_outlasts_the_bound_and_meets_no_other_fault(options):
    plan = plan_run(make_spec("bank", nemesis="outage,kill,schedule", **{"seed": 1, **options}))
    timers = facilities_of(plan.cluster).timers()
    faults = plan.schedule.faults
    outages = [each for each in faults if each.kind in OUTAGE_KINDS]
    assert 0 < len(outages) < len(faults)
    for outage in outages:
        assert outage.duration == timers.bound_ms * MILLISECOND + 25 * SECOND
        assert outage.stop < plan.spec.time_limit_ns
        assert [f for f in faults if f.stop > outage.start - calm_ns(timers) and f.start < outage.stop] == [outage]
    assert not plan_run(dataclasses.replace(plan.spec, faults=faults)).notes


@pytest.mark.long
def test_outages_run_alone_and_keep_their_length_beyond_the_time_limit(tmp_path):
    plan = scenario(
        written("pause", 1, 30, on="kv1"),
        written("outage-partition", 10, 6, on="region-leader", lost="out"),
        written("pause", 12, 1, on="kv2"),
        written("outage-kill", 27, 8, on="pd-leader"),
        nemesis="outage,pause", deep=True, seed=1, rate=10, time_limit=35, out=str(tmp_path),
    )  # fmt: skip
    assert any("runs alone" in note for note in plan.notes)
    assert any("can prove no stall" in note for note in plan.notes)
    finished = run(plan)
    assert finished.code == ExitCode.VALID
    faults = faults_of(finished.history)
    assert [each.kind for each in faults] == ["pause", "outage-partition", "pause", "outage-kill"]
    collections = [op.time for op in finished.history.nemesis_ops() if op.f == COLLECT and "in_force" in op.value]
    for before, outage, length_s in zip(faults[::2], faults[1::2], (6, 8), strict=True):
        assert outage.start_ns - before.end_ns >= 7 * SECOND
        assert outage.removal_ns - outage.start_ns >= length_s * SECOND
        assert not [at for at in collections if outage.start_ns - 6 * SECOND < at < outage.end_ns]
    assert faults[2].start_ns >= faults[1].end_ns


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({**DOCKER, "time_limit": 60}, "use at least 107s"),
        ({**DOCKER, "nemesis": "outage,raft"}, "does not work with raft"),
        ({**DOCKER, "nemesis": "outage,deep"}, "add -raft"),
        ({**DOCKER, "pd": 1, "replicas": 1, "kv": 3}, "3 replicas"),
        ({"cluster": "pd://127.0.0.1:2379"}, "here: it needs a cluster that the run creates[^;]*$"),
    ],
)
def test_an_impossible_outage_is_refused(options, text):
    with pytest.raises((UsageError, EnvironmentFailure), match=text):
        plan_run(make_spec("bank", **{"nemesis": "outage", **options}))


@pytest.mark.parametrize(("kind", "on"), [("outage-kill", "majority"), ("outage-replace-pd", "region-leader")])
def test_a_scenario_needs_one_fitting_target(kind, on):
    with pytest.raises(UsageError, match="target"):
        scenario(written(kind, 10, 90, on=on), **DOCKER)


@pytest.mark.parametrize("kind", ["outage-kill", "outage-replace-store"])
def test_only_a_replaced_store_shortens_the_timer_that_wakes_followers(kind):
    config = scenario(written(kind, 10, 90, on="kv1"), **DOCKER).cluster.setup.config("tikv")
    assert (b'peer-stale-state-check-interval = "4000ms"' in config) == (kind == "outage-replace-store")


def test_an_outage_adds_one_varied_setting_and_keeps_the_others():
    with_it, without = (
        set(settings_of(make_spec("bank", nemesis=name, vary_settings=True, version="v8.5.7", **DOCKER)))
        for name in ("outage", "kill")
    )
    assert [line.split()[0] for line in with_it ^ without] == ["raftstore.disk-hang-timeout"]


def test_a_server_that_ends_itself_stays_down_while_it_is_held(monkeypatch):
    cluster = scenario(**DOCKER).cluster
    started = []

    async def nothing(*_):
        pass

    async def start_again():
        started.append("kv1")

    monkeypatch.setattr(cluster.servers, "_note_service", nothing)
    monkeypatch.setattr(cluster.servers.exits, "look", nothing)
    monkeypatch.setattr(cluster.servers.exits, "given_up", lambda: {"kv1"})
    monkeypatch.setattr(cluster.servers["kv1"], "start_again", start_again)
    for on in (True, False):
        asyncio.run(cluster.faults.hold_down("kv1", on=on))
        asyncio.run(cluster.servers.watch())
        assert bool(started) != on


def injected(kind):
    return InjectedFault(kind, 10 * SECOND, 100 * SECOND, True, True, ["kv1"], {}, {}, True)


@pytest.mark.parametrize(
    ("kind", "node", "cause", "is_excused"),
    [
        ("outage-disk-stall", "kv1", "other", True),
        ("outage-disk-stall", "kv1", "crash", False),
        ("outage-disk-stall", "kv2", "other", False),
        ("outage-partition", "kv1", "other", False),
        ("disk-stall", "kv1", "other", False),
    ],
)
def test_an_outage_of_its_disk_excuses_a_silent_exit(kind, node, cause, is_excused):
    ended = ServerExit(50 * SECOND, node, 1, cause, [])
    assert server_exits.is_excused(ended, [injected(kind)]) == is_excused


@pytest.mark.parametrize(("kind", "valid"), [("outage-disk-slow", True), ("disk-slow", "unknown")])
def test_no_operation_must_succeed_during_an_outage(kind, valid):
    shown = Shown(main=60, operations=60, span=[0, 107 * SECOND], overlapped=True)
    assert Coverage(50).judge(shown, [injected(kind)]).valid == valid


@pytest.mark.parametrize(("main", "valid"), [(100, True), (99, "unknown")])
def test_no_operation_must_succeed_during_a_disaster_and_its_time_counts_once(main, valid):
    spans = {"site-link": (10, 50), "disaster": (20, 60)}
    faults = [replace(injected(kind), start_ns=a * SECOND, end_ns=b * SECOND) for kind, (a, b) in spans.items()]
    shown = Shown(main=main, operations=main, span=[0, 100 * SECOND], overlapped=True)
    assert Coverage(50).judge(shown, faults).valid == valid
