"""Reading the MVCC records of each replica, with TLS, in a keyspace, and beside foreign keys."""

import asyncio
import shutil
import signal
import time
import zlib
from dataclasses import replace

import msgspec
import pytest

from quorumquake.cluster.tikv.clients.client_go.mvcc import RecordsQuery, WantedKey, read_records
from quorumquake.harness.core.errors import EnvironmentFailure
from tests.servers.standin.test_feed_client import with_store
from tests.support.standin.certificates import Authority
from tests.support.standin.processes import StandIn

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("mvcc")]


class Cluster(StandIn):
    """Three stores with TLS, whose client works in a keyspace."""

    def __init__(self, binaries, folder):
        authority = Authority(folder)
        self.access = replace(authority.issue("client"), keyspace="pay")
        servers = replace(authority.issue("server", "localhost"), keyspace="pay")
        super().__init__(binaries, folder, 3, servers, "localhost")

    def commit(self, *transactions, keyspace="pay"):
        """Write each dict in a transaction, and return the commit timestamps. None deletes a key."""
        timestamps = []

        async def write(store):
            for values in transactions:
                txn = await store.begin("optimistic")
                for key, value in values.items():
                    await (txn.delete(key) if value is None else txn.put(key, value))
                timestamps.append(await txn.commit())

        with_store(self, write, replace(self.access, keyspace=keyspace))
        return timestamps

    def read(self, *keys, **limits):
        return asyncio.run(read_records([self.pd_address], self.access, RecordsQuery(keys, **limits)))

    def await_commit(self, key, ts):
        for _ in range(100):
            replicas = self.read(WantedKey(key)).keys[0].replicas
            assert not any(each.missing for each in replicas), replicas
            if [each.writes[0].commit_ts for each in replicas if each.writes] == [ts] * 3:
                return
            time.sleep(0.2)
        pytest.fail(f"a replica lacks the commit: {replicas}")


@pytest.fixture(scope="module")
def cluster(standin_binaries, tmp_path_factory):
    cluster = Cluster(standin_binaries, tmp_path_factory.mktemp("mvcc"))
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()
        shutil.rmtree(cluster.folder, ignore_errors=True)


def test_each_replica_gives_our_records_and_no_foreign_ones(cluster):
    ours, absent, long = b"qq/a", b"qq/b", b"x" * 300  # with the keyspace, a key fills one group of the encoding
    neighbours = [b"qq/", ours + b"\0", ours + b"\xff" * 9, absent + b"\0", b"qq/c"]
    cluster.commit({ours: b"foreign", absent: b"foreign"}, keyspace="DEFAULT")
    _, *commits = cluster.commit(dict.fromkeys(neighbours, b"foreign"), {ours: b"short"}, {ours: None}, {ours: long})
    cluster.await_commit(ours, commits[-1])

    found = cluster.read(WantedKey(ours), WantedKey(absent))
    key, nothing = found.keys
    assert found.safe_point == 0
    assert b"foreign" not in msgspec.msgpack.encode(found)
    assert [(each.writes, each.lock, each.missing) for each in nothing.replicas] == [([], None, "")] * 3
    assert key.region.start_key <= key.encoded < key.region.end_key
    assert key.region.leader_store in {each.store for each in key.replicas}
    assert len({each.node for each in key.replicas}) == 3
    for replica in key.replicas:
        newest, deletion, oldest = replica.writes
        assert [each.commit_ts for each in replica.writes] == commits[::-1]
        assert (newest.value.size, newest.value.crc32) == (300, zlib.crc32(long))
        assert (deletion.type, oldest.value.head) == ("Del", b"short")
        assert 0 < replica.applied_index <= replica.applied_index_after
        assert (replica.region.id, replica.state) == (key.region.id, "Normal")
        assert "GetRegionReadProgress" in replica.position_missing  # as on an old TiKV


def test_of_a_key_that_is_too_large_the_lock_and_the_records_near_the_anomaly_are_read(cluster):
    async def work(store):
        txn = await store.begin("optimistic")
        await txn.put(b"hot", b"x" * 20_000)
        old = await txn.commit()
        while await store.current_timestamp() < old + (1_100 << 18):  # noqa: ASYNC110 (the clock is PD's)
            await asyncio.sleep(0.1)
        txn = await store.begin("optimistic")
        await txn.put(b"hot", b"x" * 300)
        commit_ts = await txn.commit()
        holder = await store.begin("pessimistic")
        await holder.get_for_update(b"hot")

        found = await asyncio.to_thread(cluster.read, WantedKey(b"hot", [txn.start_ts]), answer_bytes=10_000)
        replica = next(each for each in found.keys[0].replicas if each.lock)
        assert (replica.lock.type, replica.lock.start_ts) == ("PessimisticLock", holder.start_ts)
        assert str(txn.start_ts) in replica.cut
        if commit_ts - txn.start_ts <= 1_000 << 18:  # otherwise no window has only this transaction
            assert [(each.commit_ts, each.value.size) for each in replica.writes] == [(commit_ts, 300)]

    with_store(cluster, work, cluster.access)


def test_a_silent_store_costs_only_its_own_records(cluster):
    cluster.await_commit(b"key", *cluster.commit({b"key": b"value"}))
    cluster.stores[0].signal(signal.SIGSTOP)
    try:
        replicas = cluster.read(WantedKey(b"key"), step_ms=4_000).keys[0].replicas
    finally:
        cluster.stores[0].signal(signal.SIGCONT)
    assert sorted((len(each.writes), bool(each.missing)) for each in replicas) == [(0, True), (1, False), (1, False)]


def test_a_silent_pd_ends_the_reading(cluster):
    cluster.pd.signal(signal.SIGSTOP)
    try:
        with pytest.raises(EnvironmentFailure, match="did not answer"):
            cluster.read(WantedKey(b"key"), step_ms=200)
    finally:
        cluster.pd.signal(signal.SIGCONT)
