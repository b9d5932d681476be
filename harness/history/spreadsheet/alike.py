"""Finds the rows that are alike, so that the reader decides once for all of them."""

from __future__ import annotations

import itertools
from collections.abc import Hashable, Iterable, Sequence
from typing import Any, Final, TypeVar

import numpy as np
from numpy.typing import NDArray

from quorumquake.harness.core.arrays import Longs

AT_ONCE: Final = 1 << 12  # rows; what is made for them on the way takes little memory
_ONES: Final = str.maketrans("0123456789", "1" * 10)
_ZERO_FIRST: Final = ("0", "+0", "-0")

Objects = NDArray[np.object_]
_T = TypeVar("_T")


def objects(values: Sequence[Any]) -> Objects:
    """Return the values as an array, also if they are lists."""
    return np.fromiter(values, object, len(values))


def pick(values: Sequence[_T], places: Iterable[int]) -> list[_T]:
    """Return the values at these positions."""
    return [values[at] for at in places]


def first_alike(keys: Iterable[Hashable]) -> Longs:
    """Return for each key the position of the first that is equal."""
    return np.fromiter(map(dict[Hashable, int]().setdefault, keys, itertools.count()), np.int64)


def firsts(first: Longs) -> list[int]:
    """Return the positions that stand for others, given the result of ``first_alike``."""
    return np.flatnonzero(first == np.arange(len(first))).tolist()


def groups(first: Longs) -> Iterable[Longs]:
    """Yield the positions that are alike, given the result of ``first_alike``. A large group comes in parts."""
    order = np.argsort(first, kind="stable")
    borders = [*np.flatnonzero(np.diff(first[order], prepend=-1)).tolist(), len(first)]
    for start, end in itertools.pairwise(borders):
        yield from (order[at : min(at + AT_ONCE, end)] for at in range(start, end, AT_ONCE))


def first_of_shape(texts: Sequence[str]) -> Longs:
    """Return for each text the position of the first that differs only in digits, and not in a leading zero.

    Such texts are numbers or times of the same form, or all are none.
    """
    parts = (_shapes(texts[at : at + AT_ONCE]) for at in range(0, len(texts), AT_ONCE))
    return first_alike(itertools.chain.from_iterable(parts))


def _shapes(texts: Sequence[str]) -> list[str]:
    joined = "\n".join(["", *texts])
    shapes = joined.translate(_ONES).split("\n")[1:]
    if len(shapes) != len(texts):
        shapes = [text.translate(_ONES) for text in texts]
    if any(f"\n{start}" in joined for start in _ZERO_FIRST):
        return [
            "0" + shape if text.startswith(_ZERO_FIRST) else shape for text, shape in zip(texts, shapes, strict=True)
        ]
    return shapes
