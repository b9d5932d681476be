"""Components and paths of directed graphs, by networkx or by scipy.

Cycles lie within strongly connected components, which both libraries find in linear time. networkx takes the dependency
graphs of usual histories (``checkers.graph.decide``), and all small graphs. scipy is many times faster on the others,
but its import takes longer than a small check. Both give the same answers, so no result depends on the choice.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Final

import numpy as np

from quorumquake.checkers.arrays import first_of_each
from quorumquake.checkers.graph.dsg import NOTHING, Edges, joined
from quorumquake.harness.core.arrays import Integers, Ints, Mask
from quorumquake.harness.system.tuning import no_garbage_collection

if TYPE_CHECKING:
    import networkx as nx
    from scipy.sparse import csr_array

# ruff: noqa: PLC0415 (each library is imported when a graph needs it)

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
        from scipy.sparse import coo_array

        # This merges parallel edges. With parallel edges scipy's search for components does not end.
        merged = coo_array((np.ones(len(source), bool), (source, target)), shape=(size, size)).tocsr()
        return Digraph(merged.indptr, merged.indices)

    def components(self) -> Ints:
        """Return the number of the component of each vertex, in the order in which a depth-first search ends them."""
        if not self._by_networkx:
            from scipy.sparse.csgraph import connected_components

            return connected_components(self._matrix, directed=True, connection="strong")[1]
        labels = [0] * self._size
        with no_garbage_collection():
            import networkx as nx

            # scipy follows the last edge of a vertex first. The numbers decide which of equal cycles are explained.
            for number, members in enumerate(nx.strongly_connected_components(self._to_networkx(step=-1))):
                for vertex in members:
                    labels[vertex] = number
        return np.array(labels, np.int32)

    def shortest_path(self, start: int, is_end: Mask) -> list[int]:
        """Return the path from ``start`` to the nearest end; empty if there is none."""
        if self._by_networkx:
            import networkx as nx

            before = dict(nx.bfs_predecessors(self._network, start))
            reached = np.array([start, *before])
        else:
            from scipy.sparse.csgraph import breadth_first_order

            reached, before = breadth_first_order(self._matrix, start)
        path = reached[is_end[reached]][:1].tolist()
        while path and path[-1] != start:
            path.append(int(before[path[-1]]))
        return path[::-1]

    def depth_first(self, start: int) -> Integers:
        """Return the vertices that ``start`` reaches, in the order of a depth-first search."""
        if self._by_networkx:
            import networkx as nx

            return np.fromiter(nx.dfs_preorder_nodes(self._network, start), np.int32)
        from scipy.sparse.csgraph import depth_first_order

        return depth_first_order(self._matrix, start, return_predecessors=False)

    def leads_to(self, vertex: int) -> Mask:
        """Mark the vertices with an edge to this one."""
        found = np.zeros(self._size, bool)
        found[self._sources()[self.indices == vertex]] = True
        return found

    def _sources(self) -> Integers:
        return np.repeat(np.arange(self._size), np.diff(self.indptr))

    @cached_property
    def _matrix(self) -> csr_array:
        from scipy.sparse import csr_array

        # csgraph computes in float64 and would convert other types.
        return csr_array((np.ones(len(self.indices)), self.indices, self.indptr), shape=(self._size, self._size))

    @cached_property
    def _network(self) -> nx.DiGraph:
        return self._to_networkx(step=1)

    def _to_networkx(self, step: int) -> nx.DiGraph:
        """Convert the graph; a step of -1 reverses the order of the edges of each vertex."""
        import networkx as nx

        graph = nx.DiGraph()
        graph.add_nodes_from(range(self._size))
        graph.add_edges_from(zip(self._sources()[::step].tolist(), self.indices[::step].tolist(), strict=True))
        return graph
