"""Reads and writes gzip within the limit on expansion.

The limit holds for every part of a file: n compressed bytes may expand to ``GZIP_RATIO * n + GZIP_FLOOR`` bytes. So
gigabytes of an ordinary history pass, and they do not pay for a repetitive part behind them.
"""

import gzip
import io
from collections.abc import Iterator
from typing import BinaryIO, Final

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import GZIP_FLOOR, GZIP_RATIO

GZIP_MAGIC: Final = b"\x1f\x8b"

_BLOCK: Final = 1 << 20  # bytes
_AHEAD: Final = 8 << 10  # compressed bytes that the reader counts before they expand
_EMPTY_BLOCK: Final = b"\x00\x00\x00\xff\xff"  # stored, without content (RFC 1951, 3.2.4)
_WRITER_SHARE: Final = 4  # the writer uses a quarter of the floor, because buffers shift what the reader counts


class _Excess:
    """The bytes by which the latest part of a file has expanded beyond the ratio."""

    def __init__(self, ratio: int) -> None:
        self._ratio = ratio
        self._compressed = 0
        self._bytes = 0

    def add(self, expanded: int, compressed: int) -> int:
        """Count ``expanded`` more bytes of output; return by how many bytes the output exceeds the allowed ratio.

        ``compressed`` is the position in the gzip file now. The result is negative while there is room left.
        """
        allowed = self._ratio * (compressed - self._compressed)
        self._bytes = max(self._bytes + expanded - allowed, -self._ratio * _AHEAD)
        self._compressed = compressed
        return self._bytes


class _Counted(io.RawIOBase):
    """Counts the bytes that are read from a stream, because a pipe has no position."""

    def __init__(self, stream: io.BufferedReader) -> None:
        self._stream = stream
        self.count = 0

    def read(self, size: int = -1, /) -> bytes:
        block = self._stream.read(min(size, _AHEAD))
        self.count += len(block)
        return block


def expand(stream: io.BufferedReader, name: str) -> Iterator[bytes]:
    """Yield the content of all members of a gzip file in blocks.

    Raises:
        UsageError: it expands too much.
        EOFError: it is incomplete.
        OSError: it cannot be read or is damaged. ``zlib.error`` means the same.
    """
    counted = _Counted(stream)
    excess = _Excess(GZIP_RATIO.most)
    with gzip.GzipFile(fileobj=counted, mode="rb") as reader:
        while block := reader.read1(_BLOCK):
            if excess.add(len(block), counted.count) > GZIP_FLOOR.most:
                raise UsageError(f"{name} is a gzip file that expands more than {GZIP_RATIO}")
            yield block


class GzipWriter:
    """Compresses a history so that ``expand`` accepts it: a very repetitive one is padded with empty blocks."""

    def __init__(self, file: BinaryIO, level: int = 9) -> None:
        self._file = file
        # Without name and time, the same history always gives the same bytes.
        self._packed = gzip.GzipFile(filename="", mode="wb", compresslevel=level, fileobj=file, mtime=0)
        self._ratio = GZIP_RATIO.default  # the reader may have another environment
        self._excess = _Excess(self._ratio)
        self._most = GZIP_FLOOR.most // _WRITER_SHARE
        self._uncounted = 0

    def write(self, data: bytes, /) -> None:
        """Append bytes."""
        self._packed.write(data)
        self._uncounted += len(data)
        if self._uncounted >= _BLOCK:
            excess = self._excess.add(self._uncounted, self._file.tell())
            self._uncounted = 0
            if excess > self._most:
                self._packed.flush()  # ends the current block at the boundary of a byte
                self._file.write(_EMPTY_BLOCK * (excess // self._ratio // len(_EMPTY_BLOCK) + 1))

    def close(self) -> None:
        """Write the end of the compressed data. The file stays open."""
        self._packed.close()
