"""Decides exactly which models of ``checkers.models.GRID`` a dependency graph breaks.

A model has a level and an order (none, process or real time). The level says which cycles are forbidden. Edges of the
order may be part of any cycle:

| level | forbidden cycles |
|---|---|
| 0 | ww edges |
| 1 | ww and wr edges |
| 2 | all edges, but no rw edge directly after another one |
| 3 | all edges |

So a level is broken if a part of the graph has a strongly connected component. Level 2 uses a graph with two copies of
each vertex. An rw edge leads to the second copy, and no rw edge leaves that.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import distinct, last_where, next_where, stable_order
from quorumquake.checkers.graph.digraph import components
from quorumquake.checkers.graph.dsg import (
    NEVER,
    NOTHING,
    RW,
    WR,
    WW,
    Dependencies,
    Edges,
    Intervals,
    cyclic,
    realtime_edges,
    split,
)
from quorumquake.checkers.models import LEVELS, ORDERS
from quorumquake.harness.core.arrays import Integers, Longs

NONADJACENT: Final = 2  # the level of snapshot isolation
HIGHEST: Final = len(LEVELS) - 1
REALTIME: Final = len(ORDERS) - 1


class Ordered(NamedTuple):
    """Dependencies with the edges of an order.

    Attributes:
        n: the number of transactions, which are the first vertices.
        nodes: the number of time nodes, which follow them.
        dependencies: the ``ww``, ``wr`` and ``rw`` edges.
        order: the edges of the order.
        by_networkx: whether networkx finds its cycles even if it is not small, see ``checkers.graph.digraph``.
    """

    n: int
    nodes: int
    dependencies: Dependencies
    order: Edges
    by_networkx: bool = False


def ordered(
    dependencies: Dependencies, intervals: Intervals, process: Integers, order: int, *, by_networkx: bool = False
) -> Ordered:
    """Return the dependency graph with the edges of an order: 0 for none, 1 for process order, 2 for real time.

    With ``by_networkx``, networkx searches this graph even if it is large.
    """
    edges, nodes = edges_of_order(intervals, process, order)
    return Ordered(len(process), nodes, dependencies, edges, by_networkx)


def edges_of_order(intervals: Intervals, process: Integers, order: int) -> tuple[Edges, int]:
    """Return the edges of an order, and the number of helper vertices (time nodes) that they need.

    ``order`` is 0 for none, 1 for process order, 2 for real time.
    """
    if order == REALTIME:
        return realtime_edges(intervals)
    return process_edges(intervals, process) if order else NOTHING, 0


def process_edges(intervals: Intervals, process: Integers) -> Edges:
    """Connect each transaction with the next one of its process, unless either may take effect at another time."""
    order = stable_order(process).astype(np.int32)
    following = next_where(intervals.invoked[order] != NEVER)[1:]
    source = np.flatnonzero(following < len(order))
    target = following[source]
    # A process may go on after a transaction of unknown outcome. The one before that precedes the next one, too.
    ends = intervals.completed[order] != NEVER
    after = np.flatnonzero(~ends[:-1]) + 1
    before = last_where(ends)[after - 1]
    source = order[np.concatenate((source, before[before >= 0]))]
    target = order[np.concatenate((target, after[before >= 0]))]
    keep = (process[source] == process[target]) & (intervals.completed[source] != NEVER)
    keep &= intervals.invoked[target] != NEVER
    return Edges(source[keep], target[keep])


def edges_of(graph: Ordered, level: int) -> tuple[int, list[Edges]]:
    """Return the vertex count and the edges of a graph whose cycles are those that the isolation ``level`` forbids.

    Level 2 allows cycles with two rw edges in a row. There, rw edges lead to a second vertex of transaction ``v``, ``v
    + graph.n + graph.nodes``, which no rw edge leaves.
    """
    known = graph.dependencies
    size = graph.n + graph.nodes
    calm = [known[WW], graph.order, *([known[WR]] if level else [])]
    if level < NONADJACENT:
        return size, calm
    rw = known[RW]
    if level == HIGHEST:
        return size, [*calm, rw]
    return size + graph.n, [*calm, *(_from_copies(part, graph) for part in calm), Edges(rw.source, rw.target + size)]


def _from_copies(edges: Edges, graph: Ordered) -> Edges:
    # Time nodes have no second copy, since no rw edge leads to them.
    own = edges.source < graph.n
    source, target = (edges.source, edges.target) if own.all() else (edges.source[own], edges.target[own])
    return Edges(source + (graph.n + graph.nodes), target)


def groups_at(graph: Ordered, level: int) -> list[Longs]:
    """Return the transactions of each component with a forbidden cycle, sorted, the earliest component first."""
    size, edges = edges_of(graph, level)
    return groups_of(graph, size, edges)


def groups_of(graph: Ordered, size: int, edges: Sequence[Edges]) -> list[Longs]:
    """Return the transactions of each component that has a cycle, using only ``edges`` between ``size`` vertices.

    The vertices are numbered as in ``edges_of``.
    """
    labels = components(size, edges, by_networkx=graph.by_networkx)
    if size == graph.n + graph.nodes:
        return cyclic(labels, graph.n)
    # A component may contain both copies of a transaction.
    found = []
    for group in cyclic(labels):
        own = distinct(transactions(graph, group))
        found.append(own[own >= 0])
    return found


def transactions(graph: Ordered, vertices: Integers) -> Longs:
    """Return the transaction that each vertex stands for; -1 for the helper vertices that encode real time."""
    size = graph.n + graph.nodes
    own = np.where(vertices >= size, vertices - size, vertices)
    return np.where(own < graph.n, own, -1).astype(np.int64, copy=False)


def is_cyclic(graph: Ordered, level: int) -> bool:
    """Whether the graph has a cycle that ``level`` forbids."""
    size, edges = edges_of(graph, level)
    labels = components(size, edges, by_networkx=graph.by_networkx)
    return len(labels) > 0 and int(labels.max()) + 1 < size


def broken(
    dependencies: Dependencies,
    intervals: Intervals,
    process: Integers,
    groups: Sequence[Longs],
    *,
    by_networkx: bool = False,
) -> list[int]:
    """Return the lowest broken isolation level without an order, with process order, and with real time.

    ``groups`` are the components at the highest level with real time, from ``groups_at``.

    ``HIGHEST + 1`` means that no level is broken.
    """
    if not groups:
        return [HIGHEST + 1] * len(ORDERS)
    # Every cycle lies within these components.
    members = np.sort(np.concatenate(groups))
    inner, own = within(dependencies, intervals, members)
    found: list[int] = []
    level = HIGHEST + 1  # a stronger order breaks all that a weaker one does
    for order in range(len(ORDERS)):
        graph = ordered(inner, own, process[members], order, by_networkx=by_networkx)
        while level > 0 and is_cyclic(graph, level - 1):
            level -= 1
        found.append(level)
    return found


def within(dependencies: Dependencies, intervals: Intervals, members: Integers) -> tuple[dict[str, Edges], Intervals]:
    """Select the dependencies and times of some transactions (sorted), and renumber these from 0."""
    n = len(intervals.invoked)
    inner = {label: split(edges, [members], n)[0] for label, edges in dependencies.items()}
    return inner, intervals.of(members)
