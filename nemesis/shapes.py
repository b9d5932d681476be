"""The shapes of partitions: which nodes each needs, and which links it cuts."""

from collections.abc import Sequence

from quorumquake.cluster.api import Cut
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.situation import PD, Topology
from quorumquake.nemesis.targets import FaultParams


def cuts_a_link(shape: str, topology: Topology) -> bool:
    """Return whether the cluster has enough servers for a network partition of this shape, such as ``ring``."""
    if shape == "from-stores":
        return len(topology.stores) > 1
    if shape == "minority" and not topology.pds:
        return any(len(nodes) > 2 for nodes in topology.roles.values())
    return len(topology.servers) >= {"ring": 4, "bridge": 3}.get(shape, 2)


def draw_side(stream: Stream, topology: Topology, shape: str) -> list[str]:
    """Draw the nodes on one side of a shape with several, or the order of a ring or a bridge."""
    if shape == "minority":
        groups = [nodes for role, nodes in topology.roles.items() if role != PD]
        side = [node for nodes in groups for node in stream.sample(nodes, (len(nodes) - 1) // 2)]
        return sorted([*side, stream.choice(topology.pds)] if topology.pds else side)
    order = stream.shuffle(topology.servers)
    return sorted(order[: len(order) // 2]) if shape == "halves" else order


def cut_of(plan: FaultParams, targets: Sequence[str], topology: Topology) -> Cut:
    """The links that a partition of this shape around ``targets`` cuts."""
    rest = [node for node in topology.servers if node not in targets]
    match plan["shape"]:
        case "from-stores":
            return Cut.between(targets, [node for node in rest if node in topology.stores])
        case "one-way":
            return Cut.one_way(rest, targets) if plan["lost"] == "in" else Cut.one_way(targets, rest)
        case "ring":
            return _ring(targets)
        case "bridge":
            middle = len(targets) // 2
            return Cut.between(targets[:middle], targets[middle + 1 :])
    return Cut.between(targets, rest)


def _ring(order: Sequence[str]) -> Cut:
    """Connect each node only to its nearest neighbours on both sides, just enough for a majority, as Jepsen does."""
    count = len(order)
    reach = -(-(count // 2) // 2)
    pairs = [
        (order[a], order[b])
        for a in range(count)
        for b in range(count)
        if min((a - b) % count, (b - a) % count) > reach
    ]
    return Cut(tuple(pairs))
