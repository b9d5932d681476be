"""Puts the beginnings and ends of operations into one order that claims no more than the times show.

One operation precedes another only if it had ended for certain when the other began. So an operation that ended in the
same second, or whatever the clock resolves, is concurrent. Operations of one process still follow each other. If no
order of all events can show this as well, or if they do overlap, the operations get processes of their own.
"""

from __future__ import annotations

import bisect
import itertools
from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple


class Span(NamedTuple):
    """When an operation took place."""

    process: int
    start: int
    end: int | None  # None: it is open
    after: float  # a time at which it had ended for certain
    unknown: bool  # its outcome is unknown, so its end means nothing


class Order:
    """The events of some operations in order. ``step`` is the resolution of their starts.

    The operations of the process ``by_rows`` follow each other as their rows do. One order can show that for only one.
    """

    def __init__(self, spans: Sequence[Span], step: int, by_rows: int | None = None) -> None:
        self._spans, self._step = spans, step
        by_time = sorted(range(len(spans)), key=lambda at: (spans[at].start, spans[at].after))
        self._starts = [spans[at].start for at in by_time if spans[at].process != by_rows]
        # At one time come the ends, then the starts, then the ends and starts that separate operations of one process.
        self._keys: dict[int, tuple[float, int, int]] = {
            at: (spans[at].start, 1, 2 * n) for n, at in enumerate(by_time)
        }
        self._keys |= {~at: (span.after, 0, at) for at, span in enumerate(spans) if span.end is not None}
        self._separated: dict[float, int] = {}  # the process that is separated at a time
        self._serial = itertools.count()
        self.open_order: set[int] = set()  # the processes in which the times do not order two operations
        self.overlapping: set[int] = set()  # those with several operations at a time
        by_process: defaultdict[int, list[int]] = defaultdict(list)
        for at in by_time:
            by_process[spans[at].process].append(at)
        for number, own in by_process.items():
            if self._overlap(own):
                self.overlapping.add(number)
            elif by_rows in (None, number):
                for first, second in itertools.pairwise(sorted(own) if number == by_rows else own):
                    self._separate(first, second, certain=number == by_rows)
        self.events = sorted(self._keys, key=self._keys.__getitem__)  # positions; ``~position`` is the end

    def _overlap(self, own: Sequence[int]) -> bool:
        """Whether an operation of a process certainly began before another one had ended."""
        known = [self._spans[at] for at in own if not self._spans[at].unknown]
        ends = itertools.accumulate((span.end or 0 for span in known), max)
        return any(span.start + self._step <= end for span, end in zip(known[1:], ends, strict=False))

    def _separate(self, first: int, second: int, *, certain: bool) -> None:
        """Move the end of the first operation before the start of the second one, if that claims nothing else."""
        keys, one, other = self._keys, self._spans[first], self._spans[second]
        time = max(other.start, keys[first][0])
        if one.after <= other.start or other.after <= time:
            return
        if one.unknown and keys[first] < (end := (other.start, 1, keys[second][2] - 1)):
            keys[~first] = end
            return
        if not certain and max(other.start, other.end or other.start) < one.start + self._step:
            self.open_order.add(one.process)
            return
        later = bisect.bisect_right(self._starts, time)  # what begins now would seem to follow the first one
        is_alone = later == len(self._starts) or self._starts[later] >= min(one.after, time + self._step)
        if is_alone and self._separated.setdefault(time, one.process) == one.process:
            keys[~first], keys[second] = (time, 2, next(self._serial)), (time, 2, next(self._serial))


def renumber(spans: Sequence[Span], events: Sequence[int]) -> tuple[list[int], list[int]]:
    """Give each process number one operation at a time. Return the numbers, and the operations that got a new one."""
    process, moved = [span.process for span in spans], []
    unused = itertools.count(max(process) + 1)
    free = {number: [number] for number in process}
    for event in events:
        if event < 0:
            bisect.insort(free[spans[~event].process], process[~event])
        elif idle := free[spans[event].process]:
            process[event] = idle.pop(0)
        else:
            process[event] = next(unused)
            moved.append(event)
    return process, moved
