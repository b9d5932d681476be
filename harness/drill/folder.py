"""The folder of a drill. ``drill.json`` has its plan, and each reader takes the table from the runs again."""

import os
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME
from quorumquake.harness.check.findings import reported_findings
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.parts import separated
from quorumquake.harness.drill.result import has_begun, planned_result, repeat_of, with_runs
from quorumquake.harness.history.run_folder import LATEST, REPORT, SPEC, RunFolder
from quorumquake.harness.records.drill.table import ROW_NAME
from quorumquake.harness.stored.drill import DRILL_FILE
from quorumquake.harness.stored.records import unverifiable
from quorumquake.harness.stored.searches import followed
from quorumquake.harness.stored.spec import spec_content
from quorumquake.reports.campaigns.trial import RunOutcome, RunWarning, verdict_of
from quorumquake.reports.document.publish import write_page
from quorumquake.reports.drill.result import DRILL_PAGE, DRILL_RESULT, WORKLOAD, DrillResult, Repeat, is_drill_folder
from quorumquake.reports.drill.summary import summarise
from quorumquake.reports.drill.views import drill_document
from quorumquake.reports.run.warnings import warnings_of
from quorumquake.reports.words.verdicts import first_finding, headline

RunKey = tuple[int, tuple[str, ...]]  # the seed and the failures

_NO_RESULTS: Final = "Unknown: the results of the run are missing or damaged"
_NO_RUNS: Final = "The table is the stored one, and cannot be verified: the runs of the drill are missing."


def is_drill(path: Path) -> bool:
    """Return whether ``path`` is the folder of the command ``drill`` or of a drill's run, or a file in one."""
    folder = _folder_at(path)
    return is_drill_folder(folder) or bool(spec_content(RunFolder(folder)).get("drill"))


def _folder_at(path: Path) -> Path:
    return followed(path.parent if os.path.isfile(path) else path)  # noqa: PTH113 (Path fails for a very long name)


def runs_in(folder: Path) -> dict[RunKey, RunFolder]:
    """Return the runs that have begun in the folder of a drill. Of several attempts, the last one counts."""
    found: dict[RunKey, RunFolder] = {}
    for file in sorted(folder.glob(f"{WORKLOAD}/*/{SPEC}"), key=lambda file: file.parent.name):
        spec = spec_content(RunFolder(file.parent))
        if file.parent.name != LATEST and isinstance(spec.get("seed"), int) and isinstance(spec.get("drill"), list):
            found[spec["seed"], tuple(map(str, spec["drill"]))] = RunFolder(file.parent)
    return found


def read_drill(path: Path) -> DrillResult:
    """Return the result of the command ``drill`` as its runs are judged now, or the result of one drill's run.

    Raises:
        UsageError: there is neither, or a file is damaged.
    """
    if not is_drill(path):
        raise UsageError(f"there is no drill at {path}; give the folder of `quorumquake drill`, or of one of its runs")
    folder = _folder_at(path)
    if not is_drill_folder(folder):
        return _read_one_run(RunFolder(folder))
    stored = _read_stored(folder)
    if stored.has_ended and not (folder / WORKLOAD).is_dir():  # the result was copied without its runs
        notes = list(dict.fromkeys([_NO_RUNS, *stored.notes]))
        return replace(stored, rows=summarise(stored.repeats, stored.named), notes=notes)  # it may lack a newer column
    runs = list(_runs_of(stored)) or stored.repeats[:1]
    if stored.code == ExitCode.INTERRUPTED:
        runs.append(repeat_of(runs[-1].seed, INTERRUPTED_OUTCOME, folder))
    plan = replace(stored, notes=[] if stored.planned_runs else stored.notes)
    return with_runs(plan, runs, [DrillLimit.read(limit.text) for limit in stored.limits])


def _read_one_run(run: RunFolder) -> DrillResult:
    spec, outcome = read_spec(run), _stored_outcome(run)
    if outcome is None:
        raise UsageError(f"the run {run.path} was not checked; use `quorumquake check {shlex.quote(str(run.path))}`")
    plan = planned_result([spec], run.path / DRILL_PAGE, {}, 1)
    return with_runs(plan, [repeat_of(spec.seed, outcome, run.path)], ())


def _read_stored(folder: Path) -> DrillResult:
    """Return the content of ``drill.json``. Without that file, take the options from the runs."""
    stored = DRILL_FILE.read(folder / DRILL_RESULT, DrillResult)
    if stored is None:
        specs = [read_spec(run) for run in {failures: run for (_, failures), run in runs_in(folder).items()}.values()]
        if not specs:
            raise UsageError(f"the drill {folder} has neither {DRILL_RESULT} nor a run")
        return replace(planned_result(specs, folder / REPORT, {}, 0), has_ended=False)
    if not stored.repeats or not all(re.fullmatch(ROW_NAME, row.failure) for row in stored.rows):
        raise UsageError(f"{folder / DRILL_RESULT} is damaged, or from a newer version of quorumquake")
    return replace(stored, folder=str(folder), page=str(folder / REPORT))  # it may have moved


def _runs_of(stored: DrillResult) -> Iterator[Repeat]:
    """Yield the runs that a result lists, and those that have ended since it was written."""
    folder = Path(stored.folder)
    listed = [run for repeat in stored.repeats for run in separated(repeat) if has_begun(run)]
    yield from (_read_again(run, folder) for run in sorted(listed, key=lambda run: run.folder))
    if not stored.has_ended:
        known = {folder / run.folder for run in listed}
        for (seed, _), run in runs_in(folder).items():
            if run.path not in known and (outcome := _stored_outcome(run)):
                yield repeat_of(seed, outcome, folder)


def _read_again(run: Repeat, folder: Path) -> Repeat:
    """Return a run with the verdict and the table that its folder has now."""
    outcome = _stored_outcome(RunFolder(folder / run.folder)) if run.folder else None
    if outcome is not None:
        summary = run.summary if outcome.code == run.code and not outcome.summary else outcome.summary
        return replace(repeat_of(run.seed, outcome, folder), summary=summary, took_s=run.took_s)
    if run.code != ExitCode.VALID:
        return run
    return Repeat(run.seed, run.folder, ExitCode.UNKNOWN, verdict_of(ExitCode.UNKNOWN), _NO_RESULTS)


def _stored_outcome(run: RunFolder) -> RunOutcome | None:
    """Return the outcome of a run; None if it was not judged."""
    results = read_results(run)
    if results.stage != "judged":
        return None
    return RunOutcome(
        code=ExitCode(results.exit_code),
        folder=str(run.path),
        headline=headline(results),
        summary=results.failure or (first_finding(results) if results.anomalies() else ""),
        anomalies=results.anomaly_names(),
        known=results.known,
        assumed=results.assumptions(),
        permitted_loss=results.permitted_loss() if results.valid is True else "",
        reported=reported_findings(results),
        warnings=[
            *([RunWarning("warning", lost)] if (lost := unverifiable(run, results)) else []),
            *warnings_of(results),
        ],
        crowding=results.crowding,
    )


def write_drill_report(path: Path) -> Path:
    """Write the result and the page of the drill at ``path`` again, and return where the page is."""
    result = read_drill(path)
    write_drill(result)
    return Path(result.page)


def write_drill(result: DrillResult) -> None:
    """Write the page of a drill and, unless it is only one run, ``drill.json``. Raises EnvironmentFailure."""
    if is_drill_folder(Path(result.folder)):
        RunFolder.write_json(Path(result.folder, DRILL_RESULT), result)
    write_page(drill_document(result), Path(result.page))
