"""How many payments failed and how slow the others were, and whether the harness or its machine was the limit."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

import numpy as np

from quorumquake.checkers.drill.after_repair import LONGEST_CURVE_S
from quorumquake.checkers.drill.attempts import Attempts
from quorumquake.checkers.outages.detector import Outage, patience_for
from quorumquake.checkers.outages.regions import NEVER
from quorumquake.checkers.run.latencies import Latencies, counted
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.figure import percentile
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.records.drill.entries import Strain
from quorumquake.harness.records.drill.table import Second, Service

_HARNESS_LIMIT: Final = "The harness was a limit"
_SAMPLES: Final = frozendict({0.5: 10, 0.99: 100})  # the least number of samples for each quantile
_NOTABLE_SHARE: Final = 0.01  # of the payments; more than this would change p99
_LATE_NS: Final = 100 * MILLISECOND
_LEAST_IDLE: Final = 0.1
_MOST_HARNESS: Final = 0.9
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

    def service(self, begin: int, end: int) -> Service:
        """Count the payments that were due in a period, whenever they ended. Latencies count from the planned start."""
        begun = self._payments.due_in(begin, end)
        due = max(len(self._planned(begin, end)), len(begun.due))
        took = (begun.end - begun.due)[begun.is_ok] / SECOND
        p50, p99 = (percentile(took, share) if len(took) >= least else None for share, least in _SAMPLES.items())
        of_all = _latencies_of(begun, due).figure(0.99) if due >= _SAMPLES[0.99] else None
        return Service(due, due - len(took), due - len(begun.due), p50, p99, of_all)

    def curve(self, start: int, end: int, outages: Sequence[Outage], lead_ns: int = 0) -> list[Second]:
        """Return each whole second from just before a fault's ``start``, or from ``lead_ns`` earlier, to ``end``.

        Each of the ``outages`` must be that of a single region.
        """
        before_s = _CURVE_BEFORE_S + min(lead_ns // SECOND, LONGEST_CURVE_S)
        shown = self._payments.due_in(start - before_s * SECOND, end)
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
        stuck, late = self._held_back(begin, end)
        if stuck:
            found.append(
                f"{count(stuck, 'payment')} began late or never, because all clients were stuck; "
                "with more clients, they might have succeeded."
            )
        if late:
            found.append(f"{_HARNESS_LIMIT}: {count(late, 'payment')} began late or never, although clients were free.")
        return found

    def is_harness_limit(self, begin: int, end: int, strains: Sequence[Strain], *, has_pause: bool) -> bool:
        """Return whether the harness held payments back in a period. With ``has_pause``, it did so on purpose."""
        is_busy = _busy_shares(begin, end, strains)[1] > 0
        return is_busy or (not has_pause and self._held_back(begin, end)[1] > 0)

    def _held_back(self, begin: int, end: int) -> tuple[int, int]:
        """Count the payments that began late or never: with all clients stuck, and with free ones. A few count as 0."""
        begun, planned = self._payments.due_in(begin, end), self._planned(begin, end)
        held_back = np.setdiff1d(np.array(planned, np.int64), begun.due[begun.start - begun.due <= _LATE_NS])
        stuck = int(np.count_nonzero(self._open_at(held_back + _LATE_NS) >= max(self._most_open, 1)))
        late, few = len(held_back) - stuck, _NOTABLE_SHARE * len(planned)
        return stuck if stuck > few else 0, late if late > max(few, stuck // 4) else 0  # clients free up one by one


def _latencies_of(begun: Attempts, due: int) -> Latencies:
    """Return the latencies of ``due`` payments, of which these began. The others may have waited for the harness."""
    took, gave_up = begun.end - begun.due, begun.is_unserved | begun.is_in_doubt
    return Latencies(counted(took[~gave_up].tolist()), counted(took[gave_up].tolist()), {0: due - len(took)})


def strained(begin: int, end: int, strains: Sequence[Strain]) -> list[str]:
    """Return a sentence if the machine or the harness had no CPU left in more than a quarter of a period."""
    machine, harness = _busy_shares(begin, end, strains)
    found = [f"The machine was a limit: it had almost no idle CPU for {machine:.0%} of the time."] if machine else []
    return found + ([f"{_HARNESS_LIMIT}: it used a whole core for {harness:.0%} of the time."] if harness else [])


def _busy_shares(begin: int, end: int, strains: Sequence[Strain]) -> tuple[float, float]:
    """Return the shares of a period in which the machine and the harness had no CPU left; 0 up to a quarter."""
    after = [strain for strain in strains if strain.time > begin]
    own = after[: sum(strain.time < end for strain in after) + 1]
    counts = sum(strain.idle < _LEAST_IDLE for strain in own), sum(strain.harness > _MOST_HARNESS for strain in own)
    machine, harness = (busy / len(own) if busy > len(own) / 4 else 0.0 for busy in counts)
    return machine, harness


def patience_of(baseline: Service | None) -> int:
    """Return the time in ns after which a payment without an answer counts as blocked, and not merely as slow."""
    usual = baseline and (baseline.p99 or baseline.p50)
    return patience_for(round((usual or 0) * SECOND))


def has_failures(service: Service) -> bool:
    """Whether so many payments failed that p99 would be the latency of a failed payment."""
    return service.failed > _NOTABLE_SHARE * service.due


def flattering_p99(service: Service, baseline: Service | None) -> list[str]:
    """Return a sentence if p99 looks as good as the baseline's only because the failed payments have no latency."""
    if not has_failures(service) or service.p99 is None or (baseline and service.p99 > 2 * (baseline.p99 or 0)):
        return []
    return [f"p99 leaves out the {service.failed / service.due:.0%} of the payments that failed."]
