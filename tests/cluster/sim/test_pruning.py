"""Pruning frees old versions and closed clients. No read gets another answer for it."""

import gc
import hashlib
import weakref
from collections import Counter
from types import SimpleNamespace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.api import Degradation
from quorumquake.cluster.api.errors import Aborted, TooOld
from quorumquake.cluster.sim.cluster import Pruner
from quorumquake.cluster.sim.commit import Committer
from quorumquake.cluster.sim.mvcc import DEFAULT, WRITE, Mvcc, WriteRecord
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.features import pruning
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import features_of
from tests.cluster.sim.clients import later, write

SERVERS = [f"kv{number}" for number in range(1, 6)]


@given(
    st.lists(st.sampled_from(("put", "put", "delete", "lock", "rollback")), max_size=10),
    st.integers(0, 10),
    st.integers(0, 22),
    st.sets(st.integers(1, 20), max_size=3),
)
def test_snapshots_and_undecided_transactions_stay_the_same_also_after_a_kill(kinds, flushed, ts, undecided):
    whole, pruned = Mvcc(), Mvcc()
    for mvcc in (whole, pruned):
        for number, kind in enumerate(kinds, start=1):
            start_ts = 2 * number if kind == "rollback" else 2 * number - 1
            mvcc.apply(((DEFAULT, (b"k", start_ts), b"%d" % number),) if kind == "put" else ())
            mvcc.apply(((WRITE, b"k", WriteRecord(2 * number, kind, start_ts)),))
            if number <= flushed:
                mvcc.flush()
    pruned.prune(ts, undecided)
    for _ in range(2):
        assert all(pruned.value(b"k", at) == whole.value(b"k", at) for at in range(ts, 23))
        assert all(pruned.outcome(b"k", at) == whole.outcome(b"k", at) for at in (*undecided, *range(ts, 23)))
        whole.lose_unflushed()
        pruned.lose_unflushed()
    records = pruned.write.get(b"k", [])
    assert sum(record.commit_ts < ts for record in records) <= 1 + len(undecided)
    assert len(pruned.default) == sum(record.kind == "put" for record in records)


def versions(cluster) -> int:
    peers = [peer for name in SERVERS for peer in cluster.faults._network.node(name).peers()]
    return sum(len(peer.machine.data.default) for peer in peers)


async def overwrite(store, key: bytes) -> None:
    """Write so often that the region compacts its log, and then take a newer timestamp."""
    for number in range(260):
        await write(store, {key: b"%d" % number})
    await store.current_timestamp()


async def test_a_read_or_a_commit_below_what_was_pruned_fails(cluster):
    store = cluster.store("one")
    first = await write(store, {b"a": b"first"})
    old = await store.begin("optimistic")
    await old.put(b"b", b"late")
    await overwrite(store, b"a")
    assert cluster.pruner.prune_versions(0)
    assert await (await store.snapshot(first)).get(b"a") == b"first", "it was not old in the round before"
    assert cluster.pruner.prune_versions(60_000)
    assert await (await store.snapshot(first)).get(b"a") == b"first", "it is within reach"
    assert cluster.pruner.prune_versions(0)
    assert versions(cluster) < 3 * 200
    snapshot = await store.snapshot(first)
    for read in (snapshot.get(b"a"), snapshot.batch_get([b"a"]), snapshot.scan(b"a", b"b", 1)):
        with pytest.raises(TooOld):
            await read
    with pytest.raises(Aborted):
        await old.commit()
    assert await (await store.begin("optimistic")).batch_get([b"a", b"b"]) == {b"a": b"259"}


@pytest.mark.parametrize("killed", [False, True])
async def test_a_lock_that_was_left_long_ago_is_still_committed(cluster, monkeypatch, killed):
    """Its primary key is overwritten. While the servers are dead, the lock is only in their logs."""
    store = cluster.store("one")
    monkeypatch.setattr(Committer, "_commit_secondaries", lambda *_: later(cluster, 0))
    await write(store, {b"a": b"left", b"z": b"left"})
    await overwrite(store, b"a")
    for name in SERVERS * killed:
        await cluster.faults.kill(name)
    for _ in range(3):
        assert cluster.pruner.prune_versions(0)
    assert versions(cluster) < 3 * 200
    for name in SERVERS:
        await cluster.faults.start(name)
    await later(cluster, 45 * SECOND)
    assert await (await store.begin("optimistic")).get(b"z") == b"left"


async def test_closed_clients_go_with_their_links_and_a_late_answer_does_no_harm(cluster):
    network: SimNetwork = cluster.faults._network
    stores = [cluster.store(f"client-{number}") for number in range(20)]
    await cluster.faults.degrade(["kv1"], Degradation(delay_ns=MILLISECOND))
    await write(stores[1], {b"a": b"1"})
    leader = cluster.faults.region_leader(b"a")
    await cluster.faults.pause(leader)
    assert not cluster.pruner.prune_versions(0)
    with pytest.raises(Aborted):
        await write(stores[1], {b"a": b"2"})
    for store in stores[1:]:
        await store.close()
    cluster.pruner.prune_clients()
    again = cluster.store("client-2")
    await later(cluster, 30 * SECOND)
    cluster.pruner.prune_clients()
    await cluster.faults.resume(leader)
    await cluster.faults.degrade(["kv1"], Degradation())
    names = {*network._nodes, *cluster.pruner.connections, *(name for link in network._links for name in link)}
    assert {name for name in names if name.startswith("client-")} == {"client-0", "client-2"}
    await write(again, {b"a": b"3"})


async def test_the_replicas_of_a_merged_region_are_freed(cluster):
    assert (await cluster.faults.split_region(b"c")).verified
    await later(cluster, 5 * SECOND)
    servers = [cluster.faults._network.node(name) for name in SERVERS]
    before = weakref.WeakSet(peer for server in servers for peer in server.peers())
    count = len(before)
    assert (await cluster.faults.merge_region(b"c")).verified
    await later(cluster, 30 * SECOND)
    gc.collect()
    assert len(before) == count - 3


async def test_a_new_client_sets_only_its_own_links(cluster, monkeypatch):
    await cluster.faults.degrade(["kv1"], Degradation(delay_ns=MILLISECOND))
    for number in range(50):
        cluster.store(f"client-{number}")
    links = []
    monkeypatch.setattr(SimNetwork, "degrade", lambda _, *link: links.append(link))
    cluster.store("new")
    assert len(links) == 2 * len(cluster.nodes)
    assert {("new", "kv1", 0, MILLISECOND), ("kv1", "new", 0, MILLISECOND)} == {link for link in links if link[3]}


@pytest.mark.long
def test_a_pruned_run_has_the_same_history(monkeypatch):
    def run() -> tuple[str, int]:
        spec = make_spec("bank", seed=3, time_limit=60, nemesis="pd", read_from="mixed", rate=10, concurrency=2)
        plan, digest = plan_run(spec), hashlib.sha256()
        watcher = Watcher()
        watcher.observe = lambda op: digest.update(msgspec.json.encode(op))
        record_run(plan, None, watcher)
        return digest.hexdigest(), versions(plan.cluster)

    history, whole = run()
    monkeypatch.setattr(pruning, "ROUND_OPS", 50)
    monkeypatch.setattr(pruning, "ROUND_OPS_PER_THREAD", 1)
    monkeypatch.setattr(pruning, "ROUND_NS", 8 * SECOND)
    same, left = run()
    assert same == history
    assert left < 0.7 * whole


@pytest.mark.parametrize(
    ("workload", "options", "rounds"),
    [
        ("bank", {}, {"prune_versions": 5, "prune_clients": 2}),
        ("bank", {"concurrency": 2}, {"prune_versions": 2, "prune_clients": 1}),
        ("bank", {"bug": "unsynced-log"}, {"prune_versions": 2, "prune_clients": 2}),
        ("bank", {"deep": True}, {"prune_clients": 2}),
        ("time-travel", {}, {}),
    ],
)
def test_only_a_long_run_prunes_what_its_history_could_show(monkeypatch, workload, options, rounds):
    calls = Counter()
    for name in ("prune_versions", "prune_clients"):
        monkeypatch.setattr(Pruner, name, lambda *_, name=name: calls.update([name]) or True)
    monkeypatch.setattr(pruning, "ROUND_OPS", 100)
    monkeypatch.setattr(pruning, "LONG_RUN", 800)
    plan = plan_run(make_spec(workload, **{"concurrency": 1, **options}))
    for follower in [each for each in features_of(plan.spec).each if isinstance(each, pruning.Pruning)]:
        follower.run = SimpleNamespace(cluster=plan.cluster)
        follower.join()
        for second in range(1000):
            for kind in (INVOKE, OK):
                follower.observe(Op(0, second * SECOND, 0, kind, "read", None))
    assert calls == rounds
