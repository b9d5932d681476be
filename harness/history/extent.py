"""Guesses how large a history is from a sample of its bytes, in any format and without parsing it."""

from __future__ import annotations

import random
import re
from typing import Final, NamedTuple

import numpy as np

from quorumquake.harness.history.source import Source

_WINDOWS: Final = 256
_WINDOW: Final = 4 << 10  # bytes

# Each operation has one of these: its invocation; in a file without invocations, its process; in a table, its line.
_MARKS: Final = (re.compile(rb'invoke(?![\w-]|"\s*:)'), re.compile(rb'process"\s*:|:process\b'), re.compile(rb"\n"))


class Extent(NamedTuple):
    """The size of a history.

    Attributes:
        operations: an operation is an invocation and its completion.
        numbers: all numbers in the text. Unlike the bytes, they hardly depend on the format or on error messages.
    """

    operations: float
    numbers: float


def extent_of(source: Source) -> Extent:
    """Count in 1 MiB from all parts of the file, because reads may grow longer toward its end."""
    if source.size <= _WINDOWS * _WINDOW:
        sample = source.read(0, source.size)
    else:
        step, draw = source.size // _WINDOWS, random.Random(0)  # even steps could match a period of the file
        starts = (part * step + draw.randint(0, step - _WINDOW) for part in range(_WINDOWS))
        sample = b"".join(source.read(start, start + _WINDOW) for start in starts)
    scale = source.size / max(len(sample), 1)
    sample = sample.replace(b"\0", b"").lower()  # UTF-16
    is_digit = np.frombuffer(sample, np.uint8) - np.uint8(ord("0")) < 10
    numbers = int(np.count_nonzero(is_digit[1:] > is_digit[:-1]))
    operations = next(filter(None, (len(mark.findall(sample)) for mark in _MARKS)), 0)
    return Extent(operations * scale, numbers * scale)
