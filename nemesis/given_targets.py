"""Checks the targets that a scenario gives, and completes them to those of a plan."""

from collections.abc import Collection, Mapping
from typing import Any, get_args

from quorumquake.cluster.api import CLIENTS
from quorumquake.harness.config.option_types import whole_number
from quorumquake.harness.core.errors import UsageError
from quorumquake.nemesis.situation import Topology
from quorumquake.nemesis.targets import (
    AT_REGION,
    CHOSEN,
    PICKS,
    ROLE_OF,
    Aim,
    FaultParams,
    entries_of,
    nodes_of_entries,
    other_roles,
    place_of,
    target_words,
    usual_nodes,
    why_no_target,
)


def complete_targets(given: Mapping[str, Any], topology: Topology, *, clients: bool = False) -> FaultParams:
    """Make the targets of a plan from what a scenario says. ``clients`` allows the clients among them.

    If ``on`` is a single role, ``nodes`` has the substitute of a drawn fault. It may be missing, or name the nodes of
    a larger cluster.

    Raises:
        UsageError: there is no such target or key.
    """
    value = given.get("on")
    if value is None or value in ("one", "some"):
        value = given.get("nodes")
    on, nodes = complete_side(value, topology, clients=clients)
    if isinstance(value, str) and on in (*get_args(Aim), *other_roles(topology)):
        nodes = _fallback(given.get("nodes", ()), on, usual_nodes(topology, on), topology)
    elif set(names := entries_of(on)) <= set(topology.servers):
        return {"on": "one" if len(names) == 1 else "some", "nodes": names}
    plan: FaultParams = {"on": on, "nodes": nodes}
    return {**plan, "key": complete_key(given, topology)} if set(entries_of(on)) & set(AT_REGION) else plan


def without_tidb(targets: FaultParams, topology: Topology) -> FaultParams:
    """Take the TiDB servers out of a group such as ``all``. Raise a UsageError if the targets name one."""
    nodes = [node for node in targets["nodes"] if node not in topology.tidbs]
    is_group = targets["on"] == "all" or place_of(targets["on"]) in topology.places
    if nodes != targets["nodes"] and not (is_group and nodes):
        raise UsageError("only stores and members of PD have this fault, because TiDB keeps no data: aim at these")
    return {**targets, "nodes": nodes}


def _fallback(named: Any, on: str, usual: list[str], topology: Topology) -> list[str]:
    if not isinstance(named, Collection):
        raise UsageError(f'nodes must be a list of nodes, such as ["{usual[0]}"]')
    nodes = [node for node in named if node in topology.servers] or usual
    if len(usual) == 1 < len(nodes):
        raise UsageError(f"nodes must be a single node if on is {on}: omit it, or list all targets in on")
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
        candidates = topology.roles[ROLE_OF[entry]]
        if free := [node for node in candidates if node not in others]:
            return free[-1 if entry == "pd-follower" else 0]
        if entry in CHOSEN:
            raise UsageError(f"{key} = {entry!r} has no node left, because the other targets take them all")
        return candidates[0]

    return ",".join(entries), list(dict.fromkeys(nodes_of_entries(entries, topology, topology.steps, taken, pick)))


def _require_target(entry: str, topology: Topology, key: str, *, clients: bool) -> None:
    if entry in (*topology.servers, *topology.steps, *target_words(topology)) or place_of(entry) in topology.places:
        return
    if entry == CLIENTS:
        if not clients:
            raise UsageError("the clients can only be a side of a link; the fault client-kill kills one")
    elif entry in ROLE_OF:
        raise UsageError(f"{key} = {entry!r} is not possible: {why_no_target(entry, topology)}")
    elif "=" in entry:
        known = ", ".join(sorted(topology.places)) or "none; --zones or --topology adds them"
        raise UsageError(f"no node has the label {entry!r}; labels: {known}")
    else:
        known = {"nodes": topology.servers, "roles": target_words(topology), "earlier steps": topology.steps}
        lists = "; ".join(f"{title}: {', '.join(names)}" for title, names in known.items() if names)
        raise UsageError(f"no node or role {entry!r}; {lists}")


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
        if entry in (*PICKS, *topology.steps) and entry not in topology.servers:
            known = ", ".join(topology.servers)
            raise UsageError(f"this fault takes only nodes, and the node of {entry!r} can change; nodes: {known}")
    return nodes
