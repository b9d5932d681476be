"""What ``check`` and ``report`` do with the folder of a run, or with one of its epochs."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Mapping, Sequence

from quorumquake.harness.check.parts import Checked
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.check.verdicts import Report, ignore, search_deadline
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.config.command_options import DetailedOutput, HistoryOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.text import count
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.history.epoch_folder import EpochFolder, epochs_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.stored import check_of
from quorumquake.reports.console import say
from quorumquake.reports.leaders import read_leaders
from quorumquake.reports.pace import Pace
from quorumquake.reports.results_json import results_json
from quorumquake.reports.run_screen import run_screen
from quorumquake.reports.statistics import overview
from quorumquake.reports.story.build import build_story
from quorumquake.reports.terminal import run_text


def check_again(
    folder: RunFolder,
    options: HistoryOptions | None,
    interrupted: bool,
    report: Report = ignore,
    known: Sequence[KnownAnomaly] | None = None,
    *,
    only_new: bool = False,
    advisory: Mapping[str, str] | None = None,
) -> tuple[Results, History]:
    """Check a stored run. For a long run, save the outcome of each epoch and print the progress.

    Args:
        folder: the run.
        options: the models to check and the time limit; None checks the run's own models without a limit.
        interrupted: whether the run was interrupted.
        report: receives intermediate results.
        known: the anomalies that the user accepts; None keeps the run's own list.
        only_new: whether the user accepts the shipped findings, even if the run did not.
        advisory: values for options such as ``broken-rules``, which replace the run's.
    """
    pace = Pace()

    def on_epoch(epoch: EpochFolder, checked: Checked) -> None:
        with contextlib.suppress(EnvironmentFailure):  # the folder may be read-only
            checked.save(epoch)
        if pace.is_due():
            say(f"{epoch.number + 1:,} of {count(len(epochs_of(folder)), 'epoch')} judged")

    models = options.model if options else ()
    deadline = search_deadline(options) if options else math.inf
    check = check_of(read_spec(folder), models, deadline, known, only_new=only_new, advisory=advisory)
    return check_run(check, folder, interrupted=interrupted, report=report, on_epoch=on_epoch)


def check_one_epoch(
    epoch: EpochFolder, options: HistoryOptions, known: Sequence[KnownAnomaly] | None = None, *, only_new: bool = False
) -> tuple[Results, History]:
    """Check one epoch of a long run by itself. Raise a UsageError if the epoch has no operations."""
    check = check_of(read_spec(epoch.run), options.model, search_deadline(options), known, only_new=only_new)
    history = check.load(epoch)
    if history is None:
        raise UsageError(f"{epoch.path} has no operations")
    return check.diagnose(check.history(history, epoch.run, is_whole=False), history, epoch.run), history


def run_output(
    results: Results,
    history: History,
    output: DetailedOutput,
    folder: RunFolder,
    target: str = "",
    *,
    spec: RunSpec | None = None,
    untested: Sequence[str] = (),
    is_report_stale: bool = False,
) -> str:
    """The outcome of a run as text or JSON. ``target`` is the path that the user gave, if any.

    Without the ``spec`` that the user has just run, the replay command has a placeholder for a driver.
    ``untested`` and ``is_report_stale`` are as for ``run_screen``.
    """
    report = folder.report if folder.report.exists() else None
    if output.format == "json":
        return results_json(results, target, run=folder.path, report=report)
    spec = spec or read_spec(folder)
    seen, story = overview(history, spec.concurrency), build_story(folder, results, history)
    options = spec.replay_options()
    if not output.details:
        return run_screen(
            results,
            seen,
            folder,
            replay_options=options,
            story=story,
            untested=untested,
            is_report_stale=is_report_stale,
        )
    leaders = read_leaders(folder)
    return run_text(results, seen, leaders=leaders, report=report, run=folder.path, replay_options=options, story=story)
