"""Reads a spreadsheet that was saved as text, and turns it into JSON lines. Rows and columns may have any order."""

from __future__ import annotations

import itertools
import math
import os
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import NAME
from quorumquake.harness.core.op import INFO, INVOKE, Op
from quorumquake.harness.core.verdict import Validity
from quorumquake.harness.history.format import JsonLines
from quorumquake.harness.history.garbage import no_garbage_collection
from quorumquake.harness.history.source import Source
from quorumquake.harness.history.spreadsheet.columns import SETTINGS, CellError, TableError, as_option, assign
from quorumquake.harness.history.spreadsheet.dates import SECOND
from quorumquake.harness.history.spreadsheet.groups import Call, doubt_sums, join_transactions
from quorumquake.harness.history.spreadsheet.order import Order, Span, renumber
from quorumquake.harness.history.spreadsheet.rows import Table, decode, find_table, read_rows
from quorumquake.harness.history.spreadsheet.sheet import Doubt, Sheet
from quorumquake.harness.history.spreadsheet.times import SIZES, read_clock
from quorumquake.harness.history.spreadsheet.values import Values
from quorumquake.harness.history.spreadsheet.words import listed

_SAMPLE: Final = 1 << 16  # bytes in which the header must be
_WORKBOOK: Final = (b"[Content_Types].xml", b"opendocument.spreadsheet", b"xl/workbook")
_OLD_WORKBOOK: Final = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
_LONGEST: Final = 100 * 366 * 86_400 * SECOND
_SUMS: Final = frozenset(("total", "totals", "sum", "sums", "subtotal", "average", "mean"))
_NUMBERED: Final = re.compile(r"(\D*?)[\s_#-]*(\d{1,18})")
_SHORT: Final = ("process", "operation", "start", "end", "duration", "date")  # the columns without values
_MOST_BY_ROWS: Final = 8  # processes that are also judged in the order of their rows; each takes a check of its own


class Spreadsheet(Source):
    """The operations of a spreadsheet as JSON lines. Both entries of an operation have the number of its row."""

    def __init__(self, original: Source, table: Table, given: Mapping[str, str]) -> None:
        try:
            with no_garbage_collection():
                sheet = _read_sheet(original, table, given)
                content, self._rows = _convert(sheet)
        except TableError as error:
            raise UsageError(f"{original.name} is not a history: {error}") from None
        lines = Source.of(content, original.name)
        super().__init__(os.dup(lines.fileno()), original.name, original.warnings)
        self.assumed, self.needed = original.assumed, original.needed
        self.columns, self.doubts = as_option(sheet, given), sheet.doubts
        self._original, self._table, self._given = original, table, given
        self._positions: dict[int, int] = {}

    def confirm(self, valid: Validity, judge: Callable[[Source], Validity]) -> None:
        """Raise a UsageError if ``judge`` finds another verdict for another reading of the table."""
        for doubt in (doubt for doubt in self.doubts if valid in doubt.against):
            other: Validity = False
            if doubt.columns is not None:
                again = Source(os.dup(self._original.fileno()), self.name, [])
                try:
                    reading = Spreadsheet(again, self._table, {**self._given, **doubt.columns})
                    reading.doubts = []
                    other = judge(reading)
                except UsageError:
                    continue  # the table cannot be read in that way
            if other is (not valid) or (other == "unknown" and not valid and True in doubt.against):
                raise UsageError(f"the verdict on {self.name} depends on how it is read; {doubt.question}")

    def line_of(self, at: int) -> int:
        """See ``Source``."""
        return self._rows[min(super().line_of(at), len(self._rows)) - 1]

    def row(self, position: int) -> int:
        """Return the row of the entry at this position in the history."""
        return self._rows[position]

    def position(self, row: int) -> int | None:
        """Return the position of the invocation in this row; None if there is none."""
        self._positions = self._positions or {row: at for at, row in reversed(list(enumerate(self._rows)))}
        return self._positions.get(row)

    def sha256(self) -> str:
        """Return the SHA-256 of the spreadsheet."""
        return self._original.sha256()


class SpreadsheetRows(JsonLines):
    """The format of a ``Spreadsheet``."""

    title = "spreadsheet (an index is the number of a row)"


def as_json_lines(source: Source, columns: Mapping[str, str] | None = None) -> Source:
    """Return a spreadsheet as JSON lines, and any other file as it is. ``columns`` is from ``--columns``."""
    if isinstance(source, Spreadsheet):
        return source
    sample, given = source.read(0, _SAMPLE), columns or {}
    if sample.startswith(_OLD_WORKBOOK) or (sample.startswith(b"PK") and any(name in sample for name in _WORKBOOK)):
        raise UsageError(f"{source.name} is a workbook of a spreadsheet program: save the sheet as CSV")
    for setting, answers in SETTINGS.items():
        if given.get(setting, answers[0]) not in answers:
            raise UsageError(f"--columns {setting}={given[setting]}: {setting} takes {' or '.join(answers)}")
    table = find_table(decode(sample), [name for key, name in given.items() if name and key not in SETTINGS])
    if table is None and given:
        raise UsageError(f"--columns is for spreadsheets, and {source.name} has no row with the names of columns")
    return source if table is None else Spreadsheet(source, table, given)


def _convert(sheet: Sheet) -> tuple[bytes, list[int]]:
    """Return the history as JSON lines, and the row of each line."""
    try:
        spans, step = _read_spans(sheet)
        entries = Values(sheet, [span.end is None for span in spans]).entries()
        spans = [span._replace(unknown=entry.type == INFO) for span, entry in zip(spans, entries, strict=True)]
        doubt_sums(sheet, entries, spans)
        calls = join_transactions(sheet, entries, spans, step)
    except CellError as error:
        raise TableError(f"row {sheet.rows[error.at]}, column {error.column.name!r}: {error}") from None
    events, process = _order(sheet, calls, step)
    first, time, lines = min(span.start for span in spans), 0, []
    for index, event in enumerate(events):
        at, ends = max(event, ~event), event < 0
        row, entry, span = calls[at]
        time = max(time, (span.end if ends and span.end is not None else span.start) - first)
        value, kind, error = (entry.answered, entry.type, entry.error or None) if ends else (entry.asked, INVOKE, None)
        op = Op(index, time // SIZES["ns"], process[at], kind, entry.f, value, error, None, {"row": row})
        try:
            lines.append(msgspec.json.encode(op))
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            raise TableError(f"row {row}: a value has no JSON: {error}") from None
    return b"\n".join([*lines, b""]), [calls[max(event, ~event)][0] for event in events]


def _read_sheet(source: Source, table: Table, given: Mapping[str, str]) -> Sheet:
    """Return the rows that have operations, without sums and remarks."""
    header, rows = read_rows(source, table)
    columns, unused = assign(header, lambda at: [row[at] if at < len(row) else "" for row in rows.values()], given)
    numbers, kept, operation = list(rows), [], columns["operation"]
    for column in (columns[role] for role in _SHORT if role in columns):
        if len(longest := max(column.cells, key=len, default="")) > NAME.most:
            row = numbers[column.cells.index(longest)]
            raise TableError(f"row {row}, column {column.name!r}: the cell is longer than {NAME}")
    if unused:
        source.assume(f"without the column{'s' if unused[1:] else ''} {listed([c.name for c in unused])}", needed=True)
    named = [columns[role].cells for role in ("process", "operation", "outcome") if role in columns]
    for at, (number, row) in enumerate(rows.items()):
        label = next(filter(None, row))
        is_sum = label.lower().rstrip(":") in _SUMS and all(cells[at] in ("", label) for cells in named)
        if is_sum or (not operation.cells[at] and sum(bool(column.cells[at]) for column in columns.values()) < 2):
            source.assume(f"no operation in row {number}")
        elif not operation.cells[at]:
            raise TableError(f"row {number}, column {operation.name!r}: the operation is missing")
        else:
            kept.append(at)
    if not kept:
        raise TableError("it has no operations")
    columns = {role: column._replace(cells=[column.cells[at] for at in kept]) for role, column in columns.items()}
    sheet = Sheet(columns, [numbers[at] for at in kept], given, source)
    sheet.doubt_columns([column._replace(cells=[column.cells[at] for at in kept]) for column in unused])
    return sheet


def _read_spans(sheet: Sheet) -> tuple[list[Span], int]:
    """Return when the operations took place, and the resolution of their start."""
    processes = _processes(sheet)
    starts, ends = read_clock(sheet, processes)
    where, spans = sheet.get("start") or sheet["end"], []
    for at, (process, start, end) in enumerate(zip(processes, starts.at, ends.at, strict=True)):
        if start is None:
            raise CellError(where, at, "the time is missing")
        if end is not None and end + ends.step <= start:
            raise CellError(sheet.get("end") or where, at, "the operation ended before it began")
        if abs(start - (starts.at[0] or 0)) > _LONGEST or (end or 0) - start > _LONGEST:
            raise CellError(where, at, "the time is centuries away from the others")
        spans.append(Span(process, start, end, math.inf if end is None else end + ends.step, unknown=False))
    if (step := max(starts.step, ends.step)) >= SECOND and sheet.given.get("order") != "rows":
        tick = "day" if step > 3600 * SECOND else "minute" if step >= 60 * SECOND else "second"
        sheet.assume(f"operations within one {tick} are concurrent", needed=True)
    return spans, starts.step


def _processes(sheet: Sheet) -> list[int]:
    """Return the process numbers: those in the names, if all names differ only in their number."""
    column = sheet.get("process")
    if column is None:
        sheet.assume("a process for each operation", needed=True)
        return list(range(len(sheet["operation"].cells)))
    if "" in column.cells:
        raise CellError(column, column.cells.index(""), "the process is missing")
    names = set(column.cells)
    parts = {name: _NUMBERED.fullmatch(name.removesuffix(".0")) for name in names}
    numbers = {name: int(part[2]) for name, part in parts.items() if part}
    if len(set(numbers.values())) < len(names) or len({part[1] for part in parts.values() if part}) > 1:
        numbers = {name: number for number, name in enumerate(sorted(names))}
    return [numbers[name] for name in column.cells]


def _order(sheet: Sheet, calls: Sequence[Call], step: int) -> tuple[list[int], list[int]]:
    """Return the events in order, see ``Order``, and the process of each operation."""
    spans = [span for _, _, span in calls]
    answer = sheet.given.get("order", "")
    if answer == "rows":
        return [event for at in range(len(spans)) for event in (at, ~at)], [span.process for span in spans]
    order = Order(spans, step, int(answer) if answer.isdecimal() else None)
    if not answer:
        question = "its times do not order the operations: record finer ones, or say --columns order=times, "
        question += "or order=rows if each row began after the row above had ended"
        pairs = itertools.pairwise(sorted(spans, key=lambda span: span.process))
        shuffled = {a.process for a, b in pairs if a.process == b.process and b.after <= a.start}
        others = list(map(str, sorted(order.open_order - shuffled)[:_MOST_BY_ROWS]))
        others += ["rows"] * (len({time for span in spans for time in (span.start, span.end)} - {None}) == 1)
        sheet.doubts += [Doubt(question, {"order": other}, (True,)) for other in others]
    process, moved = renumber(spans, order.events)
    reasons = ("whose order in their process the times do not show", "that began while their process had another one")
    for overlaps, why in enumerate(reasons):
        if found := [at for at in moved if (spans[at].process in order.overlapping) == overlaps]:
            operations = "1 operation" if len(found) == 1 else f"{len(found):,} operations"
            where = f"(the first is in row {calls[min(found)][0]})"
            sheet.assume(f"other processes for {operations} {why} {where}", needed=True)
    return order.events, process
