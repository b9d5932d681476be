"""What the rolling upgrades of several runs cost, by node."""

from collections.abc import Sequence
from statistics import median
from typing import Final

import msgspec

from quorumquake.checkers.run.upgrade import Load, UpgradeStep
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.text import duration, printable

_NAME: Final = 40  # characters of a node


class NodeCost(msgspec.Struct):
    """What the upgrades of a node cost in several runs. Times are in ns; the medians are those of the runs.

    Attributes:
        upgrades: how many upgrades of the node were verified, and how many began.
        took_ns: the median duration of an upgrade.
        before_ns, during_ns: the medians of the median latencies; None if no run had enough operations.
        outage_ns: the longest outage of all runs.
        forced: the steps that stopped it while it led regions. The latencies and the outage leave them out.
    """

    node: str
    upgrades: tuple[int, int]
    took_ns: int
    before_ns: int | None
    during_ns: int | None
    outage_ns: int
    forced: int = 0

    @property
    def cells(self) -> tuple[str, ...]:
        """The table cells: node, upgrades done of those begun, duration, latency before and during, and outage."""
        done, begun = self.upgrades
        latencies = ["" if found is None else duration(found) for found in (self.before_ns, self.during_ns)]
        outage = duration(self.outage_ns) if self.outage_ns else "none"
        if self.forced:
            outage = f"{outage} ({self.forced} forced)" if self.forced < begun else "all forced"
        return printable(self.node, _NAME), f"{done} of {begun}", duration(self.took_ns), *latencies, outage


def costs_of(steps: Sequence[UpgradeStep]) -> list[NodeCost]:
    """Return for each node the median duration and latencies of its upgrade steps, and their longest outage."""
    nodes = group_pairs((step.node, step) for step in steps if step.begun)
    return [
        NodeCost(
            node=node,
            upgrades=(sum(step.verified for step in own), len(own)),
            took_ns=int(median(step.end_ns - step.start_ns for step in own)),
            before_ns=_median_latency([step.before for step in own if not step.forced]),
            during_ns=_median_latency([step.during for step in own if not step.forced]),
            outage_ns=max((step.outage_ns for step in own if not step.forced), default=0),
            forced=sum(step.forced for step in own),
        )
        for node, own in sorted(nodes.items(), key=lambda pair: (not pair[0].startswith("pd"), pair[0]))
    ]


def _median_latency(loads: Sequence[Load | None]) -> int | None:
    found = [load.p50_ns for load in loads if load]
    return int(median(found)) if found else None
