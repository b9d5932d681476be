"""The course of a drill on the simulated cluster, whose PD is scripted where the simulation has no slow stores."""

import asyncio
import itertools
import signal
from collections import Counter
from types import SimpleNamespace
from typing import NamedTuple

import msgspec
import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.drill import SeenRegion
from quorumquake.cluster.api.errors import Unavailable, WriteConflict
from quorumquake.cluster.sim import cluster as simulation
from quorumquake.cluster.sim.client import SimStore
from quorumquake.cluster.sim.drill import SimLookout
from quorumquake.cluster.sim.faults import SimFaults
from quorumquake.harness.config.cluster_choice import ClusterChoice
from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill import recovery, rows
from quorumquake.harness.drill.service import Payment, ServiceLevel
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.entries import DRILL, Baseline, Ended, Event, Regions, Skipped, Started
from quorumquake.harness.records.drill.table import DRILL_CHECKER
from quorumquake.harness.run.live import record_run, simulate_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge

FIRST_FAULT_S = 20  # after the warm-up and the shortest baseline


class Drilled(NamedTuple):
    entries: list
    faults: list

    def of(self, kind):
        return [entry for entry in self.entries if isinstance(entry, kind)]


def plan_of(names, seconds=2, regions=3, **options):
    options = {"nodes": 3, "payments": 2, "seed": 1, **options}
    return plan_run(
        make_spec("payments", {"accounts": 24, "regions": regions}, drill=names, failure_time=seconds, **options)
    )


def drilled(plan):
    history = simulate_run(plan)
    return Drilled(list(DRILL.read(None, history.attachments)), faults_of(history))


@pytest.fixture
def script(monkeypatch):
    """Replace the lookout, and shorten the wait."""
    monkeypatch.setattr(recovery, "LIMIT_NS", 25 * SECOND)
    return lambda kind: monkeypatch.setattr(simulation, "SimLookout", kind)


def now_s():
    return asyncio.get_running_loop().time()


def check_rows(run):
    """Assert that each failure came alone, hit a leader, and was followed until its replicas had caught up."""
    previous = run.of(Baseline)[0].end
    for started, fault, ended in zip(run.of(Started), run.faults, run.of(Ended), strict=True):
        assert fault.verified
        assert previous <= started.time <= fault.start_ns < fault.removal_ns
        assert fault.start_ns < ended.whole[0] <= ended.whole[1] < ended.time
        assert not ended.why_unsettled
        led = Counter([snapshot for snapshot in run.of(Regions) if snapshot.time <= started.time][-1].leaders.values())
        if started.failure.startswith("pd"):
            [elected] = [event for event in run.of(Event) if started.time < event.time < ended.time]
            assert elected.node not in fault.targets
        elif started.failure != "zone-lost":
            assert led[fault.targets[0]] == max(led.values())
        previous = ended.time


@pytest.mark.long
def test_the_failures_come_in_the_order_of_the_table_and_hit_the_leaders():
    run = drilled(plan_of("pd-dies,disk-hangs,store-dies", seconds=10, regions=5, nodes=4))
    assert [entry.failure for entry in run.of(Started)] == ["store-dies", "pd-dies"]
    assert [(entry.failure, entry.is_spoilt) for entry in run.of(Skipped)] == [("disk-hangs", False)]
    assert all(10 * SECOND <= fault.removal_ns - fault.start_ns < 11 * SECOND for fault in run.faults)
    assert max(snapshot.time - snapshot.since for snapshot in run.of(Regions)) < SECOND
    check_rows(run)


@pytest.mark.long
def test_all_rows_that_the_simulation_allows_run():
    run = drilled(plan_of("all", seconds=4, zones="a,b,c", round_trips="2ms"))
    kinds = ["kill", "pause", "partition", "delay", "disk-latency", "kill", "partition", "zone-loss"]
    assert [fault.kind for fault in run.faults] == kinds
    assert not any(entry.is_spoilt for entry in run.of(Skipped))
    assert all(entry.whole and not entry.why_unsettled for entry in run.of(Ended))


class Evicts(SimLookout):
    """PD evicts kv1 during the first failure. Its score falls below 80 at 40 s."""

    is_evicted = True

    async def stores(self):
        found = await super().stores()
        if now_s() < FIRST_FAULT_S + 1:
            return found
        return found._replace(slow_scores={"kv1": self.score()}, evicted=("kv1",) if self.is_evicted else ())

    def score(self):
        return 100 if now_s() < 40 else 79

    async def readmit(self):
        self.is_evicted = self.score() == 100  # PD would evict it again
        assert not self.is_evicted


def test_an_evicted_store_is_readmitted_once_it_is_whole_and_no_longer_slow(script):
    script(Evicts)
    run = drilled(plan_of("store-freezes,pd-cut-off"))
    ended = run.of(Ended)[0]
    evicted, readmitted = (event for event in run.of(Event) if event.node == "kv1")
    assert (evicted.kind, readmitted.kind) == ("evicted", "readmitted")
    assert ended.whole[1] < 40 * SECOND < readmitted.time < ended.time
    assert (ended.readmitted, ended.why_unsettled, run.of(Skipped)) == (["kv1"], "", [])


def test_the_users_pd_is_not_changed_and_its_eviction_spoils_later_rows(script, monkeypatch):
    script(Evicts)
    plan = plan_of("store-freezes,disk-full,pd-dies")
    not_ours = ClusterChoice("sim", simulated=True, owned=False)
    monkeypatch.setattr(RunOptions, "cluster_choice", not_ours)
    run = drilled(plan)
    assert [event.kind for event in run.of(Event)] == ["evicted"]
    assert "kv1 evicted" in run.of(Ended)[0].why_unsettled
    assert [(entry.failure, entry.is_spoilt) for entry in run.of(Skipped)] == [("disk-full", False), ("pd-dies", True)]
    assert len(run.faults) == 1


def test_no_idle_store_stands_in_for_a_leader_that_the_hosts_file_protects(script, monkeypatch):
    class OneLeader(SimLookout):
        async def regions(self):
            return [region._replace(leader="kv2") for region in await super().regions()]

    script(OneLeader)
    hosts = SimpleNamespace(hosts_file=None, require_calm=lambda _: asyncio.sleep(0))
    monkeypatch.setattr(rows, "facilities_of", lambda _: SimpleNamespace(hosts=hosts, sites=None))
    monkeypatch.setattr(rows, "forbidden_nodes", lambda *_: ["kv2"])
    monkeypatch.setattr(rows, "why_not_on", lambda _kind, node, _file: f"{node} is protected")
    run = drilled(plan_of("store-dies"))
    assert ([entry.why for entry in run.of(Skipped)], run.faults) == (["kv2 is protected"], [])


def test_a_failure_that_pd_detects_by_the_score_waits_for_a_fresh_one(script):
    class StillSlow(SimLookout):
        async def stores(self):
            found = await super().stores()
            return found._replace(slow_scores=dict.fromkeys(found.states, 30 if now_s() < 28 else 1))

    script(StillSlow)
    [started] = drilled(plan_of("slow-syncs")).of(Started)
    assert started.time >= 28 * SECOND
    assert not started.slow_score


def test_no_failure_begins_while_a_store_is_about_to_get_leaders(script):
    class Busy(SimLookout):
        async def stores(self):
            return (await super().stores())._replace(busy=("kv2",) if now_s() < 24 else ())

    script(Busy)
    assert drilled(plan_of("slow-network")).of(Started)[0].time >= 28 * SECOND


def test_a_pd_that_hangs_delays_no_repair(script):
    class Hangs(SimLookout):
        async def stores(self):
            if now_s() > FIRST_FAULT_S:
                await asyncio.sleep(3)
                return None
            return await super().stores()

    script(Hangs)
    run = drilled(plan_of("store-freezes,pd-dies"))
    assert run.faults[0].end_ns - run.faults[0].start_ns < 3 * SECOND
    assert "PD" in run.of(Ended)[0].why_unsettled
    assert run.of(Skipped)[0].is_spoilt


@pytest.mark.parametrize("behind", [{"last": 0}, {"applied": -9}, {"term": 0}])
def test_a_replica_is_whole_only_when_it_has_the_leaders_log(script, behind):
    class Lags(SimLookout):
        async def replica(self, group, node):
            state = await super().replica(group, node)
            is_late = FIRST_FAULT_S < now_s() < 30 and not isinstance(state, str) and state.role != "leader"
            return msgspec.structs.replace(state, **behind) if is_late else state

    script(Lags)
    least, most = drilled(plan_of("slow-network")).of(Ended)[0].whole
    assert 29 * SECOND < least < 30 * SECOND <= most < 31 * SECOND


def test_without_status_ports_whole_is_unknown_and_the_drill_goes_on(script):
    class Blind(SimLookout):
        async def replica(self, group, node):
            return "the status port cannot be reached"

    script(Blind)
    [ended] = drilled(plan_of("slow-network")).of(Ended)
    assert (ended.whole, ended.why_unsettled) == (None, "")
    assert "status port" in ended.why_not_whole


def test_an_unverified_fault_ends_at_once(monkeypatch):
    async def fails(self, node):
        return Evidence(verified=False)

    monkeypatch.setattr(SimFaults, "pause", fails)
    [fault] = drilled(plan_of("store-freezes", seconds=9)).faults
    assert (fault.verified, fault.healed) == (False, True)
    assert fault.end_ns - fault.start_ns < SECOND


def test_ctrl_c_undoes_the_fault(tmp_path, monkeypatch):
    class Interrupts(Watcher):
        def observe(self, op):
            if op.f == "start-kill" and "evidence" in op.value:
                signal.raise_signal(signal.SIGINT)

    async def start(self, node, start=SimFaults.start):
        started.append(node)
        return await start(self, node)

    started = []
    monkeypatch.setattr(SimFaults, "start", start)
    folder = RunFolder.create(tmp_path, "payments", "seed1")
    live = record_run(plan_of("store-dies,pd-dies", seconds=9), folder, Interrupts())
    run = Drilled(list(DRILL.read(folder)), [])
    assert (live.interrupted, live.failure, len(started)) == (True, None, 1)
    assert (len(run.of(Started)), run.of(Ended)) == (1, [])


@pytest.mark.parametrize(
    ("succeeds", "late_s", "lack"),
    [
        (lambda _number, _account: True, 0, ""),
        (lambda _number, account: account != 7, 0, "region 107"),
        (lambda number, _account: number % 100 < 70, 0, "succeed than"),  # too little to see in one region
        (lambda _number, _account: True, 20, "region 100"),  # they only work off a backlog
    ],
)
def test_the_baseline_is_back_only_if_every_region_serves(succeeds, late_s, lack):
    regions = [SeenRegion(100 + account, range(account, account + 1), "kv1", ()) for account in range(20)]
    service = ServiceLevel()
    service.set_baseline([number % 20 for number in range(500)], 10 * SECOND)
    for number in range(1000):
        time = number * SECOND // 50
        is_ok = number < 500 or succeeds(number, number % 20)
        service.note(Payment(time, time - late_s * SECOND, [number % 20], is_ok))
    why_not = service.why_not_back(regions, 10 * SECOND, 20 * SECOND)
    assert lack in why_not
    assert bool(why_not) == bool(lack)


def verdict_of(plan):
    """Return the verdict of the drill's checker, and the faults."""
    history = simulate_run(plan)
    [verdict] = [verdict for verdict in judge(history, plan.spec).verdicts if verdict.checker == DRILL_CHECKER]
    return verdict, faults_of(history)


@pytest.mark.long
def test_a_dead_baseline_stops_the_drill_and_names_a_lower_rate(monkeypatch):
    async def begin(self, *arguments, begin=SimStore.begin, **options):
        if 5 < now_s() < 25 and next(calls) % 10:
            await asyncio.sleep(4)  # longer than the deadline of a payment
        return await begin(self, *arguments, **options)

    calls = itertools.count()
    monkeypatch.setattr(SimStore, "begin", begin)
    verdict, faults = verdict_of(plan_of("store-dies", payments=8))
    assert (verdict.valid, faults) == ("unknown", [])
    assert "--payments 2" in verdict.note


def failing(monkeypatch, error, fails):
    """Let a transaction fail at its start, after the warm-up of the first clients, if ``fails`` returns true."""

    async def begin(self, *arguments, begin=SimStore.begin, **options):
        if now_s() > 5 and fails():
            raise error("planted")
        return await begin(self, *arguments, **options)

    monkeypatch.setattr(SimStore, "begin", begin)


@pytest.mark.long
@pytest.mark.parametrize(("error", "valid"), [(Unavailable, "unknown"), (WriteConflict, True)])
def test_a_tenth_of_failures_spoils_the_baseline_of_a_named_rate_unless_they_are_conflicts(monkeypatch, error, valid):
    calls = itertools.count()
    failing(monkeypatch, error, lambda: now_s() < FIRST_FAULT_S + 1 and next(calls) % 10 == 0)
    verdict, faults = verdict_of(plan_of("slow-network", payments=6))
    table = verdict.details["table"]
    assert (verdict.valid, bool(faults), table["payments"]) == (valid, valid is True, 6)
    assert table["baseline"]["failed"] >= 3


@pytest.mark.long
@pytest.mark.parametrize(("capacity", "rate", "valid"), [(100, 20, True), (12, 5, True), (0, 1, "unknown")])
def test_an_unnamed_rate_is_lowered_until_the_baseline_is_clean(monkeypatch, capacity, rate, valid):
    begun = Counter()
    failing(monkeypatch, Unavailable, lambda: begun.update([int(now_s())]) or begun[int(now_s())] > capacity)
    spec = make_spec("payments", {"accounts": 240, "regions": 3}, drill="slow-network", failure_time=2, nodes=3, seed=1)
    assert "--payments" not in spec.command_line()
    verdict, _ = verdict_of(plan_run(spec))
    table = verdict.details["table"]
    assert (verdict.valid, table["payments"], bool(verdict.assumed)) == (valid, rate, rate < 20)
    assert abs(table["baseline"]["due"] - 10 * rate) <= 1
    assert (table["baseline"]["failed"] == 0) == (valid is True)


@pytest.mark.long
def test_a_cluster_that_pd_finds_unwell_under_the_first_rate_gets_a_lower_one(monkeypatch):
    class Overloaded(SimLookout):
        async def stores(self):
            is_slow = begun[int(now_s()) - 1] > 12
            return (await super().stores())._replace(slow_scores={"kv1": 100 if is_slow else 1})

    begun = Counter()
    failing(monkeypatch, Unavailable, lambda: begun.update([int(now_s())]) or begun[int(now_s())] > 8)
    monkeypatch.setattr(simulation, "SimLookout", Overloaded)
    spec = make_spec("payments", {"accounts": 240, "regions": 3}, drill="slow-network", failure_time=2, nodes=3, seed=1)
    verdict, [fault] = verdict_of(plan_run(spec))
    assert (verdict.valid, verdict.details["table"]["payments"]) == (True, 5)
    assert fault.start_ns < 60 * SECOND


def test_a_slow_baseline_stops_nothing():
    verdict, faults = verdict_of(plan_of("slow-network", latency=80))
    assert (verdict.valid, len(faults)) == (True, 1)
    assert verdict.details["table"]["baseline"]["p50"] > 0.3


def test_a_named_failure_that_cannot_run_makes_the_run_unknown():
    verdict, _ = verdict_of(plan_of("slow-network,disk-hangs"))
    assert verdict.valid == "unknown"
    assert "disk-hangs" in verdict.note
