"""``quorumquake report FOLDER``: the index of many runs."""

import html
import re
from pathlib import Path
from urllib.parse import unquote

import pytest

from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.index.page import find_runs, write_index
from tests.reports import made


def index_of(folder: Path) -> str:
    assert invoke(["report", str(folder)]) == 0
    return (folder / "index.html").read_text()


def test_runs_are_listed_worst_first_and_incidents_in_groups(tmp_path, capsys):
    made.many_runs(tmp_path)
    page = index_of(tmp_path)
    assert capsys.readouterr().out == f"{tmp_path / 'index.html'}\n"
    assert "<h1>Anomalies found in 3 of 6 runs</h1>" in page
    assert re.findall(r'data-verdict="(\w+)"', page) == [*["anomaly"] * 3, "damaged", "unfinished", "valid"]
    groups = re.findall(r'<h3>(.*?)</h3><span class="sub">in (\d)', page)
    assert groups == [("Lost writes", "2"), ("Wrong total", "1"), ("Stale reads", "1")]
    assert "results.json is damaged" in page
    assert "<img" not in page
    links = {unquote(html.unescape(link)) for link in re.findall(r'href="([^"]*)"', page)}
    assert {tmp_path / link for link in links} == set(tmp_path.glob("*/2*/report.html"))
    assert page.count("No report yet") == 1
    assert index_of(tmp_path) == page


@pytest.mark.parametrize(
    ("results", "headline"),
    [
        (Results(stage="judged", valid=True, exit_code=0), "Valid: 1 run"),
        (Results(stage="judged", valid=True, exit_code=4, failure="no disk"), "Unknown: no valid result in 1 of 1 run"),
        (Results(2, "judged", valid=True, exit_code=0), "Unknown: no valid result in 1 of 1 run"),
    ],
)
def test_the_index_is_valid_only_if_all_runs_are(tmp_path, results, headline):
    run = RunFolder.create(tmp_path, "bank", "seed1")
    run.write_json(run.spec, made.spec())
    run.write_json(run.results, results)
    assert f"<h1>{headline}</h1>" in index_of(tmp_path)


def test_the_runs_of_earlier_releases_are_listed(tmp_path):
    old = Path(__file__).parents[2] / "compat" / "runs"
    (tmp_path / "old").symlink_to(old)
    page = write_index(tmp_path, list(find_runs(tmp_path / "old"))).read_text()
    assert page.count("<tr data-run") == len(list(old.rglob("spec.json")))
    assert 'data-verdict="damaged"' not in page


def test_a_page_of_someone_else_is_not_replaced(tmp_path):
    made.many_runs(tmp_path)
    (tmp_path / "index.html").write_text("mine")
    with pytest.raises(UsageError, match="is not from quorumquake"):
        index_of(tmp_path)
    assert (tmp_path / "index.html").read_text() == "mine"


def test_a_folder_without_runs_is_refused(tmp_path):
    (tmp_path / "api").mkdir()
    (tmp_path / "api" / "spec.json").write_text("{}")
    with pytest.raises(UsageError, match="not in a run folder"):
        index_of(tmp_path)
