"""Reads the value in a cell, and finds values that a table spells in several ways, such as 1.1 and 1.10."""

from __future__ import annotations

import itertools
import re
from collections import defaultdict
from collections.abc import Collection, Sequence
from typing import Any, Final

import msgspec

from quorumquake.harness.history.importers.spreadsheet.alike import pick
from quorumquake.harness.history.importers.spreadsheet.columns import CellError, Column
from quorumquake.harness.history.importers.spreadsheet.literals import all_json, read_number, structured
from quorumquake.harness.history.importers.spreadsheet.sheet import Sheet
from quorumquake.harness.history.importers.words import NULLS

OPENING: Final = ("[", "{", "(", "#{", '"')
_DECIMAL: Final = re.compile(r""""(?:[^"\\]|\\.)*+"?|'[^']*+'?|(?<![\w.+-])(-?\d++\.\d++)(?![\w.])""")
_MOST_DIGITS: Final = 18
_UNSIGNED_DIGITS: Final = 20  # of 64 bits


class Spellings:
    """Reads values, and notes how they are spelled.

    Attributes:
        writing: whether the next values are written, not read.
    """

    def __init__(self, sign: str, *, notes_all: bool = False, as_text: Collection[str] = ()) -> None:
        """Plain integers are noted only if ``notes_all``. The cells in ``as_text`` stay text."""
        self._sign, self._as_text, self._notes_all = sign, as_text, notes_all
        self._noted: defaultdict[Any, dict[str, bool]] = defaultdict(dict)  # of each value: whether it is written
        self._has_whole_float = False  # 1.00000000000000000001 is a float that equals 1
        self._has_skipped = False
        self.writing = False

    def values(self, column: Column, rows: Sequence[int], texts: Sequence[str] | None = None) -> list[Any]:
        """Return the ``value`` of each of these cells."""
        texts = pick(column.cells, rows) if texts is None else texts
        joined, value = "".join(texts), self.value
        is_json = "." not in joined and all(map(str.startswith, texts, itertools.repeat(OPENING)))
        if is_json and (found := all_json(texts)) is not None:
            return found
        pairs = zip(rows, texts, strict=True)
        if self._notes_all or self._as_text or not joined.isascii() or not any(map(str.isdecimal, texts)):
            return [value(column, at, text) for at, text in pairs]
        self._has_skipped = True
        return [
            int(text) if text.isdecimal() and text[0] != "0" and len(text) <= _MOST_DIGITS else value(column, at, text)
            for at, text in pairs
        ]

    def value(self, column: Column, at: int, text: str | None = None) -> Any:
        """Return the value of a cell, or of a ``text`` in it."""
        text = column.cells[at] if text is None else text
        if not text.startswith(OPENING) or text.lower() in NULLS:
            return self._single(text, self._sign)
        try:
            return structured(_DECIMAL.sub(self._as_single, text) if "." in text else text)
        except ValueError as error:
            raise CellError(column, at, str(error)) from None

    def text(self, text: str) -> str:
        """Return a string of a key-value store, in which an absent key is empty."""
        return "" if (not text or text.lower() in NULLS) and self._single(text, self._sign) is None else text

    def has_other_integers(self) -> bool:
        """Whether an integer is spelled as 5.0, say, while plain ones were not noted."""
        whole = ((value, texts) for value, texts in self._noted.items() if value is not None and value == int(value))
        return self._has_skipped and any(texts.keys() != {str(int(value))} for value, texts in whole)

    def may_clash(self) -> bool:
        """Whether ``that_differ`` may find cells, in whatever order they were read."""
        return self._has_whole_float or bool(self._clashes())

    def that_differ(self, sheet: Sheet) -> set[str]:
        """Return the cells that stay text, because others such as 1.1 beside 1.10 would give the same value."""
        if not (clashes := self._clashes()):
            return set()
        if any(isinstance(value, float) and written[1:] for value, _, written in clashes):
            answer = sheet.given.get("values", "text")
        else:
            one, other, *_ = self._noted[clashes[0][0]]
            answer = sheet.doubts.choose("values", f"{one!r} and {other!r} may be one value or two")
        return {text for value, texts, _ in clashes for text in texts if answer == "text" and text != str(value)}

    def _clashes(self) -> list[tuple[Any, list[str], list[str]]]:
        """Return the values whose spellings matter, each with these spellings and with those that are written."""
        clashes = []
        for value, texts in (each for each in self._noted.items() if len(each[1]) > 1):
            written = [text for text in texts if texts[text]]
            if value is None:
                matters = {text.lower() for text in written} - {"", "null", r"\n"}
            else:  # programs often print 5 as 5.0
                matters = isinstance(value, float) or written[1:] or "e" in "".join(texts).lower()
            if matters:
                clashes.append((value, list(texts) if value is not None else written, written))
        return clashes

    def _as_single(self, match: re.Match[str]) -> str:
        """Write a number in a list as the value that it has in a cell of its own."""
        return msgspec.json.encode(self._single(match[1], ".")).decode() if match[1] else match[0]

    def _single(self, text: str, sign: str) -> Any:
        """Return a number, None, or the text. Digits after a zero, as in a postal code, are text."""
        if text in self._as_text or (text.isdecimal() and text[0] == "0" and text[1:]):
            return text
        value = None
        if text.isdecimal() and len(text) <= _MOST_DIGITS:
            value = int(text)
            if not self._notes_all and text.isascii():
                self._has_skipped = True
                return value
        elif text and text.lower() not in NULLS:
            number = read_number(text, sign)
            if number is None or number.adjusted() >= (_UNSIGNED_DIGITS if text.isdecimal() else _MOST_DIGITS):
                return text
            value = int(number) if number == number.to_integral_value() else float(number)
            self._has_whole_float |= isinstance(value, float) and value.is_integer()
        spellings = self._noted[value]
        spellings[text] = spellings.get(text, False) or self.writing
        return value
