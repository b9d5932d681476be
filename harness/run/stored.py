"""Judges the run in a folder: its history, or its epochs."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Sequence
from typing import Final

from quorumquake.harness.check.case import coverage_of, diagnose_run, judge
from quorumquake.harness.check.files import Report, ignore
from quorumquake.harness.check.parts import EpochCheck, Judged, long_history
from quorumquake.harness.check.stored_run import load_history, read_spec
from quorumquake.harness.check.whole import judge_epochs
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.replaced import replaces
from quorumquake.harness.core.text import count
from quorumquake.harness.core.verdict import Results, Verdict
from quorumquake.harness.features.reach import read_reach
from quorumquake.harness.history.epoch_folder import EpochFolder, epochs_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import read_exits
from quorumquake.reports.console import say
from quorumquake.workloads.parts.registry import make_workload

_PROGRESS_S: Final = 10.0


@replaces(tell="report")
def judge_run(
    folder: RunFolder,
    *,
    interrupted: bool = False,
    models: Sequence[str] = (),
    deadline: float = math.inf,
    report: Report = ignore,
    known: Sequence[KnownAnomaly] | None = None,
) -> tuple[Results, History]:
    """Judge the history in a run folder, without writing anything.

    The arguments are those of ``judge``. If ``known`` is None, the run says which anomalies are accepted.
    Each epoch of a long run gets the time until ``deadline``.
    """
    spec = read_spec(folder)
    if folder.is_long:
        return judge_epochs(folder, check_of(spec, models, known, deadline), interrupted=interrupted, report=report)
    history = load_history(folder, spec)
    results = judge(
        history,
        spec,
        interrupted=interrupted,
        models=models,
        deadline=deadline,
        report=report,
        exits=read_exits(folder.exits),
        known=spec.accepted if known is None else known,
    )
    if reach := read_reach(folder.reach):
        results.reach = reach
    return diagnose_run(results, history, spec, report, folder=folder), history


def judge_recorded(folder: RunFolder, *, interrupted: bool) -> tuple[Results, History]:
    """Judge a run that has just ended. The epochs of a long one were judged while it went on."""
    if not folder.is_long:
        return judge_run(folder, interrupted=interrupted)
    spec = read_spec(folder)
    return judge_epochs(folder, EpochCheck(spec, known=spec.accepted), interrupted=interrupted, reuse=True)


def judge_again(
    folder: RunFolder,
    *,
    interrupted: bool,
    models: Sequence[str] = (),
    deadline: float = math.inf,
    report: Report = ignore,
    known: Sequence[KnownAnomaly] | None = None,
) -> tuple[Results, History]:
    """Do what ``judge_run`` does. Of a long run, also save the outcome of each epoch, and show the progress."""
    if not folder.is_long:
        return judge_run(folder, interrupted=interrupted, models=models, deadline=deadline, report=report, known=known)
    epochs, next_line = count(len(epochs_of(folder)), "epoch"), time.monotonic() + _PROGRESS_S

    def on_epoch(epoch: EpochFolder, judged: Judged) -> None:
        nonlocal next_line
        with contextlib.suppress(EnvironmentFailure):  # the folder may be read-only
            judged.save(epoch)
        if time.monotonic() >= next_line:
            next_line = time.monotonic() + _PROGRESS_S
            say(f"{epoch.number + 1:,} of {epochs} judged")

    check = check_of(read_spec(folder), models, known, deadline)
    return judge_epochs(folder, check, interrupted=interrupted, report=report, on_epoch=on_epoch)


def check_of(spec: RunSpec, models: Sequence[str], known: Sequence[KnownAnomaly] | None, deadline: float) -> EpochCheck:
    """Return how to judge the epochs of a run; the arguments are those of ``judge_run``."""
    accepted = spec.accepted if known is None else tuple(known)
    return EpochCheck(spec, tuple(models), accepted, seconds=deadline - time.process_time())


def history_of(folder: RunFolder, spec: RunSpec) -> History:
    """Return the history of a run. That of a long run is not read before it is needed."""
    return long_history(folder, spec) if folder.is_long else load_history(folder, spec)


def judge_main_phase(folder: RunFolder) -> Verdict:
    """Judge whether the main phase of a run has shown enough, also if it still goes on."""
    spec = read_spec(folder)
    workload = make_workload(spec.workload, spec.workload_options, "check")
    coverage = coverage_of(spec, workload, {**workload.MINIMUMS, "final": 0})
    try:
        return coverage.check(load_history(folder, spec), CheckContext())
    except UsageError as error:  # the checks after the run report it
        return Verdict(coverage.name, "unknown", note=str(error))
