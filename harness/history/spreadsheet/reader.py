"""Reads a spreadsheet that was saved as text, and turns it into JSON lines.

Each row is an operation. The rows may have any order, the columns too.
"""

from __future__ import annotations

import itertools
import os
import re
import tempfile
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import NAME
from quorumquake.harness.core.op import INFO, INVOKE, Op
from quorumquake.harness.history.format import JsonLines
from quorumquake.harness.history.garbage import no_garbage_collection
from quorumquake.harness.history.source import Source
from quorumquake.harness.history.spreadsheet.columns import (
    CellError,
    Column,
    TableError,
    assign,
    cells_of,
    without_meaning,
)
from quorumquake.harness.history.spreadsheet.moments import PER_NS, SECOND, Moments
from quorumquake.harness.history.spreadsheet.numbers import number_style
from quorumquake.harness.history.spreadsheet.order import Ordered, Span, order_events
from quorumquake.harness.history.spreadsheet.rows import Cells, Rows, check_header, check_lines
from quorumquake.harness.history.spreadsheet.text import Table, decode, find_table
from quorumquake.harness.history.spreadsheet.times import read_durations, read_times
from quorumquake.harness.history.spreadsheet.values import Entry, read_entries

_SAMPLE: Final = 1 << 16  # bytes in which the header must be
_NO_TIME: Final = frozenset(("null", "nil", "none", "nan", "nat", "n/a", "na", "-"))
_FEW: Final = 5  # names that are listed
_WORKBOOK: Final = (b"[Content_Types].xml", b"opendocument.spreadsheet", b"xl/workbook")
_OLD_WORKBOOK: Final = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
_LONGEST: Final = 100 * 366 * 86_400 * SECOND
_SUMS: Final = frozenset(("total", "totals", "sum", "sums", "subtotal", "average", "mean"))
_RULE: Final = re.compile(r"[-+:=_ ]*")  # a line below the header, as in Markdown
_NUMBERED: Final = re.compile(r"(\D*?)[\s_#-]*(\d{1,18})")
_SHORT: Final = ("process", "operation", "start", "end", "duration", "date")  # the columns without values


class Spreadsheet(Source):
    """The operations of a spreadsheet as JSON lines. Both entries of an operation have the number of its row."""

    def __init__(self, original: Source, content: bytes, rows: Sequence[int]) -> None:
        with tempfile.TemporaryFile() as file:
            file.write(content)
            file.flush()
            super().__init__(os.dup(file.fileno()), original.name, original.warnings)
        self.assumed, self.needed = original.assumed, original.needed
        self._original = original
        self._rows = rows
        self._positions: dict[int, int] = {}

    def line_of(self, at: int) -> int:
        """See ``Source``."""
        return self._rows[min(super().line_of(at), len(self._rows)) - 1]

    def row(self, position: int) -> int:
        """Return the row of the entry at this position in the history."""
        return self._rows[position]

    def position(self, row: int) -> int | None:
        """Return the position of the invocation in this row; None if there is none."""
        if not self._positions:
            self._positions = {row: at for at, row in reversed(list(enumerate(self._rows)))}
        return self._positions.get(row)

    def sha256(self) -> str:
        """Return the SHA-256 of the spreadsheet."""
        return self._original.sha256()


class SpreadsheetRows(JsonLines):
    """The format of a ``Spreadsheet``."""

    title = "spreadsheet (an index is the number of a row)"


def as_json_lines(source: Source, columns: Mapping[str, str] | None = None) -> Source:
    """Return the operations of a spreadsheet as JSON lines, and any other file as it is.

    Args:
        source: the file. It gets what was assumed.
        columns: the names of some columns by their meaning, see ``columns.ROLES``.

    Raises:
        UsageError: a cell or a column cannot be read, or only in two ways.
    """
    sample = source.read(0, _SAMPLE)
    if sample.startswith(_OLD_WORKBOOK) or (sample.startswith(b"PK") and any(name in sample for name in _WORKBOOK)):
        raise UsageError(f"{source.name} is a workbook of a spreadsheet program: save the sheet as CSV")
    table = None if isinstance(source, Spreadsheet) else find_table(decode(sample), columns or {})
    if table is None:
        if columns and not isinstance(source, Spreadsheet):
            raise UsageError(f"--columns is for spreadsheets, and {source.name} has no row with the names of columns")
        return source
    try:
        check_lines(source)
        with no_garbage_collection():
            return _convert(source, table, columns or {})
    except TableError as error:
        raise UsageError(f"{source.name} is not a history: {error}") from None


def _convert(source: Source, table: Table, given: Mapping[str, str]) -> Source:
    header, numbers, rows = _read_table(source, table)
    columns = assign(header, lambda place: Cells(rows, place), given)
    columns = {role: column._replace(cells=list(column.cells)) for role, column in columns.items()}
    for column in (columns[role] for role in _SHORT if role in columns):
        if len(longest := max(column.cells, key=len, default="")) > NAME.most:
            row = numbers[column.cells.index(longest)] + 1
            raise TableError(f"row {row}, column {column.name!r}: the cell is longer than {NAME}")
    if ignored := without_meaning(header, columns.values()):
        names = " and ".join(map(repr, ignored[:_FEW])) + (" and others" if ignored[_FEW:] else "")
        source.assume(f"without the column{'s' if ignored[1:] else ''} {names}")
    numbers, columns = _without_sums(numbers, columns, source)
    if not numbers:
        raise TableError("it has no operations")
    try:
        entries, spans, step = _read_rows(columns, source)
    except CellError as error:
        raise TableError(f"row {numbers[error.at] + 1}, column {error.column.name!r}: {error}") from None
    ordered = order_events(spans, step)
    _describe(ordered, numbers, source)
    content, lines = _write(entries, spans, ordered, [at + 1 for at in numbers])
    return Spreadsheet(source, content, lines)


def _read_table(source: Source, table: Table) -> tuple[list[str], list[int], list[list[str]]]:
    """Return the header, the positions of the rows with data, and these rows."""
    text = decode(source.read(0, source.size), source)
    reader = Rows(text, table.separator)
    remaining = itertools.islice(enumerate(reader), table.header, None)
    end, header = next(remaining)
    check_header(header)
    numbers: list[int] = []
    rows: list[list[str]] = []
    before = last = header
    for end, row in remaining:
        before, last = last, row
        if row and _is_data(row, header):
            numbers.append(end)
            rows.append(row)
    if reader.is_in_quotes and re.search(r"[\r\n]", last[-1]):  # the lines in this cell may be operations
        raise TableError(f"row {end + 1}: a cell lacks its closing quotation mark")
    if not text.endswith(("\n", "\r")) and end > table.header + 1 and len(last) < len(header) == len(before):
        source.warn_of_incomplete_line()
        if numbers and numbers[-1] == end:
            del numbers[-1], rows[-1]
    for at, row in zip(numbers, rows, strict=True):
        _check_row(at + 1, row, header, table.separator)
    return header, numbers, rows


def _check_row(number: int, row: Sequence[str], header: Sequence[str], separator: str) -> None:
    """Raise a TableError if the row has too many cells, or is only half of an operation."""
    if any(row[len(header) :]):
        raise TableError(
            f"row {number} has {len(row)} cells and the header {len(header)}: put cells with {separator!r} into quotes"
        )
    if INVOKE in row and (names := [name for name, cell in zip(header, row, strict=False) if name and cell == INVOKE]):
        raise TableError(
            f"the column {names[0]!r} has invocations and completions, and a spreadsheet needs one row for each "
            "operation, with its start and end: save this history as JSON lines"
        )


def _is_data(row: Sequence[str], header: Sequence[str]) -> bool:
    """Whether the row is not empty, no line below the header, and not the header once more."""
    return not _RULE.fullmatch("".join(row)) and row != header


def _without_sums(
    numbers: list[int], columns: Mapping[str, Column], source: Source
) -> tuple[list[int], dict[str, Column]]:
    """Leave out rows without an operation that have a sum, or only a remark."""
    operations, kept = columns["operation"].cells, []
    for at, operation in enumerate(operations):
        texts = [column.cells[at] for column in columns.values() if column.cells[at]]
        words = [operation] if operation else texts
        if any(text.lower().rstrip(":") in _SUMS for text in words) or (not operation and len(texts) < 2):
            source.assume(f"no operation in row {numbers[at] + 1}")
        elif not operation:
            raise TableError(f"row {numbers[at] + 1}, column {columns['operation'].name!r}: the operation is missing")
        else:
            kept.append(at)
    chosen = {role: column._replace(cells=[column.cells[at] for at in kept]) for role, column in columns.items()}
    return [numbers[at] for at in kept], chosen


def _read_rows(columns: Mapping[str, Column], source: Source) -> tuple[list[Entry], list[Span], int]:
    """Return the operations, when they took place, and the resolution of their start.

    Raises:
        CellError: a cell cannot be read, or only in two ways.
    """
    starts, ends = _read_clock(columns)
    where = columns.get("start") or columns["end"]
    for at, (start, end) in enumerate(zip(starts.at, ends.at, strict=True)):
        if start is None:
            raise CellError(where, at, "the time is missing")
        if end is not None and end + ends.step <= start:
            raise CellError(columns.get("end") or where, at, "the operation ended before it began")
        if abs(start - (starts.at[0] or 0)) > _LONGEST or (end or 0) - start > _LONGEST:
            raise CellError(where, at, "the time is centuries away from the others")
    if max(starts.step, ends.step) >= SECOND:
        source.assume("operations within one second are concurrent")
    entries = read_entries(columns, [end is None for end in ends.at], source)
    spans = [
        Span(process, start or 0, end, None if end is None else end + ends.step, end is None or entry.type == INFO)
        for process, start, end, entry in zip(_processes(columns, source), starts.at, ends.at, entries, strict=True)
    ]
    return entries, spans, starts.step


def _without_words(column: Column) -> Column:
    """Return the column with empty cells instead of words for a missing time."""
    return column._replace(cells=["" if text.lower() in _NO_TIME else text for text in column.cells])


def _read_clock(columns: Mapping[str, Column]) -> tuple[Moments, Moments]:
    """Return when the operations began and ended."""
    clock = [_without_words(columns[role]) for role in ("start", "end") if role in columns]
    duration = _without_words(columns["duration"]) if "duration" in columns else None
    style = number_style(cells_of(*clock, *([duration] if duration else ())), ordered=True)
    times = read_times(clock, style)
    if len(times) == 2:
        return times[0], times[1]
    assert duration is not None
    took = read_durations(duration, style, clock[0])
    step = times[0].step + took.step
    if "start" in columns:
        ends = [None if d is None or t is None else t + d for t, d in zip(times[0].at, took.at, strict=True)]
        return times[0], Moments(ends, step)
    for at, length in enumerate(took.at):
        if length is None and times[0].at[at] is not None:
            raise CellError(duration, at, "the duration is missing")
    begins = [None if d is None or t is None else t - d - took.step for t, d in zip(times[0].at, took.at, strict=True)]
    return Moments(begins, step), times[0]


def _processes(columns: Mapping[str, Column], source: Source) -> list[int]:
    """Return the process numbers: those in the names, if all names differ only in their number."""
    column = columns.get("process")
    if column is None:
        source.assume("a process for each operation")
        return list(range(len(columns["operation"].cells)))
    for at, name in enumerate(column.cells):
        if not name:
            raise CellError(column, at, "the process is missing")
    names = set(column.cells)
    parts = {name: _NUMBERED.fullmatch(name.removesuffix(".0")) for name in names}
    numbers = {name: int(part[2]) for name, part in parts.items() if part}
    if len(set(numbers.values())) < len(names) or len({part[1] for part in parts.values() if part}) > 1:
        numbers = {name: number for number, name in enumerate(sorted(names))}
    return [numbers[name] for name in column.cells]


def _describe(ordered: Ordered, numbers: Sequence[int], source: Source) -> None:
    """Say which operations got processes of their own."""
    for found, why in (
        (ordered.overlapping, "that began while their process had another one"),
        (ordered.tied, "whose order in their process the times do not show"),
    ):
        if found:
            operations = "1 operation" if len(found) == 1 else f"{len(found):,} operations"
            source.assume(f"other processes for {operations} {why} (the first is in row {numbers[min(found)] + 1})")


def _write(
    entries: Sequence[Entry], spans: Sequence[Span], ordered: Ordered, rows: Sequence[int]
) -> tuple[bytes, list[int]]:
    """Return the history as JSON lines, and the row of each line."""
    encode = msgspec.json.encode
    first = min(span.start for span in spans)
    lines: list[bytes] = []
    time = 0
    for index, event in enumerate(ordered.events):
        ends = event < 0
        at = ~event if ends else event
        entry, span = entries[at], spans[at]
        time = max(time, ((span.end or 0) if ends else span.start) - first)
        value, entry_type = (entry.answered, entry.type) if ends else (entry.asked, INVOKE)
        error = entry.error or None if ends else None
        op = Op(index, time // PER_NS, ordered.process[at], entry_type, entry.f, value, error, None, {"row": rows[at]})
        try:
            lines.append(encode(op))
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            raise TableError(f"row {rows[at]}: a value has no JSON: {error}") from None
    return b"\n".join([*lines, b""]), [rows[~event if event < 0 else event] for event in ordered.events]
