"""Writes the operations of a spreadsheet as JSON lines."""

import itertools
from collections.abc import Sequence
from typing import Any, BinaryIO, Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import UNRECORDABLE, Op
from quorumquake.harness.history.columns import INVOKE_CODE, TYPE_CODES, TYPES
from quorumquake.harness.history.importers.records import ENCODER
from quorumquake.harness.history.importers.spreadsheet.alike import AT_ONCE, Objects
from quorumquake.harness.history.importers.spreadsheet.columns import TableError
from quorumquake.harness.history.importers.spreadsheet.order import Spans
from quorumquake.harness.history.importers.translation import Lines

_NANOSECOND: Final = 1000  # picoseconds


class TableOps(NamedTuple):
    """The operations of a table, as arrays with one element for each operation."""

    row: Longs  # the number of its row
    f: Objects
    asked: Objects  # the value of the invocation
    answered: Objects  # that of the completion
    type: Objects
    error: Objects  # None if there is none

    @staticmethod
    def empty(rows: Longs) -> TableOps:
        """Create one blank operation for each of these table row numbers: all other fields are None."""
        return TableOps(rows, *(np.empty(len(rows), object) for _ in TableOps._fields[1:]))


class _Ext(msgspec.Struct, gc=False):
    row: int


def packed(values: list[Any]) -> list[Any]:
    """Encode each value as raw JSON, which takes a tenth of a list's memory.

    If one has no JSON, return all unchanged.
    """
    try:
        return list(map(msgspec.Raw, ENCODER.encode_lines(values).split(b"\n")[:-1]))
    except UNRECORDABLE:
        return values  # ``write_events`` reports it


def write_events(file: BinaryIO, entries: TableOps, spans: Spans, events: Longs) -> Lines:
    """Write each invocation and completion as a JSON line; return each line's table row, time, process and type.

    Args:
        file: receives the lines.
        entries: the operations.
        spans: their times and processes.
        events: the order of the lines: an operation's position for its invocation, ``~position`` for its completion.
    """
    ends = events < 0
    places = np.maximum(events, ~events)
    times = np.where(ends, spans.end[places], spans.start[places]) - spans.start.min()
    times = np.maximum.accumulate(np.maximum(times, 0)) // _NANOSECOND
    outcomes = np.frombuffer(bytes(map(TYPE_CODES.__getitem__, entries.type)), np.int8)
    types = np.where(ends, outcomes[places], np.int8(INVOKE_CODE))
    lines = Lines(entries.row[places], times, spans.process[places], types)
    # In these, the position of an event is that of its value.
    values = np.concatenate([entries.asked, entries.answered[::-1]])
    errors = np.concatenate([np.empty(len(outcomes), object), entries.error[::-1]])
    names = np.array(TYPES, object)
    for first in range(0, len(events), AT_ONCE):
        part = slice(first, first + AT_ONCE)
        rows = lines.number[part].tolist()
        own = events[part]
        heads = times[part], lines.process[part], names[types[part]], entries.f[places[part]]
        fields: list[Any] = [column.tolist() for column in (*heads, values[own], errors[own])]
        ops = list(map(Op, itertools.count(first), *fields, itertools.repeat(None), map(_Ext, rows)))
        file.write(_encode(ops, rows))
    return lines


def _encode(ops: Sequence[Op], rows: Sequence[int]) -> bytes:
    try:
        return ENCODER.encode_lines(ops)
    except UNRECORDABLE as error:
        if len(ops) == 1:
            raise TableError(f"row {rows[0]}: a value has no JSON: {error}") from None
    return b"".join(_encode([op], [row]) for op, row in zip(ops, rows, strict=True))
