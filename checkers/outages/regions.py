"""Assigns attempts to the regions that they touched, while regions split and merge. Times are in ns."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.records.drill.entries import Regions

NEVER: Final = 2**62  # leaves room to add a time
FEWEST: Final = 3  # attempts from which anything is concluded


class Tried(NamedTuple):
    """The columns of some operations, in the order of their start."""

    start: Longs
    end: Longs  # the end of the history if the operation is still open
    is_ok: Mask
    is_unserved: Mask  # it failed for lack of service, and not because of a conflict or a refusal


class Region:
    """The attempts that touched the keys of one region, in the order of their start.

    Args:
        number: the position of this region in the list that ``regions_of`` returns.
        attempts: the attempts of all regions.
        own: the positions of this region's attempts among them, ascending.
        places: the places of its keys, as ``regions_of`` numbers them.
    """

    def __init__(self, number: int, attempts: Tried, own: Longs, places: range = range(0)) -> None:
        self.number = number
        self.places = places
        self.own = own
        self.start, self.end = attempts.start[own], attempts.end[own]
        self.is_ok, self.is_unserved = attempts.is_ok[own], attempts.is_unserved[own]
        self.ok_start, ok_end = self.start[self.is_ok], self.end[self.is_ok]
        self._latency = ok_end - self.ok_start
        self._first_end = np.append(np.minimum.accumulate(ok_end[::-1])[::-1], [NEVER])
        order = np.argsort(ok_end, kind="stable")
        self.ok_ends = ok_end[order]
        self._latency_by_end = self._latency[order]
        self._latest_start = np.maximum.accumulate(self.ok_start[order])

    def served_after(self, time: int) -> int:
        """Return the first end of a success that began after ``time``; ``NEVER`` if there is none."""
        return int(self._first_end[np.searchsorted(self.ok_start, time, "right")])

    def served_before(self, time: int) -> int:
        """Return the last start of a success that had ended by ``time``; -1 if there is none."""
        ended = int(np.searchsorted(self.ok_ends, time, "right"))
        return int(self._latest_start[ended - 1]) if ended else -1

    def longest_unproven(self, begin: int, end: int) -> int:
        """Return the longest time between ``begin`` and ``end`` that contains no whole success."""
        starts = np.append([begin], self.ok_start[(self.ok_start > begin) & (self.ok_start < end)])
        ends = self._first_end[np.searchsorted(self.ok_start, starts, "right")]
        return max(int((np.minimum(ends, end) - starts).max()), 0)

    def fastest_before(self, time: int, span: int) -> int:
        """Return the least latency of the successes that ended in the ``span`` until ``time``, or of the last few."""
        first, last = np.searchsorted(self.ok_ends, (time - span, time), "right").tolist()
        return _least(self._latency_by_end[max(min(first, last - FEWEST), 0) : last])

    def fastest_after(self, time: int, span: int) -> int:
        """Return the least latency of the successes that began in the ``span`` from ``time``, or of the next few."""
        first, last = np.searchsorted(self.ok_start, (time, time + span)).tolist()
        return _least(self._latency[first : max(last, first + FEWEST)])


def regions_of(
    attempts: Tried, touched: tuple[Longs, Longs], snapshots: Sequence[Regions], begin: int = -NEVER, end: int = NEVER
) -> list[Region]:
    """Return the regions between two times, in the order of their keys.

    If regions split or merge meanwhile, each range of keys that stays together counts as a region. An attempt counts
    for a range if it touched the region of that range in every snapshot that may have held while the attempt ran.

    Args:
        attempts: those of all regions.
        touched: the position of an attempt, ascending, and the place of one of its keys in the order of all keys.
        snapshots: the region of each place over time; at least one.
        begin: earlier snapshots are left out.
        end: so are later ones.
    """
    owner, place = touched
    start, stop = attempts.start[owner], attempts.end[owner]
    size = len(snapshots[0].of_accounts)
    low, high = np.zeros_like(place), np.full_like(place, size)  # the places that shared a region with each key
    all_borders: set[int] = set()
    for borders, first, last in _maps(snapshots, begin, end):
        is_during = (start <= last) & (stop >= first)
        after = np.searchsorted(borders, place[is_during], "right")
        low[is_during] = np.maximum(low[is_during], borders[after - 1])
        high[is_during] = np.minimum(high[is_during], borders[after])
        all_borders.update(borders.tolist())
    return [
        Region(number, attempts, np.unique(owner[(low <= first) & (first < high)]), range(first, last))
        for number, (first, last) in enumerate(pairwise(sorted(all_borders)))
    ]


def _maps(snapshots: Sequence[Regions], begin: int, end: int) -> list[tuple[Longs, int, int]]:
    """Return the places at which regions begin and end, each time with the span in which that may have held."""
    starts = [-NEVER, *(snapshot.since for snapshot in snapshots[1:])]
    ends = [*(snapshot.time for snapshot in snapshots[1:]), NEVER]
    maps: list[tuple[Longs, int, int]] = []
    for snapshot, first, last in zip(snapshots, starts, ends, strict=True):
        if last >= begin and first <= end:
            borders = np.array([0, *np.flatnonzero(np.diff(snapshot.of_accounts)) + 1, len(snapshot.of_accounts)])
            if maps and np.array_equal(maps[-1][0], borders):
                maps[-1] = (borders, maps[-1][1], last)
            else:
                maps.append((borders, first if maps else -NEVER, last))
    maps[-1] = (maps[-1][0], maps[-1][1], NEVER)
    return maps


def _least(latencies: Longs) -> int:
    return int(latencies.min()) if len(latencies) >= FEWEST else 0
