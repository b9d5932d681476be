"""Splits the text of a spreadsheet into rows and cells, within the limits on input."""

from __future__ import annotations

import csv
import re
import unicodedata
from collections.abc import Iterator, Sequence
from typing import Final, overload

from quorumquake.harness.core.input_limits import LINE, NAME, SHEET_COLUMNS, SHEET_LINES
from quorumquake.harness.history.source import Source
from quorumquake.harness.history.spreadsheet.columns import TableError

_FULL_WIDTH: Final = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)}
_LINE: Final = re.compile(r"[^\r\n]*+(?:\r\n?|\n)|[^\r\n]++")


class Rows:
    """The rows of a text, without blanks around the cells.

    Attributes:
        is_in_quotes: whether the text ends inside quotation marks. Its rest is then the last cell of the last row.
    """

    def __init__(self, text: str, separator: str) -> None:
        self._text = text
        self._separator = separator
        self.is_in_quotes = False

    def __iter__(self) -> Iterator[list[str]]:
        """Yield the rows.

        Raises:
            TableError: a cell is too long.
        """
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
                yield [cell if cell.isascii() else _as_typed(cell) for cell in map(str.strip, row)]
        except csv.Error as error:
            too_long = f"a cell is longer than {LINE}: does it lack its closing quotation mark?"
            raise TableError(f"row {count + 1}: {too_long if 'field limit' in str(error) else error}") from None
        finally:
            csv.field_size_limit(limit)


def _as_typed(text: str) -> str:
    """Return the text with composed accents, and with plain letters and digits instead of full-width ones."""
    return unicodedata.normalize("NFC", text).translate(_FULL_WIDTH)


class Cells(Sequence[str]):
    """A column of rows that may be too short to have it. It copies nothing, so a wide header costs no memory."""

    def __init__(self, rows: Sequence[Sequence[str]], place: int) -> None:
        self._rows = rows
        self._place = place

    def __len__(self) -> int:
        return len(self._rows)

    def __iter__(self) -> Iterator[str]:
        place = self._place
        return (row[place] if place < len(row) else "" for row in self._rows)

    @overload
    def __getitem__(self, at: int) -> str: ...
    @overload
    def __getitem__(self, at: slice) -> Sequence[str]: ...
    def __getitem__(self, at: int | slice) -> str | Sequence[str]:
        if isinstance(at, slice):
            return Cells(self._rows[at], self._place)
        row = self._rows[at]
        return row[self._place] if self._place < len(row) else ""


def check_lines(source: Source) -> None:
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


def check_header(header: Sequence[str]) -> None:
    """Raise a TableError if there are too many columns with a name, or a name is too long."""
    if len(header) - header.count("") > SHEET_COLUMNS.most:
        raise TableError(f"its header has more than {SHEET_COLUMNS}")
    if len(longest := max(header, key=len)) > NAME.most:
        raise TableError(f"the name of column {header.index(longest) + 1} is longer than {NAME}")
