"""Decides read atomicity and causal consistency of transactions, which say what a transaction must see.

Both are defined by a commit order, a total order of all transactions (Biswas and Enea, *On the complexity of checking
transactional consistency*, OOPSLA 2019). It contains the order of the model (none, process or real time), and a writer
comes before those that read its values. If a transaction read version v of a key and saw another writer W of this key,
W comes before the writer of v. It saw

- for read atomicity the transactions that it read from or that precede it in the order of the model,
- for causal consistency also those that these saw, and so on.

So a model is broken if these constraints have a cycle. What makes this fast comes from AWDIT (Møldrup and
Pavlogiannis, PLDI 2025): of the earlier transactions of a process only the last writer of a key matters. In real time
most constraints follow from others: only writers that overlap matter, and the first one that certainly came later.
"""

import math
from collections.abc import Iterator
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import distinct, first_of_each, last_where, numbered, places_in, ranges, starts_of
from quorumquake.checkers.graph.causes import missed_causes
from quorumquake.checkers.graph.digraph import components, greatest_before
from quorumquake.checkers.graph.dsg import NEVER, NOTHING, WW, Edges, joined
from quorumquake.checkers.graph.levels import REALTIME, edges_of_order
from quorumquake.checkers.graph.scope import Missed, Scope
from quorumquake.checkers.graph.serial_order import moments_of
from quorumquake.harness.core.arrays import Integers, Longs, Mask

PROCESS: Final = 1  # the position of the order in ``checkers.models.ORDERS``
_READERS: Final = 8192  # whose predecessors are searched at once, so that the arrays stay in the cache


class Constraints(NamedTuple):
    """The constraints of a model on the commit order.

    Attributes:
        missed: those that follow from missed writes.
        given: the other constraints, as edges between transactions and time nodes.
        size: the number of all vertices.
        component: the strongly connected component of each transaction.
        is_cyclic: whether each transaction is part of a cycle.
    """

    missed: Missed
    given: list[Edges]
    size: int
    component: Integers
    is_cyclic: Mask


class Visibility(Scope):
    """Finds the constraints that follow from what the transactions of a scope saw."""

    def constraints(
        self, order: int, *, causal: bool, within: Constraints | None = None, deadline: float = math.inf
    ) -> Constraints:
        """Return the edges that read atomicity or causal consistency forces on the commit order, and their cycles.

        Args:
            order: 0 for none, 1 for process order, 2 for real time.
            causal: whether a transaction also sees what those that it sees have seen.
            within: the constraints of a stronger model, which contain all cycles.
            deadline: when to give up, in seconds of ``time.process_time()``.

        Raises:
            OutOfTime: the deadline has passed.
        """
        in_order, nodes = edges_of_order(self.intervals, self.process, order)
        late = NOTHING
        size = self.n + nodes
        reads = np.ones(len(self.read), bool) if within is None else within.is_cyclic[self.writer[self.read]]
        if order == REALTIME:
            begun, ended = self._spread() if causal else (self._begun, self._ended)
            found, late, helpers = self._missed_in_time(begun, ended, size)
            size += helpers
            found += [self._missed(self._overlapping(begun, ended) if causal else [self._direct(reads, begun, ended)])]
        else:
            found = [self._missed([self._direct(reads)])]
            if order == PROCESS:
                found += [self._missed_in_process(reads)]
                if causal:
                    found += [missed_causes(self, in_order, np.flatnonzero(reads), deadline)]
        missed = Missed(*(np.concatenate(part) for part in zip(*found, strict=True)))
        return self._solved(missed, size, in_order, late, in_time=order == REALTIME)

    def _solved(self, missed: Missed, size: int, order: Edges, late: Edges, *, in_time: bool) -> Constraints:
        # Nothing can precede the initial versions, which come before all others of their keys.
        is_initial = self.writer[missed.version] == self.n - 1
        keys = np.zeros(self._keys, bool)
        keys[self.key[missed.version[is_initial]]] = True
        later = self.writer[keys[self.key]]
        first = Edges(np.full(len(later), self.n - 1, np.int32), later.astype(np.int32))
        given = [self.written, self.seen, first, order]
        forced = self.forced(missed)
        if in_time and not len(late.source) and self._fit_real_time(joined([self.written, self.seen, first, forced])):
            return Constraints(missed, given, size, np.arange(self.n), np.zeros(self.n, bool))
        labels = components(size, [*given, forced, late])
        is_cyclic = np.bincount(labels)[labels] > 1
        return Constraints(missed, given, size, labels[: self.n], is_cyclic[: self.n])

    def _fit_real_time(self, edges: Edges) -> bool:
        """Whether a quick look finds an order that fits these edges and real time. Then they have no cycle."""
        return not len(moments_of({WW: edges}, self.intervals).back.source)

    def _missed_in_process(self, reads: Mask) -> Missed:
        """Find the reads that did not return their own process's last earlier write of the key.

        Only reads in the mask ``reads`` count. Return each such writer with the version that was read instead.
        """
        certain = np.flatnonzero((self.intervals.completed != NEVER)[self.writer])
        asked = np.flatnonzero(reads & (self.intervals.invoked != NEVER)[self.reader])
        txn = np.concatenate((self.writer[certain], self.reader[asked]))
        process = numbered(self.process)[0].astype(np.int64)
        line = process[txn] * self._keys + self.key[np.concatenate((certain, self.read[asked]))]
        is_write = np.arange(len(txn)) < len(certain)
        order = np.lexsort((is_write, txn, line))
        before = last_where(is_write[order])
        at = np.flatnonzero(~is_write[order] & (before >= 0))
        at = at[line[order[before[at]]] == line[order[at]]]
        writer = txn[order[before[at]]]
        version = self.read[asked[order[at] - len(certain)]]
        other = self.writer[version] != writer
        return Missed(writer[other], version[other])

    def _spread(self) -> tuple[Longs, Longs]:
        """Propagate times along the edges from writers to readers.

        Return for each vertex the latest invocation among those that reach it, and the earliest completion among those
        that it reaches.
        """
        # The beginning, and versions that nobody read, have no such time.
        rest = np.ones(self._helpers + 1, np.int64)
        begun = greatest_before(np.concatenate((self._begun[:-1], -rest)), self.shown)
        never = rest * (self.intervals.length + 1)
        ended = -greatest_before(-np.concatenate((self._ended[:-1], never)), Edges(*self.shown[::-1]))
        begun[self.n - 1] = ended[self.n - 1] = -1
        return begun, ended

    def _overlapping(self, begun: Longs, ended: Integers) -> Iterator[tuple[Longs, Longs]]:
        """Yield batches of (writers, readers): the reader saw the writer, perhaps through other transactions.

        Pairs are left out if the writer ``ended`` before the reader had ``begun``, as real time orders those.
        """
        bits = self.size.bit_length()
        low = (1 << bits) - 1  # a pair is one number, with the earlier vertex in these bits
        source, target = (part.astype(np.int64) for part in self.shown)
        near = np.flatnonzero(ended[source] >= begun[target])
        edges = distinct(target[near] << bits | source[near])
        source = edges & low
        begin = starts_of(edges >> bits, self.size)
        degree = np.diff(begin)
        readers = self.reader[first_of_each(self.reader)]
        readers = readers[degree[readers] > 0]
        for start in range(0, len(readers), _READERS):
            reader = at = readers[start : start + _READERS]
            passed = np.zeros(0, np.int64)
            while len(at):
                count = degree[at]
                seen = source[ranges(begin[at], count)]
                reader = np.repeat(reader, count)
                near = np.flatnonzero(ended[seen] >= begun[reader])
                new = distinct(reader[near] << bits | seen[near])
                new = new[places_in(passed, new) < 0]
                passed = np.sort(np.concatenate((passed, new)), kind="stable")  # merges the two
                reader, at = new >> bits, new & low
            reader, writer = passed >> bits, passed & low
            kept = (writer < self.n) & (writer != reader)
            yield writer[kept], reader[kept]

    def _missed_in_time(self, begun: Longs, ended: Integers, size: int) -> tuple[list[Missed], Edges, int]:
        """Find the writers that a reader must have seen by real time, although it read another version of their key.

        ``begun`` has the latest begin of each transaction or of those that it saw; ``ended`` the earliest end of it or
        of those that saw it. ``size`` is the number of vertices so far.

        Return three things. First, pairs of such a writer and the version read: writers concurrent with the version's
        own, or the first later one if the version was already overwritten. Second, edges from all seen writers to the
        writer of each overwritten version. Third, the number of helper vertices that these edges add.
        """
        key = self.key
        writer = self.writer
        line = key * (self.intervals.length + 4) + 1
        seen_by = np.full(len(key), -1, np.int64)
        np.maximum.at(seen_by, self.read, begun[self.reader])
        there = ended[writer]  # by then the version was there
        np.minimum.at(there, self.read, ended[self.reader])
        there[writer == self.n - 1] = -1
        ends, begins = line + ended[writer], line + begun[writer]
        by_end = np.argsort(ends)
        ends = ends[by_end]
        asked = np.flatnonzero(seen_by >= 0)
        line = line[asked]
        first = np.searchsorted(ends, begins[asked])
        last = np.searchsorted(ends, line + seen_by[asked])
        there = line + there[asked]
        # Of the writers that a reader had seen, one began when the version was already there.
        is_old = np.append([-1], np.maximum.accumulate(begins[by_end]))[last] > there
        count = np.maximum(last - first, 0)
        count[is_old] = 0
        version = np.repeat(asked, count)
        overlapping = by_end[ranges(first, count)]
        kept = np.flatnonzero(overlapping != version)
        overlapping = writer[overlapping[kept]]
        version = version[kept]
        other = overlapping != writer[version]
        missed = [Missed(overlapping[other], version[other])]
        old = asked[is_old]
        if not len(old):
            return missed, NOTHING, 0
        by_begin = np.argsort(begins[by_end])
        next_end = np.minimum.accumulate(ends[by_begin][::-1])[::-1]
        next_end = next_end[np.searchsorted(begins[by_end[by_begin]], there[is_old], "right")]
        missed.append(Missed(writer[by_end[np.searchsorted(ends, next_end)]], old))
        # All writers up to some time precede one vertex.
        keys = np.zeros(self._keys, bool)
        keys[key[old]] = True
        at = np.flatnonzero(keys[key[by_end]])
        vertex = np.full(len(key) + 1, -1, np.int64)
        vertex[at] = size + np.arange(len(at))
        follows = np.flatnonzero(~first_of_each(key[by_end[at]]))
        source = np.concatenate((writer[by_end[at]], vertex[at[follows]] - 1, vertex[last[is_old] - 1]))
        target = np.concatenate((vertex[at], vertex[at[follows]], writer[old]))
        return missed, Edges(source.astype(np.int32), target.astype(np.int32)), len(at)
