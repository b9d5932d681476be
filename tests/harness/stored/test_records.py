"""Each view of a stored drill says if the records behind its table are gone, and no check replaces that table."""

import json
import shutil

import pytest

from tests.compat.conftest import call

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    out = tmp_path_factory.mktemp("runs")
    done = call("drill", "--only", "store-dies", "--payments", 5, "--seed", 1, "--out", out)
    assert done.code == 0, done
    return (out / "drill" / "latest").resolve()


@pytest.fixture
def drill(original, tmp_path):
    return shutil.copytree(original, tmp_path / "drill" / original.name, symlinks=True)


def run_of(drill):
    return next(drill.glob("payments/*-seed*"))


def views_of(drill):
    """Return what ``report`` says and writes for the drill, the list of runs, and the index."""
    reported, base = call("report", drill), drill.parents[1]
    assert (reported.code, call("report", base).code) == (0, 0), reported
    pages = [(drill / "report.html").read_text(), (base / "index.html").read_text()]
    return [reported.err, call("list", "runs", "--out", base).out, *pages]


def test_a_whole_drill_has_no_warning(drill):
    assert not any("cannot be verified" in view for view in views_of(drill))


@pytest.mark.parametrize(
    ("name", "damage"),
    [("history.jsonl", "gone"), ("drill.jsonl", "gone"), ("drill.jsonl", "cut"), ("drill.jsonl", "gone in 0.7.0")],
)
def test_each_view_names_a_lost_record(drill, name, damage):
    record, results = run_of(drill) / name, run_of(drill) / "results.json"
    record.write_bytes(record.read_bytes()[:200]) if damage == "cut" else record.unlink()
    if damage == "gone in 0.7.0":
        results.write_text(
            json.dumps({k: v for k, v in json.loads(results.read_text()).items() if k != "record_sizes"})
        )
    assert all("cannot be verified" in view and name in view for view in views_of(drill))


def test_the_table_of_a_drill_outlives_the_results_of_its_run(drill):
    stored = (drill / "drill.json").read_bytes()
    for name in ("drill.jsonl", "results.json"):
        (run_of(drill) / name).unlink()
    assert call("check", run_of(drill)).code == 3
    assert (drill / "drill.json").read_bytes() == stored
