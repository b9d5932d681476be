"""Finds the table in a text file and splits it into rows and cells, within the limits on input."""

from __future__ import annotations

import codecs
import csv
import itertools
import re
from collections.abc import Iterator, Sequence
from typing import Final
from unicodedata import normalize

from quorumquake.harness.core.input_limits import LINE, NAME, SHEET_COLUMNS, SHEET_LINES
from quorumquake.harness.history.source import Source
from quorumquake.harness.history.spreadsheet.columns import TableError, meanings
from quorumquake.harness.history.spreadsheet.words import is_operation

_SEPARATORS: Final = ",;\t|"
_TOP: Final = 50  # rows among which the header must be
_RULE: Final = re.compile(r"[-+:=_ ]*")  # a line below the header, as in Markdown
_FULL_WIDTH: Final = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)}  # to plain letters and digits
_LINE: Final = re.compile(r"[^\r\n]*+(?:\r\n?|\n)|[^\r\n]++")

Table = tuple[str, int]  # what separates the cells, and the row with the names of the columns, from 0


class Rows:
    """The rows of a text, without blanks around the cells."""

    def __init__(self, text: str, separator: str) -> None:
        self._text, self._separator = text, separator
        self.is_in_quotes = False  # the text ends inside quotation marks, so its rest is the last cell

    def __iter__(self) -> Iterator[list[str]]:
        """Yield the rows."""
        has_ended = False

        def lines() -> Iterator[str]:
            nonlocal has_ended
            yield from map(re.Match.group, _LINE.finditer(self._text))  # StringIO would take 4 bytes for a character
            has_ended = True

        limit, count = csv.field_size_limit(LINE.most), 0
        try:
            for row in csv.reader(lines(), delimiter=self._separator, skipinitialspace=True):
                self.is_in_quotes = has_ended  # only an open quotation makes the reader ask for one more line
                count += 1
                cells = map(str.strip, row)
                yield [cell if cell.isascii() else normalize("NFC", cell).translate(_FULL_WIDTH) for cell in cells]
        except csv.Error as error:
            too_long = f"a cell is longer than {LINE}: does it lack its closing quotation mark?"
            raise TableError(f"row {count + 1}: {too_long if 'field limit' in str(error) else error}") from None
        finally:
            csv.field_size_limit(limit)


def decode(data: bytes, source: Source | None = None) -> str:
    """Return the text. Without ``source`` the bytes are a sample, which may end in the middle of a character."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16", "replace")
    if data[1:2] == b"\0" or data[:1] == b"\0":
        return data.decode("utf-16-le" if data[1:2] == b"\0" else "utf-16-be", "replace")
    try:
        return data.decode("utf-8-sig", "replace" if source is None else "strict")
    except UnicodeDecodeError:
        assert source is not None
        source.assume("Windows-1252 instead of UTF-8")
        return data.decode("cp1252", "replace")


def find_table(sample: str, given: Sequence[str]) -> Table | None:
    """Return the table whose header has the most known columns; None if there is none."""
    if sample.lstrip()[:1] in ("", "{", "[", "("):
        return None
    named = {name.strip().casefold() for name in given}
    best, most = None, 1
    for separator in _SEPARATORS:
        try:
            top = list(itertools.islice(Rows(sample, separator), _TOP))
        except TableError:
            continue
        for at, row in enumerate(top):
            known = {meanings(name) for name in row if name and name[0] != ":" and len(name) < 50} - {()}
            count = len(known) + 2 * len(named & {name.casefold() for name in row})
            if count > most and len(row) > 2:
                best, most = (separator, at), count
        if best is None and _has_operations(top):
            best = (separator, next(at for at, row in enumerate(top) if all(row[:3])))
    return best


def _has_operations(rows: Sequence[Sequence[str]]) -> bool:
    """Whether rows of the same length have names of operations, so that only the names of the columns are unknown."""
    full = [row for row in rows if len(row) > 3 and all(row[:3])]
    is_table = len({len(row) for row in full}) == 1 and not any(cell[0] in ":{[" for row in full for cell in row[:3])
    return is_table and not any(map(is_operation, full[0])) and any(any(map(is_operation, row)) for row in full)


def _check_lines(source: Source) -> None:
    """Raise a TableError if the file has too many lines, or one that is too long. This needs little memory."""
    feeds = returns = run = 0  # some programs end their lines with only a carriage return
    for block in map(bytes, source.blocks(0, source.size)):
        first = min((at for at in (block.find(b"\n"), block.find(b"\r")) if at >= 0), default=len(block))
        if run + first > LINE.most:
            raise TableError(f"line {max(feeds, returns) + 1}: it is longer than {LINE}")
        run = run + first if first == len(block) else len(block) - max(block.rfind(b"\n"), block.rfind(b"\r")) - 1
        feeds, returns = feeds + block.count(b"\n"), returns + block.count(b"\r")
        if max(feeds, returns) > SHEET_LINES.most:
            raise TableError(f"it has more than {SHEET_LINES}")


def read_rows(source: Source, table: Table) -> tuple[list[str], dict[int, list[str]]]:
    """Return the header, and the rows with data by their number. A column without a name is called ``#3``."""
    _check_lines(source)
    text = decode(source.read(0, source.size), source)
    separator, top = table
    reader = Rows(text, separator)
    remaining = enumerate(reader, start=1)
    *above, (end, header) = itertools.islice(remaining, top + 1)
    if any(len(row) == len(header) and any(map(is_operation, row)) and all(row[:3]) for _, row in above):
        raise TableError(f"it has operations above row {end}, which has the names of the columns")
    rows: dict[int, list[str]] = {}
    before = last = header
    for end, row in remaining:
        before, last = last, row
        if row and row != header and not _RULE.fullmatch("".join(row)):
            rows[end] = row
    if reader.is_in_quotes and re.search(r"[\r\n]", last[-1]):  # the lines in this cell may be operations
        raise TableError(f"row {end}: a cell lacks its closing quotation mark")
    if not text.endswith(("\n", "\r")) and end > top + 2 and len(last) < len(header) == len(before):
        source.warn_of_incomplete_line()
        rows.pop(end, None)
    for number, row in rows.items():
        if any(row[len(header) :]):
            quote = f"put cells with {separator!r} into quotes"
            raise TableError(f"row {number} has {len(row)} cells and the header {len(header)}: {quote}")
    filled = {at for row in rows.values() for at, cell in enumerate(row) if cell} if "" in header else ()
    header = [name or (f"#{at + 1}" if at in filled else "") for at, name in enumerate(header)]
    if len(header) - header.count("") > SHEET_COLUMNS.most:
        raise TableError(f"its header has more than {SHEET_COLUMNS}")
    if len(longest := max(header, key=len)) > NAME.most:
        raise TableError(f"the name of column {header.index(longest) + 1} is longer than {NAME}")
    return header, rows
