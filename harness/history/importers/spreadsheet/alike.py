"""Finds the rows that are alike, so that the reader decides once for all of them."""

import itertools
from collections.abc import Hashable, Iterable, Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from quorumquake.harness.core.arrays import Longs

AT_ONCE: Final = 1 << 10  # rows; what is made for them on the way fits into the cache of the processor
_ONES: Final = str.maketrans("0123456789", "1" * 10)
_ZERO_FIRST: Final = ("0", "+0", "-0")

Objects = NDArray[np.object_]


def objects(values: Sequence[Any]) -> Objects:
    """Return the values as an array, also if they are lists."""
    return np.fromiter(values, object, len(values))


def pick[T](values: Sequence[T], places: Iterable[int]) -> list[T]:
    """Return the values at these positions."""
    return [values[at] for at in places]


def part[T](values: Sequence[T], places: Longs) -> Sequence[T]:
    """Return the values at ``places``, which must increase; as a slice if they are consecutive."""
    first, last = int(places[0]), int(places[-1])
    return values[first : last + 1] if last - first + 1 == len(places) else pick(values, places.tolist())


def first_alike(keys: Iterable[Hashable]) -> Longs:
    """Return for each key the position of the first that is equal."""
    return np.fromiter(map(dict[Hashable, int]().setdefault, keys, itertools.count()), np.int64)


def firsts(first: Longs) -> list[int]:
    """Return the first position of each group of equal keys, given the result of ``first_alike``."""
    return np.flatnonzero(first == np.arange(len(first))).tolist()


def groups(first: Longs) -> Iterable[Longs]:
    """Yield the positions of each group of equal keys, given the result of ``first_alike``.

    A large group comes in parts.
    """
    order = np.argsort(first, kind="stable")
    borders = [*np.flatnonzero(np.diff(first[order], prepend=-1)).tolist(), len(first)]
    for start, end in itertools.pairwise(borders):
        yield from (order[at : min(at + AT_ONCE, end)] for at in range(start, end, AT_ONCE))


def first_of_shape(texts: Sequence[str]) -> Longs:
    """Return for each text the position of the first that differs only in digits, and not in a leading zero.

    Such texts are numbers or times of the same form, or all are none.
    """
    first = np.empty(len(texts), np.int64)
    seen = dict[str, int]()
    for start in range(0, len(texts), AT_ONCE):
        shapes = _shapes(texts[start : start + AT_ONCE])
        first[start : start + AT_ONCE] = list(map(seen.setdefault, shapes, itertools.count(start)))
    return first


def _shapes(texts: Sequence[str]) -> list[str]:
    """Return each text with its digits replaced by 1, and a 0 in front if it has a leading zero.

    If all texts have the same shape, the list may hold it only once.
    """
    joined = "\n" + "\n".join(texts)
    ones = joined.translate(_ONES)
    shape = texts[0].translate(_ONES)
    is_uniform = "\n" not in shape and ones == f"\n{shape}" * len(texts)
    if is_uniform and shape.startswith("1") and "0" not in joined[1 :: len(shape) + 1]:
        return [shape]
    shapes = ones.split("\n")[1:]
    if len(shapes) != len(texts):
        shapes = [text.translate(_ONES) for text in texts]
    if any(f"\n{start}" in joined for start in _ZERO_FIRST):
        return [
            "0" + shape if text.startswith(_ZERO_FIRST) else shape for text, shape in zip(texts, shapes, strict=True)
        ]
    return shapes
