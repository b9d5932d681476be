"""Faults of the network between servers: partitions, lost zones, and links that lose, delay or throttle messages.

In a drawn partition, clients reach every server. So they can still talk to a leader that has lost its peers, which is
what makes such a leader dangerous. Only a scenario can name links by two sides and a direction: see ``sides.py``.
"""

from collections.abc import Mapping
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.api import ASPECTS, QUEUED_DELAY, Cluster, Cut, Degradation
from quorumquake.harness.config.option_types import choice, text, whole_number
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Stream, by_weight
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.history.links import link_words
from quorumquake.nemesis.effects import Dead, Degraded, Severed
from quorumquake.nemesis.fault import MIDDLE_MS, Injection, LastingFault, Parameter
from quorumquake.nemesis.found_targets import find_targets, regions_led
from quorumquake.nemesis.given_targets import complete_targets, existing_nodes
from quorumquake.nemesis.process_faults import Kill
from quorumquake.nemesis.shapes import cut_of, cuts_a_link, draw_side
from quorumquake.nemesis.sides import (
    ARROWS,
    OTHERS,
    complete_sides,
    describe_sides,
    has_sides,
    inject_between,
    prepare_links,
)
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.targets import FaultParams, WeightedAims, draw_targets, why_no_target

SHAPES = (
    ("alone", 9),  # one node is cut off from all servers
    ("from-stores", 4),  # a region's leader is cut off from the other stores, but not from PD
    ("halves", 2),
    ("minority", 1),  # a minority of the stores and one PD member, or a minority of each role, are cut off
    ("one-way", 2),  # messages flow in one direction only
    ("ring", 1),  # every server reaches a majority, and no two reach the same one
    ("bridge", 1),  # one server reaches both halves
)
# The targets of the shapes that cut off one node.
SINGLE_NODE: frozendict[str, WeightedAims] = frozendict({
    "alone": (("one", 1), ("pd-leader", 2), ("region-leader", 7)),
    "from-stores": (("region-leader", 1),),
    "one-way": (("one", 1), ("region-leader", 1)),
})


class Partition(LastingFault):
    """Links between servers are cut."""

    kind = "partition"
    wording = ("network failure", "network failures")
    needs = ("partition",)
    recovery_ms = (1_000, 2_000, 4_000, 8_000)
    parameters = (Parameter("again", whole_number(1)),)  # counts the repetitions of an unstable link
    takes_sides = True

    def why_impossible(self, topology: Topology) -> str:
        """Return a reason if the cluster has fewer than two nodes, and so no link to cut; otherwise empty."""
        return why_no_target("some", topology)

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a shape and the nodes on one side of it."""
        shape = stream.choice(by_weight(dict(SHAPES)))
        if not cuts_a_link(shape, topology):
            shape = "alone"
        if shape not in SINGLE_NODE:
            return {"shape": shape, "on": shape, "nodes": draw_side(stream, topology, shape)}
        lost = {"lost": stream.choice(("in", "out"))} if shape == "one-way" else {}
        return {"shape": shape, **lost, **draw_targets(stream, topology, SINGLE_NODE[shape])}

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's shape and targets. By default the targets lose all other servers."""
        if has_sides(given):
            if "shape" in given or "lost" in given:
                raise UsageError("to and direction replace shape and lost: give only one of the two forms")
            return self.with_parameters(given, topology, complete_sides(given, topology))
        shape = choice(*dict(SHAPES)).read(given.get("shape", "alone"), "shape")
        if not cuts_a_link(shape, topology):
            raise UsageError(f"the cluster has too few servers for the shape {shape}")
        lost = {"lost": choice("in", "out").read(given.get("lost", "in"), "lost")} if shape == "one-way" else {}
        if shape in SINGLE_NODE:
            targets = complete_targets(given, topology)
        else:  # the shape says which part the nodes play
            targets = {"on": shape, "nodes": existing_nodes(given.get("nodes", given.get("on")), topology)}
        plan = {"shape": shape, **lost, **targets}
        if not cut_of(plan, targets["nodes"], topology).links:
            raise UsageError(
                f"this partition cuts no link, because the shape {shape} leaves {', '.join(targets['nodes'])} no other "
                "side: change the targets, or repeat them as `to`, which cuts them off from each other"
            )
        return self.with_parameters(given, topology, plan)

    def duration_percentages(self, plan: FaultParams) -> tuple[int, int, int]:
        """Return the shares of short, middle and long partitions, which depend on whether a leader is cut off.

        A leader stays cut off until the locks of its transactions expire, or until another is elected (PD: 6 s).
        """
        if plan["on"] == "region-leader" and plan["shape"] != "one-way":
            return (5, 45, 50)
        return (20, 70, 10) if plan["on"] == "pd-leader" else (45, 40, 15)

    def draw_repetitions(self, stream: Stream, plan: FaultParams, duration_ns: int) -> int:
        """Draw how often the partition returns shortly after it healed, as unstable links do."""
        cuts_off_leader = plan["on"] == "region-leader" and duration_ns <= MIDDLE_MS[-1] * MILLISECOND
        return stream.choice((1, 2, 3)) if cuts_off_leader else 0

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Find the targets, and return the effect that cuts the links of the plan's shape around them."""
        if has_sides(plan):
            return inject_between(plan, situation, None)
        targets = find_targets(plan, situation)
        return Injection(targets, [Severed(cut_of(plan, targets, situation.topology))])

    def prepare_plan(self, plan: FaultParams, cluster: Cluster) -> None:
        """Check that the cluster can cut the links between two sides."""
        if has_sides(plan):
            prepare_links(plan, cluster, None)

    def describe_links(self, plan: FaultParams) -> str:
        """Return the links that the plan cuts, in words."""
        if has_sides(plan):
            return describe_sides(plan)
        if plan["shape"] in ("ring", "bridge"):  # they cut only links between their own nodes
            return link_words(cut_of(plan, plan["nodes"], Topology((), ())).links)
        other = "the other stores" if plan["shape"] == "from-stores" else OTHERS
        return f"{ARROWS[plan.get('lost', 'both')]} {other}"


LOSSES_PPM = (1_000, 5_000, 10_000, 20_000, 50_000)
DELAYS_MS = (5, 10, 20, 50, 100, 200)
# Further aspects, each with its name in the plan and the values to draw from.
OTHER_ASPECTS = frozendict({
    "duplicate": ("duplicate_ppm", (10_000, 50_000, 200_000)),
    "reorder": ("reorder_ppm", (50_000, 250_000, 500_000)),
    "rate": ("kbit", (256, 1_000, 4_000, 16_000)),
})
PPM = whole_number(0, 1_000_000)
LONGEST_DELAY_MS: Final = 10_000  # the measurement waits for it several times


class _Degrading(LastingFault):
    """Degrades the whole network of its targets, or only the links between two sides."""

    needs = ("degrade",)
    takes_sides = True
    aims_at = (("one", 2), ("some", 3), ("all", 1), ("pd-leader", 1), ("region-leader", 2))

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. For single links, ``prepare_plan`` checks what the cluster can do."""
        if not has_sides(given):
            return super().complete(given, topology)
        plan = self.with_parameters(given, replace(topology, aspects=ASPECTS), complete_sides(given, topology))
        if plan.get("duplicate_ppm") or plan.get("reorder_ppm"):
            raise UsageError("duplicate_ppm and reorder_ppm act on whole nodes: omit them, or to and direction")
        whole_number(0, LONGEST_DELAY_MS).read(plan["delay_ms"], "delay_ms of single links")
        return plan

    def why_idle(self, plan: FaultParams, topology: Topology) -> str:  # noqa: ARG002
        """Return a reason if all links stay sound. Only late messages can be overtaken."""
        if replace(_degradation(plan), reorder_ppm=0) != Degradation():
            return ""
        return "reorder_ppm needs delay_ms" if plan.get("reorder_ppm") else "give loss_ppm, delay_ms or kbit"

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the target nodes, and the effects that degrade their network or their links as the plan says."""
        if has_sides(plan):
            return inject_between(plan, situation, _degradation(plan))
        targets = find_targets(plan, situation)
        return Injection(targets, [Degraded(tuple(targets), _degradation(plan))])

    def prepare_plan(self, plan: FaultParams, cluster: Cluster) -> None:
        """Check that the cluster can degrade the links between two sides."""
        if has_sides(plan):
            prepare_links(plan, cluster, _degradation(plan))

    def describe_links(self, plan: FaultParams) -> str:
        """Return the links that the plan degrades, in words."""
        return describe_sides(plan) if has_sides(plan) else "with all servers and clients"


def _degradation(plan: FaultParams) -> Degradation:
    others = {name: plan[name] for name, _ in OTHER_ASPECTS.values() if name in plan}
    return Degradation(loss_ppm=plan.get("loss_ppm", 0), delay_ns=plan["delay_ms"] * MILLISECOND, **others)


class Degrade(_Degrading):
    """The messages of some nodes are lost, delayed, repeated, reordered or throttled, if the machine supports it."""

    kind = "network"
    slows = True
    wording = Partition.wording
    needs_one_of = ASPECTS
    parameters = (
        Parameter("loss_ppm", PPM, default=0, aspect="loss"),
        Parameter("delay_ms", whole_number(0, 60_000), default=0, aspect="delay"),
        Parameter("duplicate_ppm", PPM, aspect="duplicate"),
        Parameter("reorder_ppm", PPM, aspect="reorder"),
        Parameter("kbit", whole_number(1), aspect="rate"),
    )

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the targets and what is wrong with their network."""
        how = stream.choice(_available_ways(topology))
        loss = stream.choice(LOSSES_PPM) if how in {"loss", "both"} else 0
        delay = stream.choice(DELAYS_MS) if how in {"delay", "both", "reorder"} else 0
        plan = {**super().draw(stream, topology), "loss_ppm": loss, "delay_ms": delay}
        if how in OTHER_ASPECTS:
            name, values = OTHER_ASPECTS[how]
            plan[name] = stream.choice(values)
        return plan


def _available_ways(topology: Topology) -> list[str]:
    """Return the ways in which this cluster can degrade its network. ``both`` means loss and delay together."""
    ways = [aspect for aspect in ASPECTS if aspect in topology.aspects and aspect not in OTHER_ASPECTS]
    if len(ways) > 1:
        ways.append("both")
    # Reordering needs a delay.
    return ways + [way for way in OTHER_ASPECTS if way in topology.aspects and (way != "reorder" or "delay" in ways)]


_LARGEST: Final = "largest"  # stands for the name of a zone
HOW: Final = ("dead", "cut")


class Delay(_Degrading):
    """The messages of some nodes are late. Unlike ``Degrade``, it also works on a kernel without netem."""

    kind = "delay"
    wording = ("slow network", "slow networks")
    needs_one_of = ("delay", QUEUED_DELAY)
    in_all = False
    parameters = (Parameter("delay_ms", whole_number(1, LONGEST_DELAY_MS), default=100, drawn=DELAYS_MS),)


def _largest_zone(situation: Situation) -> tuple[str, ...]:
    """Return the nodes of the largest zone that leads a region. Of equal zones, take the one that leads the most."""
    led = regions_led(situation)

    def rank(nodes: tuple[str, ...]) -> tuple[bool, int, int]:
        leaders = sum(led[node] for node in nodes)
        return leaders > 0, len(nodes), leaders

    return max(situation.topology.zones.values(), key=rank)


class ZoneLoss(LastingFault):
    """All servers of a zone are killed at once, or cut off from those of the other zones."""

    kind = "zone-loss"
    wording = ("lost zone", "lost zones")
    needs = ("kill", "partition")
    in_all = False
    recovery_ms = Kill.recovery_ms
    parameters = (Parameter("zone", text("ZONE")), Parameter("how", choice(*HOW), default=HOW[0]))
    lengths = (10, 30, 60)  # an election takes long

    def why_impossible(self, topology: Topology) -> str:
        """Return a reason if the cluster has no zones; otherwise empty."""
        return (
            ""
            if topology.zones
            else "the cluster has no zones; add --zones, or a --topology whose stores differ in a location label"
        )

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the zone, and how it is lost."""
        return {"zone": stream.choice(list(topology.zones)), "how": stream.choice(HOW)}

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values, and check its zone. By default the last zone is lost."""
        names = list(topology.zones)
        return super().complete(
            {**given, "zone": choice(*names, _LARGEST).read(given.get("zone", names[-1]), "zone")}, topology
        )

    def why_idle(self, plan: FaultParams, topology: Topology) -> str:
        """Return a reason if a cut would leave no server on the other side."""
        is_alone = all(len(nodes) == len(topology.servers) for nodes in topology.zones.values())
        return 'all servers are in this zone, so write how = "dead"' if is_alone and plan["how"] == "cut" else ""

    def describe_links(self, plan: FaultParams) -> str:
        """Return the links that the plan cuts, in words."""
        return f"zone={plan['zone']} <-> {OTHERS}" if plan["how"] == "cut" else ""

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the servers of the plan's zone, and effects that kill them or cut them off from all others."""
        lost = list(situation.topology.zones.get(plan["zone"]) or _largest_zone(situation))
        if plan["how"] == "dead":
            return Injection(lost, [Dead(node) for node in lost])
        others = [node for node in situation.topology.servers if node not in lost]
        return Injection(lost, [Severed(Cut.between(lost, others))])
