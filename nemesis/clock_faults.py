"""Faults of clocks: wall clocks that jump, clocks that run fast or slow, monotonic clocks that step back.

TiKV's leases do not depend on wall clocks. They rely on monotonic clocks that never step, and whose rates are wrong by
at most 2 %, if the lease is short enough for that: see ``cluster.tikv.settings.leases``.
``ClockStep`` and ``StaleLease`` go beyond these assumptions.
"""

from collections.abc import Sequence
from typing import Final

from quorumquake.cluster.api import Cut
from quorumquake.harness.config.option_types import choice, whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.nemesis.effects import Drifting, Severed, Skewed, Stepped
from quorumquake.nemesis.fault import LONG_MS, Injection, LastingFault, Parameter
from quorumquake.nemesis.found_targets import find_clock_targets, find_targets
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.targets import FaultParams

OFFSETS_MS = (100, 250, 500, 1_000, 2_000, 5_000, 10_000, 15_000, 20_000, 30_000, 60_000, 120_000, 300_000)
# The TSO follows the clock of PD's leader ahead, but never falls back (pd/pkg/tso/tso.go: UpdateTimestamp): it stands
# still until true time has caught up. Until then no lock expires, and a long standstill would test nothing. Besides,
# newer TiKVs exit if a timestamp is more than a minute ahead of the TSO (``storage.max-ts.max-drift``).
PD_AHEAD_MS = 10_000
PERIODS_MS = (50, 100, 200, 500, 1_000, 2_000)
RATES_PPM = (500, 2_000, 5_000, 10_000, 20_000)
STROBE_ONE_IN: Final = 3  # skews; the others jump once, as a clock does that is set wrongly
BEYOND_LEASE_MS: Final = OFFSETS_MS[-6:]  # 15 s and more, which is longer than a lease
MOST_MS: Final = 86_400_000


class ClockSkew(LastingFault):
    """Wall clocks jump once, or back and forth until the fault ends (a strobe)."""

    kind = "clock-skew"
    wording = ("wrong clock", "wrong clocks")
    needs = ("skew",)
    # Often all PD members at once, each by another amount: the TSO window that PD saves protects against this.
    aims_at = (("one", 2), ("some", 2), ("all", 2), ("pds", 4), ("pd-leader", 2), ("region-leader", 2), ("isolated", 4))
    parameters = (
        Parameter("offsets_ms", whole_number(-MOST_MS, MOST_MS), default=-60_000, each_node=True),
        Parameter("period_ms", whole_number(1, MOST_MS)),
        Parameter("beside", choice("partition")),
    )

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the targets, an offset for each, and sometimes a period at which the clocks jump back and forth."""
        targets = super().draw(stream, topology)
        offsets = [_draw_offset_ms(stream, node in topology.pds) for node in targets["nodes"]]
        plan: FaultParams = {**targets, "offsets_ms": offsets}
        if stream.chance(1, STROBE_ONE_IN):
            plan["period_ms"] = stream.choice(PERIODS_MS)
        return plan

    def draw_beside_partition(self, stream: Stream, partition: FaultParams) -> FaultParams:
        """Draw a skew for the region's leader that a partition cuts off: back by more than the length of a lease."""
        targets = {"on": "isolated", "nodes": partition["nodes"], "key": partition["key"]}
        return {**targets, "offsets_ms": [-stream.choice(BEYOND_LEASE_MS)], "beside": "partition"}

    def why_idle(self, plan: FaultParams, topology: Topology) -> str:  # noqa: ARG002
        """Return a reason if all clocks stay right."""
        return "" if any(plan["offsets_ms"]) else "give offsets_ms another value than 0"

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the target nodes, and effects that skew their wall clocks by the plan's offsets."""
        period = plan.get("period_ms", 0) * MILLISECOND
        pds = situation.topology.pds
        offsets = {
            node: _limit_offset_ms(offset, node in pds)
            for node, offset in _value_per_node(plan, situation, plan["offsets_ms"]).items()
        }
        return Injection(list(offsets), [Skewed(node, ms * MILLISECOND, period) for node, ms in offsets.items()])


def _value_per_node(plan: FaultParams, situation: Situation, values: Sequence[int]) -> dict[str, int]:
    """Map each node whose clock the fault will change to its entry of ``values``, which has one per planned target.

    A node that replaces unavailable targets gets the first value. So does one that the plan did not foresee.
    """
    drawn = dict(zip(find_targets(plan, situation), values, strict=False))
    return {node: drawn.get(node, values[0]) for node in find_clock_targets(plan, situation)}


def _draw_offset_ms(stream: Stream, on_pd: bool) -> int:
    offset = stream.choice(OFFSETS_MS)
    return -offset if stream.chance(1, 2) else _limit_offset_ms(offset, on_pd)


def _limit_offset_ms(offset: int, on_pd: bool) -> int:
    return min(offset, PD_AHEAD_MS) if on_pd else offset


class ClockDrift(LastingFault):
    """Wall clocks and monotonic clocks run fast or slow by up to 2 %."""

    kind = "clock-drift"
    wording = ClockSkew.wording
    needs = ("drift",)
    aims_at = (("one", 2), ("some", 3), ("all", 1), ("pd-leader", 1), ("region-leader", 2))
    parameters = (Parameter("ppm", whole_number(-RATES_PPM[-1], RATES_PPM[-1]), default=RATES_PPM[-1], each_node=True),)
    lengths = (30, 30, 40)  # a wrong rate takes time to matter

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the targets and the rate of each."""
        targets = super().draw(stream, topology)
        rates = [stream.choice(RATES_PPM) * stream.choice((1, -1)) for _ in targets["nodes"]]
        return {**targets, "ppm": rates}

    def why_idle(self, plan: FaultParams, topology: Topology) -> str:  # noqa: ARG002
        """Return a reason if all clocks keep their rate."""
        return "" if any(plan["ppm"]) else "give ppm another value than 0"

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the target nodes, and effects that make their clocks drift at the plan's rates."""
        rates = _value_per_node(plan, situation, plan["ppm"])
        return Injection(list(rates), [Drifting(node, ppm) for node, ppm in rates.items()])


class ClockStep(LastingFault):
    """A region's leader is cut off from all servers, and then its monotonic clock steps back.

    Its lease then seems valid long after the others have elected a new leader. Clients still reach the old one, so even
    a correct TiKV serves stale reads. Before the cut, a step would often make TiKV panic: it compares its clock with
    those of messages from its peers.
    """

    kind = "clock-step"
    wording = ClockSkew.wording
    needs = ("step_monotonic", "partition")
    aims_at = (("region-leader", 1),)
    fits_tidb = False
    recovery_ms = (2_000, 4_000, 8_000)
    parameters = (Parameter("back_ms", whole_number(1, MOST_MS), 60_000, drawn=(20_000, 30_000, 45_000, 60_000)),)

    def draw_duration_ns(self, stream: Stream, plan: FaultParams) -> int:  # noqa: ARG002
        """Draw a duration that is longer than an election."""
        return stream.choice(LONG_MS) * MILLISECOND

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return effects that cut the targets off from all other servers, and then step their monotonic clocks back."""
        targets = find_clock_targets(plan, situation)
        rest = [node for node in situation.topology.below_tidb().servers if node not in targets]  # TiDB is a client
        steps = [Stepped(node, -plan["back_ms"] * MILLISECOND) for node in targets]
        return Injection(targets, [Severed(Cut.between(targets, rest))], then=steps)


FIRST_NS: Final = 10 * SECOND
DURATION_NS: Final = 25 * SECOND  # an election, and then time to read
INTERVAL_NS: Final = 45 * SECOND


class StaleLease(ClockStep):
    """A ``ClockStep`` at fixed times: a positive control, see docs/faults.md#clocks. ``--lease-step`` sizes it.

    Stale reads under this fault are no defect of TiKV. They show that the harness detects a stale read if there is one.
    """

    kind = "stale-lease"
    parameters = (Parameter("back_ms", whole_number(1, MOST_MS), 60_000, drawn=(60_000,)),)

    def fixed_times(self, limit_ns: int) -> Sequence[tuple[int, int]]:
        """Return starts and durations: one fault early in the run, and one more every 45 s while a full one fits."""
        first = min(FIRST_NS, limit_ns // 4)
        times = [(first, min(DURATION_NS, limit_ns - MILLISECOND - first))]
        return times + [
            (start, DURATION_NS) for start in range(first + INTERVAL_NS, limit_ns - DURATION_NS, INTERVAL_NS)
        ]
