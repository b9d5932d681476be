"""networkx and scipy give the same answers, and networkx detects the cycles of usual histories."""

import networkx as nx
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.graph import decide, digraph
from quorumquake.checkers.graph.cycles import find_cycles
from quorumquake.checkers.graph.digraph import Digraph, components
from quorumquake.checkers.graph.dsg import NOTHING, RW, WR, WW, Edges, GraphInput, Intervals, Versions
from tests.checkers.graph.test_serial_order import EMPTY, random_graph
from tests.support.properties import examples


@st.composite
def graphs(draw):
    """With loops and parallel edges."""
    size = draw(st.integers(1, 14))
    vertices = st.integers(0, size - 1)
    pairs = draw(st.lists(st.tuples(vertices, vertices), min_size=size // 2, max_size=3 * size))
    return size, Edges(*np.array(pairs, np.int32).reshape(-1, 2).T), draw(vertices), draw(vertices)


def by_scipy(work):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(digraph, "SMALL", -1)
        patch.setattr(decide, "USUAL_TRANSACTIONS", -1)
        patch.setattr(nx, "strongly_connected_components", None)
        return work()


@pytest.mark.long
@given(graphs())
@settings(max_examples=examples(400))
def test_both_libraries_find_the_same_components_and_paths(drawn):
    size, edges, start, end = drawn

    def answers():
        graph = Digraph.of(size, [edges])
        path = graph.shortest_path(start, np.arange(size) >= end)
        return components(size, [edges]).tolist(), path, graph.depth_first(start).tolist()

    assert answers() == by_scipy(answers)


@pytest.mark.long
@given(st.integers(0, 2**32), st.integers(2, 40))
@settings(max_examples=examples(100))
def test_both_libraries_give_the_same_verdicts_and_cycles(seed, count):
    rng = np.random.default_rng(seed)
    graph, case = random_graph(rng, count, int(rng.integers(1, count)), int(rng.integers(1, 6)))

    def answers():
        found = decide.decide(case._replace(graph=graph))
        cycles = find_cycles(found.known, found.isolated, case.intervals, case.process, found.groups)
        return found.models, [group.tolist() for group in found.groups], cycles

    assert answers() == by_scipy(answers)


@pytest.mark.long
@pytest.mark.parametrize(
    ("count", "is_trial", "is_usual"), [(20_000, False, True), (100_000, False, False), (20_000, True, False)]
)
def test_networkx_gets_the_whole_graph_of_a_usual_history_even_if_it_is_valid(monkeypatch, count, is_trial, is_usual):
    txn = np.arange(count, dtype=np.int32)
    graph = {WW: Edges(txn[:-1], txn[1:]), WR: NOTHING, RW: NOTHING}
    case = GraphInput(Intervals(txn, txn + count, 2 * count), txn, Versions(EMPTY, EMPTY), EMPTY, EMPTY, graph=graph)
    sizes, search = [], nx.strongly_connected_components
    monkeypatch.setattr(nx, "strongly_connected_components", lambda each: sizes.append(len(each)) or search(each))
    assert all(decide.decide(case._replace(is_trial=is_trial)).models.values())
    assert (max(sizes, default=0) >= count) is is_usual
