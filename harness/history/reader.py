"""Reads a history: uses the cached columns as far as they match, and parses the rest.

The file may be anything, so each problem becomes one sentence with the line number. Only an incomplete last line is
accepted, because a killed harness leaves one.
"""

import contextlib
import zlib
from array import array
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import EncodesMany, RowEncoder
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.columns import Chunk, ChunkHeader, encode, make_chunk, read_chunks, split_columns
from quorumquake.harness.history.format import Block, Format, history_error, ints, validated
from quorumquake.harness.history.run_folder import HISTORY
from quorumquake.harness.history.source import Source
from quorumquake.harness.system.tuning import no_garbage_collection

# Errors that an encoder may raise for a value of another workload.
_ENCODER_ERRORS: Final = (ValueError, TypeError, LookupError, AttributeError, ArithmeticError, RecursionError)
type _Columns = tuple[list[Integers], Integers, list[Integers]]
type _Refusal = Callable[[int, Exception], OtherKind]  # makes the error for the operation at a position in its block


class OtherKind(UsageError):
    """The file has an operation that does not fit the kind of history for which it is read."""


def read(source: Source, form: Format, encoder: RowEncoder, columns: Path | None = None) -> list[Chunk]:
    """Return all operations in chunks. Warnings are added to ``source.warnings``.

    Args:
        source: the file.
        form: its format.
        encoder: makes the columns.
        columns: the file with cached columns, if there is one.

    Raises:
        UsageError: the file is not a history.
    """
    chunks = [] if columns is None else _matching_chunks(source, columns, encoder)
    if chunks and chunks[-1].header.end < source.size and getattr(encoder, "cumulative", False):
        chunks = []  # this encoder has not seen the operations in them
    start = chunks[-1].header.end if chunks else 0
    time = int(chunks[-1].columns["time"][-1]) if chunks else 0
    blocks = form.blocks(source, start, _count_ops(chunks), time)
    with no_garbage_collection():
        for block in validated(source, blocks):
            chunks.append(_encode_block(block, source, form, encoder))
    if not chunks:
        raise UsageError(f"{source.name} has no operations")
    return chunks


# Cached columns.


def _matching_chunks(source: Source, columns: Path, encoder: RowEncoder) -> list[Chunk]:
    """Read cached batches of operations from the file ``columns``; return those before the first stale one.

    A batch is stale if its byte range or checksum does not match the history ``source``.
    """
    chunks: list[Chunk] = []
    start = 0
    with contextlib.suppress(OSError):
        for chunk in read_chunks(columns, encoder):
            header = chunk.header
            if header.start != start or header.end > source.size or _crc(source, header) != header.history_crc:
                line = _count_ops(chunks) + 1
                if chunks or Path(source.name).name == HISTORY:  # otherwise the columns are those of another file
                    source.warnings.append(f"{columns} does not match the history and is ignored from line {line} on")
                break
            chunks.append(chunk)
            start = header.end
    return chunks


def _count_ops(chunks: list[Chunk]) -> int:
    return sum(chunk.header.ops for chunk in chunks)


def _crc(source: Source, header: ChunkHeader) -> int:
    crc = 0
    for block in source.blocks(header.start, header.end):
        crc = zlib.crc32(block, crc)
    return crc


# New columns.


def _encode_block(block: Block, source: Source, form: Format, encoder: RowEncoder) -> Chunk:
    """Encode a block of parsed operations as columns of integers, and return them as one ``Chunk``.

    Raises:
        OtherKind: the encoder does not accept an operation.
    """
    ops = block.ops

    def refusal(position: int, error: Exception) -> OtherKind:
        start = block.start + int(block.lengths[:position].sum())
        start += form.lead(source.read(start, start + int(block.lengths[position])))
        return OtherKind(*history_error(source, start, str(error) or type(error).__name__, encoder.name).args)

    fields, counts, rows = _encode_ops(ops, encoder, refusal)
    names = [op.f for op in ops]
    codes = {name: code for code, name in enumerate(dict.fromkeys(names))}
    f = ints(list(map(codes.__getitem__, names)))
    columns = [block.time, block.process, block.type, f, block.lengths, counts, *fields, *rows]
    end = block.start + int(block.lengths.sum())
    return make_chunk(encoder, columns, list(codes), (block.start, end))


def _encode_ops(ops: Sequence[Op], encoder: RowEncoder, refusal: _Refusal) -> _Columns:
    """Encode operations; return their field columns, the number of rows of each, and the columns of these rows.

    A row is a repeated item of an operation's value, such as a micro-operation.
    """
    if isinstance(encoder, EncodesMany):
        try:
            return _checked(encoder, len(ops), *encoder.encode_many(ops))
        except _ENCODER_ERRORS:
            _encode_one_by_one(ops, encoder, refusal)
            raise  # ``encode`` accepts every operation: the encoder contradicts itself
    return _encode_one_by_one(ops, encoder, refusal)


def _checked(encoder: RowEncoder, ops: int, fields: Sequence[Any], counts: Any, rows: Sequence[Any]) -> _Columns:
    """Return an encoder's output for ``ops`` operations as int64 arrays; raise ValueError if the sizes are wrong.

    ``fields`` has columns with one integer per operation. ``counts`` says how many items, such as micro-operations,
    each operation has. ``rows`` has columns with one integer per item.
    """
    of_ops = [ints(column) for column in (counts, *fields)]
    of_rows = [ints(column) for column in rows]
    total = int(of_ops[0].sum())
    if (
        (len(fields), len(rows)) != (len(encoder.fields), len(encoder.row_fields))
        or any(len(column) != ops for column in of_ops)
        or any(len(column) != total for column in of_rows)
    ):
        raise ValueError(f"the encoder {encoder.name} returned the wrong number of integers")
    return of_ops[1:], of_ops[0], of_rows


def _encode_one_by_one(ops: Sequence[Op], encoder: RowEncoder, refusal: _Refusal) -> _Columns:
    width = len(encoder.row_fields)
    fields = array("q")
    counts = array("q")
    rows = array("q")
    for position, op in enumerate(ops):
        try:
            of_op, of_rows = encode(encoder, op)
        except _ENCODER_ERRORS as error:
            raise refusal(position, error) from None
        fields.extend(of_op)
        rows.extend(of_rows)
        counts.append(len(of_rows) // width if width else 0)
    field_columns, row_columns = split_columns(encoder, fields, rows)
    return field_columns, ints(counts), row_columns
