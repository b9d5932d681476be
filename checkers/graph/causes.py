"""Finds the writes that a transaction missed although they had reached it through others, for causal consistency."""

from __future__ import annotations

from typing import Final

import numpy as np

from quorumquake.checkers.arrays import distinct, first_of_each, next_where, ranges, sorted_with_order, stable_order
from quorumquake.checkers.graph.acyclicity_solver import check_deadline
from quorumquake.checkers.graph.clocks import Clocks, Marks, clocks_of
from quorumquake.checkers.graph.dsg import NEVER, Edges
from quorumquake.checkers.graph.reachability import Reachability
from quorumquake.checkers.graph.scope import Missed, Scope
from quorumquake.harness.core.arrays import Longs

AT_ONCE: Final = 1 << 21  # pairs of a read and a line, at most


def missed_causes(scope: Scope, in_process: Edges, reads: Longs, deadline: float) -> Missed:
    """For each of these reads find the last writer of its key in each line whose effects had reached the reader.

    A line is a series of transactions that reach each other, as those of a process do.

    Raises:
        OutOfTime: the deadline has passed.
    """
    line = _lines(scope, in_process)
    version = np.flatnonzero(np.isin(scope.key, scope.key[scope.read[reads]]) & (line[scope.writer] >= 0))
    if not len(version):
        return Missed(version, version)
    search = _Search(scope, line, version, reads)
    found = [np.zeros((3, 0), np.int64)]
    for clocks in clocks_of(scope.size, [scope.shown, in_process], search.marks, (search.reader, search.instead)):
        check_deadline(deadline)
        step = max(AT_ONCE // len(clocks.lines), 1)
        found += [search.missed(clocks, slice(at, at + step)) for at in range(0, len(clocks.pairs), step)]
    of_line, read, writer = np.concatenate(found, axis=1)
    order = stable_order(of_line * len(reads) + read)
    return Missed(writer[order], scope.read[reads[read[order]]])


def _lines(scope: Scope, in_process: Edges) -> Longs:
    """Return the line of each transaction; -1 if its effects have reached no other line."""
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


class _Search:
    """Looks up the writers of a key in each line. A group has the versions of one key in one line.

    Attributes:
        marks: the writers of the versions, in lines that are numbered without gaps.
        reader: the transaction of each read.
        instead: the writer of what it read.
    """

    def __init__(self, scope: Scope, line: Longs, version: Longs, reads: Longs) -> None:
        n, writer = scope.n, scope.writer[version]
        self.reader, self.instead = scope.reader[reads], scope.writer[scope.read[reads]]
        used = distinct(line[writer])
        line = np.where(np.isin(line, used), np.searchsorted(used, line), -1)
        marked = distinct(line[writer] * n + writer)
        earlier = np.searchsorted(marked, line * n + np.arange(n)) - np.searchsorted(marked, line * n)  # in its line
        self.marks = Marks(marked % n, marked // n, earlier[marked % n] + 1)
        self._own_line, self._earlier = line[self.reader], earlier[self.reader]
        self._key = scope.key[scope.read[reads]] * len(used)
        by_writer = stable_order(writer)
        group, order = sorted_with_order((scope.key[version] * len(used) + line[writer])[by_writer])
        first = first_of_each(group)
        self._groups, self._line = group[first], group[first] % len(used)
        self._writer = writer[by_writer[order]]
        self._span = n
        self._code = (np.cumsum(first) - 1) * n + earlier[self._writer]

    def missed(self, clocks: Clocks, part: slice) -> Longs:
        """Return three rows for a part of the reads of these clocks: the line, the read and the missed writer."""
        read = clocks.pairs[part]
        begin = np.searchsorted(self._groups, self._key[read] + clocks.lines.start)
        count = np.searchsorted(self._groups, self._key[read] + clocks.lines.stop) - begin
        group, read = ranges(begin, count), np.repeat(read, count)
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
