"""Operations as columns of integers, and the file ``columns.bin`` that caches them.

Reading JSON takes longer than checking, so the recorder writes both. Each chunk of the file names its encoder and the
bytes of the history that it was made from, with their CRC-32. Chunks that do not match are rebuilt from the history.

A chunk is ``magic, size and CRC-32 of the header, header (JSON), payload``. The payload has one array per column, in
the order of ``column_names``, little-endian, with the smallest integers that can hold the values.
"""

import os
import struct
import zlib
from array import array
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op

CHUNK_OPS: Final = 8192
CHUNK_BYTES: Final = 4 << 20  # of history in one chunk; limits the memory for long operations
TYPES: Final = (INVOKE, OK, FAIL, INFO)  # the code of a type is its position
INVOKE_CODE, OK_CODE, FAIL_CODE, INFO_CODE = range(4)
UNCOUNTED_FLAG: Final = 1 << 11  # in the field ``flags`` of any encoder: the operation counts in no figure
TYPE_CODES: Final = frozendict({name: code for code, name in enumerate(TYPES)})
NEMESIS_CODE: Final = -1  # in the column ``process``

_MAGIC: Final = b"QQCOLS1\n"
_PREFIX: Final = struct.Struct("<8sII")
_WIDTHS: Final = ("<i1", "<i2", "<i4", "<i8")
_CORE: Final = ("time", "process", "type", "f", "length", "rows")


class PlainEncoder:
    """An encoder without columns of its own."""

    name = "plain"
    version = 1
    fields: tuple[str, ...] = ()
    row_fields: tuple[str, ...] = ()

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return two empty sequences, whatever the operation: this encoder has no columns."""
        del op
        return (), ()


class ChunkHeader(msgspec.Struct):
    """The header of a chunk.

    Attributes:
        encoder: the name of the encoder.
        version: the version of the encoder.
        columns: the names of the columns, in order.
        widths: for each column, the index of its integer type (1, 2, 4 and 8 bytes).
        f_names: the names of the operations. The column ``f`` has positions in this list.
        ops: the number of operations.
        rows: the number of rows of all operations.
        start: the first byte of the history in this chunk.
        end: the first byte behind this chunk.
        history_crc: the CRC-32 of these bytes.
        payload_crc: the CRC-32 of the payload.
    """

    encoder: str
    version: int
    columns: list[str]
    widths: list[int]
    f_names: list[str]
    ops: int
    rows: int
    start: int
    end: int
    history_crc: int
    payload_crc: int


class Chunk(msgspec.Struct):
    """Consecutive operations in columns.

    Attributes:
        header: the header.
        columns: the arrays by name: ``time``, ``process``, ``type``, ``f``, ``length`` (bytes of the line), ``rows``
            (number of rows), ``field.NAME`` and ``row.NAME``. The latter has one entry per row, all others one entry
            per operation.
    """

    header: ChunkHeader
    columns: dict[str, Integers]


def column_names(encoder: RowEncoder) -> list[str]:
    """Return the names of the columns of a chunk, in order."""
    return [
        *_CORE,
        *(f"field.{name}" for name in encoder.fields),
        *(f"row.{name}" for name in encoder.row_fields),
    ]


class ChunkBuilder:
    """Collects operations for the next chunk."""

    def __init__(self, encoder: RowEncoder) -> None:
        self._encoder = encoder
        self._width = len(encoder.row_fields)
        self._start = self._end = 0  # the bytes of the history in this chunk
        self._clear()

    def _clear(self) -> None:
        self._f_codes: dict[str, int] = {}
        self._core = array("q")  # per operation: time, process, type, f, length, rows
        self._fields = array("q")
        self._rows = array("q")
        self._crc = 0  # of the lines
        self.ops = 0

    @property
    def is_full(self) -> bool:
        """Whether the chunk is large enough to ``take`` it."""
        return self.ops >= CHUNK_OPS or self._end - self._start >= CHUNK_BYTES

    def add(self, op: Op, line: bytes, encoded: tuple[array[int], array[int]]) -> None:
        """Add an operation, its line in the history and its integers (``encode``).

        Raises:
            ValueError: the time or the process exceeds 64 bits; then nothing was added.
        """
        fields, rows = encoded
        process = op.process if isinstance(op.process, int) else NEMESIS_CODE
        f_code = self._f_codes.get(op.f, len(self._f_codes))
        count = len(rows) // self._width if self._width else 0
        core_at = len(self._core)
        try:
            self._core.extend((op.time, process, TYPE_CODES[op.type], f_code, len(line), count))
        except (OverflowError, TypeError) as error:
            del self._core[core_at:]
            raise number_error(error) from None
        self._fields.extend(fields)
        self._rows.extend(rows)
        self._f_codes[op.f] = f_code
        self._crc = zlib.crc32(line, self._crc)
        self._end += len(line)
        self.ops += 1

    def take(self) -> Chunk:
        """Return the chunk, and start the next one."""
        core = np.frombuffer(self._core, np.int64).reshape(self.ops, len(_CORE))
        fields, rows = split_columns(self._encoder, self._fields, self._rows)
        arrays = [*core.T, *fields, *rows]
        chunk = make_chunk(self._encoder, arrays, list(self._f_codes), (self._start, self._end), self._crc)
        self._start = self._end
        self._clear()
        return chunk


def make_chunk(
    encoder: RowEncoder, arrays: Sequence[Integers], f_names: list[str], span: tuple[int, int], crc: int = 0
) -> Chunk:
    """Create a chunk.

    Args:
        encoder: the encoder of the columns.
        arrays: the columns (int64), in the order of ``column_names``.
        f_names: see ``ChunkHeader``.
        span: the first byte of the history in this chunk, and the first byte behind it.
        crc: the CRC-32 of these bytes; not needed if the chunk will not be written.
    """
    names = column_names(encoder)
    columns = {name: _narrow(column) for name, column in zip(names, arrays, strict=True)}
    header = ChunkHeader(
        encoder=encoder.name,
        version=encoder.version,
        columns=names,
        widths=[column.itemsize.bit_length() - 1 for column in columns.values()],
        f_names=f_names,
        ops=len(arrays[0]),
        rows=len(columns[names[-1]]) if encoder.row_fields else 0,
        start=span[0],
        end=span[1],
        history_crc=crc,
        payload_crc=0,
    )
    return Chunk(header, columns)


def encode(encoder: RowEncoder, op: Op) -> tuple[array[int], array[int]]:
    """Encode an operation as two int64 arrays: its own fields, and the fields of all its rows, one after another.

    A row is a repeated item of the value, such as a micro-operation.

    Raises:
        ValueError: the value does not have the format of the workload, or an integer exceeds 64 bits.
    """
    fields, rows = encoder.encode(op)
    width = len(encoder.row_fields)
    if len(fields) != len(encoder.fields) or (len(rows) % width if width else rows):
        raise ValueError(f"the encoder {encoder.name} returned the wrong number of integers")
    try:
        return array("q", fields), array("q", rows)
    except (OverflowError, TypeError) as error:
        raise number_error(error) from None


def split_columns(encoder: RowEncoder, fields: array[int], rows: array[int]) -> tuple[list[Integers], list[Integers]]:
    """Split two flat buffers of encoded operations into columns, and return a list of columns for each buffer.

    ``fields`` has the integers that occur once per operation, named by ``encoder.fields``. ``rows`` has those of each
    repeated item of a value, such as a micro-operation, named by ``encoder.row_fields``.
    """
    return _split(fields, len(encoder.fields)), _split(rows, len(encoder.row_fields))


def _split(numbers: array[int], width: int) -> list[Integers]:
    return list(np.frombuffer(numbers, np.int64).reshape(-1, width).T) if width else []


def number_error(error: OverflowError | TypeError) -> ValueError:
    """Return the error for a number that does not fit into a column."""
    return ValueError("a number is beyond 64 bits" if isinstance(error, OverflowError) else str(error))


def _narrow(column: Integers) -> Integers:
    low, high = (int(column.min()), int(column.max())) if len(column) else (0, 0)
    for width in _WIDTHS:
        limits = np.iinfo(width)
        if limits.min <= low and high <= limits.max:
            return column.astype(width)
    raise AssertionError("an int64 fits into 64 bits")


def pack(chunk: Chunk) -> bytes:
    """Return the chunk as bytes for the file."""
    payload = b"".join(column.tobytes() for column in chunk.columns.values())
    header = msgspec.json.encode(msgspec.structs.replace(chunk.header, payload_crc=zlib.crc32(payload)))
    return _PREFIX.pack(_MAGIC, len(header), zlib.crc32(header)) + header + payload


def read_chunks(path: Path, encoder: RowEncoder) -> Iterator[Chunk]:
    """Read chunks until the end of the file, or until one is incomplete, damaged or made by another encoder.

    Raises:
        OSError: the file cannot be read.
    """
    with open_regular(path) as file:
        left = os.fstat(file.fileno()).st_size
        while left >= _PREFIX.size and len(prefix := file.read(_PREFIX.size)) == _PREFIX.size:
            magic, size, crc = _PREFIX.unpack(prefix)
            left -= _PREFIX.size + size
            if magic != _MAGIC or left < 0:
                return
            raw = file.read(size)
            header = _header(raw, encoder) if zlib.crc32(raw) == crc else None
            if header is None:
                return
            length = _payload_length(header)
            left -= length
            if left < 0 or zlib.crc32(payload := file.read(length)) != header.payload_crc:
                return
            chunk = _unpack(header, payload)
            if not _is_consistent(header, chunk.columns):
                return
            yield chunk


def _header(raw: bytes, encoder: RowEncoder) -> ChunkHeader | None:
    try:
        header = msgspec.json.decode(raw, type=ChunkHeader)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return None
    sound = header.ops > 0 and header.rows >= 0 and all(0 <= width < len(_WIDTHS) for width in header.widths)
    fits = (header.encoder, header.version, header.columns) == (encoder.name, encoder.version, column_names(encoder))
    return header if sound and fits and len(header.widths) == len(header.columns) else None


def _count(header: ChunkHeader, name: str) -> int:
    return header.rows if name.startswith("row.") else header.ops


def _payload_length(header: ChunkHeader) -> int:
    columns = zip(header.columns, header.widths, strict=True)
    return sum(_count(header, name) << width for name, width in columns)


def _unpack(header: ChunkHeader, payload: bytes) -> Chunk:
    columns: dict[str, Integers] = {}
    at = 0
    for name, width in zip(header.columns, header.widths, strict=True):
        count = _count(header, name)
        columns[name] = np.frombuffer(payload, _WIDTHS[width], count, at)
        at += count << width
    return Chunk(header, columns)


def _is_consistent(header: ChunkHeader, columns: dict[str, Integers]) -> bool:
    """Whether the cached columns of a batch of operations have valid codes, and sizes that add up to the header's."""
    types, codes, lengths, rows = (columns[name] for name in ("type", "f", "length", "rows"))
    return (
        bool(((types >= 0) & (types < len(TYPES))).all())
        and bool(((codes >= 0) & (codes < len(header.f_names))).all())
        and bool((lengths > 0).all() and (rows >= 0).all())
        and int(lengths.sum(dtype=np.int64)) == header.end - header.start
        and int(rows.sum(dtype=np.int64)) == header.rows
    )
