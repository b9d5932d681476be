"""The change feed of the simulated cluster sends what TiKV's would."""

import pytest

from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.feed import FeedLock, FeedRow
from quorumquake.cluster.sim import wire
from quorumquake.harness.core.time import MILLISECOND, SECOND
from tests.cluster.sim.clients import later, write

LONG = b"x" * 256
INITIALIZED = FeedRow("initialized")


async def listen(cluster, subscription, seconds=2):
    """The rows, the highest resolved timestamp and the error of the next seconds."""
    until = cluster.clock.now() + seconds * SECOND
    messages = []
    while cluster.clock.now() < until and not (messages and messages[-1].error):
        messages += await subscription.receive()
    rows = [row for message in messages for row in message.rows]
    return rows, max((each.resolved_ts for each in messages), default=0), "".join(each.error for each in messages)


async def follow(cluster, end=b"g"):
    store = cluster.store("one")
    subscription = await store.subscribe(b"a", end, await store.current_timestamp())
    assert (await listen(cluster, subscription))[0] == [INITIALIZED]
    return store, subscription


async def send(store, key, command):
    return await store._connection.send(key, command, store._connection.budget())


async def prewrite(store, key, value, ttl_ms=3000):
    ts = await store.current_timestamp()
    await send(store, key, wire.Prewrite((wire.Mutation("put", key, value),), key, ts, ttl_ms))
    return ts


async def test_each_way_to_commit_has_its_rows(cluster):
    store, subscription = await follow(cluster, b"c")
    for commit, value in (("two-phase", b"1"), ("async", LONG), ("one-phase", b"3"), ("two-phase", b"")):
        txn = await store.begin("pessimistic", commit)
        await (txn.put(b"a", value) if value else txn.delete(b"a"))
        await txn.lock_keys([b"b"])
        await txn.put(b"c", b"beyond the range")
        last = await txn.commit()
    rows, resolved, _ = await listen(cluster, subscription)
    assert [(row.kind, row.is_delete, row.value, row.old_value) for row in rows] == [
        ("prewrite", False, b"1", b""),
        ("commit", False, b"1", b""),
        ("prewrite", False, LONG, b"1"),
        ("commit", False, b"", b""),
        ("committed", False, b"3", LONG),
        ("prewrite", True, b"", b"3"),
        ("commit", True, b"", b""),
    ]
    assert resolved > last == rows[-1].commit_ts


async def test_a_live_commit_overtakes_the_scan(cluster):
    store = cluster.store("one")
    checkpoint, *_ = [await write(store, {b"a": value}) for value in (b"1", b"2", b"3")]
    start_ts = await prewrite(store, b"a", LONG)
    subscription = await store.subscribe(b"a", b"z", checkpoint)
    await later(cluster, 10 * MILLISECOND)
    await send(store, b"a", wire.Commit((b"a",), start_ts, await store.current_timestamp()))
    assert subscription.end == b"g"
    assert [(row.kind, row.value, row.old_value) for row in (await listen(cluster, subscription))[0]] == [
        ("commit", b"", b""),
        ("prewrite", LONG, b"3"),
        ("committed", b"3", b"2"),
        ("committed", b"2", b"1"),
        ("initialized", b"", b""),
    ]


async def test_a_lock_holds_the_resolved_timestamp_until_it_is_resolved(cluster):
    store, subscription = await follow(cluster)
    expired = await prewrite(store, b"a", b"1")
    alive = await prewrite(store, b"h", b"1", ttl_ms=60_000)
    beyond = await prewrite(store, b"i", b"1")
    assert (await listen(cluster, subscription, 4))[1] == expired
    assert await store.resolve_expired(b"a", b"i") == [FeedLock(b"h", alive, b"h")]
    rows, resolved, _ = await listen(cluster, subscription)
    assert rows == [FeedRow("rollback", b"a", expired)]
    assert resolved > beyond
    assert isinstance(await send(store, b"i", wire.Get(b"i", resolved)), wire.Locked)


async def test_a_late_one_phase_commit_stays_above_the_resolved_timestamp(cluster):
    store, subscription = await follow(cluster)
    early = wire.EarlyCommit(0, 2**63, one_phase=True)
    for key in (b"a", b"b"):  # the first commit makes the leader ask PD, which raises max_ts as well
        ts = await store.current_timestamp()
        _, resolved, _ = await listen(cluster, subscription)
        answer = await send(store, key, wire.Prewrite((wire.Mutation("put", key, b"1"),), key, ts, 3000, early=early))
        assert answer.commit_ts > resolved > ts


async def test_a_split_and_a_merge_end_the_subscriptions(cluster):
    store, whole = await follow(cluster)
    server = cluster._network.node(whole.store)
    server.handle(wire.SplitRegion(b"c"), lambda _: None)
    assert (await listen(cluster, whole))[2] == "epoch-not-match"
    whole.close()
    await later(cluster, 3 * SECOND)
    left, right = [await store.subscribe(start, b"g", 0) for start in (b"a", b"c")]
    assert [(await listen(cluster, each))[0] for each in (left, right)] == [[INITIALIZED]] * 2
    server.handle(wire.MergeRegion(right.region, server.region(left.region)), lambda _: None)
    assert [(await listen(cluster, each))[2] for each in (left, right)] == ["epoch-not-match"] * 2


async def test_a_leader_that_is_cut_off_resolves_only_during_its_lease(cluster):
    store, subscription = await follow(cluster)
    for other in ("kv2", "kv3"):
        cluster._network.cut(subscription.store, other)
    cut = await store.current_timestamp()
    _, resolved, error = await listen(cluster, subscription, 40)
    assert error == "not-leader"
    assert cut < resolved < cut + wire.compose_ts(9000, 0)


@pytest.mark.parametrize("orders", [["kill"], ["kill", "start"], ["pause"]])
async def test_a_failed_server_ends_the_subscription(cluster, orders):
    _, subscription = await follow(cluster)
    for order in orders:
        getattr(cluster._network.node(subscription.store), order)()
    assert await listen(cluster, subscription, 15) == ([], 0, "disconnected")


async def test_a_lost_answer_leaves_no_gap(cluster):
    store, subscription = await follow(cluster)
    await write(store, {b"a": b"1"})
    cluster._network.cut(subscription.store, "one")
    assert await listen(cluster, subscription) == ([], 0, "")
    cluster._network.mend(subscription.store, "one")
    assert [row.kind for row in (await listen(cluster, subscription))[0]] == ["prewrite", "commit"]


async def test_a_checkpoint_below_the_safe_point_loses_commits_without_an_error(cluster):
    store = cluster.store("one")
    first, _, last = [await write(store, {b"a": value}) for value in (b"1", b"2", b"3")]
    await store.collect_garbage(last)
    await later(cluster, 3 * SECOND)
    rows, _, error = await listen(cluster, await store.subscribe(b"a", b"g", first))
    assert ([row.commit_ts for row in rows], error) == ([last, 0], "")
    assert await store.highest_safe_point() == last


async def test_service_safe_points_are_refused_dropped_and_expire(cluster):
    store = cluster.store("one")
    await store.hold_garbage("dropped", 10, 60)
    await store.hold_garbage("brief", 20, 1)
    await store.collect_garbage(30)
    assert await store.hold_garbage("refused", 5, 60) == 10
    assert await store.hold_garbage("dropped", 0, 0) == 20
    await later(cluster, 2 * SECOND)
    assert await store.hold_garbage("refused", 25, 60) == 30


async def test_pruning_waits_for_a_subscriber(cluster):
    store = cluster.store("one")
    first, second, third = [await write(store, {b"a": value}) for value in (b"1", b"2", b"3")]
    for _ in range(3):
        rows, _, _ = await listen(cluster, await store.subscribe(b"a", b"g", first))
        assert [row.commit_ts for row in rows] == [third, second, 0]
        assert cluster.pruner.prune_versions(0)
    assert cluster.pruner.prune_versions(0)
    with pytest.raises(StoreError, match="pruned"):
        await store.subscribe(b"a", b"g", first)
