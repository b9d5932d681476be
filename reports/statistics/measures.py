"""The measures of a run, which ``compare`` and the limits of a gate use."""

from collections.abc import Mapping
from typing import Final

import msgspec

from quorumquake.checkers.run.latencies import Latencies, Timing
from quorumquake.checkers.run.reads import WAYS, ReadStatistics
from quorumquake.checkers.run.stats import Stats
from quorumquake.checkers.run.write_outages import WRITE_OUTAGE, write_outage_in
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.figure import PERCENTILES, Figure, percentile
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.results import Results
from quorumquake.reports.statistics.overview import Overview

WRITES_DOWN: Final = "write-outage"
THROUGHPUT: Final = "throughput"
UNANSWERED: Final = "unanswered"
ANSWERED_P50: Final = "answered-p50"
STALENESS: Final = "staleness"
_READS: Final = ("read", *(f"{way}-read" for way in WAYS))
READ_LATENCIES: Final = tuple(f"{reads}-{name}" for reads in _READS for name in PERCENTILES)


class Basis(msgspec.Struct, frozen=True):
    """The operations that a latency covers.

    Attributes:
        most: the upper bound of the latency in seconds; None if it rests on operations without an answer.
        answered: the number of those that succeeded, or ended with a conflict or a refusal.
    """

    most: float | None
    answered: int
    gave_up: int
    never_began: int

    @property
    def words(self) -> str:
        """A phrase such as ``of 2,250 operations, of which 12 gave up and 1,240 never began``."""
        lacking = {"gave up": self.gave_up, "never began": self.never_began}
        which = " and ".join(f"{number:,} {what}" for what, number in lacking.items() if number)
        operations = count(self.answered + self.gave_up + self.never_began, "operation")
        return f"of {operations}, {f'of which {which}' if which else 'all answered'}"


def figure_in(measures: Mapping[str, float], bases: Mapping[str, Basis], name: str) -> Figure:
    """Return a measure with its bounds. ``measures`` has the lower one; only a latency has a basis."""
    return Figure(measures[name], bases[name].most if name in bases else measures[name])


def measure(
    seen: Overview, timing: Timing, reads: Mapping[str, ReadStatistics] | None = None
) -> tuple[dict[str, float], dict[str, Basis]]:
    """Return the measures of the clients' work, with times in seconds, and the basis of each latency.

    A measure that the run lacks is left out.

    - ``p50``, ``p95`` and ``p99``: lower bounds for the latency of all planned operations, from their planned start.
      ``READ_LATENCIES`` are the same for the ``reads``.
    - ``answered-p50``: the median of the operations that got an answer.
    - ``unanswered``: the share of the planned operations that gave up or never began.
    - ``throughput``: successful operations in a second of the main phase.
    - ``recovery``: from the end of a fault until every client has succeeded again, at worst.
    - ``unavailable``: the longest time without a successful operation, although some were tried.
    - ``staleness``: that of the worst read.
    """
    by_way = {f"{way}-read-": own.planned.with_share_of(timing.latencies) for way, own in (reads or {}).items()}
    found: dict[str, float] = {}
    bases: dict[str, Basis] = {}
    for prefix, latencies in {"": timing.latencies, "read-": sum(by_way.values(), Latencies()), **by_way}.items():
        for name, share in PERCENTILES.items() if any(latencies.counts) else ():
            figure = latencies.figure(share)
            found[prefix + name] = figure.least
            bases[prefix + name] = Basis(figure.most, *map(round, latencies.counts))
    answered, *unanswered = counts = timing.latencies.counts
    if answered:
        found[ANSWERED_P50] = percentile(timing.latencies.answered, 0.5) / SECOND
    if any(counts):
        found[UNANSWERED] = sum(unanswered) / sum(counts)
    if timing.throughput is not None:
        found[THROUGHPUT] = timing.throughput
    if times := recoveries(seen):
        found["recovery"] = max(times.values())
    if seen.longest_outage is not None:
        found["unavailable"] = seen.longest_outage.length / SECOND
    if reads and any(own.latencies for own in reads.values()):
        found[STALENESS] = max(own.worst_staleness for own in reads.values()) / SECOND
    return found, bases


def harness_limit(spec: RunSpec, timing: Timing) -> str:
    """Say that the harness did not keep the rate of a run; empty if it did. In virtual time, it is never slow."""
    if spec.simulated or not timing.missed:
        return ""
    return f"the harness did not keep the rate: {count(timing.missed, 'operation')} never began, with clients free"


def measure_writes(results: Results) -> dict[str, float]:
    """Return the longest outage of writes in seconds, as ``WRITES_DOWN``; nothing if it was not measured."""
    outage = write_outage_in(results)
    is_measured = WRITE_OUTAGE in results.details_of(Stats.name)
    return {WRITES_DOWN: outage.length / SECOND if outage else 0.0} if is_measured else {}


def recoveries(seen: Overview) -> dict[str, float]:
    """Return the slowest recovery from each kind of fault, in seconds.

    If a client never succeeded again, the recovery lasts until the end of the history.
    """
    found: dict[str, float] = {}
    for fault in seen.faults:
        if fault.recovery and (fault.recovery.failed or fault.recovery.last_ns):
            took_ns = fault.recovery.last_ns or 0
            if fault.recovery.failed:
                took_ns = seen.duration_ns - fault.end_ns
            found[fault.kind] = max(found.get(fault.kind, 0.0), took_ns / SECOND)
    return found
