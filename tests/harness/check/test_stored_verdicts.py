"""``check`` replaces stored results only if no failure and no figure is lost, or on request."""

import json
import shutil

import pytest

from quorumquake.harness.check.kept_results import why_kept
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.verdict import Anomaly, Verdict, worst
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.stored import judge_run

WEAKER = ("--model", "snapshot-isolation")


def failed_run(out, **options):
    """Return the folder of a run whose write skew breaks the model that it asks for."""
    spec = make_spec("append", seed=1, nemesis="none", time_limit=10, model="serializable", out=str(out), **options)
    finished = run(plan_run(spec))
    assert finished.code == 1
    return finished.folder


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    return failed_run(tmp_path_factory.mktemp("runs"))


@pytest.fixture
def folder(original, tmp_path):
    return RunFolder(shutil.copytree(original.path, tmp_path / "append" / "1"))


def check(folder, *words):
    return invoke(["check", str(folder.path), *words])


def verdict_files(folder):
    return {path: path.read_bytes() for name in ("results.json", "*.html") for path in folder.path.rglob(name)}


def truncate(folder):
    folder.history.write_bytes(b"".join(folder.history.read_bytes().splitlines(keepends=True)[:4]))


@pytest.mark.long
def test_other_options_print_a_verdict_and_store_nothing(folder, capsys):
    before = verdict_files(folder)
    assert check(folder, *WEAKER, "--format", "json") == 0
    printed = capsys.readouterr()
    assert json.loads(printed.out)["valid"] is True
    assert "--save" in printed.err
    assert verdict_files(folder) == before


@pytest.mark.long
def test_a_long_run_keeps_the_verdicts_of_its_epochs(tmp_path):
    folder = failed_run(tmp_path, epoch_size=500)
    before = verdict_files(folder)
    assert check(folder, *WEAKER) == 0
    assert verdict_files(folder) == before


@pytest.mark.long
def test_all_commands_agree_with_a_saved_verdict(folder, capsys):
    assert check(folder, *WEAKER, "--save") == 0
    page = folder.report.read_text()
    assert "--model snapshot-isolation" in page
    assert (check(folder), judge_run(folder)[0].valid, read_results(folder).valid) == (0, True, True)
    assert invoke(["report", str(folder.path)]) == 0
    assert "--model snapshot-isolation" in folder.report.read_text()
    capsys.readouterr()
    invoke(["list", "runs", "--out", str(folder.path.parents[1]), "--format", "json"])
    assert list(json.loads(capsys.readouterr().out)["runs"].values()) == ["valid"]


@pytest.mark.long
def test_a_changed_history_replaces_the_verdict_only_on_request(folder, capsys):
    before = verdict_files(folder)
    truncate(folder)
    assert check(folder) == 3
    assert "history has changed" in capsys.readouterr().err
    assert verdict_files(folder) == before
    assert invoke(["report", str(folder.path)]) == 0
    assert "history has changed" in folder.report.read_text()
    assert folder.results.read_bytes() == before[folder.results]
    assert (check(folder, "--save"), check(folder), invoke(["report", str(folder.path)])) == (3, 3, 0)
    assert "history has changed" in read_results(folder).warnings[-1]


def judged(*verdicts, **fields):
    return Results(stage="judged", valid=worst(each.valid for each in verdicts), verdicts=list(verdicts), **fields)


def failed(*names, checker="a"):
    return Verdict(checker, valid=False, anomalies=[Anomaly(name, [], "") for name in names])


def measured(**details):
    return Verdict("a", valid=True, details=details)


@pytest.mark.parametrize(
    ("stored", "new"),
    [
        (judged(failed()), judged(Verdict("a", "unknown"))),
        (judged(failed()), judged(Verdict("b", valid=True))),
        (judged(failed()), judged(Verdict("a", valid=True))),
        (judged(failed()), judged(measured(), failed(checker="b"))),
        (judged(failed("lost", "stale")), judged(failed("stale"))),
        (judged(measured(), failure="no space", exit_code=4), judged(measured(), failure="no space", exit_code=0)),
        (judged(measured(rows=[{"down": 14}])), judged(measured(rows=[{"down": 2}]))),
        (judged(measured(rows=[{"down": 14}])), judged(measured(rows=[{"down": None}]))),
        (judged(measured(), costs={"groups": [{"down": 14}]}), judged(measured(), costs={"groups": []})),
        (Results(schema_version=2), judged(measured())),
    ],
)
def test_a_check_that_would_lose_a_failure_or_a_figure_stores_nothing(stored, new):
    assert why_kept(stored, new)


@pytest.mark.parametrize(
    ("stored", "new"),
    [
        (Results(), judged(measured())),
        (judged(Verdict("a", "unknown")), judged(measured())),
        (judged(measured()), judged(failed("lost"))),
        (judged(failed("lost")), judged(failed("lost", "stale"))),
        (judged(measured(down=14, words="old")), judged(measured(down=14, words="new", lost=0))),
    ],
)
def test_a_check_that_only_adds_is_stored(stored, new):
    assert not why_kept(stored, new)


@pytest.mark.long
def test_a_check_of_an_unchanged_run_confirms_all_its_figures(folder, capsys):
    assert check(folder) == 1
    assert "--save" not in capsys.readouterr().err
