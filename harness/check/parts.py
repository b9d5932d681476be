"""The outcome of an epoch, which its folder keeps, and the history of a run with epochs."""

import contextlib
import gzip
import zlib
from typing import NamedTuple

import msgspec

from quorumquake.checkers.epochs.old_data import LastState
from quorumquake.checkers.run.outline import EpochSummary, LongHistory, Outline, summarise
from quorumquake.harness.check.one_history import Check
from quorumquake.harness.check.pace import pace_of
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import RECORD_SIZE, open_regular
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.epoch_folder import EpochFolder, common_history, epochs_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder, read_if_sound, write_whole
from quorumquake.harness.history.source import Source
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.results import RESULTS_FILE


class Checked(NamedTuple):
    """The outcome of an epoch."""

    results: Results
    summary: EpochSummary

    def save(self, epoch: EpochFolder) -> None:
        """Write the summary and the results to the folder of the epoch. Raises EnvironmentFailure."""
        write_whole(epoch.summary, msgspec.json.encode(self.summary))
        epoch.run.write_json(epoch.results, self.results)

    @staticmethod
    def saved(epoch: EpochFolder) -> Checked | None:
        """Read the results and the summary from the folder of an epoch; None if a file is missing or damaged."""
        with contextlib.suppress(UsageError):
            results, summary = RESULTS_FILE.read(epoch.results, Results), _read_summary(epoch)
            return Checked(results, summary) if results and summary else None
        return None


def check_epoch(check: Check, history: History, run: RunFolder) -> Checked:
    """Check the history of one epoch (a part of a long run); return its results and its summary statistics."""
    results = check.diagnose(check.history(history, run, is_whole=False), history, run)
    return Checked(results, _summary_of(check, history, run))


def _summary_of(check: Check, history: History, run: RunFolder) -> EpochSummary:
    spec, shown = check.spec, check.coverage({"main": 0}).measure(history)
    summary = summarise(history, shown, spec.concurrency, spec.zones, pace_of(spec))
    summary.writes = check.writes(history, run, is_whole=False)
    return summary


def load_common(folder: RunFolder) -> History | None:
    """Load the history that all parts of a long run share: faults, set-ups, and reads of earlier parts' keys.

    Return None if it is empty, as in a run without faults. Raises UsageError.
    """
    source = Source.open(common_history(folder))
    return History.load(source) if source.size else None


def history_of(check: Check | None, folder: RunFolder, outline: Outline | None = None) -> History:
    """Return the history of a run; for a run with epochs, a ``LongHistory`` that is read only when needed.

    Without a ``check``, the history lacks the columns of its workload.
    """
    encoder = check.workload.encoder if check else PlainEncoder
    if not folder.is_long:
        return History.load(folder.path, encoder())
    return LongHistory(folder, encoder, lambda: outline or _read_outline(check, folder))


def _read_outline(check: Check | None, folder: RunFolder) -> Outline:
    """Return the combined statistics of all epochs (the parts of a long run).

    Skip damaged epochs; the run's verdict reports them.
    """
    outline = Outline(load_common(folder))
    for epoch in epochs_of(folder):
        with contextlib.suppress(UsageError):
            if summary := _read_summary(epoch):
                outline.add(epoch.number, summary)
            elif check and (history := check.load(epoch)):
                outline.add(epoch.number, _summary_of(check, history, folder))
    return outline


def read_state(epoch: EpochFolder) -> LastState | None:
    """Load the values read at the end of an epoch (a part of a long run); None if the file is missing or damaged."""
    damaged = (OSError, EOFError, zlib.error, msgspec.MsgspecError, RecursionError, UsageError)
    with contextlib.suppress(*damaged), open_regular(epoch.state) as file, gzip.GzipFile(fileobj=file) as content:
        return msgspec.json.decode(content.read(RECORD_SIZE.most), type=LastState)
    return None


def _read_summary(epoch: EpochFolder) -> EpochSummary | None:
    with contextlib.suppress(UsageError):
        return read_if_sound(epoch.summary, EpochSummary)
    return None
