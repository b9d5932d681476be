"""A history file to which several threads and processes append at the same time.

A lock on the file orders the entries: its holder takes the next index, reads the clock and writes one line. So the
order in the file is the order of time, and the file is a valid history at any moment. All processes of a machine have
the same monotonic clock. The first entry has its value at time 0, so that other processes can join at any time.
"""

import contextlib
import fcntl
import os
import threading
import time
import weakref
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from weakref import WeakSet

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.core.op import UNRECORDABLE, Op
from quorumquake.harness.history.format import UNREADABLE, readable_line
from quorumquake.harness.history.recorder import LINE_LIMIT

NEW_PROCESS: Final = -1  # the process of the first operation of a process, whose index becomes the number

_BLOCK: Final = 1 << 12  # bytes in which the last line is searched first
_ORIGIN: Final = "origin"  # the key in ``ext`` of the first entry
_CLOCK: Final = "monotonic_ns"
_TO_JSON: Final = msgspec.json.Encoder().encode
_FROM_JSON: Final = msgspec.json.Decoder(Op).decode


class SharedHistory:
    """One process's handle on a history file that several processes append to. All methods are thread-safe."""

    def __init__(self, path: Path, identity: tuple[int, int] | None = None) -> None:
        """Open the recording at ``path``.

        Args:
            path: the file.
            identity: its ``identity`` in another process; None: any recording, or a new one if there is no file.

        Raises:
            UsageError: the file is not a recording.
            EnvironmentFailure: it cannot be written, or was replaced or deleted.
        """
        self.path = path.absolute()
        try:
            self._open(0 if identity else os.O_CREAT)
        except OSError as error:
            raise self._unwritable(error) from None
        status = os.fstat(self._fd)
        self.identity = identity or (status.st_dev, status.st_ino)
        _OPEN.add(self)
        with self._locked():
            pass  # this raises the errors

    def _open(self, flags: int = 0) -> None:
        self._size = 0  # bytes, entries and time up to the last entry that this process knows
        self._ops = 0
        self._time = 0
        self._began = 0  # the monotonic clock at time 0
        self._lock = threading.Lock()
        self._fd = os.open(self.path, os.O_RDWR | os.O_APPEND | flags, 0o644)
        self._close = weakref.finalize(self, os.close, self._fd)

    def reopen(self) -> None:
        """Open the file again in a forked process: a lock belongs to all processes that share an open file."""
        if self._close.alive:
            self._close()
            with contextlib.suppress(OSError):  # ``append`` reports that it is closed
                self._open()

    def append(self, op: Op) -> Op:
        """Write ``op`` with the next index and the current time, and return it. A new process gets its number.

        Raises:
            UsageError: it has no JSON or is too long, or the recording is closed. Nothing was written.
            EnvironmentFailure: writing failed, or the file was replaced or deleted.
        """
        with self._locked():
            now = time.monotonic_ns()
            if not self._ops:
                self._began = now
                op.ext = {_ORIGIN: {_CLOCK: now, "epoch_ns": time.time_ns()}}
            op.index = self._ops
            op.time = max(now - self._began, self._time)  # the clock begins again when the machine restarts
            if op.process == NEW_PROCESS:
                op.process = op.index
            line = _encode(op)
            self._write(line)
            self._size = self._size + len(line)
            self._ops = op.index + 1
            self._time = op.time
        return op

    def close(self) -> None:
        """Sync and close the file.

        Raises:
            EnvironmentFailure: the file was replaced or deleted.
        """
        if self._close.alive:
            try:
                with self._locked(), contextlib.suppress(OSError):  # not every file system can sync
                    os.fsync(self._fd)
            finally:
                self._close()

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        """Lock the file against other threads and processes, and catch up with the entries that they appended."""
        with self._lock:
            if not self._close.alive:
                raise UsageError(f"the recording of {self.path} is closed")
            try:
                fcntl.flock(self._fd, fcntl.LOCK_EX)
                size = self._current_size()
                if size != self._size:
                    self._read_last_entry(size)
                yield
            finally:
                fcntl.flock(self._fd, fcntl.LOCK_UN)

    def _current_size(self) -> int:
        try:
            status = self.path.stat()
        except OSError as error:
            raise self._unwritable(error) from None
        if (status.st_dev, status.st_ino) != self.identity:
            raise EnvironmentFailure(
                f"a new recording has replaced {self.path}; to record into one file, use qq.record(..., join=True)"
            )
        return status.st_size

    def _read_last_entry(self, size: int) -> None:
        """Take the next index and the time from the file's last entry. Cut off an incomplete last line."""
        block = _BLOCK
        while True:
            start = max(size - block, 0)
            text = os.pread(self._fd, size - start, start)
            end = text.rfind(b"\n") + 1
            last = text.rfind(b"\n", 0, max(end - 1, 0)) + 1
            if last or not start:
                break
            block *= 8
        if start + end < size:
            os.ftruncate(self._fd, start + end)
        self._size = start + end
        if not end:
            self._ops = 0
            return
        self._began = self._began or _clock_at_start(self.path)
        op = _decode(text[last:end], self.path)
        self._ops = op.index + 1
        self._time = op.time

    def _write(self, line: bytes) -> None:
        try:
            if os.write(self._fd, line) < len(line):
                raise OSError(0, "the disk is full")  # noqa: TRY301 (one place says it)
        except OSError as error:
            with contextlib.suppress(OSError):
                os.ftruncate(self._fd, self._size)
            raise self._unwritable(error) from None

    def _unwritable(self, error: OSError) -> EnvironmentFailure:
        return EnvironmentFailure(f"cannot record to {self.path}: {error.strerror}")


def _encode(op: Op) -> bytes:
    """Return the line of an operation.

    Raises:
        UsageError: it has no JSON, or is too long or too deeply nested.
    """
    try:
        return readable_line(_TO_JSON(op) + b"\n")
    except UNRECORDABLE as error:
        raise UsageError(f"the value of {op.f!r:.80} cannot be recorded: {error}") from None


def _decode(line: bytes, path: Path) -> Op:
    """Return the operation in a line.

    Raises:
        UsageError: there is none.
    """
    try:
        return _FROM_JSON(line)
    except UNREADABLE:
        raise _not_a_recording(path) from None


def _clock_at_start(path: Path) -> int:
    """Return what the monotonic clock showed at time 0 of a recording; 0 if it has no entry yet.

    Raises:
        UsageError: the file is not a recording.
        OSError: it cannot be read.
    """
    with open_regular(path) as file:
        line = file.readline(LINE_LIMIT)
    if not line:
        return 0
    try:
        return (_decode(line, path).ext or {})[_ORIGIN][_CLOCK]
    except LookupError, TypeError:
        raise _not_a_recording(path) from None


def _not_a_recording(path: Path) -> UsageError:
    return UsageError(f"{path} exists and is not a recording of qq.record; choose another name")


def remove_recording(path: Path) -> None:
    """Delete an older recording, if there is one.

    Raises:
        UsageError: the file is not a recording.
        EnvironmentFailure: it cannot be deleted.
    """
    with EnvironmentFailure.wrapping(OSError, f"cannot record to {path}"):
        if path.exists() and _clock_at_start(path):
            path.unlink()


_OPEN: Final[WeakSet[SharedHistory]] = WeakSet()


def _reopen_all() -> None:
    for history in _OPEN:
        history.reopen()


os.register_at_fork(after_in_child=_reopen_all)
