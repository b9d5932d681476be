"""The transactions of a history with what each of them read and saw, for ``checkers.graph.visibility``."""

from collections.abc import Iterable
from typing import Any, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import first_of_each, last_of_chains, places_in, ranges, starts_of
from quorumquake.checkers.graph.digraph import Digraph
from quorumquake.checkers.graph.dsg import NEVER, NOTHING, RW, WW, Dependencies, Edges, GraphInput, Intervals, split
from quorumquake.checkers.graph.levels import edges_of_order
from quorumquake.harness.core.arrays import Integers, Longs, Mask


class Missed(NamedTuple):
    """Writes that a transaction saw, although it read another version of the key.

    Attributes:
        writer: who wrote.
        version: the version that was read.
    """

    writer: Integers
    version: Integers


class Scope:
    """Some transactions of a history, numbered from 0, with one more at the end that wrote the initial versions.

    Attributes:
        n: the number of transactions; the last one is ``n - 1``.
        members: the number of each of them in the history, but the last one.
        versions: the number of each version in the history.
        intervals: their times.
        process: their processes.
        writer: of each version.
        key: of each version.
        reader: of each read.
        read: the version that each read returned.
        written: the edges between writers that follow each other in a known order.
        seen: the edges from writers to the readers of their values.
        shown: the same, and for lists paths from the writers of all elements, through helping vertices.
        size: the number of transactions and helping vertices.
    """

    def __init__(self, case: GraphInput, known: Dependencies, members: Longs | None = None) -> None:
        """Take a history, its certain dependencies, and the transactions that matter, sorted; by default all."""
        count = len(case.process)
        self.members = np.arange(count) if members is None else members
        self.n = n = len(self.members) + 1
        number = np.full(count + 1, -1, np.int64)  # the last entry is for initial versions, whose writer is below 0
        number[self.members] = np.arange(n - 1)
        number[-1] = n - 1
        invoked, completed, length = case.intervals
        self.intervals = Intervals(_with(invoked[self.members], NEVER), _with(completed[self.members], NEVER), length)
        self.process = _with(case.process[self.members], int(case.process.min(initial=0)) - 1)
        key = _lines(case.versions.parent) if case.key is None else case.key
        writer = number.take(np.maximum(case.versions.writer, -1))
        if members is None:
            self.versions = np.arange(len(writer))
            self.writer = writer
            reader, read = case.read_txn.astype(np.int64), case.read_version.astype(np.int64)
        else:
            self.versions = np.flatnonzero(writer >= 0)
            self.writer = writer[self.versions]
            key = key[self.versions]
            version = np.full(len(writer), -1, np.int64)
            version[self.versions] = np.arange(len(self.versions))
            reader = number[case.read_txn]
            read = version[case.read_version]
            kept = np.flatnonzero((reader >= 0) & (read >= 0))
            reader, read = reader[kept], read[kept]
        self.key = key.astype(np.int64)
        self._keys = int(self.key.max(initial=0)) + 1
        # Both the reads and the versions are sorted already, or nearly so.
        order = np.argsort(reader * self._keys + self.key[read], kind="stable")
        self.reader, self.read = reader[order], read[order]
        self.written = split(known[WW], [self.members], count)[0]
        # Positions count from 1, so that 0 is before all of them. The initial versions were there before that.
        self._begun = self.intervals.invoked.astype(np.int64) + 1
        self._ended = np.where(self.intervals.completed == NEVER, length + 1, self.intervals.completed + 1)
        self._begun[-1] = self._ended[-1] = -1
        source = self.writer[self.read]
        proper = (source != self.reader) & (source != n - 1)
        self.seen = Edges(source.astype(np.int32)[proper], self.reader.astype(np.int32)[proper])
        self.shown = self.seen
        self._helpers = 0
        if case.prefix:
            self.shown, self._helpers = self._all_shown(case.versions.parent[self.versions] >= 0, proper)
        self.size = n + self._helpers
        if case.graph is not None:
            # Some reads are excused, and have no rw edge. The others without one returned the last version.
            judged = np.isin(self.members[self.reader], case.graph[RW].source)
            self.reader, self.read = self.reader[judged], self.read[judged]
        code = self.writer * self._keys + self.key
        self._by_writer = np.argsort(code, kind="stable")
        self._write_code = code[self._by_writer]
        self._read_code = self.reader * self._keys + self.key[self.read]

    def _all_shown(self, is_shown: Mask, proper: Mask) -> tuple[Edges, int]:
        """Return edges from the writers of all elements of a list to its readers, through one vertex for each version.

        The versions of a key that lists show are numbered in their order.

        Also return the number of these extra vertices. ``is_shown`` marks the versions that lists show, and ``proper``
        the reads to connect.
        """
        there = np.flatnonzero(is_shown)
        there = there[np.argsort(self.key[there], kind="stable")]
        vertex = np.full(len(self.writer), -1, np.int64)
        vertex[there] = self.n + np.arange(len(there))
        follows = np.flatnonzero(~first_of_each(self.key[there]))
        shows = vertex[self.read[proper]]
        shows = np.where(shows < 0, self.writer[self.read[proper]], shows)
        source = (self.writer[there], vertex[there[follows]] - 1, shows)
        target = (vertex[there], vertex[there[follows]], self.reader[proper])
        return Edges(*(np.concatenate(part).astype(np.int32) for part in (source, target))), len(there)

    def forced(self, missed: Missed) -> Edges:
        """Return an edge from each missed writer to the writer of the version that was read instead."""
        return Edges(missed.writer.astype(np.int32), self.writer[missed.version].astype(np.int32))

    def visibility_path(self, writer: int, version: int, order: int, *, causal: bool) -> list[int]:
        """Return how a reader of a version saw a writer: the transactions from the writer to the reader.

        The path may use the edges of ``order`` (none, process or real time). Without ``causal``, it has only its ends.
        """
        is_reader = np.zeros(self.n, bool)
        is_reader[self.reader[self.read == version]] = True
        is_reader[writer] = False
        edges, nodes = edges_of_order(self.intervals, self.process, order)
        if not causal:
            # All transactions that precede the reader count, not the last one alone.
            seen = self.seen.target[self.seen.source == writer]
            seen = seen[is_reader[seen]]
            if len(seen):
                return [writer, int(seen[0])]
            shown = NOTHING
            helpers = 0
        else:
            shown = self.shown
            helpers = self._helpers
        moved = (np.where(part >= self.n, part + helpers, part) for part in edges)
        graph = Digraph.of(self.n + helpers + nodes, [shown, Edges(*moved)])
        path = graph.shortest_path(writer, np.append(is_reader, np.zeros(helpers + nodes, bool)))
        path = [vertex for vertex in path if vertex < self.n]
        return path if causal else [path[0], path[-1]]

    def _missed(self, pairs: Iterable[tuple[Longs, Longs]]) -> Missed:
        """Find the writes that a reader missed: it saw the writer, but read another version of a key that this wrote.

        ``pairs`` yields batches of writers and the readers that saw them.
        """
        writer, reader = self._with_common_keys(pairs)
        begin = starts_of(self.reader, self.n)
        wrote = starts_of(self.writer, self.n)
        reads = np.diff(begin)[reader]
        writes = np.diff(wrote)[writer]
        # The shorter list is looked up in the other one.
        short, long = np.flatnonzero(reads <= writes), np.flatnonzero(reads > writes)
        read = ranges(begin[:-1][reader[short]], reads[short])
        source = np.repeat(writer[short], reads[short])
        elsewhere = np.flatnonzero(self.writer[self.read[read]] != source)
        source, read = source[elsewhere], read[elsewhere]
        there = places_in(self._write_code, source * self._keys + self.key[self.read[read]]) >= 0
        version = self._by_writer[ranges(wrote[:-1][writer[long]], writes[long])]
        target = np.repeat(reader[long], writes[long])
        at = places_in(self._read_code, target * self._keys + self.key[version])
        source = np.concatenate((source[there], self.writer[version[at >= 0]]))
        found = self.read[np.concatenate((read[there], at[at >= 0]))]
        other = self.writer[found] != source
        return Missed(source[other], found[other])

    def _with_common_keys(self, pairs: Iterable[tuple[Longs, Longs]]) -> tuple[Longs, Longs]:
        """Drop most pairs in which the reader read no key of the writer. Each key stands for one of 64 bits."""
        bit = np.left_shift(1, self.key & 63)
        wrote, read = np.zeros(self.n, np.int64), np.zeros(self.n, np.int64)
        _set_bits(wrote, self.writer[self._by_writer], bit[self._by_writer])
        _set_bits(read, self.reader, bit[self.read])
        writers, readers = [np.zeros(0, np.int64)], [np.zeros(0, np.int64)]
        for writer, reader in pairs:
            kept = np.flatnonzero(wrote[writer] & read[reader] != 0)
            writers.append(writer[kept])
            readers.append(reader[kept])
        return np.concatenate(writers), np.concatenate(readers)

    def _direct(self, reads: Mask, begun: Longs | None = None, ended: Integers | None = None) -> tuple[Longs, Longs]:
        """Return (writers, readers) for all values read by the transactions that have one of the ``reads``.

        With ``begun`` and ``ended``, leave out the pairs whose writer ended before the reader began.
        """
        asked = np.zeros(self.n, bool)
        asked[self.reader[reads]] = True
        source, target = (part.astype(np.int64) for part in self.seen)
        kept = asked[target]
        if begun is not None and ended is not None:
            kept &= ended[source] >= begun[target]
        return source[kept], target[kept]


def _set_bits(table: Longs, place: Longs, bits: Longs) -> None:
    """Set ``table[i]`` to the bitwise OR of the ``bits`` whose entry in ``place`` is ``i``. ``place`` is sorted."""
    first = np.flatnonzero(first_of_each(place))
    table[place[first]] = np.bitwise_or.reduceat(bits, first)


def _with(values: Any, last: int) -> Any:
    return np.append(values, np.array([last], values.dtype))


def _lines(parent: Integers) -> Longs:
    """Return the oldest ancestor of each version, by following ``parent``."""
    return last_of_chains(np.where(parent >= 0, parent, np.arange(len(parent))))
