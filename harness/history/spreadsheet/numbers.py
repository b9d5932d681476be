"""Reads numbers whose decimal sign and thousands separator only the whole column shows."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Final, NamedTuple

from quorumquake.harness.core.input_limits import NAME
from quorumquake.harness.history.spreadsheet.columns import Cell, CellError

_SHORT: Final = rf"(?!(?s:.){{{NAME.most + 1}}})"  # a longer text is no number, and patterns need memory for each group
_EXPONENT: Final = r"(?:[eE][+-]?\d{1,4})?"  # ``Decimal`` cannot compute with much higher ones
NUMBER: Final = re.compile(rf"{_SHORT}[+-]?(?:\d+(?:[.,'\u2019_\s]\d+)*|[.,]\d+){_EXPONENT}")
_MARK: Final = re.compile(r"[^\d]")
_ONLY_GROUPS: Final = "'\u2019_"  # marks that never precede decimals; neither do blanks


class NumberStyle(NamedTuple):
    """How some columns write numbers.

    Attributes:
        decimal: the sign before the decimals.
        groups: the marks between thousands.
    """

    decimal: str = "."
    groups: str = ""

    def read(self, text: str) -> Decimal | None:
        """Return the number; None if the text is none in this style."""
        if not _pattern(self).fullmatch(text):
            return None
        for mark in self.groups:
            text = text.replace(mark, "")
        return Decimal(text.replace(self.decimal, "."))


@functools.cache
def _pattern(style: NumberStyle) -> re.Pattern[str]:
    whole = r"\d+" + (rf"|\d{{1,3}}(?:[{re.escape(style.groups)}]\d{{3}})+" if style.groups else "")
    decimals = rf"{re.escape(style.decimal)}\d+"
    return re.compile(rf"{_SHORT}[+-]?(?:(?:{whole})(?:{decimals})?|{decimals}){_EXPONENT}")


class _Marks:
    """What numbers say about their marks: where each mark precedes decimals, separates thousands, or may do both."""

    def __init__(self) -> None:
        self.decimal: dict[str, Cell] = {}
        self.groups: dict[str, Cell] = {}
        self.open: dict[str, Cell] = {}
        self.without = False  # some numbers have no mark

    def add(self, cells: Iterable[Cell]) -> None:
        """Add the cells that are numbers."""
        for cell in cells:
            if cell[2].isdecimal():
                self.without = True
            elif NUMBER.fullmatch(cell[2]):
                self._add(cell)

    def _add(self, cell: Cell) -> None:
        digits = re.split(r"[eE]", cell[2].lstrip("+-"))[0]
        marks, parts = _MARK.findall(digits), _MARK.split(digits)
        if not marks:
            self.without = True
            return
        last, before = marks[-1], set(marks[:-1])
        in_groups = 1 <= len(parts[0]) <= 3 and parts[0] != "0" and all(len(part) == 3 for part in parts[1:-1])
        if len(marks) == 1 and last not in _ONLY_GROUPS and not last.isspace():
            where = self.open if in_groups and len(parts[1]) == 3 else self.decimal
            where.setdefault(last, cell)
        elif in_groups and before <= {last} and len(parts[-1]) == 3:
            self.groups.setdefault(last, cell)
        elif in_groups and len(before) == 1 and last not in before:
            self.decimal.setdefault(last, cell)
            self.groups.setdefault(marks[0], cell)

    def check(self) -> None:
        """Raise a CellError if numbers contradict each other."""
        both = [*(self.decimal.keys() & self.groups.keys()), *list(self.decimal)[1:]]
        if both:
            column, at, text = (self.groups | self.decimal)[both[0]]
            raise CellError(column, at, f"{text!r} contradicts other numbers in the use of {both[0]!r}")


def number_style(cells: Iterable[Cell], others: Iterable[Cell] = (), *, ordered: bool = False) -> NumberStyle:
    """Return how these cells together write numbers. Those that are no numbers do not count.

    Args:
        cells: the cells.
        others: other cells of the file, which may decide what these leave open.
        ordered: whether only the order of the numbers counts. It is the same if all of them have three decimals.

    Raises:
        CellError: a number contradicts the others, or can be read in two ways.
    """
    seen = _Marks()
    seen.add(cells)
    seen.check()
    if seen.open and not (seen.decimal or seen.groups):
        seen.add(others)
    for mark, (column, at, text) in seen.open.items():
        if mark in seen.decimal or mark in seen.groups:
            continue
        if seen.decimal:
            seen.groups[mark] = (column, at, text)
        elif seen.groups or (ordered and mark == "." and not seen.without):
            seen.decimal[mark] = (column, at, text)
        else:
            raise CellError(column, at, _two_ways(text, mark))
    return NumberStyle(next(iter(seen.decimal), "."), "".join(seen.groups))


def _two_ways(text: str, mark: str) -> str:
    whole, decimals = text.replace(mark, ""), text.replace(mark, "." if mark == "," else ",")
    return f"{text!r} can be {whole} or {decimals}: write it without {mark!r}, or with another number of decimals"
