"""Vector clocks of a graph: for each line of vertices, how many of them reach a vertex.

A table of all clocks would take gigabytes. So the clocks are computed in a topological order, block by block, and a row
of the table is used again once nothing needs its clock. If that still takes too many rows, each pass over the graph
computes only some lines.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import distinct, sorted_with_order, starts_of
from quorumquake.checkers.graph.digraph import components
from quorumquake.checkers.graph.dsg import Edges, joined
from quorumquake.harness.core.arrays import Integers, Longs

BLOCK: Final = 1024  # vertices
CELLS: Final = 1 << 26  # of the table: 128 or 256 MB


class Marks(NamedTuple):
    """The vertices that the clocks count.

    Attributes:
        vertex: the vertices.
        line: the line of each, from 0.
        turn: its position in the line, from 1.
    """

    vertex: Longs
    line: Longs
    turn: Longs


class Clocks(NamedTuple):
    """The clocks of some pairs of vertices, for some lines. They are valid until the next ones are requested.

    Attributes:
        pairs: the numbers of the pairs.
        lines: the lines.
        table: the last turn of a line that is or reaches a vertex, or 0, at the vertex's offset plus the line.
        one: the offset of the first vertex of each pair.
        other: that of the second one.
    """

    pairs: Longs
    lines: range
    table: Integers
    one: Longs
    other: Longs


def clocks_of(size: int, parts: Sequence[Edges], marks: Marks, pairs: tuple[Longs, Longs]) -> Iterator[Clocks]:
    """Yield the clocks of each pair of vertices for each line, once. ``marks`` must not be empty."""
    rank, source, target = _in_order(size, parts)
    marked, one, other = rank[marks.vertex], rank[pairs[0]], rank[pairs[1]]
    has_row = np.zeros(size, bool)  # all other clocks are zero
    has_row[target] = has_row[marked] = True
    source, target = source[has_row[source]], target[has_row[source]]
    asked = np.maximum(one * has_row[one], other * has_row[other])  # when both clocks of a pair are there
    needed = np.arange(size)
    for vertex, until in ((source, target), (one, asked), (other, asked)):
        np.maximum.at(needed, vertex, until)
    blocks = size // BLOCK + 1
    row = _rows(np.flatnonzero(has_row), needed, blocks)
    lines, rows = int(marks.line.max()) + 1, int(row.max()) + 1
    width = min(max(CELLS // rows, 1), lines)
    table = np.zeros((rows, width), np.int16 if marks.turn.max() <= np.iinfo(np.int16).max else np.int32)
    clock, flat, maximum = list(table), table.reshape(-1), np.maximum
    steps = list(zip(*(_by_block(each, blocks) for each in (marked, target, asked)), strict=True))
    for low in range(0, lines, width):
        for block, (all_own, edges, ready) in enumerate(steps):
            table[row[block * BLOCK : (block + 1) * BLOCK]] = 0
            own = all_own[(marks.line[all_own] >= low) & (marks.line[all_own] < low + width)]
            maximum.at(flat, row[marked[own]] * width + marks.line[own] - low, marks.turn[own].astype(table.dtype))
            for before, after in zip(row[source[edges]].tolist(), row[target[edges]].tolist(), strict=True):
                maximum(clock[before], clock[after], out=clock[after])
            offsets = (row[each[ready]] * width - low for each in (one, other))
            yield Clocks(ready, range(low, min(low + width, lines)), flat, *offsets)


def _in_order(size: int, parts: Sequence[Edges]) -> tuple[Longs, Longs, Longs]:
    """Return the rank of each vertex in a topological order, and the edges between ranks, sorted by their targets.

    The vertices of a cycle have one rank. A search of the reversed graph ends each vertex after all that reach it, and
    keeps close to the order of their numbers.
    """
    edges = joined(parts)
    rank = components(size, [Edges(edges.target, edges.source)]).astype(np.int64)
    source, target = rank[edges.source], rank[edges.target]
    assert (source <= target).all(), "the components are not in topological order"
    target, source = np.divmod(distinct((target * size + source)[source != target]), size)
    return rank, source, target


def _by_block(rank: Longs, blocks: int) -> list[Longs]:
    """Return the places of the ranks in each block."""
    block, order = sorted_with_order(rank // BLOCK)
    return np.split(order, starts_of(block, blocks)[1:-1])


def _rows(ranks: Longs, needed: Longs, blocks: int) -> Longs:
    """Give these ranks a row from their block to the one in which they are last ``needed``; all others get row 0."""
    row = np.zeros(len(needed), np.int64)
    free: list[int] = []
    rows = 1
    for begin, end in zip(_by_block(ranks, blocks), _by_block(needed[ranks], blocks), strict=True):
        lacking = max(len(begin) - len(free), 0)
        free += range(rows, rows + lacking)
        rows += lacking
        left = len(free) - len(begin)
        row[ranks[begin]] = free[left:]
        free[left:] = row[ranks[end]].tolist()
    return row
