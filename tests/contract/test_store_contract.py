"""The contract of Store, Txn and Snapshot. The same tests run on the simulated cluster and on real ones.

The runs on the stand-in say nothing about TiKV itself. They show that the simulation and the client libraries implement
the same interface; ``differences.py`` lists the exceptions.
"""

import asyncio

import pytest

from quorumquake.cluster.api.errors import (
    Aborted,
    KeyExists,
    LockTimeout,
    StoreError,
    UnavailableBeforeCommit,
    WriteConflict,
)
from quorumquake.harness.core.op import find_lock
from quorumquake.harness.core.time import SECOND
from tests.cluster.sim.clients import in_latest, read_now, write
from tests.contract.differences import expected

MODES = pytest.mark.parametrize("mode", ["optimistic", "pessimistic"])


async def when_free(call, world, cluster, seconds):
    """Retry a call that meets locks, for at most ``seconds``; return its result."""
    until = cluster.clock.now() + seconds * SECOND
    while True:
        try:
            return await call()
        except Aborted:
            if cluster.clock.now() >= until:
                raise
        await world.wait(cluster, 0.5)


def beyond(key):
    """Return an end key for a scan of all keys that begin with ``key``."""
    return key + b"\xff"


@MODES
@pytest.mark.tikv_only
def test_commits_are_visible_to_others_from_their_commit_ts_on(world, mode):
    async def work(world, cluster):
        store, other = cluster.store("a"), cluster.store("b")
        keys = world.keys()
        pairs = {key: b"1" + key for key in keys}
        before = await store.current_timestamp()
        commit_ts = await write(store, pairs, mode)
        assert before < commit_ts < await store.current_timestamp()
        assert await (await other.snapshot(commit_ts)).batch_get(keys) == pairs
        assert await (await other.snapshot(commit_ts - 1)).batch_get(keys) == {}
        again = await write(other, {keys[1]: b"2"}, mode)
        assert commit_ts < again
        assert await (await store.snapshot(commit_ts)).get(keys[1]) == pairs[keys[1]]
        assert await (await store.snapshot(again)).get(keys[1]) == b"2"

    world.run(work)


@pytest.mark.tikv_only
def test_commit_timestamps_follow_the_order_of_transactions(world):
    async def work(world, cluster):
        stores = [cluster.store(name) for name in "abc"]
        keys = world.keys()
        stamps = []
        for turn in range(12):
            stamps.append(await stores[turn % 3].current_timestamp())
            stamps.append(await write(stores[turn % 3], {keys[turn % 4]: b"%d" % turn}))
        assert stamps == sorted(set(stamps))

    world.run(work)


@pytest.mark.tikv_only
def test_old_snapshots_do_not_see_later_commits(world):
    async def work(world, cluster):
        store = cluster.store("a")
        keys = world.keys()
        stamps = [await store.current_timestamp()]
        for turn in range(3):
            await write(store, dict.fromkeys(keys, b"%d" % turn), "pessimistic" if turn % 2 else "optimistic")
            stamps.append(await store.current_timestamp())
        for turn, ts in reversed(list(enumerate(stamps))):
            expected_pairs = [(key, b"%d" % (turn - 1)) for key in keys] if turn else []
            snapshot = await store.snapshot(ts)
            assert snapshot.ts == ts
            assert await snapshot.batch_get(keys) == dict(expected_pairs)
            for key in keys:
                assert await snapshot.scan(key, beyond(key), 9) == [pair for pair in expected_pairs if pair[0] == key]

    world.run(work)


@MODES
def test_uncommitted_writes_are_visible_only_to_their_transaction(world, mode):
    async def work(world, cluster):
        store, other = cluster.store("a"), cluster.store("b")
        a, h, o, z = world.keys()
        new = h + b"/new"
        await write(store, {a: b"1", h: b"1", o: b"1"})
        txn = await store.begin(mode)
        await txn.put(a, b"2")
        await txn.delete(h)
        await txn.insert(new, b"2")
        assert await txn.get(a) == b"2"
        assert await txn.get(h) is None
        assert await txn.batch_get([a, h, new, o, z]) == {a: b"2", new: b"2", o: b"1"}
        await txn.put(new + b"er", b"3")
        found = await txn.scan(h, beyond(h), 9)
        inserted = [(new, b"2")] if expected("a scan sees the transaction's own inserts", world.kind) else []
        assert found == [*inserted, (new + b"er", b"3")]
        if mode == "optimistic":  # with pessimistic locks, the reader might wait
            assert await read_now(other, [a, h, new, o]) == {a: b"1", h: b"1", o: b"1"}
        await txn.commit()
        assert await read_now(other, [a, h, new, o]) == {a: b"2", new: b"2", o: b"1"}

    world.run(work)


def test_a_scan_over_regions_is_ordered_and_limited(world):
    async def work(world, cluster):
        store = cluster.store("a")
        prefix = world.keys()[1]
        keys = [prefix + b"/%02d" % number for number in range(20)]
        await write(store, {key: key[-2:] for key in keys})
        await world.split(cluster, keys[7])
        await world.split(cluster, keys[13])

        async def scan(snapshot):
            assert await snapshot.scan(prefix, beyond(prefix), 100) == [(key, key[-2:]) for key in keys]
            assert [key for key, _ in await snapshot.scan(keys[5], keys[15], 100)] == keys[5:15]
            assert [key for key, _ in await snapshot.scan(keys[5], keys[15], 4)] == keys[5:9]
            assert await snapshot.scan(keys[5], keys[5], 4) == []

        await in_latest(cluster.store("b"), scan)

    world.run(work)


@MODES
def test_a_deleted_key_is_absent_except_in_old_snapshots(world, mode):
    async def work(world, cluster):
        store = cluster.store("a")
        a, _, _, z = world.keys()
        written = await write(store, {a: b"1", z: b"1"})
        txn = await store.begin(mode)
        await txn.delete(a)
        await txn.commit()
        assert await read_now(store, [a, z]) == {z: b"1"}
        if expected("reads and commits have timestamps", world.kind):
            assert await (await store.snapshot(written)).batch_get([a, z]) == {a: b"1", z: b"1"}

    world.run(work)


def test_an_empty_value_is_not_an_absent_key(world):
    async def work(world, cluster):
        store = cluster.store("a")
        a, h, _, _ = world.keys()
        if not expected("an empty value can be written", world.kind):
            with pytest.raises(Aborted):
                await write(store, {a: b""})
            return None, None
        await write(store, {a: b""})
        return [await in_latest(store, lambda snapshot, key=key: snapshot.get(key)) for key in (a, h)]

    found, absent = world.run(work)
    assert absent is None
    assert found in (b"", None)  # the stand-in does not store empty values
    if world.kind in ("sim", "sql"):
        assert found == b""


@pytest.mark.tikv_only
def test_the_second_of_two_conflicting_optimistic_transactions_has_no_effect(world):
    async def work(world, cluster):
        first, second = cluster.store("a"), cluster.store("b")
        a, _, _, z = world.keys()
        await write(first, {a: b"0", z: b"0"})
        one, two = await first.begin("optimistic"), await second.begin("optimistic")
        for txn, value in ((one, b"1"), (two, b"2")):
            assert await txn.get(a) == b"0"
            await txn.put(a, value)
            await txn.put(z, value)
        await one.commit()
        with pytest.raises(WriteConflict) as raised:
            await two.commit()
        assert raised.value.definite
        await two.rollback()  # harmless
        assert await read_now(second, [a, z]) == {a: b"1", z: b"1"}
        await write(first, {z: b"3"})  # fails if a lock remains

    world.run(work)


@pytest.mark.tikv_only
def test_write_skew_is_possible_unless_reads_are_locked(world):
    async def skew(world, cluster, lock):
        one, two = cluster.store("a"), cluster.store("b")
        a, _, _, z = world.keys()
        first, second = await one.begin("optimistic"), await two.begin("optimistic")
        for txn, reads, writes in ((first, a, z), (second, z, a)):
            assert await txn.get(reads) is None
            if lock:
                await txn.lock_keys([reads])
            await txn.put(writes, b"1")
        outcomes = await asyncio.gather(first.commit(), second.commit(), return_exceptions=True)
        return sum(isinstance(outcome, int) for outcome in outcomes), len(await read_now(one, [a, z]))

    assert world.run(lambda world, cluster: skew(world, cluster, lock=False)) == (2, 2)
    committed, found = world.run(lambda world, cluster: skew(world, cluster, lock=True))
    assert committed == found < 2


@MODES
def test_an_insert_succeeds_only_if_the_key_is_absent(world, mode):
    async def work(world, cluster):
        store = cluster.store("a")
        a, h, _, _ = world.keys()
        await write(store, {a: b"0"})
        txn = await store.begin(mode)
        failing = txn.insert(a, b"1")
        if mode == "optimistic" and expected("optimistic writes wait for the commit", world.kind):
            await failing
            failing = txn.commit()
        with pytest.raises(KeyExists) as raised:
            await failing
        assert raised.value.definite
        await txn.rollback()
        again = await store.begin(mode)
        await again.insert(h, b"1")
        assert (await again.commit() is not None) is expected("reads and commits have timestamps", world.kind)
        assert await read_now(store, [a, h]) == {a: b"0", h: b"1"}

    world.run(work)


@MODES
def test_a_transaction_without_writes_has_no_commit_ts(world, mode):
    async def work(world, cluster):
        txn = await cluster.store("a").begin(mode)
        assert await txn.get(world.keys()[0]) is None
        assert (txn.start_ts is not None) is expected("start_ts is known", world.kind)
        assert await txn.commit() is None
        with pytest.raises(expected("a call after the end", world.kind)):
            await txn.commit()

    world.run(work)


@MODES
def test_a_rollback_discards_writes_and_locks(world, mode):
    async def work(world, cluster):
        store, other = cluster.store("a"), cluster.store("b")
        a, _, _, z = world.keys()
        txn = await store.begin(mode)
        await txn.put(a, b"never")
        await txn.put(z, b"never")
        await txn.rollback()
        await txn.rollback()  # a repeated rollback does nothing
        with pytest.raises(expected("a call after the end", world.kind)):
            await txn.commit()
        began = cluster.clock.now()
        await write(other, {a: b"1"}, "pessimistic")  # a real client gives up before a lock expires
        assert world.kind != "sim" or cluster.clock.now() - began < SECOND  # it met no lock
        assert await read_now(other, [a, z]) == {a: b"1"}

    world.run(work)


def test_get_for_update_waits_for_the_lock_and_reads_the_newest_value(world):
    async def work(world, cluster):
        first, second = cluster.store("a"), cluster.store("b")
        a = world.keys()[0]
        await write(first, {a: b"0"})
        holder, waiter = await first.begin("pessimistic"), await second.begin("pessimistic")
        assert await holder.get_for_update(a) == b"0"
        waiting = asyncio.ensure_future(waiter.get_for_update(a))
        await world.wait(cluster, 0.3)
        assert not waiting.done()
        await holder.put(a, b"1")
        await holder.commit()
        ending = expected("after waiting for a lock whose owner commits", world.kind)
        if isinstance(ending, bytes):
            assert await waiting == ending
            at_start_ts = expected("reads and commits have timestamps", world.kind)
            assert await waiter.get(a) == (b"0" if at_start_ts else b"1")
        else:
            with pytest.raises(ending):
                await waiting
        await waiter.rollback()
        fresh = await second.begin("pessimistic")
        assert await fresh.get_for_update(a) == b"1"
        await fresh.rollback()

    world.run(work)


def test_meeting_a_lasting_lock_is_a_definite_error(world):
    async def work(world, cluster):
        first, second = cluster.store("a"), cluster.store("b")
        a, _, _, z = world.keys()
        await write(first, {a: b"0", z: b"0"})
        holder = await first.begin("pessimistic")
        await holder.lock_keys([a, z])
        waiter = await second.begin("pessimistic")
        calls = waiter.get_for_update(a), write(cluster.store("c"), {z: b"never"})
        locking, writing = await asyncio.gather(*calls, return_exceptions=True)
        # tikv-client tries for about 13 s, so our own time limit of 15 s may come first. That error is definite, too.
        if world.kind != "tikv-client" or not isinstance(locking, UnavailableBeforeCommit):
            assert isinstance(locking, LockTimeout)
            assert world.kind != "tikv-client" or find_lock(str(locking))[1] == a.decode()
        assert isinstance(writing, expected("an optimistic write meets a live lock", world.kind))
        assert writing.definite
        await waiter.rollback()
        await holder.rollback()
        assert await read_now(second, [a, z]) == {a: b"0", z: b"0"}

    world.run(work)


def test_a_deadlock_ends(world):
    async def work(world, cluster):
        a, _, _, z = world.keys()
        both_hold_one = asyncio.Barrier(2)

        async def lock(store, keys):
            txn = await store.begin("pessimistic")
            try:
                for key in keys:
                    await txn.get_for_update(key)
                    if key == keys[0]:
                        await both_hold_one.wait()
                await txn.put(keys[0], b"1")
                return await txn.commit()
            finally:
                await txn.rollback()

        orders = lock(cluster.store("a"), [a, z]), lock(cluster.store("b"), [z, a])
        outcomes = await asyncio.gather(*orders, return_exceptions=True)
        ended = [outcome for outcome in outcomes if isinstance(outcome, BaseException)]
        assert ended
        assert all(isinstance(outcome, Aborted) and outcome.definite for outcome in ended)
        assert len(await read_now(cluster.store("c"), [a, z])) == 2 - len(ended)

    world.run(work)


def test_locks_of_a_dead_client_block_until_their_ttl_expires(patient_world):
    if patient_world.kind == "tikv-client":
        pytest.skip("tikv-client never gets past a lock that a dead client has left in the memory of TiKV")

    async def work(world, cluster):
        store = cluster.store("a")
        a, _, _, z = world.keys()
        await write(store, {a: b"0", z: b"0"})
        await world.leave(cluster, {a: b"never", z: b"never"}, "locked")
        with pytest.raises(StoreError) as raised:
            await write(store, {a: b"1"})
        assert raised.value.definite
        # The TTL is 20 s in client-go.
        await when_free(lambda: write(store, {a: b"2", z: b"2"}, "pessimistic"), world, cluster, 30)
        assert await read_now(store, [a, z]) == {a: b"2", z: b"2"}

    patient_world.run(work)


@pytest.mark.tikv_only
def test_prewritten_locks_of_a_dead_client_are_rolled_back_after_their_ttl(world):
    if not world.can_lose_commits:
        pytest.skip("only a cluster whose PD can be paused can stop a client between prewrite and commit")

    async def work(world, cluster):
        store = cluster.store("a")
        keys = world.keys()
        await write(store, dict.fromkeys(keys, b"0"))
        await world.leave(cluster, dict.fromkeys(keys, b"never"), "prewritten")
        began = cluster.clock.now()
        found = await when_free(lambda: read_now(store, keys), world, cluster, 30)
        assert found == dict.fromkeys(keys, b"0")
        await write(store, dict.fromkeys(keys, b"1"))
        # Otherwise there was no lock. client-go can read past it, but not write.
        assert world.kind != "sim" or cluster.clock.now() - began > SECOND // 2

    world.run(work)


@pytest.mark.tikv_only
def test_locks_of_a_dead_client_are_committed_if_its_primary_was(world):
    async def work(world, cluster):
        keys = world.keys()
        patience_s = expected("committed locks of a dead client block reads for", world.kind)
        for turn in range(3 if world.kind == "sim" else 1):  # how many locks the client committed itself is random
            pairs = dict.fromkeys(keys, b"%d" % turn)
            commit_ts = await world.leave(cluster, pairs, "committed")
            store = cluster.store(f"reader{turn}")
            snapshot = await store.snapshot(commit_ts)
            assert await when_free(lambda: snapshot.batch_get(keys), world, cluster, patience_s) == pairs  # noqa: B023
            assert await read_now(store, keys) == pairs

    world.run(work)


@MODES
@pytest.mark.tikv_only
def test_a_split_does_not_disturb_a_transaction(world, mode):
    async def work(world, cluster):
        store, other = cluster.store("a"), cluster.store("b")
        prefix = world.keys()[1]
        keys = [prefix + b"/%d" % number for number in range(4)]
        await write(store, dict.fromkeys(keys, b"0"))
        txn = await store.begin(mode)
        assert await txn.batch_get(keys) == dict.fromkeys(keys, b"0")
        await txn.put(keys[0], b"1")
        await world.split(cluster, keys[1])
        await txn.put(keys[1], b"1")
        await world.split(cluster, keys[2])
        await txn.put(keys[3], b"1")
        commit_ts = await txn.commit()
        assert commit_ts is not None
        assert await read_now(other, keys) == {**dict.fromkeys(keys, b"1"), keys[2]: b"0"}

    world.run(work)


@MODES
@pytest.mark.tikv_only
def test_a_leader_transfer_does_not_disturb_a_transaction(world_of_three, mode):
    async def work(world, cluster):
        store, other = cluster.store("a"), cluster.store("b")
        prefix = world.keys()[1]
        keys = [prefix + b"/%d" % number for number in range(3)]
        await write(store, dict.fromkeys(keys, b"0"))
        txn = await store.begin(mode)
        await txn.put(keys[0], b"1")
        assert await world.move_leader(cluster, keys[0])
        assert await txn.get(keys[1]) == b"0"
        await txn.put(keys[1], b"1")
        assert await world.move_leader(cluster, keys[0])
        commit_ts = await txn.commit()
        found = await (await other.snapshot(commit_ts)).batch_get(keys)
        assert found == {**dict.fromkeys(keys, b"1"), keys[2]: b"0"}

    world_of_three.run(work)
