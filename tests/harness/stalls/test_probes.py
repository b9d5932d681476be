"""The probes: their routing, and whole runs on the simulated cluster."""

import asyncio

import msgspec
import pytest

from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.cluster.api.stalls import Answer, Route
from quorumquake.cluster.sim.client import SimStore
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sim.pd import PdMember
from quorumquake.cluster.sim.stalls import SimProbes
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.op import SETTLE
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.records.stalls.probes import PROBES, ReplicaState, Sweep
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.harness.stalls.feature import Stalls
from quorumquake.harness.stalls.routing import Router
from tests.harness.stalls.test_first_look import QUICK
from tests.support.properties import SEEDS

ROUTE = Route(1, b"", b"", (1, 1), "kv2", {"kv1": 1, "kv2": 2, "kv3": 3}, (("kv1", "kv2", "kv3"),))


def stores_asked(of_leader, *, pauses=(0,), silent=(), tries_all=False):
    """Probe a region after each pause. PD takes kv2 for its leader, and kv3 would serve."""
    answers = {"kv1": Answer("not-leader"), "kv2": of_leader, "kv3": Answer("served")}
    router = Router()
    router.silent = silent
    asked = []

    async def ask(store):
        asked.append(store)
        return answers[store]

    async def main():
        for pause in pauses:
            await asyncio.sleep(pause)
            await router.send(ROUTE, ask, tries_all=tries_all)

    VirtualLoop().run_until_complete(main())
    return " ".join(asked)


@pytest.mark.parametrize("outcome", ["timeout", "refused"])
def test_a_probe_wakes_no_follower_before_client_go_would(outcome):
    assert stores_asked(Answer(outcome), pauses=(0, 49)) == "kv2 kv2"
    assert stores_asked(Answer(outcome), pauses=(0, 51)) == "kv2 kv2 kv1 kv3"
    assert stores_asked(Answer(outcome), tries_all=True) == "kv2 kv1 kv3"


def test_a_probe_leaves_a_leader_that_is_gone_and_remembers_the_new_one():
    assert stores_asked(Answer("not-leader", leader="kv3"), pauses=(0, 1)) == "kv2 kv3 kv3"
    assert stores_asked(Answer("unreachable")) == "kv2 kv1 kv3"
    assert stores_asked(Answer("timeout"), silent=("kv2",)) == "kv1 kv3"


def probed(accounts=2, timers=QUICK, **options):
    """Return the verdicts, the result of ``settle`` and the sweeps of a bank. With ``QUICK``, the bound is 11 s."""
    usual = {"probes": True, "deep": True, "nemesis": "none", "rate": 3, "time_limit": "1s", "nodes": 3, "seed": 1}
    with pytest.MonkeyPatch.context() as patch:
        if timers:
            patch.setattr(SimCluster, "_timers", lambda _: timers)
        results, history = simulate_and_judge(make_spec("bank", {"accounts": accounts}, **usual | options))
    entries = list(PROBES.read(None, history.attachments))
    settles = [op for op in history.nemesis_ops() if op.f == SETTLE]
    verdicts = {verdict.checker: verdict for verdict in results.verdicts}
    return verdicts, settles, [entry for entry in entries if isinstance(entry, Sweep)]


def test_each_voter_leads_and_locks_each_key_but_only_after_the_final_reads():
    verdicts, (began, ended), sweeps = probed(8, nodes=5, time_limit="3s")
    assert verdicts["progress"].valid is verdicts["settling"].valid is True
    assert ended.value["led"] == ended.value["replicas"] == 3 * ended.value["compared"] == 3 * ended.value["regions"]
    locked = [
        (sweep.start, attempt.name, attempt.node)
        for sweep in sweeps
        for attempt in sweep.attempts
        if attempt.kind == "key"
    ]
    assert min(locked)[0] >= began.time
    assert len({probe[1:] for probe in locked}) >= 3 * 8


@pytest.mark.parametrize("is_accepted", [False, True])
def test_a_transfer_that_never_happens_is_no_stall(monkeypatch, is_accepted):
    monkeypatch.setattr(SimProbes, "transfer_leader", lambda *_: asyncio.sleep(0, is_accepted))
    verdicts, (_, ended), _ = probed()
    assert verdicts["progress"].valid is verdicts["settling"].valid is True
    assert ended.value["led"] == ended.value["regions"]


@pytest.mark.parametrize(
    ("change", "named", "valid"),
    [
        ({"applied": 5}, "index 5", False),
        ({"peer": 77, "applied": 999}, "77", False),
        ({"merges_into": 9, "applied": 999}, "region 9", False),
        (Answer("not-leader", "no such replica"), "no such replica", False),
        (Answer("unreachable", "no status page"), "no status page", True),
    ],
)
def test_a_replica_that_does_not_follow_is_named(monkeypatch, change, named, valid):
    right = SimProbes.replica

    async def replica(probes, route, store):
        state = await right(probes, route, store)
        if (route.id, store) != (1, "kv3") or not isinstance(state, ReplicaState):
            return state
        return change if isinstance(change, Answer) else msgspec.structs.replace(state, **change)

    monkeypatch.setattr(SimProbes, "replica", replica)
    verdicts, _, _ = probed()
    assert (verdicts["progress"].valid, verdicts["settling"].valid) == (valid, "unknown")
    assert named in verdicts["settling"].note


def test_a_follower_that_applies_everything_but_serves_no_read_has_stalled(monkeypatch):
    right = SimProbes.read

    async def read(probes, route, store, *rest):
        return Answer("timeout") if (route.id, store) == (1, "kv3") else await right(probes, route, store, *rest)

    monkeypatch.setattr(SimProbes, "read", read)
    (anomaly,) = probed()[0]["progress"].anomalies
    assert anomaly.name == "stalled-replica"
    assert "region 1 on kv3" in anomaly.explanation


def test_a_gap_between_the_regions_is_an_obstacle(monkeypatch):
    right = SimProbes.routes

    async def routes(*arguments):
        return (await right(*arguments))[1:]

    monkeypatch.setattr(SimProbes, "routes", routes)
    assert "cover" in probed()[0]["settling"].note


def test_servers_that_miss_every_deadline_have_not_stalled(monkeypatch):
    right = SimProbes.write

    async def write(*arguments):
        await asyncio.sleep(4)
        return await right(*arguments)

    monkeypatch.setattr(SimProbes, "write", write)
    verdicts, _, _ = probed(time_limit="20s", rate=1)
    assert verdicts["progress"].details["longest_outage_ns"] > verdicts["progress"].details["bound_ms"] * 1e6
    assert not verdicts["progress"].counts


@pytest.mark.parametrize(("clock_goes_on", "counts"), [(True, {"stalled-timestamps": 1}), (False, {})])
def test_a_time_that_stands_still_is_a_stall_only_behind_the_clock_of_pd(monkeypatch, clock_goes_on, counts):
    start_ms = 1_800_000_000_000

    async def wall_ms(*_):
        return start_ms + clock_goes_on * int(asyncio.get_running_loop().time() * 1000)

    monkeypatch.setattr(PdMember, "wall", lambda _: start_ms * 10**6)
    monkeypatch.setattr(SimProbes, "wall_ms", wall_ms)
    assert probed(time_limit="7s", rate=1, deep=False)[0]["progress"].counts == counts


def test_probes_that_fail_leave_the_other_verdicts_alone(monkeypatch):
    def fail(*_):
        raise EnvironmentFailure("their process has ended")

    monkeypatch.setattr(SimProbes, "members", fail)
    verdicts, _, _ = probed()
    assert (verdicts["progress"].valid, verdicts["balance"].valid) == ("unknown", True)
    assert "has ended" in verdicts["progress"].note


def test_on_a_cluster_of_the_user_probes_write_only_below_the_prefix(monkeypatch):
    right = SimProbes.write
    keys = []
    monkeypatch.setattr(Stalls, "_creates_cluster", False)
    monkeypatch.setattr(SimProbes, "write", lambda *arguments: keys.append(arguments[3]) or right(*arguments))
    verdicts, settles, _ = probed(time_limit="3s")
    assert (verdicts["progress"].valid, settles) == (True, [])
    assert {key[:12] for key in keys} == {b"qq/bank/sim/"}


@pytest.mark.long
def test_a_library_that_stops_working_is_blamed_and_not_the_cluster(monkeypatch):
    right = SimStore.begin

    async def begin(*arguments, **options):
        if 3 < asyncio.get_running_loop().time() < 42:
            raise UnavailableBeforeCommit("it has lost its connection")
        return await right(*arguments, **options)

    monkeypatch.setattr(SimStore, "begin", begin)
    progress = probed(time_limit="45s")[0]["progress"]
    assert (progress.valid, set(progress.counts)) == ("unknown", {"stalled-library"})


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 1 + SEEDS))
@pytest.mark.parametrize(("nemesis", "limit"), [("all", "30s"), ("outage,kill,schedule", "140s")])
def test_a_sound_cluster_never_stalls(seed, nemesis, limit):
    verdicts, _, _ = probed(8, None, nodes=5, seed=seed, nemesis=nemesis, time_limit=limit, change_feed=True)
    assert verdicts["progress"].valid is verdicts["settling"].valid is True
    assert not [verdict for verdict in verdicts.values() if verdict.valid is False]


@pytest.mark.parametrize(("pd_confirms", "valid"), [(True, False), (False, "unknown")])
def test_a_region_without_any_replica_has_stalled_only_if_pd_still_lists_it(monkeypatch, pd_confirms, valid):
    right_routes, has_failed = SimProbes.routes, []

    async def gone(*_):
        has_failed.append(True)
        return Answer("not-leader", "no such replica")

    async def routes(*arguments):
        return "no answer" if has_failed and not pd_confirms else await right_routes(*arguments)

    for name, method in {"write": gone, "replica": gone, "routes": routes}.items():
        monkeypatch.setattr(SimProbes, name, method)
    assert probed()[0]["progress"].valid == valid
