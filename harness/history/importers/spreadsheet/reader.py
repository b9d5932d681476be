"""Reads a spreadsheet that was saved as text, and turns it into JSON lines. Rows and columns may have any order."""

from __future__ import annotations

import os
import re
import tempfile
from array import array
from collections.abc import Callable, Iterator, Mapping
from typing import BinaryIO, Final

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import NAME
from quorumquake.harness.core.op import INFO, Op
from quorumquake.harness.core.verdict import Validity
from quorumquake.harness.history.format import Block, JsonLines, decode_lines
from quorumquake.harness.history.importers.spreadsheet.alike import pick
from quorumquake.harness.history.importers.spreadsheet.columns import SETTINGS, CellError, TableError, as_option, assign
from quorumquake.harness.history.importers.spreadsheet.events import Entries, Lines, write_events
from quorumquake.harness.history.importers.spreadsheet.groups import doubt_sums, join_transactions
from quorumquake.harness.history.importers.spreadsheet.moments import SECOND
from quorumquake.harness.history.importers.spreadsheet.order import Order, Spans, renumber
from quorumquake.harness.history.importers.spreadsheet.rows import Table, decode, find_table, read_rows
from quorumquake.harness.history.importers.spreadsheet.sheet import Doubt, Sheet
from quorumquake.harness.history.importers.spreadsheet.times import read_clock
from quorumquake.harness.history.importers.spreadsheet.values import Values
from quorumquake.harness.history.importers.spreadsheet.words import listed
from quorumquake.harness.history.source import Source
from quorumquake.harness.system.tuning import no_garbage_collection

_SAMPLE: Final = 1 << 16  # bytes in which the header must be
_WORKBOOK: Final = (b"[Content_Types].xml", b"opendocument.spreadsheet", b"xl/workbook")
_OLD_WORKBOOK: Final = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
_LONGEST: Final = 100 * 366 * 86_400 * SECOND
_SUMS: Final = frozenset(("total", "totals", "sum", "sums", "subtotal", "average", "mean"))
_NUMBERED: Final = re.compile(r"(\D*?)[\s_#-]*(\d{1,18})")
_SHORT: Final = ("process", "operation", "start", "end", "duration", "date")  # the columns without values
_DECODER: Final = msgspec.json.Decoder(Op)
_MOST_BY_ROWS: Final = 8  # processes that are also judged in the order of their rows; each takes a check of its own


class Spreadsheet(Source):
    """The operations of a spreadsheet as JSON lines. Both entries of an operation have the number of its row."""

    def __init__(self, original: Source, table: Table, given: Mapping[str, str]) -> None:
        try:
            with no_garbage_collection(), tempfile.TemporaryFile() as file:
                sheet = _read_sheet(original, table, given)
                self.lines = _convert(sheet, file)
                file.flush()
                super().__init__(os.dup(file.fileno()), original.name, original.warnings)
        except TableError as error:
            raise UsageError(f"{original.name} is not a history: {error}") from None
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
        return self.row(min(super().line_of(at), len(self.lines.row)) - 1)

    def row(self, position: int) -> int:
        """Return the row of the entry at this position in the history."""
        return int(self.lines.row[position])

    def position(self, row: int) -> int | None:
        """Return the position of the invocation in this row; None if there is none."""
        if not self._positions:
            rows, firsts = np.unique(self.lines.row, return_index=True)
            self._positions = dict(zip(rows.tolist(), firsts.tolist(), strict=True))
        return self._positions.get(row)

    def sha256(self) -> str:
        """Return the SHA-256 of the spreadsheet."""
        return self._original.sha256()


class SpreadsheetRows(JsonLines):
    """The format of a ``Spreadsheet``."""

    title = "spreadsheet (an index is the number of a row)"

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """See ``Format``. The spreadsheet has put its lines in order, and knows their times, processes and types."""
        if isinstance(source, Spreadsheet) and (lines := source.lines).time.dtype == np.int64:
            for text in source.line_blocks(start):
                if (decoded := decode_lines(text, _DECODER)) is None:
                    break  # a value is beyond a limit, which ``JsonLines`` reports
                ops, ends = decoded
                part = slice(first, first + len(ops))
                types = lines.type[part].astype(np.int64)
                yield Block(ops, lines.time[part], lines.process[part], types, start, np.diff(ends, prepend=0))
                start, first = start + len(text), part.stop
        yield from super().blocks(source, start, first, time)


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


def _convert(sheet: Sheet, file: BinaryIO) -> Lines:
    """Write the history as JSON lines."""
    try:
        spans, step = _read_spans(sheet)
        entries = Values(sheet, spans.is_open).entries()
        spans = spans._replace(unknown=entries.type == INFO)
        doubt_sums(sheet, entries, spans)
        entries, spans = join_transactions(sheet, entries, spans, step)
    except CellError as error:
        raise TableError(f"row {sheet.rows[error.at]}, column {error.column.name!r}: {error}") from None
    sheet.drop_cells()
    events, process = _order(sheet, entries, spans, step)
    return write_events(file, entries, spans._replace(process=process), events)


def _read_sheet(source: Source, table: Table, given: Mapping[str, str]) -> Sheet:
    """Return the rows that have operations, without sums and remarks."""
    header, body = read_rows(source, table)
    columns, unused = assign(header, body.column, given)
    numbers, operation = body.numbers, columns["operation"]
    for column in (columns[role] for role in _SHORT if role in columns):
        if max(map(len, column.cells), default=0) > NAME.most:
            row = numbers[column.cells.index(max(column.cells, key=len))]
            raise TableError(f"row {row}, column {column.name!r}: the cell is longer than {NAME}")
    if unused:
        source.assume(f"without the column{'s' if unused[1:] else ''} {listed([c.name for c in unused])}", needed=True)
    named = [columns[role].cells for role in ("process", "operation", "outcome") if role in columns]
    doubtful = {text for text in set(operation.cells) if not text or text.lower().rstrip(":") in _SUMS}
    dropped: set[int] = set()
    for at in [at for at, text in enumerate(operation.cells) if text in doubtful] if doubtful else ():
        label = body.label(at)
        is_sum = label.lower().rstrip(":") in _SUMS and all(cells[at] in ("", label) for cells in named)
        if is_sum or (not operation.cells[at] and sum(bool(column.cells[at]) for column in columns.values()) < 2):
            source.assume(f"no operation in row {numbers[at]}")
            dropped.add(at)
        elif not operation.cells[at]:
            raise TableError(f"row {numbers[at]}, column {operation.name!r}: the operation is missing")
    if len(dropped) == len(numbers):
        raise TableError("it has no operations")
    if dropped:
        kept = [at for at in range(len(numbers)) if at not in dropped]
        columns = {role: column._replace(cells=pick(column.cells, kept)) for role, column in columns.items()}
        unused = [column._replace(cells=pick(column.cells, kept)) for column in unused]
        numbers = array("q", pick(numbers, kept))
    sheet = Sheet(columns, numbers, given, source)
    sheet.doubt_columns(unused)
    return sheet


def _read_spans(sheet: Sheet) -> tuple[Spans, int]:
    """Return when the operations took place, and the resolution of their start."""
    processes = _processes(sheet)
    starts, ends = read_clock(sheet, processes)
    spans, where = Spans.of(np.array(processes, np.int64), starts, ends), sheet.get("start") or sheet["end"]
    is_reversed = spans.after <= spans.start
    is_far = np.zeros(len(processes), bool)
    if spans.start.dtype == object:  # 64 bits have no room for centuries
        is_far = abs(spans.start - spans.start[0]) > _LONGEST
        is_far |= np.where(spans.is_open, 0, spans.end) - spans.start > _LONGEST
    for at in np.flatnonzero(~starts.known | is_reversed | is_far)[:1].tolist():
        if not starts.known[at]:
            raise CellError(where, at, "the time is missing")
        if is_reversed[at]:
            raise CellError(sheet.get("end") or where, at, "the operation ended before it began")
        raise CellError(where, at, "the time is centuries away from the others")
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
    names = set(column.cells)
    if "" in names:
        raise CellError(column, column.cells.index(""), "the process is missing")
    parts = {name: _NUMBERED.fullmatch(name.removesuffix(".0")) for name in names}
    numbers = {name: int(part[2]) for name, part in parts.items() if part}
    if len(set(numbers.values())) < len(names) or len({part[1] for part in parts.values() if part}) > 1:
        numbers = {name: number for number, name in enumerate(sorted(names))}
    return list(map(numbers.__getitem__, column.cells))


def _order(sheet: Sheet, entries: Entries, spans: Spans, step: int) -> tuple[Longs, Longs]:
    """Return the events in order, see ``Order``, and the process of each operation."""
    answer = sheet.given.get("order", "")
    if answer == "rows":
        places = np.arange(len(spans.start))
        return np.column_stack([places, ~places]).ravel(), spans.process
    order = Order(spans, step, int(answer) if answer.isdecimal() else None)
    if not answer:
        question = "its times do not order the operations: record finer ones, or say --columns order=times, "
        question += "or order=rows if each row began after the row above had ended"
        line = np.argsort(spans.process, kind="stable")
        one, next_ = line[:-1], line[1:]
        is_earlier = (spans.process[one] == spans.process[next_]) & (spans.after[next_] <= spans.start[one])
        shuffled = set(spans.process[one[is_earlier]].tolist())
        others = list(map(str, sorted(order.open_order - shuffled)[:_MOST_BY_ROWS]))
        others += ["rows"] * bool((spans.start == spans.start[0]).all() and (spans.end == spans.start[0]).all())
        sheet.doubts += [Doubt(question, {"order": other}, (True,)) for other in others]
    process, moved = renumber(spans.process, order.events)
    reasons = ("whose order in their process the times do not show", "that began while their process had another one")
    for overlaps, why in enumerate(reasons):
        if found := [at for at in moved if (spans.process[at] in order.overlapping) == overlaps]:
            operations = "1 operation" if len(found) == 1 else f"{len(found):,} operations"
            where = f"(the first is in row {entries.row[min(found)]})"
            sheet.assume(f"other processes for {operations} {why} {where}", needed=True)
    return order.events, process
