"""What becomes of a transaction after each kind of error, on real servers."""

import asyncio
import contextlib
import time
import uuid

import pytest

from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.cluster.api.errors import (
    Aborted,
    Deadlock,
    LockTimeout,
    UnavailableBeforeCommit,
    Undetermined,
    WriteConflict,
)
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.sql.connection import SqlError
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.workloads.parts.client import Keyspace, Transaction
from tests.cluster.sim.clients import read_now, write
from tests.support.sql.fixtures import on_database
from tests.support.sql.servers import query

pytestmark = pytest.mark.xdist_group("sql")


def new_keys(count=2):
    return [uuid.uuid4().bytes for _ in range(count)]


async def writing(store, key, value=b"1"):
    txn = await store.begin("pessimistic")
    await txn.put(key, value)
    return txn


def test_the_tag_rollback_in_answer_to_commit_is_a_failure(postgresql):
    async def work(cluster):
        store, (a, _) = cluster.store("a"), new_keys()
        txn = await writing(store, a)
        with pytest.raises(SqlError):
            await txn._lease.connection.execute("SELECT 1 / 0")
        with pytest.raises(Aborted, match="answered COMMIT with ROLLBACK"):
            await txn.commit()
        assert await read_now(store, [a]) == {}

    on_database(postgresql.url, work)


def test_a_lock_timeout_undoes_the_earlier_statements_too(sql_server):
    async def work(cluster):
        store, (a, b) = cluster.store("a"), new_keys()
        await writing(cluster.store("holder"), b)
        txn = await writing(store, a)
        with pytest.raises(LockTimeout):
            await txn.put(b, b"2")
        with pytest.raises(Aborted):
            await txn.commit()
        assert await read_now(store, [a]) == {}  # on the same connection, where MySQL's BEGIN commits what is open

    on_database(sql_server.url, work)


def test_no_statement_commits_by_itself_after_a_deadlock(sql_server):
    async def work(cluster):
        store, (a, b, c) = cluster.store("a"), new_keys(3)
        txns = await writing(store, a), await writing(store, b)
        ends = await asyncio.gather(txns[0].put(b, b"2"), txns[1].put(a, b"2"), return_exceptions=True)
        (victim,) = [txn for txn, end in zip(txns, ends, strict=True) if isinstance(end, Deadlock)]
        with pytest.raises(Aborted):
            await victim.put(c, b"never")
        assert await read_now(store, [a, b, c]) == {}

    on_database(sql_server.url, work)


def test_only_the_next_transaction_reconnects(sql_server):
    async def work(cluster):
        store, (a, b, c) = cluster.store("a"), new_keys(3)
        txn = await writing(store, a)
        cluster.proxy.cut()
        with pytest.raises(UnavailableBeforeCommit):
            await txn.put(b, b"never")
        with pytest.raises(Aborted):
            await txn.commit()
        await write(store, {c: b"1"})
        assert await read_now(store, [a, b, c]) == {c: b"1"}

    on_database(sql_server.url, work, proxy=Proxy())


def test_a_transaction_that_vanishes_without_an_error_is_neither_ok_nor_failed(sql_server):
    async def work(cluster):
        store, (a, b) = cluster.store("a"), new_keys()
        txn = await writing(store, a)
        await txn._lease.connection.execute("ROLLBACK")  # as after a pooler has reconnected
        with pytest.raises(Undetermined):
            await txn.put(b, b"1")
        assert await read_now(store, [a, b]) == {b: b"1"}

    on_database(sql_server.url, work)


@pytest.mark.parametrize("setting", ["autocommit = 0", "autocommit = 1", "completion_type = 'RELEASE'"])
def test_only_commit_commits_whatever_the_server_is_set_to(mariadb, setting):
    async def work(cluster):
        store, (a, b) = cluster.store("a"), new_keys()
        await (await writing(store, a)).rollback()
        await write(store, {b: b"1"})
        assert await read_now(cluster.store("b"), [a, b]) == {b: b"1"}

    query(mariadb.url, f"SET GLOBAL {setting}")
    try:
        on_database(mariadb.url, work)
    finally:
        query(mariadb.url, "SET GLOBAL autocommit = 1, GLOBAL completion_type = DEFAULT")


def test_a_cancelled_statement_ends_its_transaction(sql_server):
    async def work(cluster):
        store, (a, b) = cluster.store("a"), new_keys()
        holder, txn = await writing(cluster.store("holder"), b), await writing(store, a)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(txn.put(b, b"never"), 0.05)
        await holder.commit()
        assert await read_now(store, [a, b]) == {b: b"1"}

    on_database(sql_server.url, work)


@pytest.mark.parametrize(
    ("kind", "is_answered", "stored"),
    [("lost-commit", False, None), ("lost-reply", False, b"1"), ("late-commit", False, b"1"), ("stall", True, b"1")],
)
def test_each_connection_fault_has_its_outcome(sql_server, kind, is_answered, stored):
    async def work(cluster):
        store, (a, _) = cluster.store("a"), new_keys()
        txn = await writing(store, a)

        class Clients:
            async def next_commit(self):
                self.commit = asyncio.create_task(txn.commit())

        situation = Situation(cluster.faults, Topology((), ()), (), clients=Clients(), proxy=cluster.proxy)
        _, evidence = await FAULTS[kind].perform({}, situation)
        assert evidence.verified
        with contextlib.nullcontext() if is_answered else pytest.raises(Undetermined):
            await situation.clients.commit
        assert await (await store.begin("pessimistic")).get_for_update(a) == stored

    on_database(sql_server.url, work, proxy=Proxy())


def test_a_serialization_failure_at_commit_is_definite(postgresql):
    async def work(cluster):
        store, (a, b) = cluster.store("a"), new_keys()
        one, two = await writing(store, a), await writing(store, b)
        assert (await one.get(b), await two.get(a)) == (None, None)
        await one.commit()
        with pytest.raises(WriteConflict):
            await two.commit()

    on_database(postgresql.url, work, "serializable")


def test_serializable_also_protects_a_transaction_that_only_reads(postgresql):
    """The read-only anomaly of Fekete, O'Neil and O'Neil. It happens if the reader ends with ROLLBACK."""

    async def work(cluster):
        store, (a, b) = cluster.store("a"), new_keys()
        await write(store, {a: b"0", b: b"0"})
        pivot = await store.begin("optimistic")
        await pivot.get(b)
        await write(store, {b: b"1"})
        assert await read_now(store, [a, b]) == {a: b"0", b: b"1"}
        with pytest.raises(WriteConflict):
            await pivot.put(a, b"1")

    on_database(postgresql.url, work, "serializable")


def test_an_absent_key_can_be_locked_and_stays_absent(sql_server):
    async def work(cluster):
        store, (a, _) = cluster.store("a"), new_keys()
        holder, waiter = await store.begin("pessimistic"), await store.begin("pessimistic")
        assert await holder.get_for_update(a) is None
        waiting = asyncio.create_task(waiter.get_for_update(a))
        assert not (await asyncio.wait([waiting], timeout=0.2))[0]
        await holder.commit()
        assert await waiting is None
        assert await waiter.scan(a, a + b"\0", 9) == []

    on_database(sql_server.url, work)


def test_an_append_loses_no_update_where_a_read_and_a_write_would(mariadb):
    async def work(cluster):
        store, keys = cluster.store("a"), Keyspace("test", uuid.uuid4().hex)
        one, two = await store.begin("optimistic"), await store.begin("optimistic")
        first, second = Transaction(one, keys, "first"), Transaction(two, keys, "second")
        assert await second.get(7) is None
        await first.put(7, [0])
        await first.append(7, 1)
        await one.commit()
        await second.append(7, 2)
        assert await second.get(7) == [0, 1, 2]

    on_database(mariadb.url, work, "repeatable-read")


@pytest.mark.parametrize("level", ["read-uncommitted", "read-committed"])
@pytest.mark.parametrize("compensates", [False, True])
def test_several_statements_see_one_snapshot_only_if_the_run_compensates(sql_server, level, compensates):
    async def work(cluster):
        store, (a, b) = cluster.store("a"), new_keys()

        async def read(txn):
            first = await txn.get(a)
            await write(store, dict.fromkeys((a, b), uuid.uuid4().bytes))
            return first == await txn.get(b)

        return await store.read_latest(read)

    assert on_database(sql_server.url, work, level, compensates=compensates) is compensates


def test_the_timestamp_is_the_clock_of_the_server(sql_server):
    before = time.time()
    ts = on_database(sql_server.url, lambda cluster: cluster.store("a").current_timestamp())
    assert before <= (ts >> LOGICAL_BITS) / 1000 <= time.time()
