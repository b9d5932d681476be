"""Partitions: which links each shape cuts."""

from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.api import Cut
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.network_faults import Partition
from quorumquake.nemesis.shapes import cut_of
from quorumquake.nemesis.situation import Topology

topologies = st.integers(3, 9).map(lambda n: Topology(("pd1", "pd2", "pd3"), tuple(f"kv{i + 1}" for i in range(n)), 8))
any_topologies = st.builds(
    lambda pds, stores: Topology(
        tuple(f"pd{i + 1}" for i in range(pds)), tuple(f"kv{i + 1}" for i in range(stores)), keys=8
    ),
    st.integers(1, 5),
    st.integers(1, 6),
)
seeds = st.integers(0, 2**32)


def draw(seed: int, topology: Topology) -> tuple[dict, Cut]:
    plan = Partition().draw(Stream(seed), topology)
    return plan, cut_of(plan, plan["nodes"], topology)


def reachable(cut: Cut, topology: Topology, node: str) -> set[str]:
    """The nodes that ``node`` can exchange messages with, including itself."""
    links = set(cut.links)
    return {other for other in topology.servers if (node, other) not in links and (other, node) not in links}


@settings(deadline=None)
@given(seeds, any_topologies)
def test_a_partition_cuts_at_least_one_link_between_servers(seed, topology):
    _, cut = draw(seed, topology)
    assert cut.links
    assert len(set(cut.links)) == len(cut.links)
    assert all(a != b and a in topology.servers and b in topology.servers for a, b in cut.links)


@settings(deadline=None)
@given(seeds, topologies)
def test_shapes(seed, topology):
    plan, cut = draw(seed, topology)
    links, nodes, shape = set(cut.links), plan["nodes"], plan["shape"]
    mutual = {(b, a) for a, b in links} == links
    assert mutual == (shape != "one-way")
    if shape in {"alone", "from-stores", "one-way"}:
        (node,) = nodes
        assert all(node in link for link in links)
        reached = {"alone": {node}, "from-stores": {node, *topology.pds}}.get(shape)
        assert reached is None or reachable(cut, topology, node) == reached
    elif shape in {"halves", "minority"}:
        assert all(reachable(cut, topology, node) == set(nodes) for node in nodes)
    elif shape == "ring":
        views = [frozenset(reachable(cut, topology, node)) for node in topology.servers]
        assert all(2 * len(view) > len(topology.servers) for view in views)
        assert len(set(views)) == len(views)
    else:
        bridges = [node for node in topology.servers if reachable(cut, topology, node) == set(topology.servers)]
        assert len(bridges) == 1


@settings(deadline=None)
@given(seeds, topologies)
def test_a_minority_has_no_majority_of_stores_or_pd_members(seed, topology):
    plan, _ = draw(seed, topology)
    if plan["shape"] == "minority":
        assert 2 * sum(node in topology.stores for node in plan["nodes"]) < len(topology.stores)
        assert 2 * sum(node in topology.pds for node in plan["nodes"]) < len(topology.pds)
