"""The outcome of an epoch, which its folder keeps, and the history of a run with epochs."""

from __future__ import annotations

import contextlib
import gzip
import zlib
from pathlib import Path
from typing import NamedTuple, TypeVar

import msgspec

from quorumquake.checkers.run.outline import LongHistory, Outline, Summary, summarise
from quorumquake.checkers.store.old_data import LastState
from quorumquake.harness.check.one_history import Check
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import RECORD_SIZE
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.history.epoch_folder import EpochFolder, common_history, epochs_of, sha256_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder, open_regular, read_if_sound, write_whole
from quorumquake.harness.history.source import Source

T = TypeVar("T")


class Checked(NamedTuple):
    """The outcome of an epoch."""

    results: Results
    summary: Summary

    def save(self, epoch: EpochFolder) -> None:
        """Write it to the folder. Raises EnvironmentFailure."""
        write_whole(epoch.summary, msgspec.json.encode(self.summary))
        epoch.run.write_json(epoch.results, self.results)

    @staticmethod
    def saved(epoch: EpochFolder) -> Checked | None:
        """Read it from the folder; None if a file is missing or damaged."""
        results, summary = _read(epoch.results, Results), _read(epoch.summary, Summary)
        return Checked(results, summary) if results and summary else None


def check_epoch(check: Check, history: History, run: RunFolder) -> Checked:
    """Check and measure an epoch."""
    results = check.diagnose(check.history(history, run, is_whole=False), history, run)
    return Checked(results, _summary_of(check, history))


def _summary_of(check: Check, history: History) -> Summary:
    return summarise(history, check.coverage({"main": 0}).measure(history), check.spec.concurrency, check.spec.zones)


def load_common(folder: RunFolder) -> History | None:
    """Load the common history; None if it has no entry, as in a run without faults. Raises UsageError."""
    source = Source.open(common_history(folder))
    return History.load(source) if source.size else None


def history_of(check: Check, folder: RunFolder, outline: Outline | None = None) -> History:
    """Return the history of a run. That of a long run is not read before it is needed."""

    def load() -> History:
        return History.load(folder.path, check.workload.encoder())

    if not folder.is_long:
        return load()
    return LongHistory(load, lambda: outline or _read_outline(check, folder), lambda: sha256_of(folder))


def _read_outline(check: Check, folder: RunFolder) -> Outline:
    """Add up the epochs. A damaged one is left out, as in the verdict, which says so."""
    outline = Outline(load_common(folder))
    for epoch in epochs_of(folder):
        with contextlib.suppress(UsageError):
            if summary := _read(epoch.summary, Summary):
                outline.add(epoch.number, summary)
            elif history := check.load(epoch):
                outline.add(epoch.number, _summary_of(check, history))
    return outline


def read_state(epoch: EpochFolder) -> LastState | None:
    """Read how an epoch was closed; None if the file is missing or damaged."""
    damaged = (OSError, EOFError, zlib.error, msgspec.MsgspecError, RecursionError, UsageError)
    with contextlib.suppress(*damaged), open_regular(epoch.state) as file, gzip.GzipFile(fileobj=file) as content:
        return msgspec.json.decode(content.read(RECORD_SIZE.most), type=LastState)
    return None


def _read(path: Path, type_: type[T]) -> T | None:
    with contextlib.suppress(UsageError):
        return read_if_sound(path, type_)
    return None
