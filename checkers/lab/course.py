"""The course of a lab: its rates, its groups of faults, and the times without a fault. Times are in ns."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final, NamedTuple

from quorumquake.checkers.outages.regions import NEVER
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.costs import Group
from quorumquake.harness.records.orders import Rate

_WARM_UP_NS: Final = 4 * SECOND  # before a baseline: new clients connect, and fill their caches of regions
_MARGIN_NS: Final = SECOND  # after a baseline: a fault can delay a payment that was due just before it
_SHORTEST_BASELINE_NS: Final = 10 * SECOND  # as in a drill
_LONGEST_BASELINE_NS: Final = 30 * SECOND
CALM_NS: Final = _WARM_UP_NS + _SHORTEST_BASELINE_NS + _MARGIN_NS  # the time without a fault that a baseline needs


class Course(NamedTuple):
    """The ``rates`` and the ``groups`` of a lab, each in the order of time. The first rate holds from the start."""

    rates: Sequence[Rate]
    groups: Sequence[Group]

    def rate_at(self, time: int) -> Rate:
        """Return the rate at a time, with the time after which it has held without a break."""
        return next(change for change in reversed(self._changes()) if change.time <= time)

    def baselines(self, time: int) -> dict[float, tuple[int, int]]:
        """Return for each rate the begin and the end of its latest baseline before ``time``."""
        changes = self._changes()
        times = [*(change.time for change in changes), NEVER]
        found: dict[float, tuple[int, int]] = {}
        for since, until in self._without_faults():
            for at in range(bisect_right(times, since) - 1, bisect_left(times, min(until, time))):
                begin, end = max(since, times[at]), min(until, times[at + 1], time)
                if end - begin >= CALM_NS:
                    end -= _MARGIN_NS
                    found[changes[at].rate] = max(begin + _WARM_UP_NS, end - _LONGEST_BASELINE_NS), end
        return found

    def _changes(self) -> list[Rate]:
        changes = [Rate(-1, self.rates[0].rate)]
        for entry in self.rates:
            if entry.rate != changes[-1].rate:
                changes.append(entry)
        return changes

    def _without_faults(self) -> list[tuple[int, int]]:
        """Return the times between the groups. None begins after a group from which the cluster has not recovered."""
        ends = [group.ended.time if group.is_over and not group.ended.why_unsettled else NEVER for group in self.groups]
        return list(zip([0, *ends], [*(group.start for group in self.groups), NEVER], strict=True))
