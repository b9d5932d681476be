"""Writes the files that ``bench_peers.py`` measures. A file that is already there is used again."""

import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import bench_registers
import bench_transactions
import msgspec

from quorumquake.harness.check.files import kind_in
from quorumquake.harness.core.op import INFO, INVOKE, OK, Op
from quorumquake.harness.history.recorder import Recorder
from quorumquake.harness.history.run_folder import COLUMNS, HISTORY
from quorumquake.harness.history.source import Source

PROCESSES: Final = 1_000  # of the histories ``crowd`` and ``crowd-stale``
_AT_ONCE: Final = 2  # processes that write


class File(NamedTuple):
    """A history in a format.

    Attributes:
        name: ``list-append``, ``rw-register``, ``registers``, ``crowd`` or ``crowd-stale``.
        size: the number of operations.
        suffix: ``jsonl``, ``plume`` for AWDIT, or ``columns`` for a folder with the
            JSON lines and their ``columns.bin``.
    """

    name: str
    size: int
    suffix: str = "jsonl"

    def path(self, folder: Path) -> Path:
        """Return where the file is in this folder."""
        return folder / f"{self.name}-{self.size}.{self.suffix}"


def provide(folder: Path, files: Iterable[File]) -> None:
    """Write the files that the folder lacks. Other processes do it, because a measured one inherits our peak memory."""
    needed: set[File] = set()
    for file in files:
        while file is not None and not file.path(folder).exists():
            needed.add(file)
            file = _origin(file)  # noqa: PLW2901
    with ProcessPoolExecutor(_AT_ONCE) as pool:
        while needed:
            ready = sorted((file for file in needed if _origin(file) not in needed), key=lambda file: -file.size)
            list(pool.map(partial(_write, folder), ready))
            needed -= set(ready)


def _origin(file: File) -> File | None:
    """Return the file from which this one is made."""
    if file.suffix != "jsonl":
        return file._replace(suffix="jsonl")
    return file._replace(name="crowd") if file.name == "crowd-stale" else None


def _write(folder: Path, file: File) -> None:
    with tempfile.TemporaryDirectory(dir=folder) as name:  # an interruption leaves no half file
        target = Path(name) / HISTORY
        if origin := _origin(file):
            _CONVERTERS[file.suffix](origin.path(folder), target)
        elif file.name == "registers":
            bench_registers.generate(target.parent, file.size, 100, 32, [])
        elif file.name == "crowd":
            bench_transactions.generate(target, "rw-register", file.size, invalid=False, clients=PROCESSES)
        else:
            bench_transactions.generate(target, file.name, file.size, invalid=False)
        target.rename(file.path(folder))


def _entries(history: Path) -> Iterator[Op]:
    with history.open("rb") as lines:
        yield from map(msgspec.json.Decoder(Op).decode, lines)


def _record(history: Path, target: Path) -> None:
    """Write the history with its columns, as a run does."""
    target.mkdir()
    encoder = kind_in(Source.open(history), None).encoder()
    with Recorder(target / HISTORY, target / COLUMNS, encoder) as recorder:
        for op in _entries(history):
            recorder.record(op)


def _write_plume(history: Path, target: Path) -> None:
    """Write the transactions for AWDIT, where 0 is the initial value. Those of unknown outcome have all committed."""
    with target.open("w") as out:
        for number, op in enumerate(op for op in _entries(history) if op.type in (OK, INFO)):
            known = (step for step in op.value if op.type == OK or step[0] == "w")
            out.writelines(f"{f}({key},{value or 0},{op.process},{number})\n" for f, key, value in known)


def _add_stale_read(history: Path, target: Path) -> None:
    """Let a new process read the initial value of the first key at the end. It is causal, but not in real time."""
    shutil.copyfile(history, target)
    with target.open("r+b") as out:
        out.seek(max(history.stat().st_size - 1000, 0))
        last = msgspec.json.decode(out.read().splitlines()[-1], type=Op)
        for step, kind in enumerate((INVOKE, OK), start=1):
            op = Op(last.index + step, last.time + step, PROCESSES + last.index, kind, "txn", [["r", 0, None]])
            out.write(msgspec.json.encode(op) + b"\n")


_CONVERTERS: Final[dict[str, Callable[[Path, Path], None]]] = {
    "columns": _record,
    "plume": _write_plume,
    "jsonl": _add_stale_read,
}
