"""The table of claims, and the command that tests it."""

import json
import re
from pathlib import Path

import pytest

from quorumquake.cluster.sql import claims
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.isolation import command as isolation

pytestmark = pytest.mark.xdist_group("sql")

DOCS = Path(__file__).parents[3] / "docs/other-systems.md"


@pytest.mark.parametrize(
    ("version", "server", "model", "words"),
    [
        ("PostgreSQL 15.18 (Debian 15.18-0) on x86_64", "PostgreSQL 15.18", "snapshot-isolation", "one snapshot"),
        ("PostgreSQL 19beta1 on x86_64", "PostgreSQL 19", "snapshot-isolation", "one snapshot"),
        ("8.0.34-0ubuntu0.22.04.1", "MySQL 8.0.34", "read-committed", "newest rows"),
        ("5.5.5-10.11.6-MariaDB-0+deb12u1", "MariaDB 10.11.6", "read-committed", "newest rows"),
        ("11.6.2-MariaDB-log", "MariaDB 11.6.2", "read-committed", "MDEV-39263"),
        ("8.0.11-TiDB-v8.5.4", "TiDB 8.5.4", "snapshot-isolation", "one snapshot"),
    ],
)
def test_repeatable_read_depends_on_product_and_version(version, server, model, words):
    assert claims.name_server(version) == server
    claim = claims.level_claim(server, "repeatable-read")
    assert claim.model == f"strong-{model}"
    assert words in claim.promise


@pytest.mark.parametrize("version", ["SQLite 3.45", "PostgreSQL 9.0.4", "8.0.11-TiDB-None", "8.0.11-TiDB-v8.5.4"])
def test_nothing_is_claimed_of_an_unknown_server_or_level(version):
    with pytest.raises(UsageError, match=r"does not know what|has no level serializable"):
        claims.level_claim(claims.name_server(version), "serializable")


def test_the_documentation_has_each_claim_and_source():
    page = DOCS.read_text()
    for row in claims.CLAIMS:
        assert re.search(rf"\|[^|]*{row.product}[^|]*\|[^|]*`{row.level}`[^|]*\| `{row.model}` \|", page), row
        assert all(source in page for source in row.sources)


def test_the_table_has_models_and_examples(mariadb, command_line):
    code, out, _ = command_line("isolation", mariadb.url, "--time-limit", 2, "--only", "serializable,read-uncommitted")
    page = Path(out.split()[-1])
    dirty, serializable = json.loads(page.with_name("isolation.json").read_text())["levels"]
    assert (code, dirty["verdict"], serializable["verdict"]) == (0, "held", "held")
    assert (serializable["held"], serializable["anomalies"]) == (["strict-serializable"], [])
    examples = {each["name"]: each["example"] for each in dirty["anomalies"] if each["permitted"]}
    assert re.fullmatch(r"T1 read key \d+ as [^()]+ T2 [^()]+", examples["G1b"])
    for text in (" ".join(out.split()), page.read_text()):
        assert f"strict-serializable held in {serializable['transactions']:,} transactions" in text
        assert examples["G1b"] in text
        assert "proved" not in text
    assert dirty["runs"]
    assert all((page.parent / run / "report.html").exists() for run in dirty["runs"])


def test_a_level_that_gives_less_than_it_promises_fails(postgresql, command_line, monkeypatch):
    monkeypatch.setattr(claims, "CLAIMS", [row._replace(model="strong-snapshot-isolation") for row in claims.CLAIMS])
    monkeypatch.setattr(isolation, "WORKLOADS", ("append",))
    words = ["--time-limit", 2, "--only", "read-committed", "--format", "json"]
    code, out, _ = command_line("isolation", postgresql.url, *words)
    (row,) = json.loads(out)["levels"]
    assert (code, row["verdict"], row["held"]) == (1, "broken", ["strong-read-committed"])
    assert any(each["name"].startswith("G-single") and not each["permitted"] for each in row["anomalies"])


def test_nothing_has_held_in_a_run_that_showed_too_little(postgresql, command_line):
    code, out, _ = command_line("isolation", postgresql.url, "--time-limit", "1ms", "--only", "serializable")
    assert code == 3
    assert "has no verdict at serializable" in out
    assert "held in" not in out


def test_an_interrupted_test_keeps_its_runs_and_claims_nothing(postgresql, command_line, monkeypatch):
    def run(plan, real=isolation.run):
        if plan.spec.workload != "append":
            raise KeyboardInterrupt
        return real(plan)

    monkeypatch.setattr(isolation, "run", run)
    code, out, _ = command_line("isolation", postgresql.url, "--time-limit", 1, "--format", "json")
    assert code == 130
    found = [(row["verdict"], row["held"], len(row["runs"])) for row in json.loads(out)["levels"]]
    assert found == [("unknown", [], 1), *[("unknown", [], 0)] * 3]
