"""How many payments failed and how slow the others were, and whether the harness or its machine was the limit."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

import numpy as np

from quorumquake.checkers.drill.after_repair import LONGEST_CURVE_S
from quorumquake.checkers.drill.attempts import NEVER, Attempts
from quorumquake.checkers.drill.outages import SHORTEST, Outage
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.records.drill.entries import Strain
from quorumquake.harness.records.drill.table import HARNESS_LIMIT, Second, Service

_SAMPLES: Final = {0.5: 10, 0.99: 100}  # the least number of samples for each quantile
_NOTABLE_SHARE: Final = 0.01  # of the payments; more than this would change p99
_LATE_NS: Final = 100 * MILLISECOND
_LEAST_IDLE: Final = 0.1
_MOST_HARNESS: Final = 0.9
_LEAST_PATIENCE_NS: Final = 250 * MILLISECOND
_CURVE_BEFORE_S: Final = 5


class Load:
    """The payments of a drill, which are due at even intervals, ``rate`` times a second, before ``until``."""

    def __init__(self, payments: Attempts, rate: float, until: int = NEVER) -> None:
        self._payments = payments
        self._until = until
        self._interval = round(SECOND / rate)
        self._origin = int(payments.due[0]) if len(payments.due) else 0
        self._ends = np.sort(payments.end)
        self._most_open = int(self._open_at(payments.start).max(initial=0))

    def _open_at(self, times: Longs) -> Longs:
        return np.searchsorted(self._payments.start, times, "right") - np.searchsorted(self._ends, times, "right")

    def _planned(self, begin: int, end: int) -> range:
        """Return the times in a period at which a payment was due. None was before the first one."""
        begin = max(begin, self._origin)
        return range(begin + (self._origin - begin) % self._interval, min(end, self._until), self._interval)

    def _due_in(self, begin: int, end: int) -> Attempts:
        return self._payments.where((self._payments.due >= begin) & (self._payments.due < end))

    def service(self, begin: int, end: int) -> Service:
        """Count the payments that were due in a period, whenever they ended. Latencies count from the planned start."""
        begun = self._due_in(begin, end)
        due = max(len(self._planned(begin, end)), len(begun.due))
        took = (begun.end - begun.due)[begun.is_ok] / SECOND
        p50, p99 = (
            float(np.quantile(took, share, method="inverted_cdf")) if len(took) >= least else None
            for share, least in _SAMPLES.items()
        )
        return Service(due, due - len(took), due - len(begun.due), p50, p99)

    def curve(self, start: int, end: int, outages: Sequence[Outage], lead_ns: int = 0) -> list[Second]:
        """Return each whole second from just before a fault's ``start``, or from ``lead_ns`` earlier, to ``end``.

        Each of the ``outages`` must be that of a single region.
        """
        before_s = _CURVE_BEFORE_S + min(lead_ns // SECOND, LONGEST_CURVE_S)
        shown = self._due_in(start - before_s * SECOND, end)
        order = np.argsort(shown.due, kind="stable")
        took = np.where(shown.is_ok, shown.end - shown.due, -1)[order].tolist()
        seconds = range(-before_s, min((end - start) // SECOND, LONGEST_CURVE_S))
        edges = np.searchsorted(shown.due[order], start + SECOND * np.arange(seconds.start, seconds.stop + 1)).tolist()
        points = []
        for at, (first, last) in zip(seconds, pairwise(edges), strict=False):
            begin = start + at * SECOND
            of_ok = [latency for latency in took[first:last] if latency >= 0]
            due = max(len(self._planned(begin, begin + SECOND)), last - first)
            down = {
                outage.regions
                for outage in outages
                if max(outage.onset, start) < begin + SECOND and outage.last >= begin
            }
            points.append(Second(at, due, len(of_ok), max(of_ok) / SECOND if of_ok else None, len(down)))
        return points

    def limits(self, begin: int, end: int, strains: Sequence[Strain]) -> list[str]:
        """Return a sentence for each sign that the figures of a period show the limits of the test itself.

        If a payment began late or never, blame stuck clients if the open payments were at their peak, else the harness.
        """
        found = strained(begin, end, strains)
        begun, planned = self._due_in(begin, end), self._planned(begin, end)
        held_back = np.setdiff1d(np.array(planned, np.int64), begun.due[begun.start - begun.due <= _LATE_NS])
        stuck = int(np.count_nonzero(self._open_at(held_back + _LATE_NS) >= max(self._most_open, 1)))
        if stuck > _NOTABLE_SHARE * len(planned):
            found.append(
                f"{count(stuck, 'payment')} began late or never, because all clients were stuck; "
                "with more clients, they might have succeeded."
            )
        if len(held_back) - stuck > max(_NOTABLE_SHARE * len(planned), stuck // 4):  # clients free up one by one
            late = count(len(held_back) - stuck, "payment")
            found.append(f"{HARNESS_LIMIT}: {late} began late or never, although clients were free.")
        return found


def strained(begin: int, end: int, strains: Sequence[Strain]) -> list[str]:
    """Return a sentence if the machine or the harness had no CPU left in more than a quarter of a period."""
    after = [strain for strain in strains if strain.time > begin]
    own = after[: sum(strain.time < end for strain in after) + 1]
    found = []
    if (busy := sum(strain.idle < _LEAST_IDLE for strain in own)) > len(own) / 4:
        found.append(f"The machine was a limit: it had almost no idle CPU for {busy / len(own):.0%} of the time.")
    if (busy := sum(strain.harness > _MOST_HARNESS for strain in own)) > len(own) / 4:
        found.append(f"{HARNESS_LIMIT}: it used a whole core for {busy / len(own):.0%} of the time.")
    return found


def patience_of(baseline: Service | None) -> int:
    """Return the time in ns after which a payment without an answer counts as blocked, and not merely as slow."""
    usual = baseline and (baseline.p99 or baseline.p50)
    return min(max(round(2 * (usual or 0) * SECOND), _LEAST_PATIENCE_NS), SHORTEST)


def has_failures(service: Service) -> bool:
    """Whether so many payments failed that p99 would be the latency of a failed payment."""
    return service.failed > _NOTABLE_SHARE * service.due


def flattering_p99(service: Service, baseline: Service | None) -> list[str]:
    """Return a sentence if p99 looks as good as the baseline's only because the failed payments have no latency."""
    if not has_failures(service) or service.p99 is None or (baseline and service.p99 > 2 * (baseline.p99 or 0)):
        return []
    return [f"p99 leaves out the {service.failed / service.due:.0%} of the payments that failed."]
