"""Finds for every vertex of a graph the first of many sources that reaches it, by one depth-first search."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorumquake.checkers.arrays import first_of_each, last_of_chains, last_of_each
from quorumquake.checkers.graph.digraph import Digraph
from quorumquake.checkers.graph.dsg import Edges
from quorumquake.harness.core.arrays import Integers, Longs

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
    """A graph for many such searches."""

    def __init__(self, size: int, parts: Sequence[Edges]) -> None:
        """Build the graph with vertices from 0 to ``size``."""
        self._size = size
        graph = Digraph.of(size, parts)
        degree, target = np.diff(graph.indptr), graph.indices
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
        self._begin, self._target = graph.indptr, graph.indices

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
        """Join lines of vertices to chains: a line follows another one if the last vertex of that reaches its first.

        Args:
            line: the line of each vertex, or -1 for none. The vertices of a line reach each other in ascending order.

        Returns:
            The chain of each vertex, whose vertices do the same, or -1.
        """
        by_line = np.argsort(line, kind="stable")
        by_line = by_line[line[by_line] >= 0]
        line = line.copy()
        begins = first_of_each(line[by_line])
        head, tail = by_line[begins], by_line[last_of_each(line[by_line])]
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
