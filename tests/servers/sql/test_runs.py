"""Whole runs on PostgreSQL and MariaDB. QUORUMQUAKE_SQL_SEEDS=10 repeats each with ten seeds, at every level."""

import dataclasses
import json
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorumquake.harness.config.option_types import ISOLATION_LEVELS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import Op
from quorumquake.harness.features.exits import ExitWatch
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge
from quorumquake.reports.words.verdicts import headline
from quorumquake.workloads.parts.registry import WORKLOADS
from quorumquake.workloads.set import Set
from tests.conftest import checkers_pass
from tests.support.beds import SQL
from tests.support.sql.commit_race import with_one_retry
from tests.support.sql.fixtures import running
from tests.support.sql.servers import SERVERS, Mariadb, query

ASKED = int(os.environ.get("QUORUMQUAKE_SQL_SEEDS", "0"))
SEEDS = range(1, max(ASKED, 1) + 1)
ON_SQL = [
    "append",
    "bank",
    "cache",
    "counter",
    "escrow",
    "idempotent",
    "ingest",
    "ledger",
    "register",
    "rw-register",
    "set",
    "withdraw",
    "scans",
]
# By default, two workloads run at all levels, and the others at one each.
CASES = [
    (workload, level)
    for number, workload in enumerate(ON_SQL)
    for level in ISOLATION_LEVELS
    if ASKED or number < 2 or level == ISOLATION_LEVELS[number % 4]
]
PLAIN = {"locks": "optimistic", "rate": 0, "time_limit": 3, "workload_options": {"keys": 4}}


class Own(Set):
    """A workload of a user."""


def search(judged, anomaly, **options):
    """Return the results of the first run with this anomaly. On a busy machine, a short run may have none."""
    for seconds in (3, 10, 40):
        results, _ = judged(**{**PLAIN, **options, "time_limit": seconds})
        if anomaly in results.counts():
            return results
    return pytest.fail(f"no {anomaly} within a minute")


@pytest.mark.long
@pytest.mark.parametrize(("workload", "level"), CASES)
@pytest.mark.parametrize("seed", SEEDS)
def test_every_workload_is_valid_with_its_defaults(sql_server, workload, level, seed, judged):
    options = {"cluster": sql_server.url, "isolation": level, "seed": seed}
    results, _ = with_one_retry(judged, workload=workload, time_limit=3, rate=150, **options)
    assert results.valid is True, results.verdicts
    assert results.warnings == []


def test_these_tests_bear_a_machine_that_stands_still_for_a_whole_run(postgresql, judged, monkeypatch):
    monkeypatch.setattr(ExitWatch, "observe", lambda _, op: time.sleep(1.5 if op.index == 0 else 0))
    results, _ = judged(workload="ingest", cluster=postgresql.url, time_limit=1, rate=150)
    assert results.valid is True, results.verdicts


@pytest.mark.parametrize("seed", SEEDS)
def test_repeatable_read_of_postgresql_has_write_skew(postgresql, seed, judged):
    options = {"cluster": postgresql.url, "isolation": "repeatable-read", "seed": seed}
    results = search(judged, "G2-item", workload="append", model="strict-serializable", **options)
    assert results.valid is False
    assert (results.claim, results.models[results.claim]) == ("strong-snapshot-isolation", True)


@pytest.mark.parametrize("seed", SEEDS)
def test_serializable_of_postgresql_has_none(postgresql, seed, judged):
    options = {"cluster": postgresql.url, "isolation": "serializable", "seed": seed}
    results, history = with_one_retry(judged, workload="append", **options, **PLAIN)
    assert (results.claim, results.valid) == ("strict-serializable", True), str(results.verdicts)
    assert any("read/write dependencies" in str(op.error) for op in history.ops())  # it was tried


@pytest.mark.parametrize("seed", SEEDS)
def test_repeatable_read_of_mariadb_loses_updates_with_plain_reads(mariadb, seed, judged):
    options = {"cluster": mariadb.url, "isolation": "repeatable-read", "seed": seed}
    results = search(judged, "lost-update", workload="rw-register", model="snapshot-isolation", **options)
    assert results.valid is False
    assert (results.claim, results.models[results.claim]) == ("strong-read-committed", True)


def test_a_bank_without_locks_loses_money_and_the_application_gets_the_blame(sql_server, judged):
    results, _ = judged(cluster=sql_server.url, locks="optimistic", rate=0, time_limit=3, seed=1)
    assert {"lost-update", "wrong-total"} <= results.counts().keys()
    assert "not a defect of the database" in results.warnings[0]


@pytest.mark.parametrize(
    ("workload", "stored", "says"),
    [
        (f"{__name__}:Own", {"locks": "pessimistic", "added_locks": True}, True),
        (f"{__name__}:Own", {"locks": "pessimistic"}, False),
        (f"{__name__}:Own", {}, False),
        ("set", {}, False),
    ],
)
def test_the_headline_names_locks_that_an_older_run_added_to_a_users_workload(postgresql, workload, stored, says):
    planned = plan_run(make_spec(workload, cluster=postgresql.url))
    replayed = plan_run(dataclasses.replace(planned.spec, operations=(), **stored))
    steps = [("invoke", "add", 1), ("ok", "add", 1), ("invoke", "read", None), ("ok", "read", [1])]
    history = History.from_ops([Op(at, at, 0, *step) for at, step in enumerate(steps)], planned.workload.encoder())
    line = headline(judge(history, replayed.spec))
    assert line.startswith("Valid")
    assert ("FOR UPDATE" in line, "--locks optimistic" in line) == (says, says)


@pytest.mark.long
def test_cut_connections_leave_unknown_outcomes_of_both_kinds(sql_server, judged):
    options = {"nemesis": "connection-cut", "nemesis_interval": 0.5, "rate": 300, "seed": 1}
    for seconds in (8, 20, 60):  # on a busy machine, a short run may show too little
        results, history = judged(workload="set", cluster=sql_server.url, time_limit=seconds, **options)
        assert checkers_pass(results), results.verdicts
        unknown = {op.value for op in history.ops() if (op.type, op.f) == ("info", "add")}
        stored = {*[op.value for op in history.ops() if (op.type, op.f) == ("ok", "read")][-1]}
        if unknown & stored and unknown - stored:
            break
    assert unknown & stored
    assert unknown - stored


@pytest.mark.long
def test_rows_are_judged_although_clients_are_killed(sql_server, judged):
    options = {"nemesis": "client-kill", "nemesis_interval": 1, "time_limit": 5, "rate": 200, "seed": 1}
    results, history = judged(workload="ingest", cluster=sql_server.url, **options)
    assert checkers_pass(results), results.verdicts
    assert any(fault.verified for fault in faults_of(history))


@pytest.mark.long
def test_a_database_with_one_connection_shows_nothing_on_isolation(postgresql, judged):
    url = postgresql.new_database()
    postgresql.add_user(url, "alone", "secret")
    query(url, "ALTER USER alone CONNECTION LIMIT 1")
    url = url.replace("root@", "alone:secret@")
    results, _ = judged(workload="append", cluster=url, isolation="serializable", time_limit=3, rate=300)
    [coverage] = [verdict for verdict in results.verdicts if verdict.checker == "coverage"]
    assert (results.valid, "no two transactions overlapped" in coverage.note) == ("unknown", True), results.verdicts


def run_with_a_crash(server, folder, workload="set", *options):
    """Return the results and the operations of a run during which the server crashes and starts again."""
    words = [
        "run",
        workload,
        "--cluster",
        server.url,
        "--time-limit",
        "8",
        "--rate",
        "300",
        "--format",
        "json",
        *options,
    ]
    history = folder / "runs" / workload / "latest/history.jsonl"
    with subprocess.Popen([sys.executable, "-m", "quorumquake", *words], cwd=folder, stdout=subprocess.PIPE) as process:
        while process.poll() is None and (not history.exists() or history.read_text().count('"ok"') < 200):
            time.sleep(0.05)
        server.crash()
        server.start()
        return json.loads(process.communicate()[0]), list(map(json.loads, history.read_text().splitlines()))


@pytest.mark.long
@SQL
@pytest.mark.parametrize("kind", SERVERS)
def test_a_run_goes_on_after_the_server_has_crashed(kind, tmp_path):
    with running(SERVERS[kind]()) as server:
        results, ops = run_with_a_crash(server, tmp_path)
    assert results["valid"] is True
    assert any("unavailable" in str(op.get("error")) for op in ops)
    assert ops[-1]["type"] == "ok"


@pytest.mark.long
@SQL
def test_commits_that_a_crash_loses_are_found(tmp_path):
    with running(Mariadb("--innodb-flush-log-at-trx-commit=0", "--innodb-flush-log-at-timeout=600")) as server:
        results, _ = run_with_a_crash(server, tmp_path)
        plain = ("--isolation", "read-committed", "--locks", "optimistic")
        registers, _ = run_with_a_crash(server, tmp_path, "rw-register", *plain)
    assert results["valid"] is False
    assert (registers["valid"], registers["models"]["strong-read-committed"]) == (False, True)
    assert [each["checker"] for each in registers["verdicts"] if each["valid"] is False] == ["freshness"]


@pytest.mark.long
def test_gate_compare_and_check_work(postgresql, mariadb, command_line):
    for server in (postgresql, mariadb):
        options = f'cluster = "{server.url}"\nisolation = "repeatable-read"\ntime-limit = 2\nrate = 300'
        Path("gate.toml").write_text(f'workloads = ["bank"]\nnemesis = ["none"]\nseeds = "1"\n[options]\n{options}')
        assert command_line("gate", "gate.toml", "--out", server.kind)[0] == 0
        assert command_line("check", f"{server.kind}/bank/latest")[0] == 0
    _, out, _ = command_line("compare", "postgresql", "mariadb", "--format", "json")
    assert "PostgreSQL 1" in out
    assert "A has no --locks, and B has --locks pessimistic" in out


@pytest.mark.parametrize("workload", sorted(WORKLOADS.keys() - {*ON_SQL, "http"}))
def test_the_other_workloads_say_why_they_do_not_apply(postgresql, workload):
    with pytest.raises(UsageError, match=r"cannot run here: .*(of TiKV, which SQL|did not start|a real TiKV)"):
        plan_run(make_spec(workload, cluster=postgresql.url))


@pytest.mark.parametrize(
    ("workload", "options", "hint"),
    [
        ("bank", {"commit": "async"}, "--commit needs TiKV, or TiDB"),
        ("bank", {"client": "client-go"}, "--client needs"),
        ("bank", {"cluster": "sim", "isolation": "serializable"}, "--isolation needs an SQL database"),
        ("bank", {"model": "serializable", "fail_fast": True}, "does not go together"),
        ("append", {"model": "repeatable-read"}, "several meanings"),
        ("append", {"model": "linearizable"}, "no model of list-append"),
        ("ledger", {"model": "serializable"}, "omit --model"),
    ],
)
def test_options_without_effect_are_refused(postgresql, workload, options, hint):
    with pytest.raises(UsageError, match=hint):
        plan_run(make_spec(workload, **{"cluster": postgresql.url, **options}))
