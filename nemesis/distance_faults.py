"""Faults of distance: messages that take long, and the loss of a whole zone."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.cluster.api import QUEUED_DELAY, Cut, Degradation
from quorumquake.harness.config.option_types import choice, text, whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.nemesis.effects import Dead, Degraded, Severed
from quorumquake.nemesis.fault import Injection, LastingFault, Parameter
from quorumquake.nemesis.network_faults import DELAYS_MS, Degrade
from quorumquake.nemesis.process_faults import Kill
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.targets import Plan, find_targets

HOW: Final = ("dead", "cut")


class Delay(LastingFault):
    """The messages of some nodes are late. Unlike ``Degrade``, it also works on a kernel without netem."""

    kind = "delay"
    wording = ("slow network", "slow networks")
    needs = ("degrade",)
    needs_one_of = ("delay", QUEUED_DELAY)
    in_all = False
    aims_at = Degrade.aims_at
    parameters = (Parameter("delay_ms", whole_number(1, 2_000), default=100),)

    def draw(self, stream: Stream, topology: Topology) -> Plan:
        """Draw the targets and the delay."""
        return {**super().draw(stream, topology), "delay_ms": stream.choice(DELAYS_MS)}

    def resolve(self, plan: Plan, situation: Situation) -> Injection:
        """Delay the messages of the targets."""
        targets = find_targets(plan, situation)
        return Injection(targets, [Degraded(tuple(targets), Degradation(delay_ns=plan["delay_ms"] * MILLISECOND))])


class ZoneLoss(LastingFault):
    """All servers of a zone are killed at once, or cut off from those of the other zones."""

    kind = "zone-loss"
    wording = ("lost zone", "lost zones")
    needs = ("kill", "partition")
    in_all = False
    recovery_ms = Kill.recovery_ms
    parameters = (Parameter("zone", text("ZONE")), Parameter("how", choice(*HOW), default=HOW[0]))

    def why_impossible(self, topology: Topology) -> str:
        """It needs zones."""
        return "" if topology.zones else "the cluster has no zones; add --zones"

    def draw(self, stream: Stream, topology: Topology) -> Plan:
        """Draw the zone, and how it is lost."""
        return {"zone": stream.choice(list(topology.zones)), "how": stream.choice(HOW)}

    def complete(self, given: Mapping[str, Any], topology: Topology) -> Plan:
        """Check the zone. If none is named, the last one is lost."""
        names = list(topology.zones)
        return super().complete({**given, "zone": choice(*names).read(given.get("zone", names[-1]), "zone")}, topology)

    def duration_percentages(self, plan: Plan) -> tuple[int, int, int]:  # noqa: ARG002
        """Most last until the other zones have elected leaders."""
        return (10, 30, 60)

    def resolve(self, plan: Plan, situation: Situation) -> Injection:
        """Kill the servers of the zone, or cut their links."""
        lost = list(situation.topology.zones[plan["zone"]])
        if plan["how"] == "dead":
            return Injection(lost, [Dead(node) for node in lost])
        others = [node for node in situation.topology.servers if node not in lost]
        return Injection(lost, [Severed(Cut.between(lost, others))])
