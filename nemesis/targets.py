"""How a fault chooses its targets.

A plan names its targets, or gives their role ("the leader of the region of key 3"). The role is resolved at the moment
of injection.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, Literal, TypeVar, get_args

from quorumquake.harness.config.option_types import whole_number
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.situation import PD, TIKV, NotApplicable, Situation, Topology

FaultParams = dict[str, Any]  # what a fault has drawn, or what a scenario says of it, as JSON values
Word = TypeVar("Word", bound=str)

# How a plan chooses its targets. ``isolated`` is a store that a partition cuts off, or else a region's leader. A plan
# with a role also names nodes that were drawn: they are the targets if no node has the role at the moment of injection.
Aim = Literal["one", "some", "minority", "majority", "stores", "pds", "all", "pd-leader", "region-leader", "isolated"]
WeightedAims = tuple[tuple[Aim, int], ...]  # each with its weight
# The aims that need nodes with a certain role, and choose among these.
_ROLE_OF: Final = {"pds": PD, "pd-leader": PD, "stores": TIKV, "region-leader": TIKV, "isolated": TIKV}
AT_REGION: Final = ("region-leader", "isolated")
AT_ONE_NODE: Final = ("one", "pd-leader", *AT_REGION)


def why_no_target(on: str, topology: Topology) -> str:
    """Return why the cluster has no nodes for a target selector such as ``region-leader``; empty if it has."""
    if on in _ROLE_OF:
        return why_no_role(_ROLE_OF[on], topology)
    return "the cluster has too few nodes" if len(topology.servers) < (2 if on == "some" else 1) else ""


def why_no_role(role: str, topology: Topology) -> str:
    """Return an error message if no node has this role; otherwise an empty string."""
    return "" if role in topology.roles else f"the cluster has no node with the role {role}"


def draw_weighted(stream: Stream, weights: Sequence[tuple[Word, int]]) -> Word:
    """Draw one of the words according to the weights."""
    at = stream.below(sum(weight for _, weight in weights))
    for word, weight in weights:
        at -= weight
        if at < 0:
            return word
    raise AssertionError("the weights add up")


def draw_targets(stream: Stream, topology: Topology, aims: WeightedAims) -> FaultParams:
    """Draw a target selector, such as ``region-leader``, from the weighted ``aims``, and nodes for it.

    Return a plan with the selector as ``on``, the ``nodes``, and a ``key`` if it refers to a region. Selectors for
    which the cluster has no nodes are left out.
    """
    on = draw_weighted(stream, [(aim, weight) for aim, weight in aims if not why_no_target(aim, topology)])
    if on in AT_REGION and not topology.keys:
        on = "one"
    plan: FaultParams = {"on": on, "nodes": _draw_nodes(stream, topology, on)}
    if on in AT_REGION:
        plan["key"] = stream.below(topology.keys)
    return plan


def _draw_nodes(stream: Stream, topology: Topology, on: Aim) -> list[str]:
    if on in {"minority", "majority"}:
        groups = _quorum_groups(topology)
        group = stream.choice(groups) if len(groups) > 1 else groups[0]
        return sorted(stream.sample(group, _size(on, group)))
    nodes = _candidates(topology, on)
    if on == "some":
        return sorted(stream.sample(nodes, stream.between(2, len(nodes))))
    return [stream.choice(nodes)] if on in AT_ONE_NODE else list(nodes)


def _usual_nodes(topology: Topology, on: str) -> list[str]:
    """Return the default target nodes for ``on``, a role or a selector such as ``majority``."""
    if on in {"minority", "majority"}:
        group = max(_quorum_groups(topology), key=len)
        return list(group[: _size(on, group)])
    return list(_candidates(topology, on)[: 1 if on in AT_ONE_NODE else None])


def _candidates(topology: Topology, on: str) -> tuple[str, ...]:
    """Return the nodes among which ``on`` chooses: a target selector such as ``one``, or a role."""
    return topology.servers if on in {"one", "some", "all"} else topology.roles[_ROLE_OF.get(on, on)]


def _quorum_groups(topology: Topology) -> list[tuple[str, ...]]:
    """Return the groups of nodes, one per role, of which a fault can target a minority or a majority.

    PD counts only if there is no other role. Roles with one or two nodes count only if there is no larger one.
    """
    groups = [nodes for role, nodes in topology.roles.items() if role != PD] or [topology.pds]
    return [nodes for nodes in groups if len(nodes) > 2] or groups


def _size(on: str, group: Sequence[str]) -> int:
    return max(1, (len(group) - 1) // 2) if on == "minority" else len(group) // 2 + 1


def _other_roles(topology: Topology) -> list[str]:
    """Return the roles besides ``pd`` and ``tikv`` that a scenario can target, except roles named like a node."""
    return [role for role in topology.roles if role not in {PD, TIKV, *topology.servers}]


def complete_targets(given: Mapping[str, Any], topology: Topology) -> FaultParams:
    """Make the targets of a plan from what a scenario says: the names of nodes, or a role.

    With a role, ``nodes`` are the targets if no node has it. They may be missing, or belong to a larger cluster.

    Raises:
        UsageError: there is no such node, role or key.
    """
    on = given.get("on")
    if on is None or on in ("one", "some"):
        on = given.get("nodes")
    if not isinstance(on, str) or on not in (*get_args(Aim), *_other_roles(topology)):
        nodes = existing_nodes(on, topology)
        return {"on": "one" if len(nodes) == 1 else "some", "nodes": nodes}
    if reason := why_no_target(on, topology):
        raise UsageError(f"on = {on!r} is not possible: {reason}")
    usual = _usual_nodes(topology, on)
    if not isinstance(named := given.get("nodes", ()), Collection):
        raise UsageError(f'nodes must be a list of nodes, such as ["{usual[0]}"]')
    nodes = [node for node in named if node in topology.servers] or usual
    if len(usual) == 1 < len(nodes):
        raise UsageError(f"nodes must be a single node if on is {on}: it is the target if no node has this role")
    plan: FaultParams = {"on": on, "nodes": nodes}
    return {**plan, "key": complete_key(given, topology)} if on in AT_REGION else plan


def complete_key(given: Mapping[str, Any], topology: Topology) -> int:
    """Return the number of the key that a scenario names; 0 if it names none.

    Raises:
        UsageError: there is no such key.
    """
    if not topology.keys:
        raise UsageError("the workload has no keys, so faults cannot aim at a region")
    return whole_number(0, topology.keys - 1).read(given.get("key", 0), "key")


def existing_nodes(names: Any, topology: Topology) -> list[str]:
    """Return a scenario's node name, or list of names, as a list, after checking that each node exists.

    Raises:
        UsageError: there is none, or a node does not exist.
    """
    nodes = [names] if isinstance(names, str) else names
    if not nodes or not isinstance(nodes, list | tuple):
        example = (*topology.stores, *topology.servers, "kv1")[0]
        raise UsageError(f'on must name the target: a node such as "{example}", several in a list, or a role')
    for node in nodes:
        if node not in topology.servers:
            roles = [*(aim for aim in get_args(Aim)[2:] if not why_no_target(aim, topology)), *_other_roles(topology)]
            known = f"nodes: {', '.join(topology.servers)}"
            if node in roles and isinstance(names, str):
                raise UsageError(f"this fault takes only nodes, and {node!r} is a role; {known}")
            if node in roles:
                remedy = f'give on = "{node}" a fault of its own at the same time'
                raise UsageError(f"a list takes only nodes, and {node!r} is a role: {remedy}; {known}")
            raise UsageError(f"no node or role {node!r}; {known}; roles: {', '.join(roles)}")
    return list(nodes)


def find_targets(plan: FaultParams, situation: Situation) -> list[str]:
    """Resolve the targets of a plan to nodes, at least one."""
    leader: str | None = None
    if plan["on"] == "pd-leader":
        leader = situation.faults.pd_leader()
    elif plan["on"] == "isolated" and situation.isolated:
        leader = situation.isolated[0]
    elif plan["on"] in AT_REGION:
        leader = situation.faults.region_leader(situation.keys[plan["key"]])
    return [leader] if leader is not None else list(plan["nodes"])


def find_clock_targets(plan: FaultParams, situation: Situation) -> list[str]:
    """Resolve the targets to nodes whose clock can be set: where clocks belong to processes, these must run.

    Raises:
        NotApplicable: no process runs.
    """
    unavailable = situation.down if situation.faults.restart_resets_clocks else ()
    return find_available_targets(plan, situation, unavailable)


def find_available_targets(plan: FaultParams, situation: Situation, unavailable: Collection[str]) -> list[str]:
    """Resolve the targets to nodes that are not ``unavailable``; take another node if none of them is left.

    Raises:
        NotApplicable: all nodes are unavailable.
    """
    targets = find_targets(plan, situation)
    topology = situation.topology
    if available := [node for node in targets if node not in unavailable]:
        return available
    peers = topology.peers(targets[0])
    at = peers.index(targets[0])
    for node in (*peers[at:], *peers[:at], *topology.servers):
        if node not in unavailable:
            return [node]
    raise NotApplicable("every node is down already")


def describe_targets(plan: FaultParams) -> str:
    """The targets of a plan in words."""
    nodes = ", ".join(plan["nodes"])
    if plan["on"] == "pd-leader":
        return f"the PD leader (else {nodes})"
    if plan["on"] == "region-leader":
        return f"the leader of key {plan['key']}'s region (else {nodes})"
    if plan["on"] == "isolated":
        return f"the cut-off store, or the leader of key {plan['key']}'s region (else {nodes})"
    return nodes if plan["on"] == "one" else f"{plan['on']}: {nodes}"
