"""Puts the beginnings and ends of operations into one order that claims no more than the times show.

One operation precedes another only if it had ended for certain when the other began. So an operation that ended in the
same second, or whatever the clock resolves, is concurrent. Operations of one process still follow each other. If no
order of all events can show this as well, or if they do overlap, the operations get processes of their own.
"""

import bisect
import itertools
from collections.abc import MutableSequence
from typing import Any, NamedTuple, cast

import numpy as np
from numpy.typing import NDArray

from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.history.importers.spreadsheet.moments import ColumnTimes, Times, type_for


class Spans(NamedTuple):
    """When the operations took place. Each array has an element for each of them."""

    process: Longs
    start: Times
    end: Times  # the start if it is open
    after: Times  # a time at which it had ended for certain; later than all others if it is open
    is_open: Mask
    unknown: Mask  # its outcome is unknown, so its end means nothing

    @staticmethod
    def of(process: Longs, starts: ColumnTimes, ends: ColumnTimes) -> Spans:
        """Build the time intervals of operations from their processes, starts and ends. One without an end is open."""
        is_open = ~ends.known
        ends = starts._replace(step=ends.step) if is_open.all() else ends
        bounds = [*starts.bounds(), *ends.bounds()]
        origin = max(min(bounds) - 1, 0)  # no time changes its sign
        step = starts.step + ends.step
        never = max(bounds) + 2 * step - origin
        kind = type_for(never, min(bounds) - origin, starts.origin - origin, ends.origin - origin, step)
        start = starts.since(origin, kind)
        end = np.where(is_open, start, ends.since(origin, kind))
        after = end + ends.step
        after[is_open] = never
        return Spans(process, start, end, after, is_open, np.zeros(len(start), bool))


def _numbers(array: NDArray[Any]) -> MutableSequence[int]:
    """Return a view of the array whose elements are quick to get and to set."""
    return cast("MutableSequence[int]", array if array.dtype == object else array.data)


def _sort(*keys: NDArray[Any]) -> Longs:
    """Return the positions in the order of the first key, then of the second one, and so on."""
    order = np.argsort(keys[0], kind="stable")
    is_same = np.diff(keys[0][order]) == 0
    places = np.flatnonzero(np.append(is_same, False) | np.append(False, is_same))
    tied = order[places]
    for key in reversed(keys):
        tied = tied[np.argsort(key[tied], kind="stable")]
    order[places] = tied
    return order


class EventOrder:
    """Sorts the starts and ends of operations into one sequence.

    Args:
        spans: when the operations took place.
        step: the resolution of their starts.
        by_rows: a process whose operations follow each other as their rows do. One order can show that for only one.

    Attributes:
        events: positions of operations for their starts, and ``~position`` for their ends.
        open_order: the processes in which the times do not order two operations.
        overlapping: the processes with several operations at a time.
    """

    def __init__(self, spans: Spans, step: int, by_rows: int | None = None) -> None:
        count = len(spans.start)
        by_time = _sort(spans.start, spans.after)
        self._step = step
        self._by_rows = by_rows
        self._starts = _numbers(spans.start[by_time[spans.process[by_time] != by_rows]])
        self._process, self._start, self._end, self._after, _, self._unknown = map(_numbers, spans)
        # At one time come the ends, then the starts, then the ends and starts that separate operations of one process.
        # These three arrays have the keys of the events, so those of the ends are at the back, in reverse.
        time = np.concatenate([spans.start, spans.after[::-1]])
        turn = np.concatenate([np.ones(count, np.int8), -spans.is_open[::-1].astype(np.int8)])  # -1: no event
        serial = np.tile(np.arange(count)[::-1], 2)
        serial[by_time] = np.arange(0, 2 * count, 2)
        self._time, self._turn, self._serial = map(_numbers, (time, turn, serial))
        self._separated: dict[int, int] = {}  # the process that is separated at a time
        self._serials = itertools.count()
        self.open_order: set[int] = set()
        _, first, number = np.unique(spans.process[by_time], return_index=True, return_inverse=True)
        line = by_time[np.argsort(first[number], kind="stable")]  # the operations of each process, in turn
        self.overlapping = self._overlapping(spans, line[~spans.unknown[line]])
        line = line[~np.isin(spans.process[line], list(self.overlapping))]
        if by_rows is not None:
            line = np.sort(line[spans.process[line] == by_rows])
        one, other = line[:-1], line[1:]
        touch = (spans.process[one] == spans.process[other]) & (spans.after[one] > spans.start[other])
        for pair in zip(_numbers(one[touch]), _numbers(other[touch]), strict=True):
            self._separate(*pair)
        events = _sort(time, turn, serial)
        events = events[turn[events] >= 0]
        self.events: Longs = np.where(events < count, events, events - 2 * count)

    def _overlapping(self, spans: Spans, known: Longs) -> set[int]:
        """Return the processes in which an operation certainly began before another one had ended.

        ``known`` has the positions of the operations to compare; each is compared with the next one.
        """
        one, other = known[:-1], known[1:]
        began = (spans.start[other] + self._step <= spans.end[one]) & ~spans.is_open[one]
        began |= (spans.start[other] + self._step <= 0) & spans.is_open[one]
        return set(spans.process[one[began & (spans.process[one] == spans.process[other])]].tolist())

    def _separate(self, first: int, second: int) -> None:
        """Order the end of ``first`` before the start of ``second``, two operations of one process.

        Leave them as they are if that would also order operations that the times leave concurrent.
        """
        times = self._time
        turns = self._turn
        serials = self._serial
        start = self._start[second]
        step = self._step
        time = max(start, times[first])
        process = self._process[first]
        if self._after[second] <= time:
            return
        if self._unknown[first] and (times[first], turns[first], serials[first]) < (start, 1, serials[second] - 1):
            times[~first] = start
            turns[~first] = 1
            serials[~first] = serials[second] - 1
            return
        if self._by_rows is None and max(start, self._end[second] or start) < self._start[first] + step:
            self.open_order.add(process)
            return
        later = bisect.bisect_right(self._starts, time)  # what begins now would seem to follow the first one
        is_alone = later == len(self._starts) or self._starts[later] >= min(self._after[first], time + step)
        if is_alone and self._separated.setdefault(time, process) == process:
            for event in (~first, second):
                times[event] = time
                turns[event] = 2
                serials[event] = next(self._serials)


def renumber(given: Longs, events: Longs) -> tuple[Longs, list[int]]:
    """Move operations that overlap within a process to other processes.

    Return the process of each operation, and the operations for which a new process was made.

    Args:
        given: the process of each operation in the table.
        events: the starts and ends in order, as in ``EventOrder``.
    """
    owners = given[np.maximum(events, ~events)]
    order = np.argsort(owners, kind="stable")
    line = events[order]
    owner = owners[order]
    interrupted = (owner[:-1] == owner[1:]) & (line[:-1] >= 0) & (line[1:] != ~line[:-1])
    free: dict[int, list[int]] = {number: [number] for number in np.unique(owner[:-1][interrupted]).tolist()}
    numbers = given.copy()
    moved = []
    process = _numbers(numbers)
    own = _numbers(given)
    unused = itertools.count(int(given.max()) + 1)
    for event in _numbers(events[np.isin(owners, list(free))]):
        if event < 0:
            bisect.insort(free[own[~event]], process[~event])
        elif idle := free[own[event]]:
            process[event] = idle.pop(0)
        else:
            process[event] = next(unused)
            moved.append(event)
    return numbers, moved
