"""Reads cells with numbers, whose decimal sign only the whole column shows, and with lists and maps."""

from __future__ import annotations

import ast
import contextlib
import itertools
import json
import re
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from typing import Any, Final

import msgspec

from quorumquake.harness.core.input_limits import LITERAL, NAME, NESTING
from quorumquake.harness.history.importers.edn import END, Closed, EdnError, EdnLimitError, Unfinished, read_value
from quorumquake.harness.history.importers.spreadsheet.alike import first_of_shape, firsts, pick
from quorumquake.harness.history.importers.spreadsheet.columns import Cell, CellError, Column
from quorumquake.harness.history.nesting import TOO_DEEP, is_too_deep

_DECODE: Final = msgspec.json.Decoder().decode
_EXPONENT: Final = r"([eE][+-]?\d{1,4})?"  # ``Decimal`` cannot compute with much higher ones
_NUMBER: Final = {
    sign: re.compile(rf"[+-]?(?=[.,]?\d)(\d*|[1-9]\d?\d?([{other}'\u2019_\s]\d{{3}})+)([{sign}]\d+)?{_EXPONENT}")
    for sign, other in (".,", ",.")
}


def read_number(text: str, sign: str) -> Decimal | None:
    """Return the number; None if the text is none with this decimal sign."""
    if len(text) > NAME.default or not _NUMBER[sign].fullmatch(text):
        return None
    return Decimal(text if text.isdecimal() else re.sub(rf"[^\deE+{sign}-]", "", text).replace(sign, "."))


def decimal_sign(cells: Iterable[Cell], others: Iterable[Cell] = (), *, ordered: bool = False) -> str:
    """Return the decimal sign of these cells. ``others`` may decide what they leave open.

    ``ordered`` says that only the order of the numbers counts. It is the same if all of them have three decimals.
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
    """Yield the cells at these positions that may decide the decimal sign: one of each shape, without integers."""
    cells = column.cells
    places = [at for at in places if not (text := cells[at]).isdecimal() and text[-1:].isdecimal()]
    texts = pick(cells, places)
    return ((column, places[at], texts[at]) for at in firsts(first_of_shape(texts)))


def _signs(cells: Iterable[Cell]) -> dict[str, Cell]:
    """Return a number that needs each decimal sign, one that ``either`` changes, and one that has ``none``."""
    seen: dict[str, Cell] = {}
    for cell in cells:
        if cell[2].isdecimal():
            seen["none"] = cell
        elif fits := [sign for sign in ".," if read_number(cell[2], sign) is not None]:
            seen.setdefault(fits[0] if len(fits) == 1 else "either" if re.search("[.,]", cell[2]) else "none", cell)
    return seen


def all_json(texts: Sequence[str]) -> list[Any] | None:
    """Return what ``structured`` does for each text if all are JSON; None if they are not."""
    long = itertools.compress(texts, map(NESTING.most.__lt__, map(len, texts)))
    if not any(is_too_deep(text.encode()) for text in long):
        with contextlib.suppress(msgspec.DecodeError, RecursionError):
            return list(map(_DECODE, texts))
    return None


def structured(text: str) -> Any:
    """Return a value in JSON, Python or EDN, or else the text. Raise a ValueError beyond a limit on input."""
    if is_too_deep(text.encode()):
        raise ValueError(TOO_DEEP)
    with contextlib.suppress(msgspec.DecodeError, RecursionError):
        return msgspec.json.decode(text)
    if len(text) > LITERAL.most:
        raise ValueError(f"the value is not JSON and is longer than {LITERAL}")
    with contextlib.suppress(ValueError, SyntaxError, TypeError, MemoryError, RecursionError):
        return json.loads(json.dumps(ast.literal_eval(text), default=sorted))  # sets become sorted lists
    try:
        value, end = read_value(text.encode() + b" ")
        rest, _ = read_value(text.encode() + b" ", end)
    except EdnLimitError:
        raise
    except (EdnError, Unfinished):
        return text
    return text if isinstance(value, Closed) or rest is not END else value
