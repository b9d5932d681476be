"""Measures how deeply JSON is nested without parsing it. Parsers recurse, and their own limits differ among Pythons."""

from collections.abc import Iterator
from typing import Final

import numpy as np

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.input_limits import NESTING

TOO_DEEP: Final = f"it is nested more deeply than {NESTING}"

_SHORT: Final = 2 * NESTING.most  # bytes; a complete value of this length cannot be too deep
_BLOCK: Final = 1 << 20  # bytes; the arrays for a block take up to 30 times as much
_NO_DELIMITERS: Final = bytes(set(range(256)) - set(b'[]{}"'))

# What delimits values: brackets change the depth, and a quotation mark begins or ends a string.
_QUOTE: Final = 2
_CODES: Final = frozendict({"{": 1, "[": 1, "}": -1, "]": -1, '"': _QUOTE})
_DELIMITERS: Final = np.array([_CODES.get(chr(byte), 0) for byte in range(256)], np.int8).tobytes()


def is_too_deep(text: bytes, most: int = NESTING.most) -> bool:
    """Whether JSON has more levels than ``most``."""
    if len(text) <= _SHORT or text.count(b"[") + text.count(b"{") <= most:
        return False
    delimiters = (block.translate(None, _NO_DELIMITERS).replace(b'""', b"") for block in _unescaped(text))
    return any(depth.max(initial=0) > most for _, _, depth in _brackets(delimiters))


def has_deep_span(text: bytes, lengths: Integers) -> bool:
    """Whether one of the consecutive spans of the text, which have these lengths, is nested too deeply."""
    long = np.flatnonzero(lengths > _SHORT)
    if not len(long):
        return False
    ends = np.cumsum(lengths)[long]
    spans = zip((ends - lengths[long]).tolist(), ends.tolist(), strict=True)
    return any(is_too_deep(text[start:end]) for start, end in spans)


def find_values(text: bytes) -> tuple[list[int], list[int]]:
    """Return the starts and the ends of complete outermost JSON objects and arrays.

    The search stops after the first block of the text in which one ends.
    """
    starts: list[int] = []
    ends: list[int] = []
    for at, steps, depth in _brackets(_unescaped(text)):
        outside = np.flatnonzero(depth < 0)  # the end of the array of all values
        inside = slice(outside[0] if len(outside) else None)
        starts += at[inside][((depth == 1) & (steps > 0))[inside]].tolist()
        ends += (at[inside][((depth == 0) & (steps < 0))[inside]] + 1).tolist()
        if ends or len(outside):
            break
    return starts[: len(ends)], ends


def _unescaped(text: bytes) -> Iterator[bytes]:
    """Yield the text in blocks, with other letters in place of escaped quotation marks."""
    is_escaped = False
    for start in range(0, len(text), _BLOCK):
        block = text[start : start + _BLOCK]
        if is_escaped:
            block = b"_" + block[1:]
        if b"\\" in block:
            block = block.replace(rb"\\", b"__").replace(rb"\"", b"__")
        is_escaped = block.endswith(b"\\")
        yield block


def _brackets(blocks: Iterator[bytes]) -> Iterator[tuple[Integers, Integers, Integers]]:
    """Yield for each block its brackets outside strings: their positions, 1 or -1, and the depth behind them."""
    start = quotes_before = depth_before = 0
    for block in blocks:
        codes = np.frombuffer(block.translate(_DELIMITERS), np.int8)
        at = np.flatnonzero(codes != 0)  # several times faster for booleans
        codes = codes[at]
        quotes = codes == _QUOTE
        brackets = np.flatnonzero(~quotes & (np.cumsum(quotes, dtype=np.uint8) & 1 == quotes_before & 1))
        steps = codes[brackets]
        yield at[brackets] + start, steps, np.cumsum(steps, dtype=np.int64) + depth_before
        start += len(block)
        quotes_before += int(np.count_nonzero(quotes))
        depth_before += int(steps.sum(dtype=np.int64))
