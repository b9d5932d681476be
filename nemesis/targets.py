"""The targets of a plan: what they can say, and how a schedule draws them.

A plan names its targets, or gives their role ("the leader of the region of key 3"). ``given_targets`` reads those of a
scenario, and ``found_targets`` resolves a role at the moment of injection.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import chain, compress
from typing import Any, Final, Literal, get_args

from quorumquake.cluster.api import CLIENTS
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.situation import PD, TIDB, TIKV, Topology

FaultParams = dict[str, Any]  # what a fault has drawn, or what a scenario says of it, as JSON values

# How a plan chooses its targets. ``isolated`` is a store that a partition cuts off, or else a region's leader. A plan
# with a role also names nodes. Only a drawn fault hits them, if no node has the role at the moment of injection.
Aim = Literal[
    "one", "some", "minority", "majority", "stores", "pds", "all", "pd-leader", "region-leader", "isolated", "ddl-owner"
]
WeightedAims = tuple[tuple[Aim, int], ...]  # each with its weight
# The aims that need nodes with a certain role, and choose among these.
ROLE_OF: Final = frozendict({
    **dict.fromkeys(("pds", "pd-leader", "pd-follower"), PD),
    **dict.fromkeys(("stores", "region-leader", "isolated", "most-leaders"), TIKV),
    **dict.fromkeys(("ddl-owner", "any-tidb"), TIDB),
})
AT_REGION: Final = ("region-leader", "isolated")
AT_LEADER: Final = ("pd-leader", "ddl-owner", *AT_REGION)
AT_ONE_NODE: Final = ("one", *AT_LEADER)
CHOSEN: Final = ("most-leaders", "pd-follower", "any-tidb")  # only scenarios name these; each chooses one of several
PICKS: Final = (*AT_LEADER, *CHOSEN)  # the entries that pick one node at the moment of injection
ENTRY_WORDS: Final = frozendict({
    "pd-leader": "the PD leader",
    "pd-follower": "a follower of PD",
    "ddl-owner": "the DDL owner",
    "any-tidb": "a TiDB that runs",
    "most-leaders": "the store with most leaders",
    "region-leader": "the leader of key {key}'s region",
    "isolated": "the cut-off store, or the leader of key {key}'s region",
    CLIENTS: "the clients",
})


def why_no_target(on: str, topology: Topology) -> str:
    """Return why the cluster has no nodes for a target selector such as ``region-leader``; empty if it has."""
    if on == "pd-follower" and len(topology.pds) == 1:
        return "PD has only one member"
    if on in ROLE_OF:
        return why_no_role(ROLE_OF[on], topology)
    return "the cluster has too few nodes" if len(topology.servers) < (2 if on == "some" else 1) else ""


def why_no_role(role: str, topology: Topology) -> str:
    """Return an error message if no node has this role; otherwise an empty string."""
    return "" if role in topology.roles else f"the cluster has no node with the role {role}"


def draw_targets(stream: Stream, topology: Topology, aims: WeightedAims) -> FaultParams:
    """Draw a target selector, such as ``region-leader``, from the weighted ``aims``, and nodes for it.

    Return a plan with the selector as ``on``, the ``nodes``, and a ``key`` if it refers to a region. Selectors for
    which the cluster has no nodes are left out.
    """
    on: Aim = stream.choice([aim for aim, weight in aims if not why_no_target(aim, topology) for _ in range(weight)])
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


def usual_nodes(topology: Topology, on: str) -> list[str]:
    """Return the default target nodes for ``on``, a role or a selector such as ``majority``."""
    if on in {"minority", "majority"}:
        group = max(_quorum_groups(topology), key=len)
        return list(group[: _size(on, group)])
    return list(_candidates(topology, on)[: 1 if on in AT_ONE_NODE else None])


def _candidates(topology: Topology, on: str) -> tuple[str, ...]:
    """Return the nodes among which ``on`` chooses: a target selector such as ``one``, or a role."""
    return topology.servers if on in {"one", "some", "all"} else topology.roles[ROLE_OF.get(on, on)]


def _quorum_groups(topology: Topology) -> list[tuple[str, ...]]:
    """Return the groups of nodes, one per role, of which a fault can target a minority or a majority.

    PD counts only if there is no other role, and TiDB never. Roles with one or two nodes count only if there is no
    larger one.
    """
    groups = [nodes for role, nodes in topology.below_tidb().roles.items() if role != PD] or [topology.pds]
    return [nodes for nodes in groups if len(nodes) > 2] or groups


def _size(on: str, group: Sequence[str]) -> int:
    return max(1, (len(group) - 1) // 2) if on == "minority" else len(group) // 2 + 1


def role_of(entry: str) -> str:
    """Return the role among whose nodes an entry picks one at the moment of injection; empty if it names its nodes."""
    return ROLE_OF[entry] if entry in PICKS else ""


def other_roles(topology: Topology) -> list[str]:
    """Return the roles besides ``pd`` and ``tikv`` that a scenario can target, except roles named like a node."""
    return [role for role in topology.roles if role not in {PD, TIKV, *topology.servers}]


def entries_of(on: str) -> list[str]:
    """Return the entries of a plan's ``on``, which joins a list by commas."""
    return [entry.strip() for entry in on.split(",")]


def target_words(topology: Topology) -> list[str]:
    """Return the words that name targets on this cluster, besides its nodes, labels and clients."""
    words = (*get_args(Aim)[2:], *CHOSEN)
    return [*(word for word in words if not why_no_target(word, topology)), *other_roles(topology)]


def place_of(entry: str) -> str:
    """Return ``LABEL=VALUE`` as ``Topology.places`` spells it."""
    return "=".join(part.strip() for part in entry.lower().split("="))


def nodes_of_entries(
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
        return topology.places.get(place_of(entry)) or usual_nodes(topology, entry)

    picks = [entry in PICKS and entry not in topology.servers for entry in entries]
    groups = [() if is_pick else group(entry) for entry, is_pick in zip(entries, picks, strict=True)]
    for number in sorted(compress(range(len(entries)), picks), key=lambda number: entries[number] in CHOSEN):
        groups[number] = [pick(entries[number], {*taken, *chain(*groups)})]
    return list(chain(*groups))


def describe_side(on: str, key: int = 0) -> str:
    """Return what ``complete_side`` has returned in words."""
    return ", ".join(ENTRY_WORDS[entry].format(key=key) if entry in ENTRY_WORDS else entry for entry in entries_of(on))


def describe_targets(plan: FaultParams, *, drawn: bool) -> str:
    """The targets of a plan in words."""
    on, nodes = plan["on"], ", ".join(plan["nodes"])
    words = describe_side(on, plan.get("key", 0))
    if drawn and on in AT_LEADER:
        return f"{words} (else {nodes})"
    if any(entry in ENTRY_WORDS for entry in entries_of(on)):
        return words
    return nodes if on == "one" else f"{on}: {nodes}"
