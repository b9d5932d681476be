"""Vectorised helpers for flat numpy arrays, and the clients' operations of a history as such arrays."""

from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from quorumquake.harness.core.arrays import Codes, Integers, Ints, Longs, Mask
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE, OK_CODE

_BITS: Final = 63  # of an int64, without the sign
_GAPS: Final = 8  # entries for each value, up to which a table of all numbers is faster than sorting


def ranges(begin: Integers, count: Integers) -> Longs:
    """Concatenate the ranges of ``count`` integers that start at ``begin``."""
    found = np.repeat(begin - (np.cumsum(count) - count), count)
    found += np.arange(len(found))
    return found


def sorted_with_order(values: Integers) -> tuple[Longs, Longs]:
    """Return the values in ascending order, and the place that each one had. Equal values keep their order.

    numpy sorts numbers several times faster than it finds their order. So each value carries its place in its low bits.
    """
    bits = len(values).bit_length()
    low, high = int(values.min(initial=0)), int(values.max(initial=0))
    if max(-low, high).bit_length() + bits > _BITS:
        order = np.argsort(values, kind="stable")
        return values[order].astype(np.int64, copy=False), order
    packed = np.left_shift(values, bits, dtype=np.int64)
    order = np.arange(len(values))
    packed |= order
    packed.sort()
    np.bitwise_and(packed, (1 << bits) - 1, out=order)
    packed >>= bits
    return packed, order


def stable_order(values: Integers) -> Longs:
    """Return the indices that sort the values, like a stable ``np.argsort``.

    This is faster unless the values are a few sorted runs.
    """
    return sorted_with_order(values)[1]


def distinct(values: NDArray[Any]) -> NDArray[Any]:
    """Return the distinct values in ascending order.

    From numpy 2.3 on, ``np.unique`` uses a hash table, which is slow for many values.
    """
    values = np.sort(values, axis=None)
    return values[first_of_each(values)]


def numbered(values: Integers) -> tuple[Ints, Integers]:
    """Number the values from 0 in ascending order; return the numbers, and the value of each number."""
    if not len(values):
        return np.zeros(0, np.int32), values
    low, high = int(values.min()), int(values.max())
    if high - low > _GAPS * len(values):
        found, numbers = np.unique(values, return_inverse=True)
        return numbers.astype(np.int32), found
    there = np.zeros(high - low + 1, bool)
    values = np.subtract(values, low, dtype=np.int64) if low else values
    there[values] = True
    found = np.flatnonzero(there)
    number = np.zeros(len(there), np.int32)
    number[found] = np.arange(len(found), dtype=np.int32)
    return number[values], found + low


def starts_of(number: Integers, size: int) -> Longs:
    """Return where each value from 0 to ``size`` would begin in the sorted array ``number``.

    All entries of ``number`` must be below ``size``.
    """
    return running_total(np.bincount(number, minlength=size))


def running_total(values: NDArray[Any]) -> NDArray[Any]:
    """Return the sums of the first 0, 1, 2, … values: one entry more than there are values.

    The sums are integers of 64 bits, or objects if the values are objects.
    """
    total = np.zeros(len(values) + 1, object if values.dtype == object else np.int64)
    np.cumsum(values, out=total[1:])
    return total


def running_maximum(values: NDArray[Any]) -> tuple[NDArray[Any], Longs]:
    """Return the greatest value up to each place, and the last place up to there that has it."""
    greatest = np.maximum.accumulate(values)
    return greatest, last_where(values == greatest)


def last_where(mask: Mask) -> Longs:
    """Return for each place the last place up to it where ``mask`` is true; -1 if there is none."""
    found = np.arange(1, len(mask) + 1)
    found *= mask
    found -= 1
    return np.maximum.accumulate(found, out=found)


def next_where(mask: Mask) -> Longs:
    """Return for each place the first place from it on where ``mask`` is true; the length if there is none."""
    return np.minimum.accumulate(np.where(mask, np.arange(len(mask)), len(mask))[::-1])[::-1]


def first_of_each(*columns: NDArray[Any]) -> Mask:
    """Mark where runs of equal entries begin; entries of several columns are equal if they are in each column."""
    first = np.ones(len(columns[0]), bool)
    first[1:] = False
    for column in columns:
        first[1:] |= column[1:] != column[:-1]
    return first


def last_of_each(column: NDArray[Any]) -> Mask:
    """Mark where runs of equal entries end."""
    last = np.ones(len(column), bool)
    last[:-1] = column[1:] != column[:-1]
    return last


def places_in(known: Integers, wanted: Integers) -> Longs:
    """Return the first place of each wanted value among the known ones, which are sorted; -1 if it is not there."""
    if not len(known):
        return np.full(len(wanted), -1, np.int64)
    at = np.searchsorted(known, wanted)
    at[np.take(known, at, mode="clip") != wanted] = -1
    return at


def matches(known: Integers, wanted: Integers) -> tuple[Longs, Longs]:
    """Return all pairs of equal values: their places in ``wanted``, and among the known ones, which are sorted."""
    begin = np.searchsorted(known, wanted, "left")
    count = np.searchsorted(known, wanted, "right") - begin
    return np.repeat(np.arange(len(wanted)), count), ranges(begin, count)


def grouped(places: Longs, key: Integers) -> list[Longs]:
    """Split places into groups with the same ``key[place]``, in the order of the keys. Each keeps its own order."""
    order = places[np.argsort(key[places], kind="stable")]
    return np.split(order, np.flatnonzero(np.diff(key[order])) + 1) if len(order) else []


def last_of_chains(following: NDArray[Any]) -> NDArray[Any]:
    """Return where the chain from each place ends. ``following`` has the next place of each, or the place itself."""
    for _ in range(len(following).bit_length()):  # a cycle has no end
        further = following.take(following)
        if np.array_equal(further, following):
            break
        following = further
    return following


class Calls(NamedTuple):
    """Clients' operations in the order of their invocations, as arrays of one length.

    Attributes:
        invoked: positions of the invocations in the history.
        completed: positions of the completions; -1 for an operation that is still open at the end.
        outcome: ``OK_CODE``, ``FAIL_CODE`` or ``INFO_CODE``, which open operations have too.
    """

    invoked: Longs
    completed: Longs
    outcome: Codes

    def where(self, mask: Any) -> Calls:
        """Return the operations that the mask selects."""
        return Calls._make(column[mask] for column in self)


def f_code(history: HistoryLike, f: str) -> int:
    """Return the integer code of the operation name ``f`` in ``history.f``; -1 if no operation has that name."""
    return history.f_names.index(f) if f in history.f_names else -1


def calls_of(history: HistoryLike, *f: str) -> Calls:
    """Return the clients' operations as arrays: all operations, or only those with one of the given names ``f``."""
    wanted = (history.process >= 0) & (history.type == INVOKE_CODE)
    if f:
        wanted &= np.isin(history.f, [code for code, name in enumerate(history.f_names) if name in f])
    invoked = np.flatnonzero(wanted)
    completed = history.pair[invoked]
    return Calls(invoked, completed, np.where(completed < 0, INFO_CODE, history.type[completed]).astype(np.int8))


def none_follows(writes: Calls, reads: Calls) -> bool:
    """Return whether writes were acknowledged, but none of them before one of these reads began."""
    acknowledged = writes.completed[writes.outcome == OK_CODE]
    return bool(len(acknowledged) and acknowledged.min() > reads.invoked.max(initial=-1))


def is_marked_final(history: HistoryLike, calls: Calls, at: int) -> bool:
    """Return whether a completed operation is marked as final, in our way or in Jepsen's."""
    entries = (history.op(int(position[at])) for position in (calls.invoked, calls.completed))
    return any(op.is_final or (op.ext or {}).get("final?") is True for op in entries)


def is_untimed(history: HistoryLike) -> bool:
    """Return whether the file lacks invocations, so that operations may have begun earlier than they seem to."""
    return bool(np.any(getattr(history, "implied", False)))


def rows_of(history: HistoryLike, completed: Integers) -> tuple[Longs, Longs]:
    """Find the entries of ``history.rows`` that belong to the completions at the positions ``completed``.

    Return two parallel arrays: the index of the owner in ``completed``, and the index in ``history.rows``.
    """
    start = history.row_start[completed]
    count = history.row_start[completed + 1] - start
    return np.repeat(np.arange(len(completed)), count), ranges(start, count)
