"""What the clients record for the change feed, on a simulated cluster."""

import asyncio
from pathlib import Path

import pytest

from quorumquake.cluster.api.errors import Aborted, Undetermined, WriteConflict
from quorumquake.cluster.api.old_reads import GuardedStore, SafePointWatch
from quorumquake.cluster.sim.client import SimTxn
from quorumquake.harness.commit_record.record import CommitRecord
from quorumquake.harness.commit_record.store import MOST_KEYS, RecordedStore, Recording
from quorumquake.harness.core.record import Writer
from quorumquake.harness.records.commits import ABSENT, END, Attempt, Outcome, Read, SafePoint, brief
from tests.harness.feed.bed import PREFIX, on_cluster, write

VALUE = brief(b"1")


def recorded(store, garbage_limit=0):
    entries = []
    record = CommitRecord(PREFIX, entries.append)
    return RecordedStore(store, lambda: Recording(record, 1, garbage_limit)), entries


@on_cluster
async def test_a_commit_has_its_writes_below_the_prefix_and_reads_lack_them(cluster):
    store, entries = recorded(cluster.store("client"))
    await write(store.inner, b"p/a", b"p/d")
    txn = await store.begin("pessimistic")
    await txn.put(b"p/b", b"1")
    await txn.put(b"other", b"1")
    await txn.insert(b"p/c", b"1")
    await txn.delete(b"p/c")
    await txn.get_for_update(b"p/d")
    await txn.get(b"p/b")
    await txn.scan(b"a", b"z", 10)
    commit_ts = await txn.commit()
    ts = txn.start_ts
    assert entries == [Read(ts, {"a": VALUE}), Attempt(ts, {"b": VALUE, "c": ABSENT}, ["c"]), Outcome(ts, commit_ts)]


@on_cluster
async def test_the_deletion_of_an_older_key_is_no_undone_insert(cluster):
    store, entries = recorded(cluster.store("client"))
    await write(store.inner, b"p/a")
    txn = await store.begin("optimistic")
    await txn.delete(b"p/a")
    await txn.commit()
    assert entries[0] == Attempt(txn.start_ts, {"a": ABSENT}, [])


@on_cluster
async def test_only_a_definite_error_is_an_outcome(cluster):
    for error, kinds in ((WriteConflict, [Attempt, Outcome]), (Undetermined, [Attempt])):

        async def fail(_, error=error):
            raise error

        store, entries = recorded(cluster.store("client"))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(SimTxn, "commit", fail)
            with pytest.raises(error):
                await write(store, b"p/a")
        assert list(map(type, entries)) == kinds


@on_cluster
async def test_no_commit_is_sent_without_its_attempt(cluster):
    record = CommitRecord(PREFIX, Writer(Path(__file__, "impossible")).add)
    store = RecordedStore(cluster.store("client"), lambda: Recording(record, 1, 0))
    with pytest.raises(Aborted, match="cannot record the commit"):
        await write(store, b"p/a")
    assert await (await store.begin("optimistic")).get(b"p/a") is None


@on_cluster
async def test_a_scan_covers_only_the_range_that_it_has_recorded(cluster):
    store, entries = recorded(cluster.store("client"))
    ts = await write(store.inner, *(b"p/%03d" % key for key in range(300)))
    snapshot = await store.snapshot(ts)
    await snapshot.scan(b"a", b"z", 2)
    await snapshot.scan_reverse(b"a", b"z", 2)
    await snapshot.scan(b"p/299", b"", 2)
    await (await store.snapshot(ts)).scan(b"a", b"z", 1000)
    assert [(read.start, read.end, len(read.values)) for read in entries] == [
        ("", "001\0", 2),
        ("298", END, 2),
        ("299", END, 1),
        ("", f"{MOST_KEYS - 1}\0", MOST_KEYS),
    ]


@on_cluster
async def test_an_old_read_counts_only_if_pd_reports_the_safe_point(cluster):
    inner = cluster.store("client")
    ts = await write(inner, b"p/a")
    for answer, reads in ((0, 1), (None, 0)):
        store, entries = recorded(GuardedStore(inner, SafePointWatch(lambda answer=answer: asyncio.sleep(0, answer))))
        await (await store.snapshot(ts)).get(b"p/a")
        assert len(entries) == reads


@on_cluster
async def test_a_workload_collects_no_garbage_above_the_limit(cluster):
    store, entries = recorded(cluster.store("client"), garbage_limit=7)
    assert await store.collect_garbage(await store.current_timestamp()) == 7
    assert entries == [SafePoint(7)]
