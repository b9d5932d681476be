"""Reads the value in a cell: a number, whose decimal sign only the whole column shows, a list, a map or a text.

It also finds the values that a table spells in several ways, such as 1.1 and 1.10.
"""

import ast
import contextlib
import itertools
import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from decimal import Decimal
from typing import Any, Final

import msgspec

from quorumquake.harness.core.input_limits import LITERAL, NAME, NESTING
from quorumquake.harness.history.importers.edn import EdnError, EdnLimitError, only_value
from quorumquake.harness.history.importers.spreadsheet.alike import first_of_shape, firsts, pick
from quorumquake.harness.history.importers.spreadsheet.columns import Cell, CellError, Column, Sheet
from quorumquake.harness.history.importers.words import NULLS
from quorumquake.harness.history.nesting import TOO_DEEP, is_too_deep

_DECODE: Final = msgspec.json.Decoder().decode
_EXPONENT: Final = r"([eE][+-]?\d{1,4})?"  # ``Decimal`` cannot compute with much higher ones
_NUMBER: Final = frozendict({
    sign: re.compile(rf"[+-]?(?=[.,]?\d)(\d*|[1-9]\d?\d?([{other}'\u2019_\s]\d{{3}})+)([{sign}]\d+)?{_EXPONENT}")
    for sign, other in (".,", ",.")
})
OPENING: Final = ("[", "{", "(", "#{", '"')
_DECIMAL: Final = re.compile(r""""(?:[^"\\]|\\.)*+"?|'[^']*+'?|(?<![\w.+-])(-?\d++\.\d++)(?![\w.])""")
_MOST_DIGITS: Final = 18
_UNSIGNED_DIGITS: Final = 20  # of 64 bits


def read_number(text: str, sign: str) -> Decimal | None:
    """Parse a number whose decimal sign is ``sign``; return None if the text is no such number."""
    if len(text) > NAME.default or not _NUMBER[sign].fullmatch(text):
        return None
    return Decimal(text if text.isdecimal() else re.sub(rf"[^\deE+{sign}-]", "", text).replace(sign, "."))


def decimal_sign(cells: Iterable[Cell], others: Iterable[Cell] = (), *, ordered: bool = False) -> str:
    """Return the decimal sign that the cells use: a point or a comma. Raise a CellError if that is not clear.

    Args:
        cells: the numbers.
        others: further numbers, which decide if ``cells`` allow both signs.
        ordered: only the order of the numbers counts. Both signs give the same order if all have three decimals.
    """
    seen = _signs(cells)
    if {".", ","} <= seen.keys():
        column, at, text = seen[","]
        raise CellError(column, at, f"{text!r} contradicts {seen['.'][2]!r} in the use of points and commas")
    if seen.keys() & {".", ","} or "either" not in seen:
        return "," if "," in seen else "."
    column, at, text = seen["either"]
    if len(signs := _signs(others).keys() & {".", ","}) == 1 or (ordered and "." in text and "none" not in seen):
        return next(iter(signs), ".")
    mark, other = ".," if "." in text else ",."
    remedy = f"write it without {mark!r}, or with another number of decimals"
    raise CellError(column, at, f"{text!r} can be {text.replace(mark, '')} or {text.replace(mark, other)}: {remedy}")


def samples(column: Column, places: Sequence[int]) -> Iterator[Cell]:
    """Yield the cells at ``places`` that may show whether decimals use a point or a comma.

    Plain integers are skipped. Of cells that differ only in their digits, the first stands for all.
    """
    cells = column.cells
    places = [at for at in places if not (text := cells[at]).isdecimal() and text[-1:].isdecimal()]
    texts = pick(cells, places)
    return ((column, places[at], texts[at]) for at in firsts(first_of_shape(texts)))


def _signs(cells: Iterable[Cell]) -> dict[str, Cell]:
    """Classify numbers by the decimal sign that they need, and return a cell for each class.

    The classes are ``.``, ``,``, ``either`` (ambiguous, as 1,000) and ``none`` (no point and no comma).
    """
    seen: dict[str, Cell] = {}
    for cell in cells:
        if cell[2].isdecimal():
            seen["none"] = cell
        elif fits := [sign for sign in ".," if read_number(cell[2], sign) is not None]:
            seen.setdefault(fits[0] if len(fits) == 1 else "either" if re.search("[.,]", cell[2]) else "none", cell)
    return seen


def _all_json(texts: Sequence[str]) -> list[Any] | None:
    """Parse all texts as JSON; return None if one is not JSON or is nested too deeply."""
    long = itertools.compress(texts, map(NESTING.most.__lt__, map(len, texts)))
    if not any(is_too_deep(text.encode()) for text in long):
        with contextlib.suppress(msgspec.DecodeError, RecursionError):
            return list(map(_DECODE, texts))
    return None


def _structured(text: str) -> Any:
    """Parse a text as JSON, Python or EDN, or else return it unchanged. Raise a ValueError beyond a limit on input."""
    if is_too_deep(text.encode()):
        raise ValueError(TOO_DEEP)
    with contextlib.suppress(msgspec.DecodeError, RecursionError):
        return msgspec.json.decode(text)
    if len(text) > LITERAL.most:
        raise ValueError(f"the value is not JSON and is longer than {LITERAL}")
    with contextlib.suppress(ValueError, SyntaxError, TypeError, MemoryError, RecursionError):
        return json.loads(json.dumps(ast.literal_eval(text), default=sorted))  # sets become sorted lists
    try:
        return only_value(text.encode())
    except EdnLimitError:
        raise
    except EdnError:
        return text


class Spellings:
    """Reads values, and notes how they are spelled.

    Attributes:
        writing: whether the next values are written, not read.
    """

    def __init__(self, sign: str, *, notes_all: bool = False, as_text: Collection[str] = ()) -> None:
        """Begin without any noted spelling.

        Args:
            sign: the decimal sign.
            notes_all: also note the spellings of plain integers, which is slower.
            as_text: cells that stay text although they look like numbers or nil.
        """
        self._sign = sign
        self._as_text = as_text
        self._notes_all = notes_all
        self._noted: defaultdict[Any, dict[str, bool]] = defaultdict(dict)  # of each value: whether it is written
        self._has_whole_float = False  # 1.00000000000000000001 is a float that equals 1
        self._has_skipped = False
        self.writing = False

    def values(self, column: Column, rows: Sequence[int], texts: Sequence[str] | None = None) -> list[Any]:
        """Parse the cells of a column at ``rows``, or the ``texts`` that stand in for these cells."""
        texts = pick(column.cells, rows) if texts is None else texts
        joined = "".join(texts)
        value = self.value
        is_json = "." not in joined and all(map(str.startswith, texts, itertools.repeat(OPENING)))
        if is_json and (found := _all_json(texts)) is not None:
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
            return _structured(_DECIMAL.sub(self._as_single, text) if "." in text else text)
        except ValueError as error:
            raise CellError(column, at, str(error)) from None

    def text(self, text: str) -> str:
        """Return a cell as a string value; a word for nil, such as "null", becomes the empty string."""
        return "" if (not text or text.lower() in NULLS) and self._single(text, self._sign) is None else text

    def has_other_integers(self) -> bool:
        """Whether a cell spells an integer unusually, as 5.0, while plain spellings such as 5 were not tracked.

        The caller must then read the cells again to find out whether one value has both spellings.
        """
        whole = ((value, texts) for value, texts in self._noted.items() if value is not None and value == int(value))
        return self._has_skipped and any(texts.keys() != {str(int(value))} for value, texts in whole)

    def may_clash(self) -> bool:
        """Whether two spellings, such as 1.1 and 1.10, may have given the same value."""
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
        """Return the values with several spellings that may mean different things.

        Each is a tuple of the value, these spellings, and the spellings that writes have used.
        """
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
        """Rewrite a decimal number inside a list as JSON, with the value that it would have alone in a cell."""
        return msgspec.json.encode(self._single(match[1], ".")).decode() if match[1] else match[0]

    def _single(self, text: str, sign: str) -> Any:
        """Parse a scalar cell as a number, None or text, and note its spelling.

        Digits after a leading zero, as in a postal code, stay text.
        """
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
