"""Finds the times in which a region served no payments, from the clients' attempts alone. Times are in ns.

The record proves only two things. A success proves that all its regions served at some time between its start and its
end. An attempt that failed for lack of service, or that waited for long, proves that one of its regions did not serve
at some time after its start; it is a *witness*. Nothing is known about a time without attempts.

An outage of a region is a time without a success there, whose witnesses span at least ``SHORTEST``. It is no outage if

- it has fewer than ``FEWEST`` witnesses while other regions serve, as when a lock blocks one account;
- a longer outage of another region explains the witnesses, because a transfer touches two regions;
- its witnesses succeeded, and one of their regions was about as slow before or after that time.

An outage lasts until ``FEWEST`` payments in a row have succeeded, and ends with the first of them.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.drill.attempts import NEVER, Attempts
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.entries import Regions

SHORTEST: Final = SECOND
FEWEST: Final = 3
_SLOW: Final = 3  # a wait of up to this many times the latency around it is slowness


class Outage(NamedTuple):
    """A time in which a region, or several, did not serve.

    Attributes:
        served: the start of the last success before the outage, which cannot have begun earlier.
        onset: the start of its first witness.
        proven: the time by which the outage had certainly begun.
        last: the start of its last witness; the outage ended later.
        back: the first end of a success that began after ``last``, or ``NEVER``. The outage was over by then.
        regions: the numbers of the regions.
    """

    served: int
    onset: int
    proven: int
    last: int
    back: int
    regions: frozenset[int]

    def joined(self, other: Outage) -> Outage:
        """Return the outage that covers both."""
        return Outage(
            min(self.served, other.served),
            min(self.onset, other.onset),
            min(self.proven, other.proven),
            max(self.last, other.last),
            max(self.back, other.back),
            self.regions | other.regions,
        )


class Region:
    """The attempts that touched the accounts of one region, in the order of their start.

    Args:
        number: the position of this region in the list that ``regions_of`` returns.
        attempts: the attempts of all regions.
        own: the positions of this region's attempts among them, ascending.
    """

    def __init__(self, number: int, attempts: Attempts, own: Longs) -> None:
        self.number = number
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


def regions_of(attempts: Attempts, snapshots: Sequence[Regions], begin: int, end: int) -> list[Region]:
    """Return the regions that held accounts between two times. ``snapshots`` must be in order, and not empty.

    If regions split or merge meanwhile, each group of accounts that stays together counts as a region. An attempt
    counts for a group if it touched the group's region in every snapshot that may have held while the attempt ran.
    """
    starts = [-NEVER, *(snapshot.since for snapshot in snapshots[1:])]
    ends = [*(snapshot.time for snapshot in snapshots[1:]), NEVER]
    maps: list[tuple[Longs, int, int]] = []  # the region of each account, and the span in which that may hold
    for snapshot, first, last in zip(snapshots, starts, ends, strict=True):
        if last >= begin and first <= end:
            region_of = np.array(snapshot.of_accounts, np.int64)
            if maps and np.array_equal(maps[-1][0], region_of):
                maps[-1] = (region_of, maps[-1][1], last)
            else:
                maps.append((region_of, first if maps else -NEVER, last))
    maps[-1] = (maps[-1][0], maps[-1][1], NEVER)
    _, examples = np.unique(np.array([region_of for region_of, _, _ in maps]), axis=1, return_index=True)
    views = [
        (region_of, region_of[attempts.accounts], ((attempts.start > last) | (attempts.end < first))[:, None])
        for region_of, first, last in maps
    ]
    found = []
    for number, account in enumerate(examples.tolist()):
        shares = [is_apart | (touched == region_of[account]) for region_of, touched, is_apart in views]
        found.append(Region(number, attempts, np.flatnonzero(np.logical_and.reduce(shares).any(axis=1))))
    return found


def _least(latencies: Longs) -> int:
    return int(latencies.min()) if len(latencies) >= FEWEST else 0


class _Silence(NamedTuple):
    """The time between two successes of a region. ``witnesses`` are positions among the region's attempts."""

    region: Region
    begin: int
    end: int
    witnesses: Longs
    patience: int

    def onset(self) -> int:
        return max(int(self.region.start[self.witnesses[0]]), self.begin)

    def tried_for(self) -> int:
        return min(int(self.region.end[self.witnesses].max()), self.end) - self.onset()

    def is_outage(self, all_ends: Longs) -> bool:
        """Whether the witnesses suffice. ``all_ends`` has the ends of the successes of all regions, in order."""
        if not len(self.witnesses) or self.tried_for() < SHORTEST:
            return False
        onset = self.onset()
        before, after = np.searchsorted(all_ends, (onset + SHORTEST // 2, onset + self.tried_for())).tolist()
        return len(self.witnesses) >= FEWEST or before == after

    def without_slow(self, regions: Sequence[Region]) -> _Silence:
        """Remove the witnesses that succeeded and touched a region in which all payments took about as long."""
        length = self.tried_for()
        slow = [
            region.own
            for region in regions
            if length <= _SLOW * max(region.fastest_before(self.begin, length), region.fastest_after(self.end, length))
        ]
        is_slow = self.region.is_ok[self.witnesses] & _is_among(self.region.own[self.witnesses], slow)
        return self._replace(witnesses=self.witnesses[~is_slow])

    def outage(self) -> Outage:
        region = self.region
        starts, ends = region.start[self.witnesses], region.end[self.witnesses]
        proven, last = int(np.minimum(ends, starts + self.patience).min()), int(starts[-1])
        served = region.served_before(min(self.begin, proven))
        return Outage(served, int(starts[0]), proven, last, region.served_after(last), frozenset((region.number,)))


def find_outages(regions: Sequence[Region], begin: int, end: int, patience: int) -> list[Outage]:
    """Return the outages of single regions that had witnesses between ``begin`` and ``end``.

    An attempt that has had no answer for ``patience`` is a witness.
    """
    all_ends = np.sort(np.concatenate([region.ok_ends for region in regions]))
    silences = [
        silence
        for region in regions
        for silence in _silences(region, begin, end, patience)
        if silence.is_outage(all_ends)
    ]
    kept: list[_Silence] = []
    for silence in sorted(silences, key=_Silence.tried_for, reverse=True):
        if _unexplained(silence, kept).is_outage(all_ends):
            kept.append(silence)
    kept.sort(key=lambda silence: silence.begin)
    found: list[Outage] = []
    for region in regions:
        own = _without_slowness([silence for silence in kept if silence.region is region], regions, all_ends)
        others = [silence.region.own[silence.witnesses] for silence in kept if silence.region is not region]
        is_failure = region.is_unserved & (region.start < end) & ~_is_among(region.own, others)
        found += _until_steady(region, [silence.outage() for silence in own], region.start[is_failure])
    return sorted(found)


def _silences(region: Region, begin: int, end: int, patience: int) -> Iterator[_Silence]:
    marks = np.concatenate(([begin], region.ok_ends[region.ok_ends > begin], [NEVER]))
    # Most pauses of a rare operation have no attempt that could be a witness, and need no closer look.
    is_suspect = region.is_unserved | (region.is_ok & (region.end - region.start > patience))
    latest_end = np.maximum.accumulate(np.append([-NEVER], region.end[is_suspect]))
    has_suspect = latest_end[np.searchsorted(region.start[is_suspect], marks[1:])] > marks[:-1]
    for at in np.flatnonzero((np.diff(marks) >= SHORTEST) & (marks[:-1] < end) & has_suspect).tolist():
        first, last = int(marks[at]), int(marks[at + 1])
        # An attempt proves nothing if a later attempt has already succeeded: it hangs at the old leader, or at a lock.
        among = np.arange(*np.searchsorted(region.start, (region.served_before(first) + 1, min(last, end))))
        starts, ends = region.start[among], region.end[among]
        allowed = max(patience, min(2 * region.fastest_after(last, SHORTEST), (last - first) // 2))
        has_waited = region.is_ok[among] & (starts + allowed < last)
        yield _Silence(region, first, last, among[(ends > first) & (region.is_unserved[among] | has_waited)], allowed)


def _unexplained(silence: _Silence, longer: Sequence[_Silence]) -> _Silence:
    """Remove the witnesses that a ``longer`` silence explains, if this region served during that silence."""
    region = silence.region
    explained = [
        other.region.own[other.witnesses]
        for other in longer
        if other.begin < silence.end
        and other.end > silence.begin
        and region.served_after(other.onset() + other.patience) + SHORTEST <= other.end
    ]
    return silence._replace(witnesses=silence.witnesses[~_is_among(region.own[silence.witnesses], explained)])


def _is_among(attempts: Longs, groups: Sequence[Longs]) -> Mask:
    return np.isin(attempts, np.concatenate([attempts[:0], *groups]))


def _without_slowness(silences: Sequence[_Silence], regions: Sequence[Region], all_ends: Longs) -> list[_Silence]:
    """Remove the silences of a region that are only slowness.

    Keep a silence that an outage follows at once, because that outage makes the region look slow.
    """
    kept: list[_Silence] = []
    for silence in reversed(silences):
        if (kept and kept[-1].begin - silence.end < SHORTEST) or silence.without_slow(regions).is_outage(all_ends):
            kept.append(silence)
    return kept[::-1]


def _until_steady(region: Region, outages: Sequence[Outage], failures: Longs) -> list[Outage]:
    """Prolong and join the outages of a region across lone successes. ``failures`` has the starts of its failures."""
    found: list[Outage] = []
    for outage in outages:
        if found and _successes(region.ok_ends, found[-1].last, max(outage.onset, outage.served)) < FEWEST:
            found[-1] = found[-1].joined(outage)
        else:
            found.append(outage)
        last = found[-1].last
        for start in failures[failures > last].tolist():
            if start - last > SHORTEST or _successes(region.ok_start, last, start) >= FEWEST:
                break
            last = start
        found[-1] = found[-1]._replace(last=last, back=region.served_after(last))
    return found


def _successes(times: Longs, begin: int, end: int) -> int:
    return int(np.diff(np.searchsorted(times, (begin, end), "right"))[0])


def overlapping_joined(outages: Sequence[Outage]) -> list[Outage]:
    """Return the times in which at least one region was down, in order."""
    found: list[Outage] = []
    for outage in sorted(outages, key=lambda outage: outage.onset):
        if found and outage.onset <= found[-1].back:
            found[-1] = found[-1].joined(outage)
        else:
            found.append(outage)
    return found
