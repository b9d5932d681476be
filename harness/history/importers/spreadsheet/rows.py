"""Finds the table in a text file and splits it into rows and cells, within the limits on input."""

import bisect
import csv
import io
import itertools
import re
from array import array
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final
from unicodedata import normalize

import msgspec
import numpy as np

from quorumquake.harness.core.encoding import decode
from quorumquake.harness.core.input_limits import LINE, NAME, SHEET_COLUMNS, SHEET_LINES
from quorumquake.harness.history.importers.names import meanings
from quorumquake.harness.history.importers.records import Syntax, as_map
from quorumquake.harness.history.importers.spreadsheet.alike import AT_ONCE
from quorumquake.harness.history.importers.spreadsheet.columns import TableError
from quorumquake.harness.history.importers.words import operation_of
from quorumquake.harness.history.source import Source

_SEPARATORS: Final = ",;\t|"
_TOP: Final = 50  # rows among which the header must be
_SAMPLE: Final = 128  # cells that show whether a column repeats its texts
_RULE: Final = re.compile(r"[-+:=_ ]*")  # a line below the header, as in Markdown
_FULL_WIDTH: Final = frozendict({code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)})  # to plain letters and digits
_LINE_END: Final = re.compile(r"\r\n?|\n")
_PIECE: Final = 1 << 16  # characters; StringIO takes 4 bytes for each

Table = tuple[str, int]  # what separates the cells, and the row with the names of the columns, from 0


class Rows:
    """Reads the rows of a text."""

    def __init__(self, text: str, separator: str) -> None:
        lines = itertools.chain.from_iterable(self._pieces(text))
        self._reader = csv.reader(lines, delimiter=separator, skipinitialspace=True)
        self._taken: list[list[str]] = []
        self._at_end: int | None = None  # the number of rows when the text had ended
        self.count = 0  # of the rows so far
        blanks = [blank for blank in "\t\v\f\x1c\x1d\x1e\x1f" if blank != separator or '"' in text]
        blanks += [f" {separator}", ' "', '" ', " \r", " \n"] if " " in text else []
        self._is_clean = text.isascii() and not text.endswith(" ") and not any(map(text.__contains__, blanks))

    @property
    def is_clean(self) -> bool:
        """Whether the cells so far need no cleaning: they are ASCII, without line breaks or blanks around them."""
        return self._is_clean and self._reader.line_num == self.count and not self.is_in_quotes

    @property
    def is_in_quotes(self) -> bool:
        """Whether the text has ended inside quotation marks, so that its rest is the last cell."""
        return self._at_end is not None and self._at_end < self.count

    def take(self, most: int) -> list[list[str]]:
        """Return the next rows, with the cells as they are written."""
        rows = self._taken = []
        limit = csv.field_size_limit(LINE.most)
        try:
            rows.extend(itertools.islice(self._reader, most))
        except csv.Error as error:
            too_long = f"a cell is longer than {LINE}: does it lack its closing quotation mark?"
            reason = too_long if "field limit" in str(error) else error
            raise TableError(f"row {self.count + len(rows) + 1}: {reason}") from None
        finally:
            csv.field_size_limit(limit)
        self.count += len(rows)
        return rows

    def _pieces(self, text: str) -> Iterator[io.StringIO]:
        start = 0
        while start < len(text):
            end = match.end() if (match := _LINE_END.search(text, start + _PIECE)) else len(text)
            yield io.StringIO(text[start:end], newline="")
            start = end
        self._at_end = self.count + len(self._taken)


def _cleaned(cells: Iterable[str]) -> list[str]:
    """Return the cells without blanks around them, and with one spelling for each letter."""
    texts = list(map(str.strip, cells))
    if "".join(texts).isascii():
        return texts
    return [text if text.isascii() else normalize("NFC", text).translate(_FULL_WIDTH) for text in texts]


class Body:
    """The rows with data below a header.

    They are kept in parts. A part is a list of columns if its rows have the length of the header, and else of rows.
    """

    def __init__(self, header: list[str]) -> None:
        self._header = header
        self._parts: list[tuple[bool, list[Sequence[str]]]] = []  # whether it has columns, and the part
        self._starts: list[int] = []  # the position of the first row of each part
        self.numbers = array("q")  # of the rows
        self.filled: set[int] = set()  # the columns without a name that have data
        self.too_long: tuple[int, int] | None = None  # the first row with too many cells: its number and its length

    def add(self, rows: list[list[str]], first: int, *, is_clean: bool) -> None:
        """Add table rows, numbered from ``first``; skip empty rows, separators such as ``---``, and repeated headers.

        ``is_clean`` says that the cells need no trimming or normalising.
        """
        header = self._header
        numbers: Iterable[int] = range(first, first + len(rows))
        if not all(rows):
            numbers = list(itertools.compress(numbers, rows))
            rows = list(filter(None, rows))
        is_regular = set(map(len, rows)) == {len(header)}
        columns = zip(*rows, strict=True) if is_regular else ()
        part: list[Sequence[str]] = list(map(tuple if is_clean else _cleaned, columns))
        if not any(map(_has_only_data, header, part)):
            rows = list(map(_cleaned, rows))
            has_data = [row != header and not _RULE.fullmatch("".join(row)) for row in rows]
            numbers = list(itertools.compress(numbers, has_data))
            rows = list(itertools.compress(rows, has_data))
            is_regular = set(map(len, rows)) == {len(header)}
            part = list(zip(*rows, strict=True) if is_regular else rows)
        if is_regular:
            self.filled.update(at for at, cells in enumerate(part) if not header[at] and any(cells))
        else:
            self.filled.update(at for row in (rows if "" in header else ()) for at, cell in enumerate(row) if cell)
            long = ((number, len(row)) for number, row in zip(numbers, rows, strict=True) if any(row[len(header) :]))
            self.too_long = self.too_long or next(long, None)
        self._parts.append((is_regular, list(map(_shared, part)) if is_regular else part))
        self._starts.append(len(self.numbers))
        self.numbers.extend(numbers)

    def column(self, at: int) -> list[str]:
        """Return the cells of a column."""
        cells: list[str] = []
        for has_columns, part in self._parts:
            cells += part[at] if has_columns else [row[at] if at < len(row) else "" for row in part]
        return cells

    def label(self, at: int) -> str:
        """Return the first cell that is not empty in the row at this position."""
        number = bisect.bisect_right(self._starts, at) - 1
        (has_columns, part) = self._parts[number]
        place = at - self._starts[number]
        return next(filter(None, (cells[place] for cells in part) if has_columns else part[place]))


def _has_only_data(name: str, cells: Sequence[str]) -> bool:
    """Whether no cell of a column is empty, a separator such as ``---``, or a repetition of its header ``name``."""
    return name not in cells and not any(map(_RULE.fullmatch, set(cells)))


def _shared(cells: Sequence[str]) -> Sequence[str]:
    """Intern equal texts to save memory; return the cells unchanged if most of the first ones differ."""
    if 4 * len(set(cells[:_SAMPLE])) > 3 * _SAMPLE:
        return cells
    return list(map(dict[str, str]().setdefault, cells, cells))


def find_table(sample: str, given: Sequence[str]) -> Table | None:
    """Return the separator and the header row that give the most known columns; None if the text is no table.

    ``given`` has the column names from ``--columns``.
    """
    if sample.lstrip()[:1] in ("", "{", "[", "("):
        return None
    named = {name.strip().casefold() for name in given}
    best = None
    most = 1
    for separator in _SEPARATORS:
        try:
            top = list(map(_cleaned, Rows(sample, separator).take(_TOP)))
        except TableError:
            continue
        for at, row in enumerate(top):
            known = {meanings(name) for name in row if name and name[0] != ":" and len(name) < 50} - {()}
            count = len(known) + 2 * len(named & {name.casefold() for name in row})
            if count > most and len(row) > 2:
                best = (separator, at)
                most = count
        if best is None and _has_operations(top):
            best = (separator, next(at for at, row in enumerate(top) if all(row[:3])))
    return best


def _has_operations(rows: Sequence[Sequence[str]]) -> bool:
    """Whether the rows look like a table of operations: equal lengths, a header, and operation names below it."""
    full = [row for row in rows if len(row) > 3 and all(row[:3])]
    is_table = len({len(row) for row in full}) == 1 and not any(cell[0] in ":{[" for row in full for cell in row[:3])
    return is_table and not any(map(operation_of, full[0])) and any(any(map(operation_of, row)) for row in full)


def _check_lines(source: Source) -> None:
    """Raise a TableError if the file has too many lines, or one that is too long. This needs little memory."""
    feeds = returns = run = 0  # some programs end their lines with only a carriage return
    for block in map(bytes, source.blocks(0, source.size)):
        first = min((at for at in (block.find(b"\n"), block.find(b"\r")) if at >= 0), default=len(block))
        if run + first > LINE.most:
            raise TableError(f"line {max(feeds, returns) + 1}: it is longer than {LINE}")
        run = run + first if first == len(block) else len(block) - max(block.rfind(b"\n"), block.rfind(b"\r")) - 1
        letters = np.frombuffer(block, np.uint8)
        feeds += np.count_nonzero(letters == ord("\n"))
        returns += np.count_nonzero(letters == ord("\r"))
        if max(feeds, returns) > SHEET_LINES.most:
            raise TableError(f"it has more than {SHEET_LINES}")


def read_rows(source: Source, table: Table) -> tuple[list[str], Body]:
    """Return the header, and the rows with data. A column without a name is called ``#3``."""
    _check_lines(source)
    decoded = decode(source.read(0, source.size))
    text = decoded.text
    if decoded.assumption:
        source.assume(decoded.assumption)
    separator, top = table
    reader = Rows(text, separator)
    *above, header = map(_cleaned, reader.take(top + 1))
    if any(len(row) == len(header) and any(map(operation_of, row)) and all(row[:3]) for row in above):
        raise TableError(f"it has operations above row {reader.count}, which has the names of the columns")
    body = Body(header)
    before = header
    first = reader.count + 1
    rows = reader.take(AT_ONCE)
    while following := reader.take(AT_ONCE):
        body.add(rows, first, is_clean=reader.is_clean)
        before = rows[-1]
        first = first + len(rows)
        rows = following
    last = rows[-1] if rows else before
    before = rows[-2] if len(rows) > 1 else before
    if reader.is_in_quotes and re.search(r"[\r\n]", last[-1].strip()):  # the lines in this cell may be operations
        raise TableError(f"row {reader.count}: a cell lacks its closing quotation mark")
    if not text.endswith(("\n", "\r")) and reader.count > top + 2 and len(last) < len(header) == len(before):
        source.warn_of_incomplete_line()
        rows.pop()
    body.add(rows, first, is_clean=reader.is_clean)
    if body.too_long:
        number, count = body.too_long
        quote = f"put cells with {separator!r} into quotes"
        raise TableError(f"row {number} has {count} cells and the header {len(header)}: {quote}")
    header = [name or (f"#{at + 1}" if at in body.filled else "") for at, name in enumerate(header)]
    if len(header) - header.count("") > SHEET_COLUMNS.most:
        raise TableError(f"its header has more than {SHEET_COLUMNS}")
    if len(longest := max(header, key=len)) > NAME.most:
        raise TableError(f"the name of column {header.index(longest) + 1} is longer than {NAME}")
    return header, body


def rows_of_records(source: Source, syntax: Syntax) -> tuple[list[str], Body]:
    """Return the records of JSON or EDN as a table. The first one is row 1."""
    try:
        maps = [as_map(record) for block in syntax.records(source) for record in block.values]
    except ValueError as error:
        raise TableError(str(error)) from None
    header = list(dict.fromkeys(itertools.chain.from_iterable(maps)))
    if len(header) > SHEET_COLUMNS.most:
        raise TableError(f"its records have more than {SHEET_COLUMNS}")
    body = Body(header)
    nothing = ["null" if meanings(name)[-1:] in (("value",), ("output",)) else "" for name in header]
    for first in range(0, len(maps), AT_ONCE):
        rows = [list(map(_cell, map(each.get, header), nothing)) for each in maps[first : first + AT_ONCE]]
        body.add(rows, first + 1, is_clean=True)
    return header, body


def _cell(value: Any, nothing: str) -> str:
    if value is None or isinstance(value, str):
        return nothing if value is None else value
    text = msgspec.json.encode(value).decode().removesuffix(".0")
    return f"{text}0" if type(value) is float and text[-4:-3] == "." and "e" not in text else text  # no thousands
