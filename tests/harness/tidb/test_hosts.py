"""Runs through the TiDB servers of a hosts file. No test here reaches a server."""

import asyncio

import pytest

from quorumquake.cluster.facilities import StoreRecipe
from quorumquake.cluster.sql import mysql
from quorumquake.cluster.sql.connection import SqlError
from quorumquake.cluster.sql.dialects import Tidb
from quorumquake.cluster.tidb.table import open_session
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv_on_hosts.cluster import ClusterWithHosts
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.run.plan import make_spec, plan_run, used_client
from quorumquake.harness.run.run import run
from quorumquake.harness.tidb.clients import SqlClients

NODES = {"pd1": ("pd", [1, 2]), "kv1": ("tikv", [3, 4]), "tidb1": ("tidb", [5, 6]), "tidb2": ("tidb", [7, 8])}


@pytest.fixture
def spec_of(tmp_path):
    lines = ["cluster-id = 7", 'tidb-database = "qa"']
    for name, (role, ports) in NODES.items():
        lines += [f"[nodes.{name}]", f'role = "{role}"', 'address = "127.0.0.1"', f"ports = {ports}"]
        lines += ['reach = "ssh://127.0.0.1"', f'unit = "{name}"']
    (path := tmp_path / "hosts.toml").write_text("\n".join(lines))
    usual = {"cluster": "pd://127.0.0.1:1", "hosts": str(path), "client": "client-go", "out": str(tmp_path)}
    return lambda nemesis="none": make_spec("bank", nemesis=nemesis, **usual)


@pytest.fixture
def sent(monkeypatch):
    """The statements that the servers got. Set ``error`` to let them refuse to create the table."""

    class Connection(mysql.MysqlConnection):
        statements, error = [], None

        async def fetch(self, statement, *_):
            self.statements.append(statement)
            if self.error and statement == Tidb.create:
                raise self.error
            answers = {
                Tidb.describe: [] if self.error else [[column] for column in Tidb.columns],
                "SELECT tidb_version()": [["Release Version: v8.1.2\nEdition: Community"]],
                "SHOW GLOBAL VARIABLES": [["tidb_txn_mode", "optimistic"], ["init_connect", "theirs"]],
            }
            return answers.get(statement, [[100, 1]])

        def abort(self):
            pass

        async def close(self):
            pass

    async def connect(*_):
        return Connection(None, "")

    async def do_nothing(*_):
        pass

    monkeypatch.setattr(mysql, "connect", connect)
    monkeypatch.setattr(ClusterWithHosts, "start", do_nothing)
    monkeypatch.setattr(ClusterWithHosts, "occupy", do_nothing)
    monkeypatch.setattr(ClusterWithHosts, "save_logs", do_nothing)
    return Connection


def test_a_suite_says_that_it_goes_through_tidb_before_it_plans_a_run(spec_of):
    assert "TiDB" in used_client(spec_of())


def test_the_ddl_owner_is_asked_at_the_status_ports_of_the_file(spec_of):
    plan = plan_run(spec_of("ddl-owner"))
    assert {fault.kind for fault in plan.schedule.faults} == {"owner-resign"}
    assert list(plan.cluster.faults.find("ddl_owner").__self__._urls.values()) == [
        "http://127.0.0.1:6",
        "http://127.0.0.1:8",
    ]


def test_a_run_records_the_versions_and_variables_and_changes_nothing_global(spec_of, sent):
    cluster = plan_run(spec_of()).cluster
    asyncio.run(open_session(cluster, PLAIN, b"", mixes_fair_locks=False))
    described = cluster.describe()
    assert described["tidb"] == {"tidb1": "8.1.2", "tidb2": "8.1.2"}
    assert described["tidb_variables"] == {"tidb_txn_mode": "optimistic"}
    assert not [each for each in sent.statements if "SET GLOBAL" in each or "mysql." in each]


@pytest.mark.long
@pytest.mark.parametrize("at", ["table", "initial values"])
def test_inconsistent_data_in_the_set_up_is_an_anomaly(spec_of, sent, monkeypatch, at):
    async def prepare_stores(*_):
        return StoreRecipe("tests.support.sql.inconsistent_store:opener", {})

    if at == "table":
        sent.error = SqlError("assertion failed", 8141)
    else:
        monkeypatch.setattr(SqlClients, "prepare_stores", prepare_stores)
    finished = run(plan_run(spec_of()))
    assert (finished.code, finished.results.counts()) == (ExitCode.ANOMALY, {"inconsistent-data": 1})
    assert "8141" in finished.results.anomalies()[0].explanation
