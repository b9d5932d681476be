"""The bytes of a history, with access to any position.

Compressed files and pipes are copied to an unnamed temporary file. Lines have a maximum length, because a file that is
not a history may consist of one line of many gigabytes. ``compression`` limits how much a file may expand.
"""

import codecs
import hashlib
import io
import math
import os
import stat
import tempfile
import weakref
import zlib
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import IO, Final

import numpy as np

from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import LINE
from quorumquake.harness.history.compression import GZIP_MAGIC, expand

_BLOCK: Final = 1 << 20
_NEWLINE: Final = 10


class Source:
    """An open history file. It is closed when this object is garbage collected.

    Attributes:
        numbers: what messages call each entry, if the file had to be translated.
        implied: which entries of a translation are invocations that the file does not have.
        named_clients: the number of each client that has a name in the file.
        mapping: how a table was read, as a value of ``--columns``.
        is_literal: see ``Given``.
    """

    numbers: Longs | None = None
    implied: Mask | None = None
    named_clients: Mapping[str, int] = frozendict()
    mapping = ""
    is_literal = False

    def __init__(self, file: IO[bytes] | Source, name: str, warnings: list[str]) -> None:
        """Read what ``file`` has now. The caller may close it."""
        if not isinstance(file, Source):
            file.flush()
        fd = self._fd = os.dup(file.fileno())
        self._close = weakref.finalize(self, os.close, fd)
        self.name = name
        head = os.pread(fd, len(codecs.BOM_UTF8), 0) if stat.S_ISREG(os.fstat(fd).st_mode) else b""
        self._skipped = len(head) if head == codecs.BOM_UTF8 else 0  # bytes before the text, which positions ignore
        self.warnings = warnings
        self.assumed: list[str] = []  # what the file does not say, see ``harness.records.results.Reading``
        self.needed: list[str] = []  # those of them on which a valid verdict depends
        self.ignored_fields: Collection[str] = ()  # see ``--ignore-fields``
        self.size = os.fstat(fd).st_size - self._skipped

    @staticmethod
    def open(path: Path) -> Source:
        """Open a file, plain or compressed with gzip.

        Raises:
            UsageError: the file does not exist, cannot be read, expands too much, or has a line that is too long.
        """
        try:
            if path.is_dir():
                raise UsageError(f"{path} is a directory without a history")
            with path.open("rb", buffering=0) as file:
                head = os.pread(file.fileno(), 2, 0) if stat.S_ISREG(os.fstat(file.fileno()).st_mode) else None
                if head is not None and head != GZIP_MAGIC:
                    return Source(file, str(path), [])
                with open(file.fileno(), "rb", closefd=False) as stream:
                    return _copy(stream, str(path))
        except (OSError, zlib.error, ValueError) as error:
            reason = error.strerror if isinstance(error, OSError) and error.strerror else error
            raise UsageError(f"cannot read a history from {path}: {reason}") from None

    @staticmethod
    def of(content: bytes, name: str) -> Source:
        """Create a source from bytes."""
        with tempfile.TemporaryFile() as file:
            file.write(content)
            return Source(file, name, [])

    def fileno(self) -> int:
        """Return the file descriptor."""
        return self._fd

    def read(self, start: int, end: int) -> bytes:
        """Return the bytes from ``start`` up to ``end``."""
        return os.pread(self._fd, end - start, self._skipped + start)

    def blocks(self, start: int, end: int) -> Iterator[memoryview]:
        """Yield the bytes from ``start`` up to ``end`` in blocks. A block is valid until the next one is requested."""
        buffer = memoryview(bytearray(min(_BLOCK, max(end - start, 1))))
        while start < end:
            count = os.preadv(self._fd, [buffer[: end - start]], self._skipped + start)
            if count == 0:
                return
            yield buffer[:count]
            start += count

    def line_blocks(self, start: int, first: int = _BLOCK) -> Iterator[bytes]:
        """Yield the lines from ``start`` on, many at a time. The last line may lack its line break.

        The first block has about ``first`` bytes.

        Raises:
            UsageError: a line is too long.
        """
        rest = b""  # the beginning of an incomplete line
        while block := self.read(start, start + min(first, _BLOCK)):
            start = start + len(block)
            first = _BLOCK
            end = block.rfind(b"\n") + 1
            if len(rest) + (block.find(b"\n") + 1 or len(block)) > LINE.most:
                raise too_long(self.name, self.line_of(start - len(block)))
            if end:
                yield rest + block[:end]
                rest = block[end:]
            else:
                rest += block
        if rest:
            yield rest

    def assume(self, phrase: str, *, needed: bool = False) -> None:
        """Record an assumption that the reader makes about the file, such as ``times in seconds``.

        If a valid verdict depends on it, it is ``needed`` and stands in the headline.
        """
        if phrase not in self.assumed:
            self.assumed.append(phrase)
        if needed and phrase not in self.needed:
            self.needed.append(phrase)

    def warn_of_incomplete_line(self) -> None:
        """Add the warning that the last line is incomplete and was ignored."""
        self.warnings.append(f"the last line of {self.name} is incomplete and was ignored")

    def line_of(self, at: int) -> int:
        """Return the number of the line with the byte ``at``, counted from 1."""
        newlines = 0
        for block in self.blocks(0, at):
            newlines += int(np.count_nonzero(np.frombuffer(block, np.uint8) == _NEWLINE))
        return newlines + 1

    def sha256(self) -> str:
        """Return the SHA-256 of the file in hex."""
        digest = hashlib.sha256()
        for block in self.blocks(-self._skipped, self.size):
            digest.update(block)
        return digest.hexdigest()


def too_long(name: str, line: int) -> UsageError:
    """Return the error for a line that exceeds the limit."""
    return UsageError(f"{name} is not a history: line {line}: it is longer than {LINE}")


def _copy(stream: io.BufferedReader, name: str) -> Source:
    """Copy a stream to a temporary file, and decompress it if necessary."""
    warnings: list[str] = []
    is_compressed = stream.peek(2)[:2] == GZIP_MAGIC
    blocks = expand(stream, name) if is_compressed else iter(lambda: stream.read1(_BLOCK), b"")
    with tempfile.TemporaryFile() as file:
        run = 0  # bytes since the last line break
        line = 1
        limit = None
        try:
            for block in blocks:
                if limit is None:
                    if block.startswith(GZIP_MAGIC):
                        raise UsageError(f"{name} is compressed with gzip more than once: unpack it first")
                    # A list of operations may be one line.
                    limit = math.inf if block.lstrip()[:1] in (b"[", b"(") else LINE.most
                file.write(block)
                end = block.rfind(b"\n")
                run = run + len(block) if end < 0 else len(block) - end - 1
                line += block.count(b"\n")
                if run > limit:
                    raise too_long(name, line)
        except EOFError:
            warnings.append(f"{name} is an incomplete gzip file; the operations before its end were read")
        return Source(file, name, warnings)
