"""Reads a table with a row for each operation, and turns it into JSON lines. Rows and columns may have any order."""

import re
import tempfile
from array import array
from collections.abc import Callable
from typing import BinaryIO, Final

import numpy as np

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import NAME
from quorumquake.harness.core.op import INFO
from quorumquake.harness.core.text import count
from quorumquake.harness.history.importers.names import AGAINST_VALID, SKIP, Given
from quorumquake.harness.history.importers.spreadsheet.alike import pick
from quorumquake.harness.history.importers.spreadsheet.columns import CellError, Sheet, TableError, as_option, assign
from quorumquake.harness.history.importers.spreadsheet.events import TableOps, write_events
from quorumquake.harness.history.importers.spreadsheet.groups import doubt_sums, join_transactions
from quorumquake.harness.history.importers.spreadsheet.moments import SECOND
from quorumquake.harness.history.importers.spreadsheet.order import EventOrder, Spans, renumber
from quorumquake.harness.history.importers.spreadsheet.rows import Body
from quorumquake.harness.history.importers.spreadsheet.times import read_clock
from quorumquake.harness.history.importers.spreadsheet.values import Values
from quorumquake.harness.history.importers.translation import Doubt, Lines, Translation
from quorumquake.harness.history.importers.words import first_few
from quorumquake.harness.history.source import Source

_LONGEST: Final = 100 * 366 * 86_400 * SECOND
_SUMS: Final = frozenset(("total", "totals", "sum", "sums", "subtotal", "average", "mean"))
_NUMBERED: Final = re.compile(r"(\D*?)[\s_#-]*(\d{1,18})")
_SHORT: Final = ("process", "operation", "start", "end", "duration", "date")  # the columns without values
_MOST_BY_ROWS: Final = 8  # processes that are also judged in the order of their rows; each takes a check of its own


class Spreadsheet(Translation):
    """The translation of a file with a row for each operation. Both entries of an operation have its number."""

    def __init__(self, original: Source, rows: Callable[[], tuple[list[str], Body]], given: Given, title: str) -> None:
        """Translate the table whose header and body ``rows()`` returns. Raise a UsageError if it is no history."""
        with UsageError.wrapping(TableError, f"{original.name} is not a history"), tempfile.TemporaryFile() as file:
            sheet = _read_sheet(original, *rows(), given)
            title = f"{title} (an index is the number of a row)"
            super().__init__(original, file, _convert(sheet, file), title, sheet.doubts)
        self.mapping = as_option(sheet, given)


def _convert(sheet: Sheet, file: BinaryIO) -> Lines:
    """Write the sheet as a history in JSON lines to ``file``; return each line's table row, time, process and type."""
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


def _read_sheet(source: Source, header: list[str], body: Body, given: Given) -> Sheet:
    """Return a table's columns by role (process, operation and so on), without rows of totals or remarks.

    The result also lists the table's ambiguities. Raise a TableError if the table is no history.
    """
    columns, unused = assign(header, body.column, given)
    numbers = body.numbers
    operation = columns["operation"]
    for column in (columns[role] for role in _SHORT if role in columns):
        if max(map(len, column.cells), default=0) > NAME.most:
            row = numbers[column.cells.index(max(column.cells, key=len))]
            raise TableError(f"row {row}, column {column.name!r}: the cell is longer than {NAME}")
    if unused:
        noun = "columns" if len(unused) > 1 else "column"
        source.assume(f"without the {noun} {first_few(repr(c.name) for c in unused)}", needed=True)
    named = [columns[role].cells for role in ("process", "operation", "outcome") if role in columns]
    doubtful = {text for text in set(operation.cells) if not text or text.lower().rstrip(":") in _SUMS}
    skipped = {text for text in set(operation.cells) if given.operation(text) == SKIP}
    dropped = {at for at, text in enumerate(operation.cells) if text in skipped} if skipped else set[int]()
    doubtful_rows = [at for at, text in enumerate(operation.cells) if text in doubtful] if doubtful else []
    for at in doubtful_rows:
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
    sheet.doubt_cells()
    return sheet


def _read_spans(sheet: Sheet) -> tuple[Spans, int]:
    """Return the time interval of each row's operation, and the resolution of the start times in picoseconds."""
    processes = _processes(sheet)
    starts, ends = read_clock(sheet, processes)
    spans = Spans.of(np.array(processes, np.int64), starts, ends)
    where = sheet.get("start") or sheet["end"]
    is_reversed = spans.after <= spans.start
    is_far = np.zeros(len(processes), bool)
    if spans.start.dtype == object:  # 64 bits have no room for centuries
        is_far = abs(spans.start - spans.start[0]) > _LONGEST
        is_far |= np.where(spans.is_open, 0, spans.end) - spans.start > _LONGEST
    is_wrong = ~starts.known | is_reversed | is_far
    if is_wrong.any():
        at = int(is_wrong.argmax())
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
    """Return the process number of each row.

    Names such as ``client-3`` keep their numbers if they differ in nothing else; other names are numbered in sorted
    order. Without a process column, each row has its own process.
    """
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


def _order(sheet: Sheet, entries: TableOps, spans: Spans, step: int) -> tuple[Longs, Longs]:
    """Sort the starts and ends of all operations; return these events, and the process of each operation.

    A start is the operation's position, and an end is ``~position``. Operations that overlap in one process move to
    other processes. Where the times leave the order open, record that ambiguity in ``sheet.doubts``.
    """
    answer = sheet.given.get("order", "")
    if answer == "rows":
        places = np.arange(len(spans.start))
        return np.column_stack([places, ~places]).ravel(), spans.process
    order = EventOrder(spans, step, int(answer) if answer.isdecimal() else None)
    if not answer:
        question = "its times do not order the operations: record finer ones, or say --columns order=times, "
        question += "or order=rows if each row began after the row above had ended"
        line = np.argsort(spans.process, kind="stable")
        one, next_ = line[:-1], line[1:]
        is_earlier = (spans.process[one] == spans.process[next_]) & (spans.after[next_] <= spans.start[one])
        shuffled = set(spans.process[one[is_earlier]].tolist())
        others = list(map(str, sorted(order.open_order - shuffled)[:_MOST_BY_ROWS]))
        if (spans.start == spans.start[0]).all() and (spans.end == spans.start[0]).all():
            others.append("rows")
        sheet.doubts += [Doubt(question, {"order": other}, AGAINST_VALID) for other in others]
    process, moved = renumber(spans.process, order.events)
    unordered = [at for at in moved if spans.process[at] not in order.overlapping]
    overlapping = [at for at in moved if spans.process[at] in order.overlapping]
    for found, why in (
        (unordered, "whose order in their process the times do not show"),
        (overlapping, "that began while their process had another one"),
    ):
        if found:
            where = f"(the first is in row {entries.row[min(found)]})"
            sheet.assume(f"other processes for {count(len(found), 'operation')} {why} {where}", needed=True)
    return order.events, process
