"""Judges one epoch with the checkers of a short run, and keeps the outcome in its folder."""

from __future__ import annotations

import contextlib
import math
import time
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

import msgspec

from quorumquake.checkers.outline import LongHistory, Outline, Summary, summarise
from quorumquake.harness.check.case import coverage_of, diagnose_run, judge
from quorumquake.harness.check.stored_run import load_history
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.history.epoch_folder import EpochFolder, common_history, epochs_of, sha256_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder, read_regular, write_whole
from quorumquake.harness.history.source import Source
from quorumquake.workloads.parts.registry import make_workload

SEARCH_S: Final = 120  # of CPU time for the searches in an epoch of a run that goes on

T = TypeVar("T")


class Judged(NamedTuple):
    """The outcome of an epoch."""

    results: Results
    summary: Summary

    def save(self, epoch: EpochFolder) -> None:
        """Write it to the folder. Raises EnvironmentFailure."""
        write_whole(epoch.summary, msgspec.json.encode(self.summary))
        epoch.run.write_json(epoch.results, self.results)

    @staticmethod
    def saved(epoch: EpochFolder) -> Judged | None:
        """Read it from the folder; None if a file is missing or damaged."""
        results, summary = _read(epoch.results, Results), _read(epoch.summary, Summary)
        return Judged(results, summary) if results and summary else None


class EpochCheck(NamedTuple):
    """How the epochs of a run are judged. ``seconds`` is the CPU time for the searches in each; see ``judge``."""

    spec: RunSpec
    models: tuple[str, ...] = ()
    known: tuple[KnownAnomaly, ...] = ()
    seconds: float = math.inf

    def load(self, source: Source) -> History | None:
        """Load the history of an epoch; None if the harness was killed before its first entry. Raises UsageError."""
        encoder = make_workload(self.spec.workload, self.spec.workload_options, "check").encoder()
        return History.load(source, encoder) if source.size else None

    def results_of(self, history: History) -> Results:
        """Judge an epoch, or the beginning of one."""
        deadline = time.process_time() + self.seconds
        return judge(history, self.spec, models=self.models, deadline=deadline, known=self.known, is_part=True)

    def summary_of(self, history: History) -> Summary:
        """Measure an epoch."""
        workload = make_workload(self.spec.workload, self.spec.workload_options, "check")
        shown = coverage_of(self.spec, workload, {"main": 0}).measure(history)
        return summarise(history, shown, self.spec.concurrency)

    def diagnose(self, history: History, run: RunFolder) -> Results:
        """Judge an epoch, and add the incidents."""
        return diagnose_run(self.results_of(history), history, self.spec, folder=run)

    def judge(self, history: History, run: RunFolder) -> Judged:
        """Judge and measure an epoch."""
        return Judged(self.diagnose(history, run), self.summary_of(history))


def load_common(folder: RunFolder) -> History | None:
    """Load the common history; None if it has no entry, as in a run without faults. Raises UsageError."""
    source = Source.open(common_history(folder))
    return History.load(source) if source.size else None


def long_history(folder: RunFolder, spec: RunSpec, outline: Outline | None = None) -> LongHistory:
    """Return the history of a run with epochs, without reading it."""
    load = partial(load_history, folder, spec)
    return LongHistory(load, lambda: outline or _read_outline(folder, spec), lambda: sha256_of(folder))


def _read_outline(folder: RunFolder, spec: RunSpec) -> Outline:
    """Add up the epochs. A damaged one is left out, as in the verdict, which says so."""
    outline, check = Outline(load_common(folder)), EpochCheck(spec)
    for epoch in epochs_of(folder):
        with contextlib.suppress(UsageError):
            if summary := _read(epoch.summary, Summary):
                outline.add(epoch.number, summary)
            elif history := check.load(epoch.open()):
                outline.add(epoch.number, check.summary_of(history))
    return outline


def _read(path: Path, type_: type[T]) -> T | None:
    try:
        return msgspec.json.decode(read_regular(path), type=type_)
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError, UsageError):
        return None
