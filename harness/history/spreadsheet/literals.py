"""Reads cells with numbers, whose decimal sign only the whole column shows, and with lists and maps."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Any, Final

import msgspec

from quorumquake.harness.core.input_limits import LITERAL, NAME
from quorumquake.harness.history.edn import END, Closed, EdnError, EdnLimitError, Unfinished, read_value
from quorumquake.harness.history.nesting import TOO_DEEP, is_too_deep
from quorumquake.harness.history.spreadsheet.columns import Cell, CellError

_EXPONENT: Final = r"([eE][+-]?\d{1,4})?"  # ``Decimal`` cannot compute with much higher ones
_NUMBER: Final = {
    sign: re.compile(rf"[+-]?(?=[.,]?\d)(\d*|[1-9]\d?\d?([{other}'\u2019_\s]\d{{3}})+)([{sign}]\d+)?{_EXPONENT}")
    for sign, other in (".,", ",.")
}


def read_number(text: str, sign: str) -> Decimal | None:
    """Return the number; None if the text is none with this decimal sign."""
    if len(text) > NAME.most or not _NUMBER[sign].fullmatch(text):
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


def _signs(cells: Iterable[Cell]) -> dict[str, Cell]:
    """Return a number that needs each decimal sign, one that ``either`` changes, and one that has ``none``."""
    seen: dict[str, Cell] = {}
    for cell in cells:
        fits = ".," if cell[2].isdecimal() else [sign for sign in ".," if read_number(cell[2], sign) is not None]
        if fits:
            seen.setdefault(fits[0] if len(fits) == 1 else "either" if re.search("[.,]", cell[2]) else "none", cell)
    return seen


def structured(text: str) -> Any:
    """Return a value in JSON, as Python prints it, or in EDN; the text itself if it is none of them.

    Beyond a limit on input, raise a ValueError.
    """
    if is_too_deep(text.encode()):
        raise ValueError(TOO_DEEP)
    try:
        return msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError):
        pass
    if len(text) > LITERAL.most:
        raise ValueError(f"the value is not JSON and is longer than {LITERAL}")
    try:
        return _plain(ast.literal_eval(text))
    except (ValueError, SyntaxError, TypeError, MemoryError, RecursionError):
        pass
    try:
        value, end = read_value(text.encode() + b" ")
        rest, _ = read_value(text.encode() + b" ", end)
    except EdnLimitError:
        raise
    except (EdnError, Unfinished):
        return text
    return text if isinstance(value, Closed) or rest is not END else value


def _plain(value: Any) -> Any:
    """Return the JSON value for a value of Python."""
    if isinstance(value, dict):
        return {str(key): _plain(each) for key, each in value.items()}
    if isinstance(value, set | frozenset):
        return sorted(map(_plain, value), key=lambda each: (str(type(each)), each))
    return [_plain(each) for each in value] if isinstance(value, list | tuple) else value
