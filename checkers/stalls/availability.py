"""Computes when each region and PD served the probes. These numbers decide no verdict."""

from typing import Any, Final

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.probes import Sweep

MOST_ROWS: Final = 24
MOST_SPANS: Final = 200  # of a row
_GAP_NS: Final = 3 * SECOND  # a longer time without a probe stays empty

Span = list[int]  # its start and its end


class Availability:
    """Joins the attempts of consecutive sweeps into spans in which a region served or failed."""

    def __init__(self) -> None:
        self._spans: dict[int, list[tuple[bool, Span]]] = {}  # by region; 0 is PD

    def add(self, sweep: Sweep) -> None:
        """Add the next sweep. Skip the probes that had an outdated route."""
        for attempt in sweep.attempts:
            if attempt.kind in ("timestamps", "region") and not attempt.mark:
                spans = self._spans.setdefault(attempt.region, [])
                served = not attempt.error
                if spans and spans[-1][0] == served and sweep.start - spans[-1][1][1] < _GAP_NS:
                    spans[-1][1][1] = sweep.end
                else:
                    spans.append((served, [sweep.start, sweep.end]))

    def details(self) -> dict[str, Any]:
        """Return the number of regions, the longest outage, and rows for PD and the regions with the longest ones."""
        outages = {region: max(map(_length, self._of(region, served=False)), default=0) for region in self._spans}
        shown = sorted(outages, key=lambda region: (region != 0, -outages[region]))[:MOST_ROWS]
        rows = [
            {"region": region, "served": self._of(region, served=True), "failed": self._of(region, served=False)}
            for region in sorted(shown)
        ]
        return {
            "regions": len(outages.keys() - {0}),
            "longest_outage_ns": max(outages.values(), default=0),
            "availability": rows,
        }

    def _of(self, region: int, *, served: bool) -> list[Span]:
        spans = [span for has_served, span in self._spans[region] if has_served == served]
        return sorted(sorted(spans, key=_length)[-MOST_SPANS:])


def _length(span: Span) -> int:
    return span[1] - span[0]
