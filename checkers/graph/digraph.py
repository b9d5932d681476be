"""Components, paths and reachability in directed graphs, by networkx or by scipy.

Cycles lie within strongly connected components, which both libraries find in linear time. networkx takes the dependency
graphs of usual histories (``checkers.graph.decide``), and all small graphs. scipy is many times faster on the others,
but its import takes longer than a small check. Both give the same answers, so no result depends on the choice.
"""

from collections.abc import Sequence
from functools import cached_property
from typing import Final

import numpy as np
lazy import networkx as nx
lazy from scipy.sparse import coo_array, csr_array
lazy from scipy.sparse.csgraph import breadth_first_order, connected_components, depth_first_order

from quorumquake.checkers.arrays import first_of_each, last_of_chains, last_of_each
from quorumquake.checkers.graph.dsg import NOTHING, Edges, joined
from quorumquake.harness.core.arrays import Integers, Ints, Longs, Mask
from quorumquake.harness.system.tuning import no_garbage_collection

SMALL: Final = 2_000  # vertices and edges; searches ask about many graphs, and would be slow with networkx above this


def components(size: int, parts: Sequence[Edges], *, by_networkx: bool = False) -> Ints:
    """Return the number of the strongly connected component of each of ``size`` vertices.

    With ``by_networkx``, networkx also takes a graph that is not small.
    """
    return Digraph.of(size, parts, by_networkx=by_networkx).components()


class Digraph:
    """A graph without parallel edges: those of vertex v lead to ``indices[indptr[v] : indptr[v + 1]]``."""

    def __init__(self, indptr: Integers, indices: Integers, *, by_networkx: bool = False) -> None:
        self.indptr = indptr
        self.indices = indices
        self._size = len(indptr) - 1
        self._by_networkx = by_networkx or self._size + len(indices) <= SMALL

    @staticmethod
    def of(size: int, parts: Sequence[Edges], *, by_networkx: bool = False) -> Digraph:
        """Build the graph of these edges; the arguments are those of ``components``."""
        source, target = joined(parts or [NOTHING])
        if by_networkx or size + len(source) <= SMALL:
            code = np.sort(source.astype(np.int64) * size + target)
            source, target = np.divmod(code[first_of_each(code)], max(size, 1))
            indptr = np.searchsorted(source, np.arange(size + 1))
            return Digraph(indptr.astype(np.int32), target.astype(np.int32), by_networkx=True)
        # This merges parallel edges. With parallel edges scipy's search for components does not end.
        merged = coo_array((np.ones(len(source), bool), (source, target)), shape=(size, size)).tocsr()
        return Digraph(merged.indptr, merged.indices)

    def components(self) -> Ints:
        """Return the number of the component of each vertex, in the order in which a depth-first search ends them."""
        if not self._by_networkx:
            return connected_components(self._matrix, directed=True, connection="strong")[1]
        labels = [0] * self._size
        with no_garbage_collection():
            # scipy finds the same numbers. They decide which of equal cycles are explained.
            for number, members in enumerate(nx.strongly_connected_components(self._network)):
                for vertex in members:
                    labels[vertex] = number
        return np.array(labels, np.int32)

    def shortest_path(self, start: int, is_end: Mask) -> list[int]:
        """Return the vertices from ``start`` to the nearest one that ``is_end`` marks; empty if it reaches none."""
        if self._by_networkx:
            before = {node: parent for parent, node in nx.bfs_edges(self._network, start)}
            reached = np.array([start, *before])
        else:
            reached, before = breadth_first_order(self._matrix, start)
        path = reached[is_end[reached]][:1].tolist()
        while path and path[-1] != start:
            path.append(int(before[path[-1]]))
        return path[::-1]

    def depth_first(self, start: int) -> Integers:
        """Return the vertices that ``start`` reaches, in the order of a depth-first search."""
        if self._by_networkx:
            return np.fromiter(nx.dfs_preorder_nodes(self._network, start), np.int32)
        return depth_first_order(self._matrix, start, return_predecessors=False)

    def leads_to(self, vertex: int) -> Mask:
        """Mark the vertices with an edge to ``vertex``."""
        found = np.zeros(self._size, bool)
        found[self._sources()[self.indices == vertex]] = True
        return found

    def _sources(self) -> Integers:
        return np.repeat(np.arange(self._size), np.diff(self.indptr))

    @cached_property
    def _matrix(self) -> csr_array:
        # csgraph computes in float64 and would convert other types.
        return csr_array((np.ones(len(self.indices)), self.indices, self.indptr), shape=(self._size, self._size))

    @cached_property
    def _network(self) -> nx.DiGraph:
        graph = nx.DiGraph()
        graph.add_nodes_from(range(self._size))
        graph.add_edges_from(zip(self._sources().tolist(), self.indices.tolist(), strict=True))
        return graph


_WORTH: Final = 2  # lines that a search must join; a vector clock has an entry for each chain
_WIDEST: Final = 32  # edges of a vertex; scipy's search takes time that is quadratic in them
_ROUNDS: Final = 32  # of passing values along the edges; a search is faster for longer paths


def greatest_before(values: Longs, edges: Edges) -> Longs:
    """Return for each vertex the greatest value of those that reach it, itself included."""
    source, target = (part.astype(np.int64) for part in edges)
    found = values.copy()
    start, end = source, target
    for _ in range(_ROUNDS):
        passed = found[start]
        rising = np.flatnonzero(passed > found[end])
        if not len(rising):
            return found
        np.maximum.at(found, end[rising], passed[rising])
        has_risen = np.zeros(len(found), bool)
        has_risen[end[rising]] = True
        going = np.flatnonzero(has_risen.take(source))
        start, end = source[going], target[going]
    order = np.argsort(-values, kind="stable")
    return values[order[Reachability(len(values), [edges]).first(order)]]


class Reachability:
    """Finds for every vertex of a graph the first of many sources that reaches it, by one depth-first search."""

    def __init__(self, size: int, parts: Sequence[Edges]) -> None:
        """Build the graph with vertices from 0 to ``size``."""
        self._size = size
        graph = Digraph.of(size, parts)
        degree = np.diff(graph.indptr)
        target = graph.indices
        # A vertex with many edges passes them on: it has an edge to a helper, which has the next ones, and so on.
        helpers = np.maximum(degree - 1, 0) // _WIDEST
        self._vertices = size + int(helpers.sum())
        if helpers.any():
            source = np.repeat(np.arange(size), degree)
            place = np.arange(len(source)) - np.repeat(graph.indptr[:-1], degree)
            block = place // _WIDEST
            first = size + np.cumsum(helpers) - helpers  # of the helpers of each vertex
            moved = np.where(block > 0, first[source] + block - 1, source)
            begins = np.flatnonzero((block > 0) & (place % _WIDEST == 0))
            before = np.where(block[begins] > 1, moved[begins] - 1, source[begins])
            links = Edges(before.astype(np.int32), moved[begins].astype(np.int32))
            graph = Digraph.of(self._vertices, [Edges(moved.astype(np.int32), target.astype(np.int32)), links])
        self._begin = graph.indptr
        self._target = graph.indices

    def first(self, sources: Integers) -> Longs:
        """Return for each vertex the place of the first of these sources that is or reaches it; -1 if none does."""
        count = len(sources)
        found = np.full(self._vertices + count, -1, np.int64)
        if not count:
            return found[: self._size]
        # Entries to the graph, one for each source, lead to the source first and then to the next entry.
        entry = self._vertices + np.arange(count)
        ways = np.stack((sources, entry + 1), axis=1).ravel()[:-1]
        target = np.concatenate((self._target, ways)).astype(np.int32)
        begin = np.concatenate((self._begin[:-1], self._begin[-1] + 2 * np.arange(count), [len(target)]))
        visited = Digraph(begin.astype(np.int32), target).depth_first(self._vertices)
        found[visited] = np.cumsum(visited >= self._vertices) - 1
        return found[: self._size]

    def chains(self, line: Longs) -> Longs:
        """Join sequences of vertices to longer ones; return the new sequence number of each vertex, or -1.

        ``line`` has the old number of each vertex, or -1 for none. The vertices of a sequence reach each other in
        ascending order. One sequence can follow another if the last vertex of that reaches its first.
        """
        by_line = np.argsort(line, kind="stable")
        by_line = by_line[line[by_line] >= 0]
        line = line.copy()
        begins = first_of_each(line[by_line])
        head = by_line[begins]
        tail = by_line[last_of_each(line[by_line])]
        before = np.arange(len(head))  # the line that each line follows, or itself
        is_free = np.ones(len(head), bool)  # no line follows it
        while True:
            tails = np.flatnonzero(is_free)
            tails = tails[np.argsort(-tail[tails])]
            heads = np.flatnonzero(before == np.arange(len(head)))
            found = self.first(tail[tails])[head[heads]]
            fits = (found >= 0) & (tail[tails[found]] < head[heads])
            place, first = np.unique(found[fits], return_index=True)
            if len(place) < _WORTH:
                break
            before[heads[fits][first]] = tails[place]
            is_free[tails[place]] = False
        line[by_line] = last_of_chains(before)[np.cumsum(begins) - 1]
        return line
