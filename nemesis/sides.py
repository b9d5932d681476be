"""The links of a fault of the network that has two sides, or a direction.

The plan has the first side as any plan has its targets. ``to`` and ``to_nodes`` are the same for the second side;
without ``to_nodes``, that side is all other servers. ``direction`` is ``both``, ``out`` of the first side, or ``in`` to
it. A fault in both directions without ``to`` has no sides: it acts on its targets as a drawn one does.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.cluster.api import (
    CLIENTS,
    CUT_OFF_CLIENTS,
    LINK_RATE,
    QUEUED_DELAY,
    SILENCE,
    WHY_UNLISTED,
    Capability,
    Cluster,
    CombinedFaults,
    Cut,
    Degradation,
)
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.option_types import choice
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.history.links import link_words
from quorumquake.nemesis.effects import Effect, Impaired, Severed
from quorumquake.nemesis.fault import Injection
from quorumquake.nemesis.found_targets import find_side, find_targets
from quorumquake.nemesis.given_targets import complete_key, complete_side, complete_targets
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import AT_REGION, FaultParams, describe_side, entries_of, role_of

OTHERS: Final = "all other servers"
TO_OTHERS: Final = "others"  # the value of ``to`` for them
SIDE_KEYS: Final = ("to", "direction")
ARROWS: Final = frozendict({"both": "<->", "out": "->", "in": "<-"})
_REVERSE: Final = frozendict({"both": "both", "out": "in", "in": "out"})


def has_sides(given: Mapping[str, Any]) -> bool:
    """Return whether a scenario's fault, or its plan, names a second side or a direction."""
    return "to" in given or "direction" in given


def without_usual_direction(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return a scenario's fault in one form for a given and an omitted ``direction``: with it only if it has sides."""
    on = given.get("on")
    has_clients = on == CLIENTS or (isinstance(on, list) and CLIENTS in on)
    if "to" in given or has_clients or given.get("direction", "both") != "both":
        return {"direction": "both", **given}
    return {key: value for key, value in given.items() if key != "direction"}


def complete_sides(given: Mapping[str, Any], topology: Topology) -> FaultParams:
    """Make the sides and the direction of a plan from what a scenario says. The clients alone become the second side.

    Raises:
        UsageError: a side has no nodes, or there is no link between the sides.
    """
    direction = choice(*ARROWS).read(given.get("direction", "both"), "direction")
    is_to_others = given.get("to") == TO_OTHERS and TO_OTHERS not in (*topology.servers, *topology.steps)
    if is_to_others:
        given = {key: value for key, value in given.items() if key != "to"}
    if given.get("on") in (CLIENTS, [CLIENTS]):
        other, _ = complete_side(given.get("to", "all"), topology, clients=True, key="to")
        given, direction = {**given, "on": other, "to": CLIENTS}, _REVERSE[direction]
    plan = complete_targets(given, topology, clients=True)
    if "to" not in given:
        plan |= {"to": TO_OTHERS} if direction == "both" else {}
    else:
        plan["to"], plan["to_nodes"] = _other_side(given["to"], topology, plan["nodes"])
        if plan["nodes"] == plan["to_nodes"] and role_of(plan["on"]):  # another node may have the role by then
            plan["nodes"] = _other_side(plan["on"], topology, plan["to_nodes"])[1]
        if set(entries_of(plan["to"])) & set(AT_REGION):
            plan["key"] = complete_key(given, topology)
    plan["direction"] = direction
    if not usual_links(plan, topology.servers).links:
        raise UsageError(
            f"there is no link between {', '.join(plan['nodes'])} and {plan['to'] if 'to' in given else OTHERS}"
        )
    return plan


def _other_side(value: Any, topology: Topology, taken: Sequence[str]) -> tuple[str, list[str]]:
    try:
        return complete_side(value, topology, taken, clients=True, key="to")
    except UsageError:  # the first side may have all nodes among which the second one chooses
        return complete_side(value, topology, clients=True, key="to")


def usual_links(plan: FaultParams, servers: Sequence[str]) -> Cut:
    """Return the links of a plan, if its sides have their usual nodes."""
    return _links(plan["nodes"], plan.get("to_nodes"), plan["direction"], servers)


def _links(first: Sequence[str], second: Sequence[str] | None, direction: str, servers: Sequence[str]) -> Cut:
    second = [node for node in servers if node not in first] if second is None else second
    if direction == "both":
        return Cut(tuple(dict.fromkeys(Cut.between(first, second).links)))
    return Cut.one_way(first, second) if direction == "out" else Cut.one_way(second, first)


def inject_between(plan: FaultParams, situation: Situation, how: Degradation | None) -> Injection:
    """Find the nodes of both sides; return the effects that degrade the links between them, or cut them for None.

    Raises:
        NotApplicable: a side has no node just now, or both are the same node.
    """
    first = find_targets(plan, situation)
    second = _find_other_side(plan, situation, first) if "to_nodes" in plan else None
    if second and second == first and role_of(plan["on"]):
        first = find_targets(plan, situation, second)
    links = _links(first, second, plan["direction"], situation.topology.servers).links
    if not links:
        raise NotApplicable(f"both sides are {', '.join(first)} just now")
    effects: list[Effect] = []
    if of_servers := tuple(link for link in links if CLIENTS not in link):
        effects.append(Severed(Cut(of_servers)) if how is None else Impaired(Cut(of_servers), how))
    if of_clients := tuple(link for link in links if CLIENTS in link):
        effects.append(Impaired(Cut(of_clients), SILENCE if how is None else how))
    return Injection([node for node in first if node != CLIENTS], effects, links=links)


def _find_other_side(plan: FaultParams, situation: Situation, taken: Sequence[str]) -> list[str]:
    key = plan.get("key", 0)
    try:
        return find_side(plan["to"], situation, taken, key)
    except NotApplicable:
        return find_side(plan["to"], situation, key=key)


def describe_sides(plan: FaultParams) -> str:
    """Return the links of a plan in words. A side that is chosen when the fault begins says so."""
    first = _side_words(plan["on"], plan["nodes"], plan)
    second = _side_words(plan["to"], plan["to_nodes"], plan) if "to_nodes" in plan else OTHERS
    if first == ", ".join(plan["nodes"]) and second == ", ".join(plan.get("to_nodes", ())):
        return link_words(usual_links(plan, ()).links)
    return f"{first} {ARROWS[plan['direction']]} {second}"


def _side_words(side: str, nodes: Sequence[str], plan: FaultParams) -> str:
    entries = entries_of(side)
    if any(map(role_of, entries)):
        return f"{describe_side(side, plan.get('key', 0))} (chosen at the time)"
    if all(_is_fixed(entry) or entry in nodes for entry in entries):
        return ", ".join(nodes)
    return f"{', '.join(entries)} (usually {', '.join(nodes)})"  # an earlier step, or a role of a hosts file


def _is_fixed(entry: str) -> bool:
    """Return whether an entry of a side is a word or a label that stands for the same nodes at any time."""
    return entry in ("one", "some", "minority", "majority", "stores", "pds", "all") or "=" in entry


def prepare_links(plan: FaultParams, cluster: Cluster, how: Degradation | None) -> None:
    """Check that a cluster can degrade the links of a plan, or cut them for None; lead its clients through a proxy.

    Raises:
        EnvironmentFailure: it cannot.
    """
    if cluster.deterministic:
        if how and how.kbit:
            raise EnvironmentFailure("simulated messages have no size, so kbit needs --cluster docker")
        return
    links = usual_links(plan, [node.name for node in cluster.nodes]).links
    if any(CLIENTS in link for link in links):
        if isinstance(cluster.faults, CombinedFaults) and (use_proxy := cluster.faults.find("use_proxy")):
            use_proxy()
        _require(cluster, CUT_OFF_CLIENTS, "a fault on the links of the clients")
        if facilities_of(cluster).service:
            raise EnvironmentFailure(f"a fault on the links of the clients: {WHY_UNLISTED[CUT_OFF_CLIENTS]}")
        if how and how.loss_ppm:
            _require(cluster, "loss", "loss_ppm on the links of the clients")
    if how and any(CLIENTS not in link for link in links):
        needs = {
            "loss_ppm": ("loss", how.loss_ppm),
            "delay_ms": (QUEUED_DELAY, how.delay_ns),
            "kbit": (LINK_RATE, how.kbit),
        }
        for name, (need, amount) in needs.items():
            if amount:
                _require(cluster, need, f"{name} on single links")


def _require(cluster: Cluster, need: str, what: str) -> None:
    unlisted = Capability(available=False, reason=WHY_UNLISTED.get(need, "it needs --cluster docker"))
    if not (found := cluster.capabilities().get(need, unlisted)).available:
        raise EnvironmentFailure(f"{what} is not available here: {found.reason}")
