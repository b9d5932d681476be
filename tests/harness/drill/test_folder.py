"""The folder of a drill: its table follows from its runs, however the command has ended."""

import json
import shutil

import msgspec
import pytest

from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.drill.folder import read_drill, write_drill_report
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import DRILL_CHECKER
from quorumquake.harness.records.results import Results
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.harness.drill.cases import repeat, row


def begin(out, seed=1, repeats=3):
    options = {"only": ("store-dies",), "seed": seed, "repeat": repeats, "out": str(out)}
    planned = PlannedDrill(options, [DrillLimit.read("down < 15s")])
    return planned, planned.open_folder()


def judge(run, measured, valid=True):
    verdict = Verdict(DRILL_CHECKER, valid, details={"table": msgspec.to_builtins(measured.table)})
    code = ExitCode.VALID if valid is True else ExitCode.UNKNOWN
    run.write_json(run.results, Results(stage="judged", valid=valid, exit_code=int(code), verdicts=[verdict]))


def record(folder, spec, *, ends=True):
    run = RunFolder.create(folder, "payments", f"seed{spec.seed}")
    run.write_json(run.spec, spec)
    if ends:
        judge(run, repeat(row()))
    return run


def finished(out):
    planned, folder = begin(out, repeats=2)
    runs = {name: record(folder, spec) for name, spec in planned.specs.items()}
    result = planned.conclude({name: RunOutcome(ExitCode.VALID, str(run.path), "", "") for name, run in runs.items()})
    assert result.code == ExitCode.VALID
    return folder, list(runs.values())


def test_latest_leads_to_the_newest_drill_from_its_start(tmp_path):
    older, _ = begin(tmp_path)
    _, newer = begin(tmp_path, seed=5)
    older.conclude(dict.fromkeys(older.specs, INTERRUPTED_OUTCOME))
    assert (tmp_path / "drill/latest").resolve() == newer
    assert read_drill(tmp_path / "drill/latest").code == ExitCode.UNKNOWN


@pytest.mark.parametrize("has_result", [True, False])
def test_a_killed_drill_keeps_its_finished_repeats_and_is_unknown(tmp_path, has_result):
    planned, folder = begin(tmp_path)
    for spec in planned.specs.values():
        record(folder, spec, ends=spec.seed < 3)
    if not has_result:
        (folder / "drill.json").unlink()
    for _ in range(2):  # also after ``report``
        result = read_drill(folder)
        assert (result.code, [repeat.seed for repeat in result.repeats]) == (ExitCode.UNKNOWN, [1, 2])
        assert (result.rows[0].state, result.rows[0].measured) == ("measured", 2)
        assert [limit.verdict for limit in result.limits] == ["holds"] * has_result
        write_drill_report(folder)


def test_the_table_and_the_limits_follow_a_run_that_was_judged_again(tmp_path):
    folder, runs = finished(tmp_path)
    judge(runs[1], repeat(row(lost=0), lost=None), "unknown")
    assert "No acknowledged payment was lost" not in write_drill_report(folder).read_text()
    assert json.loads((folder / "drill.json").read_text())["code"] == ExitCode.UNKNOWN
    judge(runs[1], repeat(row(down=(20, 21))))
    assert read_drill(folder).code == ExitCode.ANOMALY
    shutil.rmtree(runs[1].path)
    assert read_drill(folder).code == ExitCode.UNKNOWN


def test_a_result_without_a_plan_opens_with_its_runs_and_without_them(tmp_path):
    folder, _ = finished(tmp_path)
    stored = json.loads((folder / "drill.json").read_text())
    older = {name: value for name, value in stored.items() if name not in ("parts", "planned_runs", "has_ended")}
    (folder / "drill.json").write_text(json.dumps(older))
    with_runs = read_drill(folder)
    shutil.rmtree(folder / "payments")
    assert (with_runs.code, with_runs.headline) == (ExitCode.VALID, stored["headline"])
    assert with_runs.rows == read_drill(folder).rows


def test_an_interrupted_drill_lists_a_run_whose_process_did_not_answer(tmp_path):
    planned, folder = begin(tmp_path, repeats=1)
    run = record(folder, planned.first, ends=False)
    for result in (planned.conclude(dict.fromkeys(planned.specs, INTERRUPTED_OUTCOME)), read_drill(folder)):
        assert (result.code, folder / result.repeats[0].folder) == (ExitCode.INTERRUPTED, run.path)
        assert "0 of 1" not in result.headline


def test_repeats_that_never_began_make_a_drill_unknown(tmp_path):
    planned, folder = begin(tmp_path)
    name, spec = next(iter(planned.specs.items()))
    result = planned.conclude({name: RunOutcome(ExitCode.VALID, str(record(folder, spec).path), "", "")})
    assert (result.code, read_drill(folder).code) == (ExitCode.UNKNOWN, ExitCode.UNKNOWN)
    assert "1 of 3 repeats" in result.headline
