"""Finds the times in which a region did not serve, from the clients' attempts alone. Times are in ns.

The record proves only two things. A success proves that all its regions served at some time between its start and its
end. An attempt that failed for lack of service, or that waited for long, proves that one of its regions did not serve
at some time after its start; it is a *witness*. Nothing is known about a time without attempts.

An outage of a region is a time without a success there, whose witnesses span at least ``SHORTEST``. It is no outage if

- it has fewer than ``FEWEST`` witnesses while other regions serve, as when a lock blocks one key;
- a longer outage of another region explains the witnesses, because a transfer touches two regions;
- its witnesses succeeded, and one of their regions was about as slow before or after that time.

An outage lasts until ``FEWEST`` attempts in a row have succeeded, and ends with the first of them.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.outages.regions import FEWEST, NEVER, Region
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.time import MILLISECOND, SECOND, merge_spans

SHORTEST: Final = SECOND
PAUSE: Final = 2 * SECOND  # the least time without an attempt after which nothing is known of a region
_LONGEST_PAUSE: Final = 10 * SECOND
_INTERVALS: Final = 12  # such a time is this many times the usual one between two attempts
_LEAST_PATIENCE: Final = 250 * MILLISECOND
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
        """Remove the witnesses that succeeded and touched a region in which all attempts took about as long."""
        if not self.region.is_ok[self.witnesses].any():
            return self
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


def patience_for(usual: int) -> int:
    """Return the time after which an attempt without an answer is blocked, if the ``usual`` ones take so long."""
    return min(max(2 * usual, _LEAST_PATIENCE), SHORTEST)


def find_outages(regions: Sequence[Region], begin: int, end: int, patience: int, most: int = NEVER) -> list[Outage]:
    """Return the outages of single regions that had witnesses between ``begin`` and ``end``.

    An attempt that has had no answer for ``patience`` is a witness. Only the ``most`` longest silences are examined.
    """
    all_ends = np.sort(np.concatenate([region.ok_ends for region in regions]))
    silences = [
        silence
        for region in regions
        for silence in _silences(region, begin, end, patience)
        if silence.is_outage(all_ends)
    ]
    kept: list[_Silence] = []
    for silence in sorted(silences, key=_Silence.tried_for, reverse=True)[:most]:
        if _unexplained(silence, kept).is_outage(all_ends):
            kept.append(silence)
    kept.sort(key=lambda silence: silence.begin)
    found: list[Outage] = []
    for region in dict.fromkeys(silence.region for silence in kept):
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


def witnessed(outage: Outage, region: Region, patience: int) -> list[tuple[int, int]]:
    """Return the parts of an outage of one region in which attempts failed or waited without a pause.

    Clients that are stuck elsewhere try nothing here, and the region may have served meanwhile. An attempt waits only
    until a later one has succeeded.
    """
    among = np.arange(*np.searchsorted(region.start, (outage.onset, outage.last + 1)))
    has_waited = region.is_ok[among] & (region.end[among] - region.start[among] > patience)
    among = among[region.is_unserved[among] | has_waited]
    usual = int(np.median(np.diff(region.start))) if len(region.start) > FEWEST else 0
    pause = min(max(_INTERVALS * usual, PAUSE), _LONGEST_PAUSE)
    attempts = zip(region.start[among].tolist(), region.end[among].tolist(), strict=True)
    return merge_spans(((start, min(end, region.served_after(start))) for start, end in attempts), pause)


def overlapping_joined(outages: Sequence[Outage]) -> list[Outage]:
    """Return the times in which at least one region was down, in order."""
    found: list[Outage] = []
    for outage in sorted(outages, key=lambda outage: outage.onset):
        if found and outage.onset <= found[-1].back:
            found[-1] = found[-1].joined(outage)
        else:
            found.append(outage)
    return found
