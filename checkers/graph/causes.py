"""Finds the writes that a transaction missed although they had reached it through others, for causal consistency.

It uses vector clocks, which say for each line of vertices how many of them reach a vertex. A table of all clocks would
take gigabytes. So the clocks are computed in a topological order, block by block, and a row of the table is used again
once nothing needs its clock. If that still takes too many rows, each pass over the graph computes only some lines.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import (
    distinct,
    first_of_each,
    next_where,
    ranges,
    sorted_with_order,
    stable_order,
    starts_of,
)
from quorumquake.checkers.graph.acyclicity_solver import check_deadline
from quorumquake.checkers.graph.digraph import Reachability, components
from quorumquake.checkers.graph.dsg import NEVER, Edges, joined
from quorumquake.checkers.graph.scope import Missed, Scope
from quorumquake.harness.core.arrays import Integers, Longs

AT_ONCE: Final = 1 << 21  # pairs of a read and a line, at most
BLOCK: Final = 1024  # vertices
CELLS: Final = 1 << 26  # of the table: 128 or 256 MB


def missed_causes(scope: Scope, in_process: Edges, reads: Longs, deadline: float) -> Missed:
    """Find the writes that causally precede each of the ``reads`` and that it missed: the last one of each line.

    A line is a series of transactions that reach each other, as those of a process do.

    Raises:
        OutOfTime: the deadline has passed.
    """
    line = _lines(scope, in_process)
    version = np.flatnonzero(np.isin(scope.key, scope.key[scope.read[reads]]) & (line[scope.writer] >= 0))
    if not len(version):
        return Missed(version, version)
    search = _MissedWriterSearch(scope, line, version, reads)
    found = [np.zeros((3, 0), np.int64)]
    for clocks in clocks_of(scope.size, [scope.shown, in_process], search.marks, (search.reader, search.instead)):
        check_deadline(deadline)
        step = max(AT_ONCE // len(clocks.lines), 1)
        found += [search.missed(clocks, slice(at, at + step)) for at in range(0, len(clocks.pairs), step)]
    of_line, read, writer = np.concatenate(found, axis=1)
    order = stable_order(of_line * len(reads) + read)
    return Missed(writer[order], scope.read[reads[read[order]]])


def _lines(scope: Scope, in_process: Edges) -> Longs:
    """Partition the transactions into lines, which are causally ordered series, and return the line of each.

    A transaction whose effects have reached no other line gets -1.
    """
    # After a transaction of unknown outcome, its process begins a new line.
    process, by_process = sorted_with_order(scope.process)
    starts = first_of_each(process)
    starts[1:] |= scope.intervals.completed[by_process[:-1]] == NEVER
    number = np.cumsum(starts) - 1
    # What comes after the last transaction of a line that others saw has reached none of them.
    is_seen = np.zeros(scope.size, bool)
    is_seen[scope.shown.source] = True
    following = next_where(is_seen[by_process])
    matters = following < scope.n
    matters[matters] = number[following[matters]] == number[matters]
    line = np.full(scope.n, -1, np.int64)
    line[by_process[matters]] = number[matters]
    return Reachability(scope.size, [scope.shown, in_process]).chains(line)


class _MissedWriterSearch:
    """Looks up the writers of a key in each line. A group has the versions of one key in one line.

    Attributes:
        marks: the writers of the versions, in lines that are numbered without gaps.
        reader: the transaction of each read.
        instead: the writer of what it read.
    """

    def __init__(self, scope: Scope, line: Longs, version: Longs, reads: Longs) -> None:
        n = scope.n
        writer = scope.writer[version]
        self.reader = scope.reader[reads]
        self.instead = scope.writer[scope.read[reads]]
        used = distinct(line[writer])
        line = np.where(np.isin(line, used), np.searchsorted(used, line), -1)
        marked = distinct(line[writer] * n + writer)
        earlier = np.searchsorted(marked, line * n + np.arange(n)) - np.searchsorted(marked, line * n)  # in its line
        self.marks = Marks(marked % n, marked // n, earlier[marked % n] + 1)
        self._own_line = line[self.reader]
        self._earlier = earlier[self.reader]
        self._key = scope.key[scope.read[reads]] * len(used)
        by_writer = stable_order(writer)
        group, order = sorted_with_order((scope.key[version] * len(used) + line[writer])[by_writer])
        first = first_of_each(group)
        self._groups = group[first]
        self._line = group[first] % len(used)
        self._writer = writer[by_writer[order]]
        self._span = n
        self._code = (np.cumsum(first) - 1) * n + earlier[self._writer]

    def missed(self, clocks: ClockBatch, part: slice) -> Longs:
        """Find the writers that the reads ``clocks.pairs[part]`` missed, although these causally precede them.

        Return an array of three rows: the writer's line (a causally ordered series of transactions), the read and the
        missed writer.
        """
        read = clocks.pairs[part]
        begin = np.searchsorted(self._groups, self._key[read] + clocks.lines.start)
        count = np.searchsorted(self._groups, self._key[read] + clocks.lines.stop) - begin
        group = ranges(begin, count)
        read = np.repeat(read, count)
        line = self._line[group]
        seen = clocks.table[np.repeat(clocks.one[part], count) + line]
        own = np.flatnonzero(line == self._own_line[read])
        seen[own] = self._earlier[read[own]]
        # If a write had also reached the writer of what was read, their order follows from other constraints.
        known = clocks.table[np.repeat(clocks.other[part], count) + line]
        more = np.flatnonzero(seen > known)
        start = group[more] * self._span
        last = np.searchsorted(self._code, start + seen[more]) - 1
        there = (last >= 0) & (self._code[last] >= start + known[more])
        return np.stack((line[more[there]], read[more[there]], self._writer[last[there]]))


class Marks(NamedTuple):
    """The vertices that the vector clocks count.

    Attributes:
        vertex: the vertices.
        line: the line of each, from 0.
        turn: its position in the line, from 1.
    """

    vertex: Longs
    line: Longs
    turn: Longs


class ClockBatch(NamedTuple):
    """The vector clocks of some pairs of vertices, for some lines. They are valid until the next batch is requested.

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


def clocks_of(size: int, parts: Sequence[Edges], marks: Marks, pairs: tuple[Longs, Longs]) -> Iterator[ClockBatch]:
    """Compute vector clocks in the graph of ``size`` vertices and the edges ``parts``; yield those of ``pairs``.

    A clock has one entry per line, a causally ordered series of the vertices in ``marks``, which must not be empty. The
    batches cover each pair and line once.
    """
    rank, source, target = _in_order(size, parts)
    marked = rank[marks.vertex]
    one = rank[pairs[0]]
    other = rank[pairs[1]]
    has_row = np.zeros(size, bool)  # all other clocks are zero
    has_row[target] = has_row[marked] = True
    source, target = source[has_row[source]], target[has_row[source]]
    asked = np.maximum(one * has_row[one], other * has_row[other])  # when both clocks of a pair are there
    needed = np.arange(size)
    for vertex, until in ((source, target), (one, asked), (other, asked)):
        np.maximum.at(needed, vertex, until)
    blocks = size // BLOCK + 1
    row = _rows(np.flatnonzero(has_row), needed, blocks)
    lines = int(marks.line.max()) + 1
    rows = int(row.max()) + 1
    width = min(max(CELLS // rows, 1), lines)
    table = np.zeros((rows, width), np.int16 if marks.turn.max() <= np.iinfo(np.int16).max else np.int32)
    clock = list(table)
    flat = table.reshape(-1)
    maximum = np.maximum
    steps = list(zip(*(_by_block(column, blocks) for column in (marked, target, asked)), strict=True))
    for low in range(0, lines, width):
        for block, (all_own, edges, ready) in enumerate(steps):
            table[row[block * BLOCK : (block + 1) * BLOCK]] = 0
            own = all_own[(marks.line[all_own] >= low) & (marks.line[all_own] < low + width)]
            maximum.at(flat, row[marked[own]] * width + marks.line[own] - low, marks.turn[own].astype(table.dtype))
            for before, after in zip(row[source[edges]].tolist(), row[target[edges]].tolist(), strict=True):
                maximum(clock[before], clock[after], out=clock[after])
            offsets = (row[column[ready]] * width - low for column in (one, other))
            yield ClockBatch(ready, range(low, min(low + width, lines)), flat, *offsets)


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
    """Group the indices of ``rank`` into ``blocks`` arrays; each block covers ``BLOCK`` consecutive ranks."""
    block, order = sorted_with_order(rank // BLOCK)
    return np.split(order, starts_of(block, blocks)[1:-1])


def _rows(ranks: Longs, needed: Longs, blocks: int) -> Longs:
    """Allocate rows of a table of vector clocks to the vertices ``ranks``; return each vertex's row, 0 for none.

    Vertices are numbered in topological order, and processed in ``blocks`` batches. ``needed`` has for each the last
    vertex that uses its clock; after that batch, its row is reused.
    """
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
