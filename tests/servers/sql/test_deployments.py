"""Poolers, replicas, failovers, and products that answer like others."""

import asyncio
import contextlib
import json
import os
import signal
from pathlib import Path

import pytest

from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.sql import claims, cluster
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.other_systems import sql
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge
from tests.cluster.sim.clients import write
from tests.servers.sql.test_runs import search
from tests.support.beds import SQL
from tests.support.ports import free_port
from tests.support.sql.commit_race import met_commit_race
from tests.support.sql.fixtures import on_database, running
from tests.support.sql.servers import Mariadb, Pgbouncer, Standby, query

pytestmark = pytest.mark.xdist_group("sql")

SESSION = "SELECT name, setting FROM pg_settings UNION ALL SELECT name, statement FROM pg_prepared_statements"


@pytest.mark.parametrize(
    ("version", "server", "assumed"),
    [
        ("PostgreSQL 11.2-YB-2.20.1.0-b0 on x86_64", "YugabyteDB 2.20.1.0 (like PostgreSQL 11.2)", True),
        ("CockroachDB CCL v23.1.11 (x86_64)", "CockroachDB 23.1.11 (like PostgreSQL)", True),
        ("8.0.30-Vitess", "Vitess (like MySQL 8.0.30)", True),
        ("5.7.25-OceanBase_CE-v4.2.1.0", "OceanBase 4.2.1.0 (like MySQL 5.7.25)", True),
        ("10.11.6-MariaDB-0+deb12u1 version_comment=Debian 12 wsrep_on=ON", "Galera (like MariaDB 10.11.6)", True),
        ("10.11.6-MariaDB-0+deb12u1 version_comment=Debian 12 wsrep_on=OFF", "MariaDB 10.11.6", False),
        ("8.0.11-TiDB-CLOUD.202603.0", "TiDB CLOUD.202603.0", False),
        ("8.0.11-TiDB-None", "TiDB None", True),
    ],
)
def test_the_real_product_is_named(version, server, assumed):
    assert claims.name_server(version) == server
    assert claims.level_claim(server, "repeatable-read").assumed is assumed


@SQL
def test_a_real_galera_is_no_single_mariadb():
    galera = [
        "on=ON",
        "provider=/usr/lib/galera/libgalera_smm.so",
        "cluster-address=gcomm://",
        "node-address=127.0.0.1",
    ]
    galera += [f"provider-options=gmcast.listen_addr=tcp://127.0.0.1:{free_port()};gcache.size=8M"]
    with running(Mariadb("--binlog-format=row", *(f"--wsrep-{each}" for each in galera))) as server:
        assert cluster.identify(server.url)[0].startswith("Galera (like MariaDB 1")


def test_the_breach_of_an_assumed_claim_is_unknown_unless_the_user_names_it(postgresql, judged, monkeypatch):
    monkeypatch.setattr(sql, "identify", lambda _: ("YugabyteDB 2.20 (like PostgreSQL 11.2)", "read-committed"))
    monkeypatch.setattr(claims, "CLAIMS", [row._replace(model="snapshot-isolation") for row in claims.CLAIMS])
    options = {"workload": "append", "cluster": postgresql.url, "seed": 1}
    results = search(judged, "G-single", **options)
    assert (results.valid, results.models["snapshot-isolation"], results.models["read-committed"]) == (
        "unknown", False, True,
    )  # fmt: skip
    assert any("add --model snapshot-isolation" in verdict.note for verdict in results.verdicts)
    assert search(judged, "G-single", model="snapshot-isolation", **options).valid is False


def test_a_run_behind_a_pooler_leaves_the_session_of_others_alone(postgresql, judged):
    with running(Pgbouncer(postgresql, size=1)) as pooler:  # so the other application gets the very same session
        query(pooler.url, "CREATE SCHEMA ours", "SET default_transaction_isolation = 'read committed'")
        before = query(pooler.url, SESSION)
        options = {"isolation": "serializable", "time_limit": 1, "concurrency": 4}
        _, history = judged(workload="append", cluster=f"{pooler.url}?schema=ours", **options)
        assert query(pooler.url, SESSION) == before
    assert {op.type for op in history.ops()} == {"invoke", "ok"}


def test_the_table_behind_a_pooler_is_that_of_the_server(postgresql, command_line):
    with running(Pgbouncer(postgresql, size=5)) as pooler:
        query(pooler.url, "SET default_transaction_isolation = 'read committed'")  # by another application
        for seconds in (1, 5, 20):  # on a busy machine, a short run may show too little
            words = ["--only", "serializable", "--time-limit", seconds, "--format", "json", "--out", seconds]
            code, out, err = command_line("isolation", pooler.url, *words)
            runs = [read_results(RunFolder.open(file.parent)) for file in Path(str(seconds)).rglob("results.json")]
            if code != 3 and not met_commit_race(*runs):
                break
    (row,) = json.loads(out)["levels"]
    assert (code, row["held"], row["anomalies"]) == (0, ["strict-serializable"], []), err
    assert [each["result"] for each in row["predicates"]] == ["not found"] * 3


@pytest.fixture(scope="module")
def lagging(postgresql):
    with running(Standby(postgresql, lag="200ms")) as standby:
        yield standby


@SQL
def test_a_lagging_standby_raises_no_false_alarm(postgresql, lagging, judged):
    options = {"cluster": postgresql.url, "reader": lagging.url, "isolation": "serializable", "rate": 100, "seed": 1}
    for seconds in (2, 10, 40):  # on a busy machine, the standby may be too far behind for a short run
        results, history = judged(workload="append", time_limit=seconds, **options)
        if results.valid != "unknown":
            break
    assert (results.valid, results.claim) == (True, "snapshot-isolation"), results.verdicts
    ok = [op for op in history.ops() if op.type == "ok"]
    sources = {(op.f, *source) for op in ok for source in op.ext.get("read_sources", ())}
    assert sources == {("read", f"127.0.0.1:{lagging.port}", "follower")}
    spec = plan_run(make_spec("append", model="strict-serializable", **options)).spec
    assert judge(history, spec).valid is False  # so the lag was real


def test_another_database_is_no_reader(postgresql, command_line, monkeypatch):
    monkeypatch.setattr(cluster, "LAG_S", 0.5)
    other = postgresql.new_database()
    on_database(other, lambda _: asyncio.sleep(0))  # it even has the table
    code, _, err = command_line("run", "append", "--cluster", postgresql.url, "--reader", other)
    assert (code, "is it a replica of --cluster?" in err) == (4, True)
    with pytest.raises(UsageError, match="--reader is for append and rw-register"):
        plan_run(make_spec("bank", cluster=postgresql.url, reader=other))


@SQL
def test_a_standby_is_never_taken_for_the_primary(lagging, command_line):
    code, _, err = command_line("run", "append", "--cluster", lagging.url)
    assert (code, "it is a standby" in err) == (4, True)


@contextlib.contextmanager
def frozen(server):
    pid = server.process.pid
    os.kill(pid, signal.SIGSTOP)
    family = [*map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()), pid]
    try:
        for each in family:
            os.kill(each, signal.SIGSTOP)
        yield
    finally:
        for each in family:
            os.kill(each, signal.SIGCONT)


@SQL
def test_clients_follow_a_failover_although_the_old_primary_is_only_frozen(postgresql):
    name = postgresql.new_database().rpartition("/")[2]

    async def work(database):
        store = database.store("a")
        await write(store, {b"a": b"1"})
        while not await asyncio.to_thread(query, new, "SELECT 1 FROM pg_tables WHERE tablename = 'quorumquake_kv'"):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        with frozen(postgresql):
            await asyncio.to_thread(query, new, "SELECT pg_promote()")
            with pytest.raises(StoreError, match="no answer within") as caught:
                await write(store, {b"a": b"2"})
            assert caught.value.definite
            await write(store, {b"a": b"3"})

    with running(Standby(postgresql)) as standby:
        new = f"postgresql://root@127.0.0.1:{standby.port}/{name}"
        hosts = f"127.0.0.1:{postgresql.port},127.0.0.1:{standby.port}"
        on_database(f"postgresql://root@{hosts}/{name}?connect_timeout=600", work)
        assert query(new, "SELECT v FROM quorumquake_kv WHERE k = 'a'") == [(b"3",)]
