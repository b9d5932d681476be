"""The clients of TiDB, on servers that run their statements on the simulated cluster."""

import asyncio
import random

import pytest

from quorumquake.cluster.api import errors
from quorumquake.cluster.api.store import STORE_NOTES
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sql.connection import SqlError
from quorumquake.cluster.tidb.store import AVOID_S
from quorumquake.harness.core.rng import Streams
from tests.cluster.sim.clients import write
from tests.support.sql.fake_tidb import FakeTidb

MIXED = {"locks": "mixed", "commit": "mixed", "read_from": "mixed", "staleness": "1s"}
BUGS = [
    ("read-skips-lock", {}),
    ("skip-write-conflict", {"workload": "append"}),
    ("async-lock-skipped", {"commit": "async"}),
]


@pytest.fixture
def tidb(monkeypatch):
    return FakeTidb(monkeypatch)


def on_cluster(work):
    """Run ``work(cluster, notes)``."""
    cluster = SimCluster(Streams(1))

    async def main():
        await cluster.start(())
        STORE_NOTES.set(notes := {})
        return await work(cluster, notes)

    return cluster.run(main())


def failing(at, error, servers=("tidb1", "tidb2")):
    """Return a disturbance that raises ``error`` at the statements that begin with ``at``, or hangs without one."""

    async def disturb(server, statement):
        if server in servers and statement.startswith(at):
            raise error or await asyncio.Future()

    return disturb


async def read(store, key):
    return await (await store.snapshot(await store.current_timestamp())).get(key)


def test_clients_spread_over_the_servers(tidb):
    async def work(cluster, notes):
        used = []
        for number in range(4):
            await write(cluster.store(""), {b"a": b"%d" % number})
            used.append(notes["tidb"])
        return sorted(used)

    assert on_cluster(work) == ["tidb1", "tidb1", "tidb2", "tidb2"]


@pytest.mark.parametrize("error", [SqlError("refused"), SqlError("PD server timeout", 9001), None])
def test_a_client_leaves_a_server_that_is_gone_without_a_failure_and_returns_later(tidb, error):
    async def work(cluster, notes):
        store, used = cluster.store(""), []
        for step, disturb in enumerate([failing("no", None), failing("", error, ["tidb1"]), failing("no", None)] * 2):
            tidb.disturb = disturb
            await write(store, {b"a": b"%d" % step})
            used.append(notes["tidb"])
            await asyncio.sleep(AVOID_S if step % 3 == 2 else 0)
        await store.close()
        return used

    assert on_cluster(work) == ["tidb1", "tidb2", "tidb2"] * 2
    assert all(connection.is_closed for connection in tidb.connections)


def test_a_server_that_stops_in_a_transaction_costs_one_definite_failure(tidb):
    async def work(cluster, notes):
        store = cluster.store("")
        tidb.disturb = failing("INSERT", None, ["tidb1"])
        with pytest.raises(errors.UnavailableBeforeCommit, match="tidb1"):
            await write(store, {b"a": b"1"})
        await write(store, {b"a": b"2"})
        return notes["tidb"]

    assert on_cluster(work) == "tidb2"


def test_a_deadline_ends_a_transaction_on_all_servers(tidb):
    async def work(cluster, _):
        store = cluster.store("")
        tidb.disturb = failing("", None)
        store.give_up_after(3)
        with pytest.raises(errors.UnavailableBeforeCommit):
            await asyncio.wait_for(store.begin("optimistic"), 3.5)

    on_cluster(work)


@pytest.mark.parametrize(
    ("code", "is_definite"),
    [(code, True) for code in (9007, 8002, 8022, 8028, 8229, 1062, 1205, 1213)]
    + [(code, False) for code in (None, 1105, 9001, 9002, 9005, 8141, 1317, 4242)],
)
def test_only_known_errors_at_commit_prove_a_failure(tidb, code, is_definite):
    tidb.disturb = failing("COMMIT", SqlError("failed", code))
    with pytest.raises(errors.StoreError) as raised:
        on_cluster(lambda cluster, _: write(cluster.store(""), {b"a": b"1"}))
    assert raised.value.definite == is_definite


@pytest.mark.parametrize("error", [SqlError("lost"), SqlError("failed", 1105), None])
def test_a_failure_after_the_commit_leaves_it_committed(tidb, error):
    async def work(cluster, _):
        store = cluster.store("")
        tidb.disturb = failing("SELECT @@tidb_last_txn_info", error)
        txn = await store.begin("optimistic")
        await txn.put(b"a", b"1")
        return await txn.commit(), txn.committed_by, await read(store, b"a")

    assert on_cluster(work) == (None, None, b"1")


@pytest.mark.parametrize("at", ["BEGIN", "INSERT", "COMMIT"])
@pytest.mark.parametrize("code", [8133, 8141, 8223])
def test_an_error_on_inconsistent_data_is_noted_wherever_it_comes(tidb, at, code):
    async def work(cluster, notes):
        tidb.disturb = failing(at, SqlError("it differs", code))
        with pytest.raises(errors.StoreError):
            await write(cluster.store(""), {b"a": b"1"})
        return notes["inconsistent"]

    assert on_cluster(work) == f"{code}: it differs"


def test_the_deletion_of_an_absent_key_conflicts_with_its_insertion(tidb):
    async def work(cluster, _):
        txn = await cluster.store("").begin("optimistic")
        await txn.delete(b"a")
        await write(cluster.store(""), {b"a": b"1"})
        with pytest.raises(errors.WriteConflict):
            await txn.commit()

    on_cluster(work)


def test_a_snapshot_is_exact_also_if_it_asks_for_a_stale_read(tidb):
    async def work(cluster, _):
        store = cluster.store("")
        txn = await store.begin("optimistic")
        await txn.put(b"a", b"1")
        ts = await txn.commit()
        await asyncio.sleep(1)
        later = ts + -ts % store.stale_step
        assert later > ts
        snapshots = [await store.snapshot(at, "stale") for at in (ts, later)]
        found = [(await each.get(b"a"), each.read_sources[0].served_as) for each in snapshots]
        await write(store, {b"a": b"2"})  # the session has left the snapshot
        return found, await read(store, b"a")

    assert on_cluster(work) == ([(b"1", "follower"), (b"1", "stale")], b"2")


def test_fair_locks_are_used_on_request_and_noted(tidb):
    async def work(cluster, notes):
        store, found = cluster.store(""), []
        for fair in (False, True):
            await (await store.begin("pessimistic", fair=fair)).rollback()
            found.append((tidb.connections[0].variables["tidb_pessimistic_txn_fair_locking"], notes.get("fair")))
        return found

    assert on_cluster(work) == [("OFF", None), ("ON", True)]


def test_garbage_collection_waits_for_open_transactions_and_silent_servers(tidb):
    async def work(cluster, _):
        store, other = cluster.store(""), cluster.store("")
        txn = await other.begin("optimistic")
        await asyncio.sleep(1)
        now = await store.current_timestamp()
        assert await store.collect_garbage(now) < txn.start_ts
        await txn.rollback()
        tidb.disturb = failing("", None, ["tidb2"])
        with pytest.raises(errors.RefusedByServer, match="tidb2"):
            await store.collect_garbage(now)
        tidb.disturb = failing("no", None)
        assert await store.collect_garbage(now) == now

    on_cluster(work)


def test_a_cluster_with_one_replica_shows_no_follower_read(monkeypatch):
    FakeTidb(monkeypatch, has_followers=False)

    async def work(cluster, _):
        txn = await cluster.store("").begin("optimistic", read_from="follower")
        await txn.get(b"a")
        return [source.served_as for source in txn.read_sources]

    assert on_cluster(work) == ["leader"]


@pytest.mark.long
@pytest.mark.parametrize(("bug", "options"), BUGS)
def test_a_bug_of_the_stores_shows_in_the_sql_history(tidb, judged, bug, options):
    results, _ = judged(bug=bug, seed=1, time_limit=3, nemesis="none", **options)
    assert results.valid is False
    assert tidb.sent.total()


@pytest.mark.long
@pytest.mark.parametrize("workload", ["append", "bank", "scans"])
def test_servers_that_die_at_any_statement_raise_no_false_alarm(tidb, judged, workload):
    draw = random.Random(workload)

    async def die(_, statement):
        if draw.random() < (0.2 if "last_txn_info" in statement else 0.005):
            raise SqlError("lost")

    tidb.disturb = die
    results, history = judged(workload=workload, seed=1, nemesis="none", time_limit=4, **MIXED)
    assert results.valid is True, [each.explanation for each in results.anomalies()]
    notes = [op.ext for op in history.ops() if op.type == "ok" and op.ext]
    assert {"stale", "follower"} <= {way for each in notes for _, way in each.get("read_sources", ())}
