"""The contract of ``ScansReverse``, for the clients that have it."""

import itertools

import pytest

from quorumquake.cluster.api.store import scans_reverse
from tests.cluster.sim.clients import in_latest, write
from tests.contract.differences import expected


def test_a_reverse_scan_keeps_its_bounds_and_its_limit_at_the_borders_of_regions(world):
    async def work(world, cluster):
        store, prefix = cluster.store("a"), world.keys()[1]
        keys = [prefix + b"/%02d" % number for number in range(20)]
        await write(store, {key: key[-2:] for key in keys})
        await world.split(cluster, keys[7])
        await world.split(cluster, keys[13])
        deleted = [keys[6], keys[13], keys[16]]  # the last key of a region, the first one, and one within
        txn = await store.begin("optimistic")
        for key in deleted:
            await txn.delete(key)
        await txn.commit()

        async def scan(snapshot):
            assert scans_reverse(snapshot) == expected("scans can go in reverse", world.kind)
            bounds = itertools.combinations_with_replacement((0, 6, 7, 8, 13, 14, 19), 2)
            for (start, end), limit in itertools.product(bounds, (1, 6, 100)) if scans_reverse(snapshot) else ():
                there = [(key, key[-2:]) for key in keys[start:end] if key not in deleted]
                assert await snapshot.scan_reverse(keys[start], keys[end], limit) == there[::-1][:limit]

        await in_latest(cluster.store("b"), scan)

    world.run(work)


def test_a_reverse_scan_sees_the_own_writes_of_its_transaction(world):
    async def work(world, cluster):
        store, prefix = cluster.store("a"), world.keys()[1]
        a, b, c, d, end = (prefix + b"/%d" % number for number in range(5))
        await write(store, {a: b"1", b: b"1", d: b"1"})
        txn = await store.begin("optimistic")
        await txn.delete(d)
        await txn.put(c, b"2")
        if scans_reverse(txn):
            assert await txn.scan_reverse(a, end, 2) == [(c, b"2"), (b, b"1")]
        await txn.rollback()

    world.run(work)


@pytest.mark.tikv_only
def test_a_reverse_scan_sees_nothing_that_was_committed_after_its_timestamp(world):
    async def work(world, cluster):
        store, prefix = cluster.store("a"), world.keys()[1]
        a, b, c, end = (prefix + b"/%d" % number for number in range(4))
        await write(store, {a: b"1", b: b"1"})
        snapshot = await store.snapshot(await store.current_timestamp())
        txn = await store.begin("optimistic")
        await txn.delete(b)
        await txn.put(c, b"2")
        await txn.commit()
        if scans_reverse(snapshot):
            assert await snapshot.scan_reverse(a, end, 9) == [(b, b"1"), (a, b"1")]

    world.run(work)
