"""Garbage collection: no snapshot at or after the safe point changes, and older versions are gone."""

from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.concurrency import Concurrency
from quorumquake.cluster.sim.mvcc import DEFAULT, WRITE, Lock, Mvcc, WriteRecord
from quorumquake.cluster.sim.percolator import Evaluation
from quorumquake.harness.core.time import SECOND
from tests.cluster.sim.clients import later, write

KINDS = ("put", "put", "delete", "lock", "rollback")


@given(st.lists(st.sampled_from(KINDS), max_size=12), st.integers(0, 30))
def test_snapshots_from_the_safe_point_on_stay_the_same(kinds, safe_point):
    mvcc = Mvcc()
    for number, kind in enumerate(kinds, start=1):
        start_ts = 2 * number if kind == "rollback" else 2 * number - 1
        mvcc.apply(((DEFAULT, (b"k", start_ts), b"%d" % number),) if kind == "put" else ())
        mvcc.apply(((WRITE, b"k", WriteRecord(2 * number, kind, start_ts)),))
    mvcc.flush()
    before = [mvcc.value(b"k", ts) for ts in range(safe_point, 31)]
    mvcc.collect_garbage(safe_point)
    assert [mvcc.value(b"k", ts) for ts in range(safe_point, 31)] == before
    old = [write for write in mvcc.write.get(b"k", ()) if write.commit_ts <= safe_point]
    assert [write.kind for write in old] in ([], ["put"])
    assert len(mvcc.default) == sum(write.kind == "put" for write in mvcc.write.get(b"k", ()))


async def test_the_servers_remove_old_versions_and_keep_committed_ones(cluster):
    """A transaction that left a lock is resolved first, so its commit is not lost."""
    store, leaving = cluster.store("one"), cluster.store("two")
    first = await write(store, {b"a": b"1", b"z": b"1"})
    await write(store, {b"a": b"2", b"z": b"2"})
    await write(leaving, {b"a": b"3", b"z": b"3"})
    await leaving.close()  # before it has committed the second key in the background
    await later(cluster, 5 * SECOND)
    safe_point = await store.current_timestamp() - (1000 << LOGICAL_BITS)
    assert await store.collect_garbage(safe_point) == safe_point
    assert await store.collect_garbage(first) == safe_point, "it never falls"
    await later(cluster, 5 * SECOND)
    assert await (await store.snapshot(safe_point)).batch_get([b"a", b"z"]) == {b"a": b"3", b"z": b"3"}
    assert await (await store.snapshot(first)).batch_get([b"a", b"z"]) == {}


def test_the_search_for_locks_misses_no_async_commit():
    """tikv#9526: one that was not locked yet must not commit below the safe point."""
    server = Concurrency()
    assert not server.search(wire.ScanLocks(b"", 50))
    early = wire.EarlyCommit(lowest_ts=11, highest_ts=100, one_phase=False)
    late = server.choose_commit_ts(wire.Prewrite((), b"b", 10, 3000, early=early), early)
    assert late.early is not None
    assert late.early.lowest_ts == 51
    server.lock(Evaluation(wire.Done(), (), ((b"b", Lock("put", b"b", 10, 3000, min_commit_ts=51)),)))
    found = [server.search(wire.ScanLocks(start, ts)) for start, ts in ((b"", 50), (b"b", 10), (b"c", 50), (b"", 9))]
    assert found == [True, True, False, False]
