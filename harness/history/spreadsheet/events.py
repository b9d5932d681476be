"""Writes the operations of a spreadsheet as JSON lines."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Any, BinaryIO, Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.history.spreadsheet.alike import AT_ONCE, Objects
from quorumquake.harness.history.spreadsheet.columns import TableError
from quorumquake.harness.history.spreadsheet.order import Spans

_NO_JSON: Final = (TypeError, ValueError, OverflowError, RecursionError)
_ENCODER: Final = msgspec.json.Encoder()
_NANOSECOND: Final = 1000  # picoseconds


class Entries(NamedTuple):
    """Operations. Each array has an element for each of them."""

    row: Longs  # the number of its row
    f: Objects
    asked: Objects  # the value of the invocation
    answered: Objects  # that of the completion
    type: Objects
    error: Objects  # None if there is none

    @staticmethod
    def empty(rows: Longs) -> Entries:
        """Return the operations of these rows, with None for everything else."""
        return Entries(rows, *(np.empty(len(rows), object) for _ in Entries._fields[1:]))


class _Ext(msgspec.Struct):
    row: int


def packed(values: list[Any]) -> list[Any]:
    """Return values that are written in the same way. A list takes a tenth of the memory as JSON."""
    try:
        return list(map(msgspec.Raw, _ENCODER.encode_lines(values).split(b"\n")[:-1]))
    except _NO_JSON:
        return values  # ``write_events`` reports it


def write_events(file: BinaryIO, entries: Entries, spans: Spans, events: Longs) -> Longs:
    """Write a line for each event, see ``Order``. Return the row of each line."""
    ends, places = events < 0, np.maximum(events, ~events)
    times = np.where(ends, spans.end[places], spans.start[places]) - spans.start.min()
    times = np.maximum.accumulate(np.maximum(times, 0)) // _NANOSECOND
    rows = entries.row[places]
    for first in range(0, len(events), AT_ONCE):
        part = slice(first, first + AT_ONCE)
        at, is_end = places[part], ends[part]
        columns = (
            times[part],
            spans.process[at],
            np.where(is_end, entries.type[at], np.array(INVOKE, object)),
            entries.f[at],
            np.where(is_end, entries.answered[at], entries.asked[at]),
            np.where(is_end, entries.error[at], np.array(None)),
        )
        own = rows[part].tolist()
        fields: list[Any] = [column.tolist() for column in columns]
        ops = list(map(Op, itertools.count(first), *fields, itertools.repeat(None), map(_Ext, own)))
        file.write(_lines(ops, own))
    return rows


def _lines(ops: Sequence[Op], rows: Sequence[int]) -> bytes:
    try:
        return _ENCODER.encode_lines(ops)
    except _NO_JSON as error:
        if len(ops) == 1:
            raise TableError(f"row {rows[0]}: a value has no JSON: {error}") from None
    return b"".join(_lines([op], [row]) for op, row in zip(ops, rows, strict=True))
