"""The rows of ``isolation`` on predicates."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorumquake.cluster.sql import claims, dialects, predicate_table
from quorumquake.cluster.sql.cluster import identify
from quorumquake.cluster.sql.predicate_table import TABLE, try_predicates
from quorumquake.cluster.sql.predicates import ANOMALIES, permits
from quorumquake.cluster.sql.store import Session
from quorumquake.harness.config.option_types import ISOLATION_LEVELS
from quorumquake.harness.isolation import command as isolation
from quorumquake.reports.isolation.result import predicate_rows
from tests.support.sql.fixtures import running
from tests.support.sql.servers import Pgbouncer, query

pytestmark = pytest.mark.xdist_group("sql")

ALL = {"PMP", "PMP-write", "G2"}
# The anomalies that occur according to Hermitage's table. PostgreSQL's read uncommitted is its read committed.
HERMITAGE = {
    "postgresql": dict(zip(ISOLATION_LEVELS, (ALL, ALL, {"G2"}, set()), strict=True)),
    "mariadb": dict(zip(ISOLATION_LEVELS, (ALL, ALL, {"PMP-write", "G2"}, set()), strict=True)),
}


def rows_at(url, level):
    server = identify(url)[0]
    return predicate_rows(claims.level_claim(server, level), try_predicates(Session(url, server, level), 12))


def found(rows):
    return {row.name for row in rows if row.result == "found"}


@pytest.fixture
def survey(command_line, monkeypatch):
    """Runs the command without its workloads; returns the code, the output, the page and the JSON of the level."""

    def run(url, level):
        monkeypatch.setattr(isolation, "WORKLOADS", ())
        monkeypatch.setattr(isolation, "_run_workloads", lambda level, _, __, folder, ___: (folder / level).mkdir())
        code, out, _ = command_line("isolation", url, "--only", level)
        page = Path(out.split()[-1])
        return code, " ".join(out.split()), page, json.loads(page.with_name("isolation.json").read_text())["levels"][0]

    return run


@pytest.mark.parametrize("level", ISOLATION_LEVELS)
def test_the_rows_equal_those_of_hermitage(sql_server, level):
    rows = rows_at(sql_server.url, level)
    assert found(rows) == {row.name for row in rows if row.permitted} == HERMITAGE[sql_server.kind][level]
    assert [row.tries for row in rows] == [4, 4, 4]


@pytest.mark.parametrize("server", ["MySQL 8.0.34", "MariaDB 11.6.2", "TiDB 8.5.4"])
def test_no_source_promises_more_than_phantom_reads_of_other_products(server):
    claim = claims.level_claim(server, "repeatable-read")
    assert [name for name in ANOMALIES if not permits(claim, name)] == ["PMP"]


def test_two_connections_of_a_pooler_are_enough(postgresql, monkeypatch):
    monkeypatch.setattr(predicate_table, "_HEAD_START_S", 0)
    with running(Pgbouncer(postgresql, 2)) as pooler:
        rows = rows_at(pooler.url, "repeatable-read")
    assert (found(rows), [row.tries for row in rows]) == ({"G2"}, [4, 4, 4])


def test_the_table_and_the_rights_of_the_documentation_are_enough(sql_server, monkeypatch):
    url, page = sql_server.new_database(), (Path(__file__).parents[3] / "docs/other-systems.md").read_text()
    sql_server.add_user(url, "guest", "secret", may_create=False)
    query(url, *re.findall(rf"CREATE \w+ {TABLE}[^;]+", page), f"GRANT SELECT, INSERT, UPDATE ON {TABLE} TO guest")
    monkeypatch.setenv({"postgresql": "PGPASSWORD", "mariadb": "MYSQL_PWD"}[sql_server.kind], "secret")
    assert found(rows_at(url.replace("root@", "guest@"), "read-committed")) == ALL


def test_concurrent_runs_do_not_meet(mariadb):
    url = mariadb.new_database()
    sessions = [Session(url, identify(url)[0], level) for level in ("repeatable-read", "serializable")]
    with ThreadPoolExecutor() as pool:
        weak, locking = pool.map(try_predicates, sessions, (24, 24))
    assert all(trial.committed() == {1, 2, 3} for trial in weak)
    assert all(len(trial.committed()) == 2 for trial in locking)


def test_a_forbidden_anomaly_breaks_the_promise(postgresql, survey, monkeypatch):
    monkeypatch.setattr(dialects, "_in_sql", lambda _: "REPEATABLE READ")
    code, out, page, level = survey(postgresql.url, "serializable")
    assert (code, level["verdict"], level["held"]) == (1, "broken", ["strong-snapshot-isolation"])
    example = "T1 and T2 each found no row with v = 30. Then each inserted such a row, and both committed."
    assert f"FORBIDDEN: Predicate write skew: {example}" in out
    assert example in page.read_text()
    assert "phantom read (PMP) not found in 4 tries" in out
    skew = level["predicates"][-1]
    assert skew["steps"] in [trial["steps"] for trial in json.loads((page.parent / skew["evidence"]).read_text())]


def test_the_breach_of_an_assumed_claim_is_unknown(postgresql, survey, monkeypatch):
    monkeypatch.setattr(dialects, "_in_sql", lambda _: "REPEATABLE READ")
    monkeypatch.setattr(claims, "CLAIMS", [row._replace(assumed=True) for row in claims.CLAIMS])
    code, out, _, level = survey(postgresql.url, "serializable")
    assert (code, level["verdict"]) == (3, "unknown")
    assert "strong-snapshot-isolation held" in out
    assert "(G2) found, unexpected" in out


def test_without_the_right_to_create_the_table_nothing_is_tested(sql_server, survey):
    url = sql_server.new_database()
    sql_server.add_user(url, "searcher", "secret", may_create=False)
    code, out, page, level = survey(url.replace("root@", "searcher:secret@"), "serializable")
    assert (code, [row["result"] for row in level["predicates"]]) == (0, ["not tested"] * 3)
    for text in (out, page.read_text()):
        assert "kept its guarantee at each tested level; predicates were not tested" in text
        assert f"Cannot create the table {TABLE}: " in text


@pytest.mark.parametrize(
    ("columns", "words"),
    [
        ("id bigint PRIMARY KEY, trial bigint, v bigint, marked bigint", "has the columns"),
        ("id bigint PRIMARY KEY, trial bigint NOT NULL, v bigint NOT NULL, marked bigint NOT NULL", f"{TABLE}_v"),
    ],
)
def test_a_table_with_other_columns_or_without_the_index_is_left_alone(sql_server, columns, words):
    url = sql_server.new_database()
    query(url, f"CREATE TABLE {TABLE} ({columns})")
    assert all(row.result == "not tested" and words in row.reason for row in rows_at(url, "read-committed"))
    assert query(url, f"SELECT * FROM {TABLE}") == []


@pytest.mark.parametrize(
    ("body", "words"), [("RAISE 'disk is full'", "Disk is full."), ("RETURN NULL", "The last search found 0 of")]
)
def test_a_write_that_fails_or_is_lost_is_no_prevention(postgresql, monkeypatch, body, words):
    monkeypatch.setattr(predicate_table, "PREDICATES", ["v = 30"])
    url = postgresql.new_database()
    assert found(rows_at(url, "read-committed")) == ALL
    query(
        url,
        f"CREATE FUNCTION spoil() RETURNS trigger AS $$ BEGIN {body}; END $$ LANGUAGE plpgsql",
        f"CREATE TRIGGER spoil BEFORE INSERT OR UPDATE ON {TABLE} FOR ROW WHEN (NEW.v = 30) EXECUTE FUNCTION spoil()",
    )
    assert all(row.result == "not tested" and words in row.reason for row in rows_at(url, "read-committed"))
