"""Transactions of the simulated client, where it does more than ``tests/contract`` demands of every client."""

import asyncio

import pytest

from quorumquake.cluster.api.errors import Aborted, KeyExists, LockTimeout, RolledBack, WriteConflict
from quorumquake.cluster.sim.client_locks import commit_ttl_ms
from quorumquake.harness.core.time import SECOND
from tests.cluster.sim.clients import later, read_now, write

KEYS = (b"a", b"h", b"o", b"z")  # one in each region


async def test_a_scan_over_several_regions_includes_own_writes(cluster):
    store = cluster.store("client-0")
    await write(store, {b"a": b"1", b"h": b"1", b"o": b"1"})
    txn = await store.begin("optimistic")
    await txn.put(b"a", b"2")
    await txn.delete(b"h")
    await txn.insert(b"i", b"2")
    assert await txn.scan(b"a", b"", 2) == [(b"a", b"2"), (b"i", b"2")]
    assert await txn.scan(b"b", b"p", 9) == [(b"i", b"2"), (b"o", b"1")]


async def test_insert_and_delete_of_an_existing_key_fail(cluster):
    store = cluster.store("client-0")
    await write(store, {b"a": b"0"})
    txn = await store.begin("optimistic")
    await txn.insert(b"a", b"1")
    await txn.delete(b"a")  # changes nothing, but the key must still be absent
    with pytest.raises(KeyExists):
        await txn.commit()
    assert await read_now(store, KEYS) == {b"a": b"0"}


@pytest.mark.parametrize("mode", ["optimistic", "pessimistic"])
async def test_delete_and_insert_of_an_existing_key_succeed(cluster, mode):
    store = cluster.store("client-0")
    await write(store, {b"a": b"0"})
    txn = await store.begin(mode)
    await txn.delete(b"a")
    await txn.insert(b"a", b"1")
    with pytest.raises(KeyExists):
        await txn.insert(b"a", b"2")
    await txn.commit()
    assert await read_now(store, KEYS) == {b"a": b"1"}


async def test_heartbeats_keep_locks_beyond_their_ttl(cluster):
    one, two = cluster.store("client-0"), cluster.store("client-1")
    holder = await one.begin("pessimistic")
    await holder.lock_keys([b"a", b"z"])
    waiter = await two.begin("pessimistic")
    with pytest.raises(LockTimeout):
        await waiter.get_for_update(b"z")
    await waiter.rollback()
    # An optimistic transaction does not wait: the holder might wait for one of its locks.
    writer, before = await two.begin("optimistic"), cluster.clock.now()
    await writer.put(b"a", b"1")
    with pytest.raises(WriteConflict):
        await writer.commit()
    assert cluster.clock.now() - before < SECOND
    assert await holder.commit() is not None


async def test_locks_expire_after_their_client_has_closed(cluster):
    gone, other = cluster.store("client-0"), cluster.store("client-1")
    began = cluster.clock.now()
    await (await gone.begin("pessimistic")).lock_keys([b"a", b"z"])
    await later(cluster, 15 * SECOND)  # after 10 s, a heartbeat renews them for 20 s
    await gone.close()
    with pytest.raises(LockTimeout):
        await write(other, {b"a": b"1", b"z": b"1"}, "pessimistic")
    await write(other, {b"a": b"1", b"z": b"1"}, "pessimistic")
    assert 30 * SECOND < cluster.clock.now() - began < 31 * SECOND


async def test_a_deadlock_ends_at_once_for_the_transaction_that_completes_it(cluster):
    one, two = [await cluster.store(name).begin("pessimistic") for name in ("client-0", "client-1")]
    await one.get_for_update(b"a")
    await two.get_for_update(b"z")
    waiting = asyncio.ensure_future(one.get_for_update(b"z"))
    await later(cluster, SECOND)
    began = cluster.clock.now()
    with pytest.raises(Aborted, match="deadlock"):
        await two.get_for_update(b"a")
    assert cluster.clock.now() - began < SECOND // 10
    await two.rollback()
    assert await waiting is None


@pytest.mark.parametrize("ending", ["commit", "rollback"])
async def test_what_ends_a_transaction_goes_on_after_a_cancellation(cluster, ending):
    """As in client-go, so that an operation that reaches its time limit leaves no locks for 20 s."""
    store, other = cluster.store("client-0"), cluster.store("client-1")
    txn = await store.begin("pessimistic")
    await txn.put(b"a", b"1")
    work = asyncio.ensure_future(getattr(txn, ending)())
    await later(cluster, 1)
    work.cancel()
    await store.close()
    await later(cluster, SECOND)
    began = cluster.clock.now()
    await write(other, {b"z": b"2", b"a": b"2"}, "pessimistic")
    assert cluster.clock.now() - began < SECOND // 10


@pytest.mark.parametrize(
    ("size", "ttl_ms"), [(1, 3000), (1 << 18, 3000), (1 << 20, 6000), (4 << 20, 12_000), (32 << 20, 20_000)]
)
def test_large_commits_have_locks_that_live_longer(size, ttl_ms):
    """The values are those in the comment of client-go's ``txnLockTTL``, but for a size that is at the limit."""
    assert commit_ttl_ms(size) == ttl_ms


async def test_an_optimistic_transaction_removes_the_expired_locks_of_a_pessimistic_one(cluster):
    gone, other = cluster.store("client-0"), cluster.store("client-1")
    await (await gone.begin("pessimistic")).lock_keys([b"a", b"z"])
    await gone.close()
    await later(cluster, 21 * SECOND)
    assert await write(other, {b"z": b"1"}) is not None
    assert await write(other, {b"a": b"1"}) is not None


async def test_a_transaction_that_another_client_rolled_back_cannot_commit(cluster):
    slow, other = cluster.store("client-0"), cluster.store("client-1")
    txn = await slow.begin("pessimistic")
    await txn.get_for_update(b"a")
    await txn.put(b"z", b"1")
    for i in range(1, 6):  # its heartbeats no longer arrive
        cluster._network.cut("client-0", f"kv{i}")
    await later(cluster, 21 * SECOND)
    await write(other, {b"a": b"2"}, "pessimistic")
    for i in range(1, 6):
        cluster._network.mend("client-0", f"kv{i}")
    with pytest.raises(RolledBack):
        await txn.commit()
    assert await read_now(other, KEYS) == {b"a": b"2"}
