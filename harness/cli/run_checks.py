"""What ``check`` and ``report`` do with the folder of a run, or with one of its epochs."""

import contextlib
import math
from collections.abc import Iterator
from typing import Any, NamedTuple

from quorumquake.harness.check.kept_results import has_other_history, why_kept
from quorumquake.harness.check.parts import Checked
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.check.verdicts import Report, ignore
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError, worst_code
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.epoch_folder import EpochFolder, epochs_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.run.stored import check_of, saved_terms
from quorumquake.harness.stored.own_code import UnnamedWorkload
from quorumquake.harness.stored.records import lost_records
from quorumquake.reports.document.model import Document
from quorumquake.reports.epochs.words import REPORTED, invalid_epochs
from quorumquake.reports.run.document import run_document
from quorumquake.reports.run.story import build_story
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.terminal.console import say
from quorumquake.reports.terminal.pace import Pace
from quorumquake.reports.words.verdicts import headline
lazy from quorumquake.reports.run.html import write_epoch_report, write_report


class Rechecked(NamedTuple):
    """The outcome of a further check of a run.

    Attributes:
        why_kept: why the run keeps its stored results; empty if the new ones have replaced them.
        error: why the run was incomplete, or why its files could not be written; empty if neither happened.
    """

    results: Results
    history: History
    why_kept: str
    error: str


def check_again(
    folder: RunFolder, typed: Terms, deadline: float = math.inf, report: Report = ignore, *, save: bool = False
) -> Rechecked:
    """Check a stored run, and store the results unless that would lose a stored failure or figure.

    Args:
        folder: the run.
        typed: the user's options, which replace those of the run and those that were saved.
        deadline: when searches give up, in seconds of ``time.process_time()``.
        report: receives intermediate results.
        save: whether to store the results in any case, with their terms.
    """
    before, saved = read_results(folder), saved_terms(folder)
    terms = saved | typed
    pace = Pace()

    def on_epoch(epoch: EpochFolder, checked: Checked) -> None:
        earlier = Checked.saved(epoch)
        if save or (terms == saved and not (earlier and why_kept(earlier.results, checked.results))):
            with contextlib.suppress(EnvironmentFailure):  # the folder may be read-only
                checked.save(epoch)
        if pace.is_due():
            say(f"{epoch.number + 1:,} of {count(len(epochs_of(folder)), 'epoch')} judged")

    check = check_of(read_spec(folder), terms, deadline)
    results, history = check_run(check, folder, interrupted=before.interrupted, report=report, on_epoch=on_epoch)
    if words := terms.words():
        results.terms = terms
    if words and (save or saved.words()):  # a later reader has not typed them
        results.warnings.append(f"This verdict holds under the options of `quorumquake check`: {listed(words)}.")
    results.history_changed = has_other_history(before, results.history_sha256) or before.history_changed
    results.warnings += _changes_in(folder, before, results)
    results.failure, results.record_sizes = before.failure, before.record_sizes  # the history does not show them
    results.failure_kind = before.failure_kind
    error = results.failure if results.failure_kind else ""
    if error:  # the run was incomplete, so even a valid history must not give exit code 0
        results.exit_code = int(worst_code([ExitCode(results.exit_code), ExitCode.ENVIRONMENT]))
    reason = "" if save else why_kept(before, results)
    if not reason:
        try:
            _store(folder, before, results, history)
        except EnvironmentFailure as failure:  # the folder may be read-only; the verdict is still printed
            error = str(failure)
    return Rechecked(results, history, reason, error)


def _changes_in(folder: RunFolder, before: Results, results: Results) -> Iterator[str]:
    """Yield a warning if the history has changed since the run, and one if its folder has lost records."""
    if lost := lost_records(folder, before):
        yield f"The run has recorded more than its folder has now: {lost}."
    if results.history_changed:
        yield "The history has changed since the run recorded it."


def _store(folder: RunFolder, before: Results, results: Results, history: History) -> None:
    """Write the results, and renew a report that shows other ones."""
    folder.write_json(folder.results, results)
    old, new = ((each.valid, each.counts(), each.terms, each.history_sha256) for each in (before, results))
    if old != new and folder.report.exists():
        report_epochs(folder)
        write_report(folder, history)


def report_epochs(folder: RunFolder) -> None:
    """Write a report for each of the first epochs that have an anomaly. The run's report links to them."""
    for number in invalid_epochs(read_results(folder))[:REPORTED]:
        epoch, spec = EpochFolder(folder, number), read_spec(folder)
        if (checked := Checked.saved(epoch)) and (source := epoch.open()).size:
            is_unnamed = isinstance(spec.workload, UnnamedWorkload)
            history = History.load(source, None if is_unnamed else check_of(spec).workload.encoder())
            write_epoch_report(epoch, checked.results, history)


def unchecked(folder: RunFolder) -> Results | None:
    """Return an unknown verdict that quotes the stored one, if only the folder names the run's workload; else None."""
    workload = read_spec(folder).workload
    if not isinstance(workload, UnnamedWorkload):
        return None
    stored = read_results(folder)
    quoted = f"The stored result, unverified: {headline(stored)}." if stored.stage == "judged" else ""
    verdict = Verdict("workload", "unknown", note=workload.refusal())
    return Results(stage="judged", workload=str(workload), verdicts=[verdict], warnings=[quoted] if quoted else [])


def check_one_epoch(epoch: EpochFolder, typed: Terms, deadline: float) -> tuple[Results, History]:
    """Check one epoch of a long run by itself. Raise a UsageError if the epoch has no operations."""
    check = check_of(read_spec(epoch.run), saved_terms(epoch.run) | typed, deadline)
    history = check.load(epoch)
    if history is None:
        raise UsageError(f"{epoch.path} has no operations")
    return check.diagnose(check.history(history, epoch.run, is_whole=False), history, epoch.run), history


def document_of_run(results: Results, history: History, folder: RunFolder, spec: RunSpec, **options: Any) -> Document:
    """Return the outcome of a run as a document. The options are those of ``run_document``.

    With a stored ``spec``, the replay command has a placeholder for a driver.
    """
    seen, story = overview(history, spec.concurrency), build_story(folder, results, history)
    return run_document(results, seen, folder, story=story, replay_options=spec.replay_options(), **options)
