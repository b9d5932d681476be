"""``report`` for the folder of a run, or for one of its epochs."""

import contextlib
from pathlib import Path

from quorumquake.harness.check.kept_results import has_other_history
from quorumquake.harness.check.parts import Checked
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.cli.run_checks import check_again, check_one_epoch, report_epochs
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import upper_first
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.run.stored import check_of, shown_history, write_report
from quorumquake.harness.stored.own_code import UnnamedWorkload
from quorumquake.harness.stored.records import unverifiable
from quorumquake.reports.run.html import write_epoch_report
from quorumquake.reports.terminal.console import say


def report_run(folder: RunFolder, trace_url: str) -> Path:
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


def report_epoch(epoch: EpochFolder, deadline: float) -> Path:
    """Check one epoch and write its report; return the path. An unnamed workload gets its stored result."""
    workload = read_spec(epoch.run).workload
    if isinstance(workload, UnnamedWorkload) and (checked := Checked.saved(epoch)):
        say(f"This is the stored result. {upper_first(workload.refusal())}.")
        results, history = checked.results, History.load(epoch.open())
    else:
        results, history = check_one_epoch(epoch, Terms(), deadline)
    return write_epoch_report(epoch, results, history)
