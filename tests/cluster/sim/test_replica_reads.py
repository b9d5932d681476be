"""Follower reads and stale reads: who answers, when the client asks the leader instead, and what blocks them."""

import pytest

from quorumquake.cluster.api import Cut
from quorumquake.cluster.sim import wire
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.time import SECOND
from tests.cluster.sim.clients import later, write
from tests.cluster.sim.test_txn_outcome import STORES

KEY = b"a"


async def read(cluster, read_from, ts=None):
    """Return the value, and the sources of the read."""
    store = cluster.store("reader")
    snapshot = await store.snapshot(ts or await store.current_timestamp(), read_from)
    return await snapshot.get(KEY), snapshot.read_sources


async def test_followers_need_not_wait_for_a_heartbeat(cluster):
    """The leader's answer tells them what is committed, as in raft-rs. Heartbeats come every two seconds."""
    for value in (b"1", b"2", b"3"):
        await write(cluster.store("client-0"), {KEY: value})
        began = cluster.clock.now()
        await read(cluster, "follower")
        assert cluster.clock.now() - began < SECOND // 10


async def test_the_leader_serves_if_the_followers_do_not(cluster):
    await write(cluster.store("client-0"), {KEY: b"1"})
    leader = cluster.faults.region_leader(KEY)
    for name in STORES:
        if name != leader:
            await cluster.faults.pause(name)
    found, (source,) = await read(cluster, "follower")
    assert (found, source.store, source.served_as) == (b"1", leader, "leader")


async def test_a_follower_that_is_cut_off_serves_nothing_old(cluster):
    await write(cluster.store("client-0"), {KEY: b"old"})
    leader = cluster.faults.region_leader(KEY)
    await cluster.faults.partition(Cut.between([leader], cluster.faults.region(KEY).peers))
    found, (source,) = await read(cluster, "follower")
    assert (found, source.served_as) == (b"old", "leader")


async def test_any_replica_serves_a_stale_read_after_a_while(cluster):
    await write(cluster.store("client-0"), {KEY: b"old"})
    before = await cluster.store("client-0").current_timestamp()
    await later(cluster, SECOND)
    await write(cluster.store("client-0"), {KEY: b"new"})
    # No follower can serve the first stale read. It makes the leader start to send resolved timestamps.
    found, (source,) = await read(cluster, "stale", before)
    assert (found, source.store) == (b"old", cluster.faults.region_leader(KEY))
    await later(cluster, 3 * SECOND)
    snapshot = await cluster.store("reader").snapshot(before, "stale")
    assert {await snapshot.get(KEY) for _ in range(20)} == {b"old"}
    assert {source.served_as for source in snapshot.read_sources} == {"stale"}
    assert {source.store for source in snapshot.read_sources} == set(cluster.faults.region(KEY).peers)


async def test_a_stale_read_ignores_locks_but_waits_for_their_transactions(cluster):
    """A prewritten transaction may still commit right after its start_ts, so replicas serve no later snapshot."""
    await write(cluster.store("client-0"), {KEY: b"old"})
    await read(cluster, "stale")
    txn = await cluster.store("client-1").begin("optimistic")
    region = cluster.faults.region(KEY)
    prewrite = wire.Prewrite((wire.Mutation("put", KEY, b"new"),), KEY, txn.start_ts, 60_000)
    request = wire.StoreRequest(wire.RegionContext(region.id, region.epoch), prewrite)
    answers = []
    cluster._network.call("client-1", cluster.faults.region_leader(KEY), request, answers.append, SECOND)
    await later(cluster, 5 * SECOND)
    assert answers == [wire.Done()]
    found, (source,) = await read(cluster, "stale", txn.start_ts)
    assert (found, source.served_as) == (b"old", "stale")
    stale = wire.StoreRequest(request.context, wire.Get(KEY, txn.start_ts + 1), "stale")
    cluster._network.call("client-1", region.peers[1], stale, answers.append, SECOND)
    await later(cluster, SECOND)
    assert answers[1:] == [wire.DataIsNotReady()]


async def test_a_leader_serves_a_stale_read_at_once(cluster):
    """TiKV's leader falls back to an ordinary read, and the client cannot tell the difference."""
    await write(cluster.store("client-0"), {KEY: b"1"})
    region, leader = cluster.faults.region(KEY), cluster.faults.region_leader(KEY)
    now = await cluster.store("client-0").current_timestamp()
    request = wire.StoreRequest(wire.RegionContext(region.id, region.epoch), wire.Get(KEY, now), "stale")
    answers = []
    cluster._network.call("client-0", leader, request, answers.append, SECOND)
    await later(cluster, SECOND // 10)
    assert answers == [wire.ReplicaAnswer("stale", wire.GetResult(b"1"))]


@pytest.mark.parametrize(("read_from", "scanned_as"), [("follower", "follower"), ("stale", "leader")])
async def test_scans_read_from_followers_but_no_stale_data(cluster, read_from, scanned_as):
    """As in client-go: its scanner heeds ``SetReplicaRead``, but not ``SetIsStalenessReadOnly``."""
    await write(cluster.store("client-0"), {KEY: b"1"})
    ts = await cluster.store("client-0").current_timestamp()
    await read(cluster, "stale", ts)
    await later(cluster, 3 * SECOND)
    snapshot = await cluster.store("reader").snapshot(ts, read_from)
    assert await snapshot.scan(b"", b"c", 9) == [(KEY, b"1")]
    assert [source.served_as for source in snapshot.read_sources] == [scanned_as]
    assert await snapshot.batch_get([KEY]) == {KEY: b"1"}
    assert snapshot.read_sources[-1].served_as == read_from


async def test_after_a_lock_a_stale_read_asks_the_leader(cluster):
    await write(cluster.store("client-0"), {KEY: b"1"})
    reader = cluster.store("reader")
    txn = await cluster.store("client-1").begin("optimistic")
    region = cluster.faults.region(KEY)
    prewrite = wire.Prewrite((wire.Mutation("put", KEY, b"2"),), KEY, txn.start_ts, 1000)
    request = wire.StoreRequest(wire.RegionContext(region.id, region.epoch), prewrite)
    cluster._network.call("client-1", cluster.faults.region_leader(KEY), request, lambda _: None, SECOND)
    await later(cluster, SECOND // 10)
    snapshot = await reader.snapshot(await reader.current_timestamp(), "stale")
    assert await snapshot.get(KEY) == b"1"
    assert [source.served_as for source in snapshot.read_sources] == ["leader"]


async def test_transactions_cannot_read_stale_data(cluster):
    with pytest.raises(UsageError):
        await cluster.store("client-0").begin("optimistic", "async", "stale")
