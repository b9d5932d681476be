"""Records the history during the run: in a file, so that it survives a kill of the harness, or only in memory.

Each operation is one line, which the operating system has before the operation starts. So a kill loses at most the line
that is being written. Columns are written in chunks, and the reader rebuilds missing ones.

``record`` has two steps, which ``harness.workers.sequencer`` needs separately: ``prepare`` checks whether an operation
can be recorded, and ``append`` writes it once its position and time are known.
"""

import contextlib
import copy
import os
from array import array
from collections.abc import Callable
from pathlib import Path
from typing import Final, Self

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.input_limits import LINE
from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.columns import Chunk, ChunkBuilder, PlainEncoder, encode, pack
from quorumquake.harness.history.nesting import TOO_DEEP, is_too_deep

LINE_LIMIT: Final = LINE.most  # bytes; the maximum for one operation

_UNPLACED: Final = b'{"index":0,"time":0'  # the beginning of the line before position and time are known
_PLACE_BYTES: Final = 64  # the maximum length of index and time with their names


class Prepared(msgspec.Struct):
    """An operation that is ready to be written, except for its index and time.

    Attributes:
        op: the operation.
        rest: the line after the time.
        encoded: the integers for the columns, see ``harness.history.columns.encode``.
    """

    op: Op
    rest: bytes
    encoded: tuple[array[int], array[int]]


class MemoryRecorder:
    """Keeps the operations of a new history in memory. The same operations always result in the same bytes.

    Attributes:
        lines: the history.
        chunks: its columns; complete after ``close``.
        encoder: makes the columns.
        ops: the number of entries.
        warning: a sentence, if the columns could not be written.
    """

    def __init__(self, encoder: RowEncoder | None = None, observe: Callable[[Op], None] | None = None) -> None:
        """Begin an empty history. ``observe`` receives each entry after it was written."""
        self.lines: list[bytes] = []
        self.chunks: list[Chunk] = []
        self._to_json = msgspec.json.Encoder().encode
        self._observe = observe
        self.encoder = encoder or PlainEncoder()
        # ``prepare`` does not know the order of the history, on which the columns of a cumulative encoder depend.
        self._in_order = copy.deepcopy(self.encoder) if getattr(self.encoder, "cumulative", False) else None
        self._builder = ChunkBuilder(self.encoder)
        self._failure: EnvironmentFailure | None = None
        self.warning = ""
        self.ops = 0

    def record(self, op: Op) -> Op:
        """Give ``op`` its index, append it to the history, and return it.

        The subclass that writes a file returns only once the operating system has the line.

        Raises:
            ValueError: it cannot be recorded: an integer in a column exceeds 64 bits, the line is too long or too
                deeply nested, or a value has no JSON. TypeError, OverflowError and RecursionError mean the same.
                Nothing was written.
            EnvironmentFailure: writing failed, for example because the disk is full. The file is still valid.
        """
        return self.append(self.prepare(op), op.time)

    def prepare(self, op: Op) -> Prepared:
        """Validate and encode an operation for ``append``.

        Raises:
            ValueError: it cannot be recorded, see ``record``.
            EnvironmentFailure: writing failed before.
        """
        if self._failure is not None:
            raise self._failure
        time = op.time
        op.index = 0
        op.time = 0
        try:
            line = self._to_json(op)
        finally:
            op.time = time
        assert line.startswith(_UNPLACED)
        if len(line) > LINE_LIMIT - _PLACE_BYTES:
            raise ValueError(f"an operation of {len(line)} bytes is longer than {LINE_LIMIT}")
        if is_too_deep(line):
            raise ValueError(TOO_DEEP)
        return Prepared(op, line[len(_UNPLACED) :], encode(self.encoder, op))

    def append(self, prepared: Prepared, time: int) -> Op:
        """Write the next operation with this ``time``. Return it once the operating system has it.

        Raises:
            EnvironmentFailure: writing failed.
        """
        if self._failure is not None:
            raise self._failure
        op = prepared.op
        op.index = self.ops
        op.time = time
        line = b'{"index":%d,"time":%d%b\n' % (self.ops, time, prepared.rest)
        encoded = prepared.encoded if self._in_order is None else encode(self._in_order, op)
        self._builder.add(op, line, encoded)
        self._write(line)
        self.ops += 1
        if self._builder.is_full:
            self._keep(self._builder.take())
        if self._observe is not None:
            self._observe(op)
        return op

    def _write(self, line: bytes) -> None:
        self.lines.append(line)

    def _keep(self, chunk: Chunk) -> None:
        self.chunks.append(chunk)

    def close(self) -> None:
        """Store the last, partly filled chunk of columns."""
        if self._failure is None and self._builder.ops:
            self._keep(self._builder.take())


class Recorder(MemoryRecorder):
    """Appends operations to a new history, and their columns to another file. Its memory does not grow with them."""

    def __init__(
        self,
        history: Path,
        columns: Path | None = None,
        encoder: RowEncoder | None = None,
        observe: Callable[[Op], None] | None = None,
    ) -> None:
        """Create the files. ``observe`` receives each entry after it was written.

        Raises:
            EnvironmentFailure: they exist already or cannot be created.
        """
        super().__init__(encoder, observe)
        self._whole = 0  # bytes of the history up to the last whole line
        self._history = _File(history)
        self._columns = None if columns is None else _File(columns)

    def _write(self, line: bytes) -> None:
        try:
            self._history.append(line)
        except EnvironmentFailure as failure:
            self._failure = failure
            self._history.cut(self._whole)
            raise
        self._whole += len(line)

    def _keep(self, chunk: Chunk) -> None:
        if self._columns is None:
            return
        try:
            self._columns.append(pack(chunk))
        except EnvironmentFailure as failure:
            self.warning = f"{failure}. The history is complete, but takes longer to read"
            self._columns.remove()
            self._columns = None

    def close(self, *, sync: bool = True) -> None:
        """Write the last columns and close the files. With ``sync``, sync the history to disk before closing."""
        try:
            super().close()
            if self._failure is None and sync:
                self._history.sync()
        finally:
            self._history.close()
            if self._columns is not None:
                self._columns.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _File:
    """A new file that is written without a buffer."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._fd = -1
        with EnvironmentFailure.wrapping(OSError, f"cannot record to {path}"):
            self._fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_EXCL, 0o644)

    def append(self, data: bytes) -> None:
        left = memoryview(data)
        try:
            while left:
                left = left[os.write(self._fd, left) :]
        except OSError as error:
            raise EnvironmentFailure(f"cannot record to {self._path}: {error.strerror}") from None

    def cut(self, size: int) -> None:
        """Truncate the file to ``size`` bytes, to remove an incomplete line. Errors are ignored."""
        with contextlib.suppress(OSError):
            os.ftruncate(self._fd, size)

    def sync(self) -> None:
        with contextlib.suppress(OSError):  # not every file system supports it
            os.fsync(self._fd)

    def remove(self) -> None:
        self.close()
        with contextlib.suppress(OSError):
            self._path.unlink()

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1
