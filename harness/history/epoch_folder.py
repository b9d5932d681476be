"""The files of a run with epochs. docs/formats.md describes them for users.

Each epoch has a folder with a history of its own, in the format of a short run. It has copies of the entries of the
nemesis from its time. The common history has all entries of the nemesis, the set-ups, and the reads of old epochs.
"""

import contextlib
import hashlib
import heapq
import os
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.op import AT, NEMESIS, Op
from quorumquake.harness.history.compression import GzipWriter
from quorumquake.harness.history.format import JsonLines, validated
from quorumquake.harness.history.run_folder import (
    COLUMNS,
    EPOCHS,
    HISTORY,
    MESSAGES,
    REPORT,
    REQUESTS,
    RESULTS,
    SPEC,
    RunFolder,
    history_file,
)
from quorumquake.harness.history.source import Source

COMMON: Final = "common.jsonl"
LEVEL: Final = 3  # of gzip: a higher one takes longer than the check
_BLOCK: Final = 1 << 20  # bytes
_AHEAD: Final = 100  # epochs that are searched for an entry which should come next


class EpochFolder:
    """The folder of one epoch. The attributes are the paths of its files, which need not exist."""

    def __init__(self, run: RunFolder, number: int) -> None:
        self.run = run
        self.number = number
        self.path = path = run.epochs / f"{number:05d}"
        self.history = path / HISTORY
        self.compressed = path / f"{HISTORY}.gz"
        self.columns = path / COLUMNS
        self.state = path / "state.json.gz"
        self.summary = path / "summary.json"
        self.results = path / RESULTS
        self.report = path / REPORT
        self.requests = path / REQUESTS
        self.messages = path / MESSAGES

    @staticmethod
    def at(path: Path) -> EpochFolder | None:
        """Return the epoch whose folder or history file is at ``path``; None for any other path."""
        path = Path(os.path.normpath(path.absolute()))
        folder = path.parent if path.name in (HISTORY, f"{HISTORY}.gz") else path
        if folder.parent.name != EPOCHS or not folder.name.isdecimal() or not (folder.parents[1] / SPEC).exists():
            return None
        return EpochFolder(RunFolder(folder.parents[1].resolve()), int(folder.name))

    def open(self) -> Source:
        """Open the epoch's history, whether it is plain, compressed, or still at the top of the run folder.

        Raises:
            UsageError: it cannot be read.
        """
        for file in (self.history,) if self.number else (self.run.history, self.history):
            with contextlib.suppress(UsageError):  # it was moved or compressed
                return Source.open(file)
        return Source.open(self.compressed)

    def compress(self) -> None:
        """Replace the history, which must be complete, by a compressed one.

        Raises:
            EnvironmentFailure: it cannot be written. The history is still there.
        """
        draft = self.path / ".history.gz"
        try:
            with self.history.open("rb") as plain, draft.open("wb") as file:
                with contextlib.closing(GzipWriter(file, LEVEL)) as packed:
                    while block := plain.read(_BLOCK):
                        packed.write(block)
                file.flush()
                os.fsync(file.fileno())
            draft.replace(self.compressed)
            self.columns.unlink(missing_ok=True)
            self.history.unlink()
        except OSError as error:
            draft.unlink(missing_ok=True)
            raise EnvironmentFailure(f"cannot compress {self.history}: {error.strerror}") from None


def common_history(run: RunFolder) -> Path:
    """Return the path of the history that all epochs share: the nemesis, set-ups, and reads of old epochs."""
    return run.epochs / COMMON


def epochs_of(run: RunFolder) -> list[EpochFolder]:
    """Return the epochs that have a folder, in order. The first one is always among them."""
    names = (path.name for path in run.epochs.iterdir())
    return [EpochFolder(run, number) for number in sorted({0, *(int(name) for name in names if name.isdecimal())})]


def _begun_epochs(run: RunFolder) -> list[EpochFolder]:
    """Return the epochs, without a last one whose folder is empty: a kill can come before its first file."""
    *earlier, last = epochs_of(run)
    return earlier if earlier and not any(last.path.glob("*")) else [*earlier, last]


def prune_files(run: RunFolder, name: str, most_bytes: int) -> bool:
    """Remove the file ``name`` of the oldest checked epochs until the others fit ``most_bytes``. Raises OSError.

    The few epochs with a report keep theirs. So do their neighbours, because epochs overlap in time.
    Return whether a file was removed.
    """
    epochs = epochs_of(run)
    needed = [each.number for each in epochs if each.report.exists() or not each.summary.exists()]
    kept = {number + step for number in needed for step in (-1, 0, 1)}
    total = 0
    for epoch in reversed(epochs):
        file = epoch.path / name
        if epoch.number not in kept and file.exists():
            total += file.stat().st_size
            if total > most_bytes:
                file.unlink()
    return total > most_bytes


def long_run_at(path: Path) -> RunFolder | None:
    """Return the run if ``path`` is the folder of one with epochs."""
    folder = RunFolder(path)
    return folder if folder.is_long and folder.spec.exists() else None


def is_of_long_run(file: Path) -> bool:
    """Whether a path is a run folder with epochs, its common history, or an epoch's folder or history."""
    is_common = file.name == COMMON and long_run_at(file.parent.parent) is not None
    return is_common or EpochFolder.at(file) is not None or long_run_at(file) is not None


def open_history(path: str | Path) -> Source:
    """Open a history file, or the history in a folder: of a run, of an epoch, or of Jepsen.

    Raises:
        UsageError: it cannot be read.
    """
    path = Path(path)
    if run := long_run_at(path):
        return _Whole(run)
    epoch = EpochFolder.at(path) if path.is_dir() else None
    return epoch.open() if epoch else Source.open(history_file(path))


def joint_sha256(of_common: str, of_epochs: Iterable[str]) -> str:
    """Combine the digests of a long run's common history and of its epochs into one SHA-256."""
    return hashlib.sha256("\n".join([of_common, *of_epochs]).encode()).hexdigest()


def sha256_of(run: RunFolder) -> str:
    """Read all histories of a long run, and return their ``joint_sha256``."""
    sources = (epoch.open() for epoch in _begun_epochs(run))
    return joint_sha256(Source.open(common_history(run)).sha256(), (each.sha256() for each in sources if each.size))


def all_entries(run: RunFolder) -> Iterator[Op]:
    """Yield the entries of all epochs in the order in which they were recorded, with indices that count through.

    Raises:
        UsageError: a history is damaged or missing.
    """
    unopened = iter(_begun_epochs(run))
    heap: list[tuple[int, int, Op, Iterator[Op]]] = []

    def push(number: int, entries: Iterator[Op]) -> None:
        if (op := next(entries, None)) is not None:
            heapq.heappush(heap, (op.index, number, op, entries))

    push(-1, _entries(Source.open(common_history(run))))
    index = searched = 0
    while True:
        if heap and heap[0][0] == index:
            _, number, op, entries = heapq.heappop(heap)
            yield op
            push(number, entries)
            index = index + 1
            searched = 0
        elif searched < _AHEAD and (epoch := next(unopened, None)):
            push(epoch.number, (op for op in _entries(epoch.open()) if op.process != NEMESIS))
            searched += 1
        elif heap:
            raise UsageError(f"the histories in {run.epochs} are incomplete: none has the entry {index}")
        else:
            return


def _entries(source: Source) -> Iterator[Op]:
    for block in validated(source, JsonLines().blocks(source)):
        for op in block.ops:
            if op.ext and type(op.ext.get(AT)) is int:
                op.index = op.ext.pop(AT)
                op.ext = op.ext or None
            yield op


class _Whole(Source):
    """The history of all epochs together, in a temporary file."""

    def __init__(self, run: RunFolder) -> None:
        encode = msgspec.json.Encoder().encode
        with tempfile.TemporaryFile() as file:
            file.writelines(encode(op) + b"\n" for op in all_entries(run))
            super().__init__(file, str(run.path), [])
        self._run = run

    def sha256(self) -> str:
        return sha256_of(self._run)
