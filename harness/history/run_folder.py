"""The folder of a run, with everything that ``check`` and ``report`` need.

Its path is ``runs/NAME/TIME-LABEL/``; the links ``runs/NAME/latest`` and ``runs/latest`` lead to the newest run. A
simulated run writes the wall clock only into the name of the folder, because the same seed must give the same bytes.
The logs of real nodes contain wall-clock times, so ``origin.json`` has the wall clock at time 0 of the history.
"""

import contextlib
import errno
import os
import secrets
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.input_limits import RECORD_NESTING, RECORD_SIZE, open_regular, read_limited
from quorumquake.harness.history.nesting import is_too_deep

SPEC = "spec.json"
SCENARIO = "scenario.toml"
HISTORY = "history.jsonl"
JEPSENS = "history.edn"
COLUMNS = "columns.bin"
JOURNAL = "journal.jsonl"
REQUESTS = "requests.bin"
MESSAGES = "messages.bin"
CLIENTS = "clients.log"
LOGS = "logs"
RESULTS = "results.json"
REPORT = "report.html"
FUZZ_RESULT = "fuzz.json"  # in a folder of ``fuzz``
LATEST = "latest"
EPOCHS = "epochs"
DATA = "data"


DAMAGED = (OSError, msgspec.MsgspecError, UnicodeDecodeError)
_DEPTH = 3  # folders below a run folder in which ``RunFolder.open`` finds it


class RunFolder:
    """The folder of one run. The attributes are the paths of its files, which need not exist.

    A ``Record`` knows its own path, and needs no attribute.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.spec = path / SPEC
        self.scenario = path / SCENARIO
        self.history = path / HISTORY
        self.columns = path / COLUMNS
        self.journal = path / JOURNAL
        self.requests = path / REQUESTS
        self.messages = path / MESSAGES
        self.exits = path / "exits.json"
        self.reach = path / "reach.json"
        self.records = path / "records.json"
        self.clients = path / CLIENTS
        self.logs = path / LOGS
        self.origin = self.logs / "origin.json"
        self.results = path / RESULTS
        self.report = path / REPORT
        self.epochs = path / EPOCHS
        self.data = path / DATA
        self.data_index = path / "data.json"

    @property
    def is_long(self) -> bool:
        """Whether the run has epochs, and so no ``history``: see ``harness.history.epoch_folder``."""
        return self.epochs.is_dir()

    @staticmethod
    def create(base: Path, name: str, label: str) -> RunFolder:
        """Create the folder ``base/name/TIME-label``, or one with a number if that exists.

        Raises:
            EnvironmentFailure: it cannot be written.
        """
        stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        parent = base / name
        with EnvironmentFailure.wrapping(OSError, f"cannot make a run folder in {parent}"):
            parent.mkdir(parents=True, exist_ok=True)
            path = _make_new(parent, f"{stamp}-{label}")
            path.joinpath(".probe").touch()  # the folder may exist and still refuse files
            path.joinpath(".probe").unlink()
        return RunFolder(path)

    def make_latest(self) -> None:
        """Point both links ``latest`` to this run. Call this when the run has a history."""
        make_latest_beside(self.path)
        make_latest_above(self.path, self.path.parent.parent)

    @staticmethod
    def open(path: Path) -> RunFolder:
        """Find the run folder at ``path``, behind a link (``latest``), or at most three levels above.

        Raises:
            UsageError: there is none.
        """
        if path.name == LATEST and not path.exists():
            return _newest(path.parent)
        try:
            start = path.resolve(strict=True)
        except OSError, RuntimeError:
            raise UsageError(f"there is no run folder at {path}") from None
        for folder in (start, *start.parents[:_DEPTH]):
            if folder.is_dir() and ((folder / SPEC).is_file() or (folder / HISTORY).is_file()):
                return RunFolder(folder)
        raise UsageError(f"{path} is not in a run folder: neither {SPEC} nor {HISTORY} is there")

    def write_origin(self, epoch_ns: int) -> None:
        """Write the wall clock at time 0 of the history (nanoseconds since 1970, UTC), which dates the nodes' logs.

        Raises:
            EnvironmentFailure: it cannot be written.
        """
        with EnvironmentFailure.wrapping(OSError, f"cannot make {self.logs}"):
            self.logs.mkdir(exist_ok=True)
        self.write_json(self.origin, {"epoch_ns": epoch_ns})

    @staticmethod
    def write_json(path: Path, content: Any) -> None:
        """Write a JSON file atomically.

        Raises:
            EnvironmentFailure: it cannot be written.
        """
        write_whole(path, msgspec.json.format(msgspec.json.encode(content), indent=2) + b"\n")

    def remove(self) -> None:
        """Remove the folder, because the run failed before its first operation."""
        shutil.rmtree(self.path, ignore_errors=True)


def make_latest_beside(folder: Path) -> None:
    """Point the link ``latest`` beside a folder to it."""
    _point(folder.parent / LATEST, folder.name)


def make_latest_above(folder: Path, base: Path) -> None:
    """Point the link ``latest`` in ``base`` to a folder anywhere below it."""
    _point(base / LATEST, os.path.relpath(folder, base))


def write_whole(path: Path, content: bytes) -> None:
    """Write a file atomically: under a temporary name, synced, then renamed.

    Raises:
        EnvironmentFailure: it cannot be written.
    """
    draft = _draft(path)
    try:
        with draft.open("xb") as file:  # never an existing file or link: the folder may come from someone else
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(path)
    except OSError as error:
        with contextlib.suppress(OSError):
            draft.unlink(missing_ok=True)
        raise EnvironmentFailure(f"cannot write {path}: {error.strerror}") from None
    with contextlib.suppress(OSError):  # some file systems cannot sync a folder
        _sync_folder(path.parent)


def _draft(path: Path) -> Path:
    return path.with_name(f".{path.name}.{secrets.token_hex(4)}")


def read_regular(path: Path) -> bytes:
    """Return the content of a file with JSON that quorumquake has written, see ``open_regular``.

    Raises:
        UsageError: it is too large, or nested too deeply.
    """
    with open_regular(path) as file:
        content = read_limited(file, path, RECORD_SIZE)
    if is_too_deep(content, RECORD_NESTING.most):
        raise UsageError(f"{path} is nested more deeply than {RECORD_NESTING}")
    return content


def read_json[T](path: Path, type_: type[T], what: str) -> T | None:
    """Decode a JSON file of a run folder as ``type_``; return None if there is no such file.

    Raises:
        UsageError: it is not ``what``, such as ``a list of server exits``.
    """
    try:
        return msgspec.json.decode(read_regular(path), type=type_)
    except FileNotFoundError:
        return None
    except DAMAGED as error:
        raise UsageError(f"{path} is not {what}: {error}") from None


def read_if_sound[T](path: Path, type_: type[T]) -> T | None:
    """Decode an optional JSON file as ``type_``; return None if it is missing or damaged.

    A file beyond the limits on input still raises a UsageError.
    """
    with contextlib.suppress(*DAMAGED):
        return msgspec.json.decode(read_regular(path), type=type_)
    return None


def is_in_run(file: Path) -> bool:
    """Whether ``file`` is the ``history.jsonl`` of a run folder."""
    return file.name == HISTORY and file.with_name(SPEC).exists()


def history_file(path: str | Path) -> Path:
    """Return the history file in a folder of a run or of Jepsen, or ``path`` itself if it is a file."""
    path = Path(path)
    found = (path / name for name in (HISTORY, JEPSENS, f"{HISTORY}.gz", f"{JEPSENS}.gz") if (path / name).is_file())
    return next(found, path) if path.is_dir() else path


def _make_new(parent: Path, name: str) -> Path:
    number = 1
    while True:
        path = parent / (name if number == 1 else f"{name}-{number}")
        try:
            path.mkdir()
        except FileExistsError:
            number += 1
        else:
            return path


def _point(link: Path, target: str) -> None:
    """Create or replace a link atomically. Without symbolic links, ``RunFolder.open`` searches for the newest run."""
    if os.path.isfile(link) and not os.path.islink(link):  # noqa: PTH113, PTH114 (they never raise)
        return  # a file of the user
    draft = _draft(link)
    with contextlib.suppress(OSError, NotImplementedError):
        draft.symlink_to(target)
        try:
            draft.replace(link)
        except OSError:
            draft.unlink()


def _newest(parent: Path) -> RunFolder:
    files = (file for name in (HISTORY, EPOCHS) for above in ("*", "*/*") for file in parent.glob(f"{above}/{name}"))
    found = [file.parent for file in files if file.stat().st_size]
    if not found:
        raise UsageError(f"there is no run in {parent}")
    return RunFolder(max(found, key=lambda folder: folder.name))  # names begin with the time


def _sync_folder(folder: Path) -> None:
    fd = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


# The faults journal: what must be undone if the harness itself dies.
#
# Before a fault is injected, an entry is written and synced. Another entry follows when the fault is undone. A fault
# without the second entry may still be in force on a real cluster. An incomplete last line is harmless, because its
# fault was not injected.


class JournalEntry(msgspec.Struct, omit_defaults=True):
    """The injection of a fault, or its removal (``undone``).

    Attributes:
        id: the number of the fault in this journal, from 1.
        fault: the kind of the fault.
        undo: what is needed to undo it, as JSON values.
    """

    id: int
    fault: str = ""
    undo: dict[str, Any] = {}
    undone: bool = False


class Journal:
    """Records each fault before its injection and after its removal, so that a crashed run can be healed."""

    def __init__(self, path: Path) -> None:
        """Open or create the journal, and remove an incomplete last line.

        Raises:
            EnvironmentFailure: it cannot be written.
        """
        self._path = path
        self._next = 1
        with self._writing():
            if path.exists() and not path.is_file():
                raise OSError(errno.EINVAL, "not a regular file")
            self._fd = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CREAT, 0o644)
        content = read_regular(path)
        whole = content.rfind(b"\n") + 1
        if whole < len(content):
            os.ftruncate(self._fd, whole)  # an incomplete line, whose fault was not injected
        self._next += max((entry.id for entry in _entries(path, content)), default=0)

    def begin(self, fault: str, undo: dict[str, Any]) -> int:
        """Record a fault before it is injected; return its number for ``undone``.

        Raises:
            EnvironmentFailure: the journal cannot be written, so the fault must not be injected.
        """
        entry = JournalEntry(self._next, fault, undo)
        self._next += 1
        self._append(entry)
        return entry.id

    def undone(self, entry: int) -> None:
        """Record that the fault is undone.

        Raises:
            EnvironmentFailure: it cannot be written.
        """
        self._append(JournalEntry(entry, undone=True))

    def close(self) -> None:
        """Close the file."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def _append(self, entry: JournalEntry) -> None:
        line = msgspec.json.encode(entry) + b"\n"
        with self._writing():
            if os.write(self._fd, line) < len(line):
                raise OSError(0, "the disk is full")
            os.fsync(self._fd)

    def _writing(self) -> contextlib.AbstractContextManager[None]:
        return EnvironmentFailure.wrapping(OSError, f"cannot write the faults journal {self._path}")


def open_entries(path: Path) -> list[JournalEntry]:
    """Return the faults that may still be in force, the newest first: the order in which to undo them.

    Raises:
        UsageError: the file is not a journal.
    """
    try:
        content = read_regular(path)
    except FileNotFoundError:
        return []
    except OSError as error:
        raise UsageError(f"cannot read the faults journal {path}: {error.strerror}") from None
    found: dict[int, JournalEntry] = {}
    for entry in _entries(path, content):
        if entry.undone:
            found.pop(entry.id, None)
        else:
            found[entry.id] = entry
    return list(reversed(found.values()))


def _entries(path: Path, content: bytes) -> Iterator[JournalEntry]:
    """Yield the entries in the complete lines of a journal."""
    for number, line in enumerate(content[: content.rfind(b"\n") + 1].splitlines(), start=1):
        try:
            yield msgspec.json.decode(line, type=JournalEntry)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise UsageError(f"{path} is not a faults journal: line {number}: {error}") from None
