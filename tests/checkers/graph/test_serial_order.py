"""Cycles are found in the same transactions, whether components are searched in the whole graph or not."""

import numpy as np
import pytest

from quorumquake.checkers.graph.dsg import NEVER, RW, WR, WW, Edges, GraphInput, Intervals, Versions
from quorumquake.checkers.graph.levels import HIGHEST, REALTIME, groups_at, ordered
from quorumquake.checkers.graph.serial_order import groups_in_time, moments_of

EMPTY = np.zeros(0, np.int32)


def random_graph(rng, count, edges, reach):
    """Transactions that overlap, and dependencies that seldom lead back in time."""
    events = np.argsort(np.concatenate((np.arange(count), np.arange(count) + rng.exponential(reach, count) + 0.1)))
    place = np.argsort(events).astype(np.int32)
    invoked, completed = place[:count].copy(), place[count:].copy()
    completed[rng.random(count) < 0.1] = NEVER
    invoked[rng.random(count) < 0.1] = NEVER
    graph = {}
    for label in (WW, WR, RW):
        source = rng.integers(0, count, edges)
        target = np.clip(source + rng.integers(-1, 2 * reach, edges), 0, count - 1)
        kept = source != target
        graph[label] = Edges(source[kept].astype(np.int32), target[kept].astype(np.int32))
    process = rng.integers(0, 5, count)
    return graph, GraphInput(Intervals(invoked, completed, 2 * count), process, Versions(EMPTY, EMPTY), EMPTY, EMPTY)


@pytest.mark.long
@pytest.mark.parametrize("level", range(HIGHEST + 1))
def test_the_groups_are_those_of_the_whole_graph(level):
    rng = np.random.default_rng(level)
    sizes = []
    for _ in range(80):
        count = int(rng.integers(2, 60))
        graph, case = random_graph(rng, count, int(rng.integers(1, count)), int(rng.integers(1, 6)))
        moments = moments_of(graph, case.intervals)
        found = groups_in_time(case, graph, moments, REALTIME, level)
        expected = groups_at(ordered(graph, case.intervals, case.process, REALTIME, by_networkx=True), level)
        assert [group.tolist() for group in found] == [group.tolist() for group in expected]
        sizes.append(len(expected))
    assert 0 in sizes
    assert max(sizes) > 1
