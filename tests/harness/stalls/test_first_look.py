"""The look before the first write of ``settle``, on the simulated cluster. A write cures each planted bug."""

import asyncio
import itertools
import re

import pytest
from msgspec.structs import replace

from quorumquake.checkers.invariants import MEASURED
from quorumquake.checkers.stalls.checker import UNJUDGED
from quorumquake.cluster.api.stalls import Answer, MetLock, SafeTs
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sim.stalls import SimProbes
from quorumquake.cluster.tikv.settings.timers import timers_of
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.harness.records.stalls.probes import PROBES, FirstLook
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.harness.stalls import feature
from quorumquake.harness.stalls.feature import Stalls
from tests.support.properties import SEEDS

QUICK = Timers(1_000, 1_000, 1_000, 1_000, 3_000, region_heartbeat_ms=2_000, stale_check_ms=0)


class Bench:
    """Runs a bank whose only probes are those of ``settle``."""

    def __init__(self, monkeypatch):
        self._patch = monkeypatch.setattr
        self._is_cured = False
        self.write_cures = True
        write = SimProbes.write

        async def cure(*arguments):
            self._is_cured = self.write_cures
            return await write(*arguments)

        self._patch(SimProbes, "write", cure)
        self._patch(Stalls, "_looks_first", True)
        self._patch(Stalls, "_watch", lambda *_: asyncio.sleep(0))
        self._patch(Watcher, "say", lambda _, sentence: self._hear(sentence))
        self.waits = []  # when each was announced, and its longest length, in seconds

    def _hear(self, sentence):
        if "suspected stall" in sentence:
            self.waits.append((asyncio.get_running_loop().time(), int(re.search(r"\d+", sentence)[0])))

    def plant(self, method, wrong, applies=lambda route, store, *_: (route.id, store) == (1, "kv3")):
        right = getattr(SimProbes, method)

        async def planted(probes, *arguments):
            answer = await right(probes, *arguments)
            return wrong(answer) if not self._is_cured and applies(*arguments) else answer

        self._patch(SimProbes, method, planted)

    def progress(self, timers=QUICK, accounts=2, **options):
        if timers:
            self._patch(SimCluster, "_timers", lambda _: timers)
        usual = {"probes": True, "nemesis": "none", "rate": 0.3, "time_limit": "1s", "nodes": 3, "seed": 1}
        results, history = simulate_and_judge(make_spec("bank", {"accounts": accounts}, **usual | options))
        for entry in PROBES.read(None, history.attachments):
            if isinstance(entry, FirstLook):
                self.look, self.look_s = entry, (entry.end - entry.start) / SECOND
        return next((verdict for verdict in results.verdicts if verdict.checker == "progress"), None)


@pytest.fixture
def bench(monkeypatch):
    return Bench(monkeypatch)


def always(*_):
    return True


def with_other_leader(routes):
    return [replace(route, leader="kv9") if route.id == 1 else route for route in routes]


def with_old_epoch(routes):
    return [replace(route, epoch=(0, 0)) if route.id == 1 else route for route in routes]


BUGS = {
    "safe timestamp stands still": ("stalled-safe-ts", "safe_ts", lambda _: SafeTs(5)),
    "no read": ("stalled-read", "read", lambda _: Answer("timeout")),
    "log behind": ("stalled-agreement", "replica", lambda state: replace(state, role="follower", applied=0)),
    "old epoch": ("stalled-agreement", "replica", lambda state: replace(state, epoch=(0, 0))),
    "old term": ("stalled-agreement", "replica", lambda state: replace(state, term=0)),
    "no leader": ("stalled-agreement", "replica", lambda state: replace(state, role="follower"), always),
    "PD has another leader": ("stalled-agreement", "routes", with_other_leader, always),
    "PD has an old epoch": ("stalled-agreement", "routes", with_old_epoch, always),
    "member of PD behind": ("stalled-agreement", "member_state", lambda state: replace(state, applied=0), "pd2".__eq__),
}


def test_each_replica_of_a_sound_cluster_passes_briefly_and_without_a_notice(bench):
    progress = bench.progress()
    replicas = 3 * progress.details["regions"]
    assert progress.valid is True
    assert progress.details[MEASURED].endswith(f"{replicas} x replica, {replicas} x read, {replicas} x safe timestamp")
    assert (bench.look_s <= 4, bench.waits) == (True, [])


@pytest.mark.parametrize("bug", BUGS)
def test_a_stall_that_a_write_cures_is_found_after_a_wait_that_the_run_announces(bench, bug):
    name, *planted = BUGS[bug]
    bench.plant(*planted)
    progress = bench.progress()
    assert (progress.valid, set(progress.counts), progress.details[UNJUDGED]) == (False, {name}, "")
    said_at, most_s = bench.waits[0]
    assert said_at < bench.look.end / SECOND <= said_at + most_s


@pytest.mark.parametrize(
    "planted",
    [BUGS["log behind"][1:], BUGS["safe timestamp stands still"][1:], ("replica", lambda _: Answer("timeout"))],
)
def test_the_wait_ends_as_soon_as_a_failed_probe_passes(bench, planted):
    began = []

    def is_early(route, store, *_):
        began.append(asyncio.get_running_loop().time())
        return (route.id, store) == (1, "kv3") and began[-1] < began[0] + 10

    bench.plant(*planted, is_early)
    progress = bench.progress()
    assert (progress.valid, progress.details[UNJUDGED]) == (True, "")
    assert 10 <= bench.look_s <= 14


@pytest.mark.parametrize(
    ("planted", "valid"),
    [
        (("replica", lambda _: Answer("timeout")), "unknown"),
        (("safe_ts", lambda _: Answer("unreachable")), "unknown"),
        (("member_state", lambda _: "no answer", "pd2".__eq__), "unknown"),
        (("replica", lambda _: Answer("unsupported")), True),
        (("safe_ts", lambda _: Answer("unsupported")), True),
    ],
)
def test_a_probe_that_fails_itself_is_unknown_unless_the_cluster_cannot_offer_it(bench, planted, valid):
    bench.plant(*planted)
    assert bench.progress().valid == valid
    assert (bench.look_s <= 4) == (valid is True)


def test_a_replica_that_creeps_for_ever_is_unknown(bench):
    applied = itertools.count(-1000)
    bench.plant("replica", lambda state: replace(state, role="follower", applied=next(applied)))
    assert bench.progress().valid == "unknown"


@pytest.mark.parametrize("hibernates", [True, False])
def test_a_hibernating_region_has_until_its_checks_for_a_stale_state(bench, hibernates):
    bench.plant(*BUGS["PD has another leader"][1:])
    bench.plant("replica", lambda state: replace(state, hibernates=hibernates), always)
    timers = replace(QUICK, stale_check_ms=10_000)
    assert bench.progress(timers).valid is False
    assert (bench.look_s > (timers.route_ms + timers.sleep_ms) / 1000) == hibernates


@pytest.mark.parametrize(("has_ended", "valid"), [(False, "unknown"), (True, None)])
def test_default_probes_that_fail_are_unknown_unless_a_server_has_ended(bench, monkeypatch, has_ended, valid):
    def fail(_):
        raise EnvironmentFailure("the program of the probes has ended")

    monkeypatch.setattr(feature, "needs_settling", lambda _: False)
    monkeypatch.setattr(feature, "_down_for_good", lambda _: ["kv1"] * has_ended)
    bench.plant("routes", fail, always)
    progress = bench.progress()
    assert (progress and progress.valid) == valid


@pytest.mark.parametrize(("lock_ts", "valid"), [(6, True), (7, False)])
def test_a_safe_timestamp_must_reach_the_oldest_lock(bench, lock_ts, valid):
    bench.plant("safe_ts", lambda _: SafeTs(5), always)
    bench.plant("oldest_lock", lambda _: Answer("locked", "", lock=MetLock(lock_ts, b"")), always)
    progress = bench.progress()
    assert progress.valid is valid
    assert "not judged" not in progress.details[MEASURED]


@pytest.mark.parametrize(
    ("silent_ms", "lock", "reason"), [(10**9, None, "sent the follower none"), (0, MetLock(9, b""), "a lock keeps")]
)
def test_only_a_follower_is_excused_if_its_leader_sends_nothing_new(bench, silent_ms, lock, reason):
    bench.plant("oldest_lock", lambda _: Answer("served", lock=lock), always)
    leaders = set()
    bench.plant("routes", lambda routes: leaders.update((route.id, route.leader) for route in routes) or routes, always)
    silent = SafeTs(0, silent_ms)
    bench.plant("safe_ts", lambda _: silent, lambda route, store: route.id != 1 and (route.id, store) not in leaders)
    bench.plant("safe_ts", lambda _: silent, lambda route, _: route.id == 1)
    progress = bench.progress()
    assert [anomaly.about.regions for anomaly in progress.anomalies] == [(1,)]
    assert reason in progress.details[MEASURED]


@pytest.mark.parametrize("change", [{"resolved_ms": 0}, {"limits_resolver": True}])
def test_settings_can_withdraw_the_promise_of_safe_timestamps(bench, change):
    bench.plant("safe_ts", lambda _: SafeTs(5))
    assert bench.progress(replace(QUICK, **change)).valid is True


def test_a_witness_needs_neither_reads_nor_a_safe_timestamp(bench):
    bench.plant("routes", lambda routes: [replace(route, witnesses=("kv3",)) for route in routes], always)
    bench.plant("safe_ts", lambda _: SafeTs(0))
    bench.plant("read", lambda _: Answer("refused", "IsWitness"))
    assert bench.progress().valid is True


def test_a_region_whose_replicas_disagree_gets_no_request_that_could_wake_it(bench):
    woken = []
    bench.plant(*BUGS["old term"][1:])
    for method in ("read", "oldest_lock"):
        bench.plant(method, lambda answer: woken.append(answer) or answer, lambda route, *_: route.id == 1)
    assert (bench.progress().valid, woken) == (False, [])


def test_a_stall_that_no_write_cures_keeps_its_name(bench):
    bench.write_cures = False
    bench.plant("replica", lambda state: replace(state, role="follower", applied=0))
    assert set(bench.progress().counts) == {"stalled-replica"}


def test_the_deadlines_follow_the_settings():
    usual = timers_of({}, {})
    raftstore = {"hibernate-regions": False, "pd-heartbeat-tick-interval": "5m"}
    other = timers_of({"raftstore": raftstore, "resolved-ts": {"advance-ts-interval": "10m", "memory-quota": 9}}, {})
    assert usual.sleep_ms > 3 * 300_000 > other.sleep_ms == 0
    assert other.route_ms > other.bound_ms + 300_000
    assert other.safe_ts_ms > 2 * 2 * 600_000
    assert other.limits_resolver


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 1 + 2 * SEEDS))
def test_a_sound_cluster_passes_after_faults(bench, seed):
    progress = bench.progress(None, 8, nodes=5, nemesis="all", deep=True, rate=2, time_limit="60s", seed=seed)
    assert progress.valid is True
    assert "x safe timestamp" in progress.details[MEASURED]
