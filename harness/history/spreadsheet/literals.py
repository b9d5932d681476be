"""Reads single cells whose meaning does not depend on others: keys, and values in JSON, Python or EDN."""

from __future__ import annotations

import ast
import functools
import re
from typing import Any

import msgspec

from quorumquake.harness.core.input_limits import LITERAL
from quorumquake.harness.history.edn import END, Closed, EdnError, EdnLimitError, Unfinished, read_value
from quorumquake.harness.history.nesting import TOO_DEEP, is_too_deep


def is_code(text: str) -> bool:
    """Whether the text has only digits, but begins with a zero, as a postal code may."""
    return len(text) > 1 and text[0] == "0" and text.isdecimal()


@functools.lru_cache(1 << 12)
def integer(text: str) -> Any:
    """Return a key: an integer if the text is one, also as 5.0."""
    whole = text.removesuffix(".0")
    return int(whole) if re.fullmatch(r"0|-?[1-9]\d{0,17}", whole) else text


def structured(text: str) -> Any:
    """Return a value in JSON, as Python prints it, or in EDN; the text itself if it is none of them.

    Raises:
        ValueError: it is beyond a limit on input.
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
