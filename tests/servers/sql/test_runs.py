"""Whole runs on PostgreSQL and MariaDB. QUORUMQUAKE_SQL_SEEDS=10 repeats each with ten seeds, at every level."""

import dataclasses
import itertools
import os
import threading
from concurrent.futures import ThreadPoolExecutor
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

pytestmark = pytest.mark.xdist_group("sql")

ASKED = int(os.environ.get("QUORUMQUAKE_SQL_SEEDS", "0"))
SEEDS = range(1, max(ASKED, 1) + 1)
CASES = [
    ("mariadb", "bank", "read-uncommitted"),
    ("postgresql", "cache", "repeatable-read"),
    ("postgresql", "escrow", "read-committed"),
    ("mariadb", "idempotent", "read-committed"),
    ("mariadb", "ledger", "serializable"),
    ("postgresql", "register", "read-committed"),
    ("mariadb", "scans", "repeatable-read"),
    ("postgresql", "withdraw", "serializable"),
]
IN_OTHER_TESTS = {"append", "counter", "ingest", "rw-register", "set"}
ON_SQL = sorted({workload for _, workload, _ in CASES} | IN_OTHER_TESTS)
if ASKED:
    CASES = list(itertools.product(SERVERS, ON_SQL, ISOLATION_LEVELS))
PLAIN = {"locks": "optimistic", "rate": 0, "time_limit": 1, "workload_options": {"keys": 4}}


class Own(Set):
    """A workload of a user."""


@pytest.fixture
def observed(monkeypatch):
    """The entries of the history so far, while a run goes on."""
    ops = []
    observe = ExitWatch.observe
    monkeypatch.setattr(ExitWatch, "observe", lambda watch, op: (ops.append(op), observe(watch, op)))
    return ops


def search(judged, anomaly, **options):
    """Return the results of the first run with this anomaly. On a busy machine, a short run may have none."""
    for seconds in (1, 3, 10, 40):
        results, _ = judged(**{**PLAIN, **options, "time_limit": seconds})
        if anomaly in results.counts():
            return results
    return pytest.fail(f"no {anomaly} within a minute")


@pytest.mark.parametrize(("sql_server", "workload", "level"), CASES, indirect=["sql_server"])
@pytest.mark.parametrize("seed", SEEDS)
def test_every_workload_is_valid_with_its_defaults(sql_server, workload, level, seed, judged):
    options = {"cluster": sql_server.url, "isolation": level, "seed": seed}
    results, _ = with_one_retry(judged, workload=workload, time_limit=3 if ASKED else 1, rate=200, **options)
    assert results.valid is True, results.verdicts
    assert results.warnings == []


@pytest.mark.parametrize("seed", SEEDS)
def test_repeatable_read_of_postgresql_has_write_skew(postgresql, seed, judged):
    options = {"cluster": postgresql.url, "isolation": "repeatable-read", "seed": seed}
    results = search(judged, "G2-item", workload="append", model="strict-serializable", **options)
    assert results.valid is False
    assert (results.claim, results.models[results.claim]) == ("strong-snapshot-isolation", True)


@pytest.mark.parametrize("seed", SEEDS)
def test_serializable_of_postgresql_has_none(postgresql, seed, judged, awaited, observed):
    awaited.append(lambda: any("read/write dependencies" in str(op.error) for op in observed))  # it was tried
    options = {"cluster": postgresql.url, "isolation": "serializable", "seed": seed}
    results, _ = with_one_retry(judged, workload="append", **options, **PLAIN)
    assert (results.claim, results.valid) == ("strict-serializable", True), str(results.verdicts)
    assert awaited[0]()


@pytest.mark.parametrize("seed", SEEDS)
def test_repeatable_read_of_mariadb_loses_updates_with_plain_reads(mariadb, seed, judged):
    options = {"cluster": mariadb.url, "isolation": "repeatable-read", "seed": seed}
    results = search(judged, "lost-update", workload="rw-register", model="snapshot-isolation", **options)
    assert results.valid is False
    assert (results.claim, results.models[results.claim]) == ("strong-read-committed", True)


def test_a_bank_without_locks_loses_money_and_the_application_gets_the_blame(postgresql, judged):
    results = search(judged, "wrong-total", cluster=postgresql.url, workload_options={}, seed=1)
    assert "lost-update" in results.counts()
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


def test_cut_connections_leave_unknown_outcomes_of_both_kinds(postgresql, judged):
    options = {"nemesis": "connection-cut", "nemesis_interval": 0.5, "rate": 300, "seed": 1}
    for seconds in (5, 15, 45):  # on a busy machine, a short run may show too little
        results, history = judged(workload="set", cluster=postgresql.url, time_limit=seconds, **options)
        assert checkers_pass(results), results.verdicts
        unknown = {op.value for op in history.ops() if (op.type, op.f) == ("info", "add")}
        stored = {*[op.value for op in history.ops() if (op.type, op.f) == ("ok", "read")][-1]}
        if unknown & stored and unknown - stored:
            break
    assert unknown & stored
    assert unknown - stored


def test_rows_are_judged_although_clients_are_killed(mariadb, judged):
    options = {"nemesis": "client-kill", "nemesis_interval": 1, "time_limit": 5, "rate": 200, "seed": 1}
    results, history = judged(workload="ingest", cluster=mariadb.url, **options)
    assert checkers_pass(results), results.verdicts
    assert any(fault.verified for fault in faults_of(history))


def test_a_database_with_one_connection_shows_nothing_on_isolation(postgresql, judged):
    url = postgresql.new_database()
    postgresql.add_user(url, "alone", "secret")
    query(url, "ALTER USER alone CONNECTION LIMIT 1")
    url = url.replace("root@", "alone:secret@")
    results, _ = judged(workload="append", cluster=url, isolation="serializable", time_limit=1, rate=300)
    [coverage] = [verdict for verdict in results.verdicts if verdict.checker == "coverage"]
    assert (results.valid, "no two transactions overlapped" in coverage.note) == ("unknown", True), results.verdicts


@pytest.fixture
def judged_with_a_crash(judged, awaited, observed):
    """Like ``judged``. The server crashes after 200 operations, and the run goes on until 200 more have succeeded."""
    is_over = threading.Event()

    def await_entries(count, is_wanted):
        start = len(observed)
        while sum(map(is_wanted, observed[start:])) < count and not is_over.wait(0.05):
            pass

    def crash(server):
        await_entries(200, lambda op: op.type == "ok")
        server.crash()
        await_entries(1, lambda op: "unavailable" in str(op.error))
        server.start()
        await_entries(200, lambda op: op.type == "ok")

    def run(server, **options):
        with ThreadPoolExecutor(1) as thread:
            crashing = thread.submit(crash, server)
            awaited.append(crashing.done)
            try:
                return judged(cluster=server.url, time_limit=1, rate=300, **options)
            finally:
                is_over.set()
                crashing.result()

    return run


def test_a_run_goes_on_after_the_server_has_crashed(sql_server, judged_with_a_crash):
    results, history = judged_with_a_crash(sql_server, workload="set")
    assert checkers_pass(results), results.verdicts
    ops = list(history.ops())
    assert any("unavailable" in str(op.error) for op in ops)
    assert ops[-1].type == "ok"


@SQL
def test_commits_that_a_crash_loses_are_found(judged_with_a_crash):
    lazy = ("--innodb-flush-log-at-trx-commit=0", "--innodb-flush-log-at-timeout=600")
    with running(Mariadb(*lazy, on_disk=True)) as server:
        results, _ = judged_with_a_crash(server, workload="set")
    assert results.valid is False


def test_gate_compare_and_check_work(postgresql, mariadb, command_line):
    options = f'cluster = "{postgresql.url}"\nisolation = "repeatable-read"\ntime-limit = 2\nrate = 300'
    Path("gate.toml").write_text(f'workloads = ["bank"]\nnemesis = ["none"]\nseeds = "1"\n[options]\n{options}')
    code, _, err = command_line("gate", "gate.toml", "--out", "postgresql")
    assert code in {0, 3}, err  # the gate's own process does not wait for its operations
    assert command_line("check", "postgresql/bank/latest")[0] == code
    words = ["--cluster", mariadb.url, "--isolation", "repeatable-read", "--time-limit", 2, "--rate", 300, "--seed", 1]
    assert command_line("run", "bank", *words, "--out", "mariadb")[0] == 0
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
