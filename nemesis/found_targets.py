"""Finds the nodes of a plan's targets at the moment of injection."""

from collections import Counter
from collections.abc import Collection
from typing import cast

from quorumquake.cluster.api.ddl_owner import DdlOwners
from quorumquake.nemesis.situation import NotApplicable, Situation
from quorumquake.nemesis.targets import (
    AT_LEADER,
    CHOSEN,
    ENTRY_WORDS,
    PICKS,
    ROLE_OF,
    FaultParams,
    entries_of,
    nodes_of_entries,
)


def find_targets(plan: FaultParams, situation: Situation, taken: Collection[str] = ()) -> list[str]:
    """Resolve the targets of a plan to nodes, at least one. See ``find_side`` for ``taken``.

    Raises:
        NotApplicable: no node is in the state that the plan names, and the plan has no substitute.
    """
    on, key = plan["on"], plan.get("key", 0)
    if on in AT_LEADER and situation.takes_substitutes:
        leader = _leader(on, situation, key)
        return list(plan["nodes"]) if leader is None else [leader]
    if any(entry in (*PICKS, *situation.topology.steps, *situation.steps) for entry in entries_of(on)):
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
            raise NotApplicable(f"{ENTRY_WORDS[entry].format(key=key)} is not known just now")
        return node

    nodes = nodes_of_entries(entries_of(on), situation.topology, situation.steps, taken, pick)
    if not nodes:
        raise NotApplicable(f"{on} has hit no node")
    return list(dict.fromkeys(nodes))


def _leader(entry: str, situation: Situation, key: int) -> str | None:
    if entry == "pd-leader":
        return situation.faults.pd_leader()
    if entry == "ddl-owner":
        return cast("DdlOwners", situation.faults).ddl_owner()
    if entry == "isolated" and situation.isolated:
        return situation.isolated[0]
    return situation.faults.region_leader(situation.keys[key])


def _choose(entry: str, situation: Situation, others: Collection[str]) -> str | None:
    """Choose among the running nodes that the fault may hit. Return None if no leader is known."""
    faults, topology = situation.faults, situation.topology
    unfit = {*others, *situation.down, *situation.forbidden}
    free = [node for node in topology.roles[ROLE_OF[entry]] if node not in unfit]
    if entry == "any-tidb":
        return next(iter(free), None)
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
    """Resolve the targets to nodes that are not ``unavailable``. A drawn fault omits these, or takes another node.

    Raises:
        NotApplicable: a target of a written fault is unavailable, or all nodes are.
    """
    targets = find_targets(plan, situation)
    topology = situation.topology
    if not situation.takes_substitutes and (node := next((node for node in targets if node in unavailable), None)):
        raise NotApplicable(f"{node} is {situation.down.get(node, 'out of its reach')}")
    if available := [node for node in targets if node not in unavailable]:
        return available
    peers = topology.peers(targets[0])
    at = peers.index(targets[0])
    others = () if peers == topology.tidbs else topology.below_tidb().servers
    for node in (*peers[at:], *peers[:at], *others):
        if node not in unavailable:
            return [node]
    raise NotApplicable(f"every {'node' if others else 'TiDB'} is down already")
