"""The dependency graph as users get it: a networkx graph with labels, and without the helping vertices of time."""

from collections import Counter
from collections.abc import Hashable, Iterator

import networkx as nx
import numpy as np

from quorumquake.checkers.arrays import ranges
from quorumquake.checkers.graph.decide import certain_dependencies
from quorumquake.checkers.graph.dsg import NEVER, RW, Edges, GraphInput, Intervals, joined, lost_updates
from quorumquake.checkers.graph.levels import process_edges
from quorumquake.checkers.graph.version_orders import chains_of
from quorumquake.checkers.models import ORDERS
from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.op import INFO
from quorumquake.harness.history.history import History

_, PROCESS, REALTIME = ORDERS


def labelled_graph(history: History, case: GraphInput, invocation: Integers, *, is_timed: bool) -> nx.MultiDiGraph:
    """Build the graph that ``quorumquake.dependency_graph`` describes.

    ``invocation`` has the position at which each transaction began. ``is_timed`` says that the history shows real time.
    """
    edges = dict(certain_dependencies(case, chains_of(case))[0])
    edges[RW] = joined([edges[RW], lost_updates(case)])
    edges[PROCESS] = process_edges(case.intervals, case.process)
    if is_timed:
        edges[REALTIME] = _next_in_time(case.intervals)
    takes_part = (case.intervals.invoked != NEVER) | (case.intervals.completed != NEVER)
    takes_part[np.concatenate(joined(list(edges.values())))] = True
    members = np.flatnonzero(takes_part)
    positions = invocation[members].tolist()
    node = dict(zip(members.tolist(), _names(history, positions), strict=True))
    graph = nx.MultiDiGraph()
    for name, position in zip(node.values(), positions, strict=True):
        end = int(history.pair[position])
        op = history.op(position if end < 0 else end)
        graph.add_node(name, process=op.process, type=INFO if end < 0 else op.type, f=op.f, value=op.value)
    for label, (source, target) in edges.items():
        for a, b in sorted(set(zip(source.tolist(), target.tolist(), strict=True))):
            graph.add_edge(node[a], node[b], key=label, label=label)
    return graph


def _names(history: History, positions: list[int]) -> Iterator[Hashable]:
    """Yield a unique name for the transaction at each position: its index in the history file.

    If an index repeats, its nth occurrence gets the name ``(index, n)``.
    """
    seen: Counter[int] = Counter()
    for index in map(history.number, positions):
        seen[index] += 1
        yield index if seen[index] == 1 else (index, seen[index])


def _next_in_time(intervals: Intervals) -> Edges:
    """Connect A with B if A completed before B was invoked, unless another transaction ran wholly between them."""
    invoked, completed, _ = intervals
    ended = np.flatnonzero(completed != NEVER)
    ended = ended[np.argsort(completed[ended])]
    before = np.searchsorted(completed[ended], invoked)  # how many had completed when each one was invoked
    last_invoked = np.maximum.accumulate(np.concatenate(([NEVER], invoked[ended])))[before]
    first = np.searchsorted(completed[ended], last_invoked)
    target = np.repeat(np.arange(len(invoked), dtype=np.int32), before - first)
    return Edges(ended[ranges(first, before - first)].astype(np.int32), target)
