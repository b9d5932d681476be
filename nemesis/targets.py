"""How a fault chooses its targets.

A plan names its targets, or gives their role ("the leader of the region of key 3"). The role is resolved at the moment
of injection.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import chain, compress
from typing import Any, Final, Literal, TypeVar, get_args

from quorumquake.cluster.api import CLIENTS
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
_ROLE_OF: Final = {
    **dict.fromkeys(("pds", "pd-leader", "pd-follower"), PD),
    **dict.fromkeys(("stores", "region-leader", "isolated", "most-leaders"), TIKV),
}
AT_REGION: Final = ("region-leader", "isolated")
AT_ONE_NODE: Final = ("one", "pd-leader", *AT_REGION)
CHOSEN: Final = ("most-leaders", "pd-follower")  # only scenarios name these; each chooses one of several nodes
_PICKS: Final = ("pd-leader", *AT_REGION, *CHOSEN)  # the entries that pick one node at the moment of injection
_WORDS: Final = {
    "pd-leader": "the PD leader",
    "pd-follower": "a follower of PD",
    "most-leaders": "the store with most leaders",
    "region-leader": "the leader of key {key}'s region",
    "isolated": "the cut-off store, or the leader of key {key}'s region",
    CLIENTS: "the clients",
}


def why_no_target(on: str, topology: Topology) -> str:
    """Return why the cluster has no nodes for a target selector such as ``region-leader``; empty if it has."""
    if on == "pd-follower" and len(topology.pds) == 1:
        return "PD has only one member"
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


def role_of(entry: str) -> str:
    """Return the role among whose nodes an entry picks one at the moment of injection; empty if it names its nodes."""
    return _ROLE_OF[entry] if entry in _PICKS else ""


def _other_roles(topology: Topology) -> list[str]:
    """Return the roles besides ``pd`` and ``tikv`` that a scenario can target, except roles named like a node."""
    return [role for role in topology.roles if role not in {PD, TIKV, *topology.servers}]


# What a scenario says.


def entries_of(on: str) -> list[str]:
    """Return the entries of a plan's ``on``, which joins a list by commas."""
    return [entry.strip() for entry in on.split(",")]


def target_words(topology: Topology) -> list[str]:
    """Return the words that name targets on this cluster, besides its nodes, labels and clients."""
    words = (*get_args(Aim)[2:], *CHOSEN)
    return [*(word for word in words if not why_no_target(word, topology)), *_other_roles(topology)]


def complete_targets(given: Mapping[str, Any], topology: Topology, *, clients: bool = False) -> FaultParams:
    """Make the targets of a plan from what a scenario says. ``clients`` allows the clients among them.

    Beside a single role, ``nodes`` are the targets if no node has it. They may be missing, or belong to a larger
    cluster.

    Raises:
        UsageError: there is no such target or key.
    """
    value = given.get("on")
    if value is None or value in ("one", "some"):
        value = given.get("nodes")
    on, nodes = complete_side(value, topology, clients=clients)
    if isinstance(value, str) and on in (*get_args(Aim), *_other_roles(topology)):
        nodes = _fallback(given.get("nodes", ()), on, _usual_nodes(topology, on), topology)
    elif set(names := entries_of(on)) <= set(topology.servers):
        return {"on": "one" if len(names) == 1 else "some", "nodes": names}
    plan: FaultParams = {"on": on, "nodes": nodes}
    return {**plan, "key": complete_key(given, topology)} if set(entries_of(on)) & set(AT_REGION) else plan


def _fallback(named: Any, on: str, usual: list[str], topology: Topology) -> list[str]:
    if not isinstance(named, Collection):
        raise UsageError(f'nodes must be a list of nodes, such as ["{usual[0]}"]')
    nodes = [node for node in named if node in topology.servers] or usual
    if len(usual) == 1 < len(nodes):
        raise UsageError(f"nodes must be a single node if on is {on}: it is the target if no node has this role")
    return nodes


def complete_side(
    value: Any, topology: Topology, taken: Collection[str] = (), *, clients: bool = False, key: str = "on"
) -> tuple[str, list[str]]:
    """Check a target or a list of targets; return it as one string, and the nodes that it would usually hit.

    Args:
        value: what the scenario says.
        topology: the cluster.
        taken: the nodes that an entry avoids if it picks one node, such as those on the other side of a link.
        clients: whether the clients may be among the targets.
        key: the key of the value, for messages.

    Raises:
        UsageError: an entry names nothing that this cluster has.
    """
    listed = [value] if isinstance(value, str) else value
    if not listed or not isinstance(listed, list | tuple) or not all(isinstance(entry, str) for entry in listed):
        example = (*topology.stores, *topology.servers, "kv1")[0]
        raise UsageError(f'{key} must name the target: a node such as "{example}", a role, or several in a list')
    entries = entries_of(",".join(listed))
    for entry in entries:
        _require_target(entry, topology, key, clients=clients)

    def pick(entry: str, others: Collection[str]) -> str:
        candidates = topology.roles[_ROLE_OF[entry]]
        if free := [node for node in candidates if node not in others]:
            return free[-1 if entry == "pd-follower" else 0]
        if entry in CHOSEN:
            raise UsageError(f"{key} = {entry!r} has no node left, because the other targets take them all")
        return candidates[0]

    return ",".join(entries), list(dict.fromkeys(_expand(entries, topology, topology.steps, taken, pick)))


def _require_target(entry: str, topology: Topology, key: str, *, clients: bool) -> None:
    if entry in (*topology.servers, *topology.steps, *target_words(topology)) or _place(entry) in topology.places:
        return
    if entry == CLIENTS:
        if not clients:
            raise UsageError("the clients can only be a side of a link; the fault client-kill kills one")
    elif entry in _ROLE_OF:
        raise UsageError(f"{key} = {entry!r} is not possible: {why_no_target(entry, topology)}")
    elif "=" in entry:
        known = ", ".join(sorted(topology.places)) or "none; --zones or --topology adds them"
        raise UsageError(f"no node has the label {entry!r}; labels: {known}")
    else:
        known = {"nodes": topology.servers, "roles": target_words(topology), "earlier steps": topology.steps}
        lists = "; ".join(f"{title}: {', '.join(names)}" for title, names in known.items() if names)
        raise UsageError(f"no node or role {entry!r}; {lists}")


def _place(entry: str) -> str:
    return "=".join(part.strip() for part in entry.lower().split("="))


def _expand(
    entries: Sequence[str],
    topology: Topology,
    steps: Mapping[str, Sequence[str]],
    taken: Collection[str],
    pick: Callable[[str, Collection[str]], str],
) -> list[str]:
    """Return the nodes of the entries, in their order. ``pick`` gets an entry, and the nodes that it should avoid."""

    def group(entry: str) -> Sequence[str]:
        if entry in (*topology.servers, CLIENTS):
            return [entry]
        if entry in topology.steps or entry in steps:
            return steps.get(entry, ())
        return topology.places.get(_place(entry)) or _usual_nodes(topology, entry)

    picks = [entry in _PICKS and entry not in topology.servers for entry in entries]
    groups = [() if is_pick else group(entry) for entry, is_pick in zip(entries, picks, strict=True)]
    for number in sorted(compress(range(len(entries)), picks), key=lambda number: entries[number] in CHOSEN):
        groups[number] = [pick(entries[number], {*taken, *chain(*groups)})]
    return list(chain(*groups))


def complete_key(given: Mapping[str, Any], topology: Topology) -> int:
    """Return the number of the key that a scenario names; 0 if it names none.

    Raises:
        UsageError: there is no such key.
    """
    if not topology.keys:
        raise UsageError("the workload has no keys, so faults cannot aim at a region")
    return whole_number(0, topology.keys - 1).read(given.get("key", 0), "key")


def existing_nodes(names: Any, topology: Topology) -> list[str]:
    """Return the nodes of a scenario's targets, which must be known before the run. Raises UsageError."""
    on, nodes = complete_side(names, topology)
    for entry in entries_of(on):
        if entry in (*_PICKS, *topology.steps) and entry not in topology.servers:
            known = ", ".join(topology.servers)
            raise UsageError(f"this fault takes only nodes, and the node of {entry!r} can change; nodes: {known}")
    return nodes


# At the moment of injection.


def find_targets(plan: FaultParams, situation: Situation, taken: Collection[str] = ()) -> list[str]:
    """Resolve the targets of a plan to nodes, at least one. ``taken`` is that of ``find_side``.

    Raises:
        NotApplicable: no node is in the state that the plan names, and the plan has no substitute.
    """
    on, key = plan["on"], plan.get("key", 0)
    if on in ("pd-leader", *AT_REGION):
        leader = _leader(on, situation, key)
        return list(plan["nodes"]) if leader is None else [leader]
    if any(entry in (*_PICKS, *situation.topology.steps, *situation.steps) for entry in entries_of(on)):
        return find_side(on, situation, taken, key)
    return list(plan["nodes"])


def find_side(on: str, situation: Situation, taken: Collection[str] = (), key: int = 0) -> list[str]:
    """Resolve what ``complete_side`` has returned to nodes, at least one.

    An entry that chooses among nodes avoids the ``taken`` ones. ``key`` is the number of the key of ``region-leader``.

    Raises:
        NotApplicable: no node is in the state that an entry names.
    """

    def pick(entry: str, others: Collection[str]) -> str:
        node = _choose(entry, situation, others) if entry in CHOSEN else _leader(entry, situation, key)
        if node is None:
            raise NotApplicable(f"{_WORDS[entry].format(key=key)} is not known just now")
        return node

    nodes = _expand(entries_of(on), situation.topology, situation.steps, taken, pick)
    if not nodes:
        raise NotApplicable(f"{on} has hit no node")
    return list(dict.fromkeys(nodes))


def _leader(entry: str, situation: Situation, key: int) -> str | None:
    if entry == "pd-leader":
        return situation.faults.pd_leader()
    if entry == "isolated" and situation.isolated:
        return situation.isolated[0]
    return situation.faults.region_leader(situation.keys[key])


def _choose(entry: str, situation: Situation, others: Collection[str]) -> str | None:
    """Choose among the running nodes that the fault may hit. Without a known leader, no choice is right."""
    faults, topology = situation.faults, situation.topology
    unfit = {*others, *situation.down, *situation.forbidden}
    free = [node for node in topology.roles[_ROLE_OF[entry]] if node not in unfit]
    if entry == "pd-follower":
        leader = faults.pd_leader()
        return next((node for node in free if leader not in (None, node)), None)
    led = regions_led(situation)
    return max(free, key=led.__getitem__, default=None) if led.keys() & topology.stores else None


def regions_led(situation: Situation) -> Counter[str | None]:
    """Return how many regions of the workload each store leads; of all regions if it has no keys."""
    faults, keys = situation.faults, situation.keys
    if not keys:
        return Counter(faults.leaders().values())
    return Counter(faults.region_leader(keys[number]) for number in sorted({0, *situation.boundaries}))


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


def describe_side(on: str, key: int = 0) -> str:
    """Return what ``complete_side`` has returned in words."""
    return ", ".join(_WORDS[entry].format(key=key) if entry in _WORDS else entry for entry in entries_of(on))


def describe_targets(plan: FaultParams) -> str:
    """The targets of a plan in words."""
    on, nodes = plan["on"], ", ".join(plan["nodes"])
    words = describe_side(on, plan.get("key", 0))
    if on in ("pd-leader", *AT_REGION):
        return f"{words} (else {nodes})"
    if any(entry in _WORDS for entry in entries_of(on)):
        return words
    return nodes if on == "one" else f"{on}: {nodes}"
