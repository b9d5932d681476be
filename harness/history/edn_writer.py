"""Writes operations as the maps of Jepsen's histories in EDN."""

import re
from typing import Any, Final

from quorumquake.harness.core.op import Op
from quorumquake.harness.history.format import FIELDS

MICRO_OPERATIONS: Final = frozenset(("append", "r", "w"))
_KEYWORD: Final = re.compile(r"[A-Za-z][A-Za-z0-9_*!?-]*+(?:/[A-Za-z][A-Za-z0-9_*!?-]*+)?")
_WHOLE: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")
_ESCAPES: Final = str.maketrans({
    **{chr(code): f"\\u{code:04x}" for code in (*range(32), 127)},
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    '"': '\\"',
    "\\": "\\\\",
})


def edn_line(op: Op) -> bytes:
    """Return the operation as a line of EDN that Jepsen's own tools can read.

    Keywords are the type, ``f``, the nemesis, the word of an error, the names of micro-operations (``[:append 3 1]``),
    and keys of maps that are not numbers. The keys of ``ext`` become keys of the operation if all of them can.

    Raises:
        ValueError: EDN cannot represent a value.
        RecursionError: a value is nested too deeply.
    """
    parts = [f":index {op.index}, :time {op.time}, :type :{op.type}, :process {_word(op.process)}, :f {_word(op.f)}"]
    parts.append(f":value {_text(op.value)}")
    if op.error is not None:
        parts.append(f":error {_error(op.error)}")
    if op.node is not None:
        parts.append(f":node {_string(op.node)}")
    if op.ext is not None:
        if op.ext and all(_KEYWORD.fullmatch(key) and key not in FIELDS for key in op.ext):
            parts += [f":{key} {_text(value)}" for key, value in op.ext.items()]
        else:
            parts.append(f":ext {_text(op.ext)}")
    return f"{{{', '.join(parts)}}}\n".encode()


def _text(value: Any) -> str:
    """Return a JSON value as EDN."""
    if value is None:
        return "nil"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (int, float)):
        is_big_integer = isinstance(value, int) and not -(2**63) <= value < 2**63
        return f"{value!r}N" if is_big_integer else repr(value)
    if isinstance(value, str):
        return _string(value)
    if isinstance(value, list):
        return f"[{' '.join(_items(value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{_key(key)} {_text(each)}' for key, each in value.items())}}}"
    raise ValueError(f"{type(value).__name__} is not a JSON value")


def _items(value: list[Any]) -> list[str]:
    items = [_text(each) for each in value]
    if len(value) == 3 and isinstance(value[0], str) and value[0] in MICRO_OPERATIONS:
        items[0] = f":{value[0]}"
    return items


def _key(key: str) -> str:
    return key if _WHOLE.fullmatch(key) else _word(key)


def _word(value: str | int) -> str:
    """Return a keyword, or a string if the value cannot be a keyword."""
    if isinstance(value, int):
        return str(value)
    return f":{value}" if _KEYWORD.fullmatch(value) else _string(value)


def _error(error: str | list[Any]) -> str:
    if isinstance(error, str):
        return _word(error)
    words = [_word(each) if isinstance(each, str) else _text(each) for each in error[:1]]
    return f"[{' '.join([*words, *map(_text, error[1:])])}]"


def _string(text: str) -> str:
    return f'"{text.translate(_ESCAPES)}"'
