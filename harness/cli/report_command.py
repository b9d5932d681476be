"""``quorumquake report``: writes the page of a run, an epoch, a history file, a search, a drill or many runs."""

import contextlib
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from quorumquake.harness.check.kept_results import has_other_history
from quorumquake.harness.check.parts import Checked
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.check.verdicts import search_deadline
from quorumquake.harness.cli.history_commands import announce_run, history_options, in_run_folder, is_bare_history
from quorumquake.harness.cli.run_checks import check_again, check_one_epoch, report_epochs
from quorumquake.harness.config.command_options import HistoryOptions
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import upper_first
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.run.stored import check_of, shown_history
from quorumquake.harness.stored.own_code import UnnamedWorkload
from quorumquake.harness.stored.records import unverifiable
from quorumquake.harness.stored.searches import TALLY, search_folder_at
from quorumquake.reports.drill.result import DRILL_RESULT, is_drill_folder
from quorumquake.reports.index.page import find_runs, folders_with, has_rows, write_index
from quorumquake.reports.run.html import write_epoch_report, write_file_report, write_report
from quorumquake.reports.terminal.console import say, show
lazy from quorumquake.harness.cli.file_commands import check_file
lazy from quorumquake.harness.cli.search_folders import campaign_rows, write_search_report
lazy from quorumquake.harness.drill.folder import write_drill_report


def report(target: str, typed: dict[str, Any]) -> ExitCode:
    """Write the page for ``target``, and print its path."""
    path = Path(target)
    if page := _report_campaign(path, typed) or _report_without_run(path, typed):
        show(str(page))
        return ExitCode.VALID
    _refuse_history_options(typed.keys() - {"trace-url"})
    folder = RunFolder.open(path)
    announce_run(folder)
    show(str(_report_run(folder, typed.get("trace-url", ""))))
    if table_of(read_results(folder)):
        say(f"the page of the drill is {write_drill_report(folder.path)}")
    return ExitCode.VALID


def _report_campaign(path: Path, typed: Mapping[str, Any]) -> Path | None:
    """Write the page of the search or the drill at ``path``, and return where it is; None if there is neither."""
    search = search_folder_at(path)
    if not search and path.name != DRILL_RESULT and not is_drill_folder(path):
        return None
    if typed:
        what = "a search" if search else "a drill"
        raise UsageError(f"--{next(iter(typed))} is for one run or history, and {path} has {what}")
    if search:
        return write_search_report(search)
    for run in find_runs(path if path.is_dir() else path.parent):
        _report_linked_run(run)
    return write_drill_report(path)


def _report_without_run(path: Path, typed: dict[str, Any]) -> Path | None:
    """Write the page of an epoch or a history file, or the index of many runs. Return its path; None for a run."""
    epoch, is_bare = EpochFolder.at(path), is_bare_history(path)
    if not (epoch or is_bare or (path.is_dir() and not in_run_folder(path) and has_rows(path))):
        return None
    if "trace-url" in typed:
        raise UsageError(f"--trace-url is for the folder of one run, which {path} is not")
    if epoch:
        _refuse_history_options(typed.keys() & {"model"})  # the run's report links to this page
        return _report_epoch(epoch, search_deadline(history_options(HistoryOptions, typed)))
    if is_bare:
        return write_file_report(path, *check_file(path, history_options(HistoryOptions, typed)))
    _refuse_history_options(typed)
    campaigns = campaign_rows(path) if folders_with(path, TALLY, DRILL_RESULT) else {}
    return write_index(path, list(find_runs(path)), campaigns)


def _refuse_history_options(names: Collection[str]) -> None:
    if names:
        raise UsageError(f"--{min(names)} is for a history without a run folder; use `quorumquake check --save` first")


def _report_linked_run(run: RunFolder) -> None:
    """Write the report of a drill's run if it is missing, because the page of the drill links to it."""
    results = read_results(run)
    if warning := unverifiable(run, results):
        say(f"warning: {run.path}: {warning}")
    if results.stage == "judged" and not run.report.exists():
        try:
            _report_run(run, "")
        except UsageError as error:
            say(f"warning: {run.path} has no report: {error}")


def _report_run(folder: RunFolder, trace_url: str) -> Path:
    """Write the report of a run, and return its path. A run without a verdict is checked first, if that is possible."""
    before, spec = read_results(folder), read_spec(folder)
    warnings, explained = [unverifiable(folder, before)], None
    is_unnamed = isinstance(spec.workload, UnnamedWorkload)
    if before.stage != "judged" and not is_unnamed:
        history = check_again(folder, Terms()).history
    else:
        history = shown_history(spec, folder)
        if _has_changed(before, history):
            judge = f"`{command_text('check', folder.path)}` judges it again."
            warnings.append(
                f"The history has changed since this verdict was stored, so the two may not fit together. {judge}"
            )
        elif before.valid is False and not (before.incidents or folder.is_long or is_unnamed):
            explained = check_of(spec).diagnose(before, history, folder)  # the first release made no incidents
    if isinstance(spec.workload, UnnamedWorkload):
        warnings.append(f"This is the stored result. {upper_first(spec.workload.refusal())}.")
    if warning := " ".join(filter(None, warnings)):
        say(warning)
    report_epochs(folder)
    return write_report(folder, history, trace_url=trace_url, warning=warning, results=explained)


def _has_changed(stored: Results, history: History) -> bool:
    with contextlib.suppress(UsageError):  # an epoch is damaged or missing
        return has_other_history(stored, history.sha256())
    return True


def _report_epoch(epoch: EpochFolder, deadline: float) -> Path:
    """Check one epoch and write its report; return the path. An unnamed workload gets its stored result."""
    workload = read_spec(epoch.run).workload
    if isinstance(workload, UnnamedWorkload) and (checked := Checked.saved(epoch)):
        say(f"This is the stored result. {upper_first(workload.refusal())}.")
        results, history = checked.results, History.load(epoch.open())
    else:
        results, history = check_one_epoch(epoch, Terms(), deadline)
    return write_epoch_report(epoch, results, history)
