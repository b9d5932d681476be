"""Finds the cycles that explain why a history breaks a model: for each model, one with the fewest transactions.

Names follow Adya (1999); those of the variants come from Elle (Alvaro and Kingsbury, VLDB 2020):

| name | edges of the cycle |
|---|---|
| G0 | ww |
| G1c | ww and wr |
| G-single | one rw |
| G-nonadjacent | several rw, none after another |
| G2-item | several rw, some after another |

The suffix ``-process`` says that the cycle also needs the order of a process, ``-realtime`` that it needs real time.

The search walks along the edges from all transactions at once, one edge at a time, and ends where the first walks
return. Each walk visits only transactions that began before the one it started from, so it stays close to its start.

One realtime edge is enough, and it leads to the start. Let a cycle have two, A -> B and C -> D. If A completed before D
was invoked, A -> D is a shortcut. If not, C completed before B was invoked, and C -> B is one. A shortcut leaves out
rw edges at most, so the cycle that remains breaks the same models.
"""

from collections.abc import Iterator, Sequence
from itertools import islice, pairwise
from typing import Final, NamedTuple

import numpy as np
lazy import networkx as nx

from quorumquake.checkers.arrays import first_of_each, numbered, ranges
from quorumquake.checkers.graph.digraph import Digraph, components
from quorumquake.checkers.graph.dsg import (
    NEVER,
    NONE,
    NOTHING,
    RW,
    WR,
    WW,
    Dependencies,
    Intervals,
    LabelledEdge,
    split,
)
from quorumquake.checkers.graph.levels import HIGHEST, NONADJACENT, Ordered, edges_of, ordered, within
from quorumquake.checkers.models import ORDERS
from quorumquake.harness.core.arrays import Integers, Longs, Mask

_NAMED: Final = 100  # cycles of each model that are named; a broken system makes thousands alike
_VISITS: Final = 5_000_000  # of the exact search, in all; what it did not finish starts at one transaction
_WIDEST: Final = 2_000  # states that the walks from one transaction may reach with one edge
_LONGEST: Final = 200  # edges of a walk; of longer cycles any will do
_UNBOUNDED: Final = np.iinfo(np.int64).max

_, PROCESS, REALTIME = ORDERS


class Cycle(NamedTuple):
    """A named cycle; the last step leads back to the first."""

    name: str
    steps: list[LabelledEdge]


def find_cycles(
    known: Dependencies, isolated: Dependencies, intervals: Intervals, process: Integers, groups: Sequence[Longs]
) -> tuple[list[Cycle], bool]:
    """Find for each broken model, in each component, a cycle with the fewest transactions; of these the earliest.

    A model gets no cycle of its own where the one of a weaker model is as short.

    Args:
        known: dependencies that hold under every model.
        isolated: dependencies that hold from snapshot isolation on.
        intervals: of all transactions.
        process: of each transaction.
        groups: the components of the graph with real time, from ``groups_at``.

    Returns:
        The cycles, those with the fewest transactions first, and whether there are more than were named.
    """
    if not groups:
        return [], False
    members = np.sort(np.concatenate(groups))
    below, above = (CycleFinder(graph, intervals, process, members) for graph in (known, isolated))
    fewest = np.full((HIGHEST + 1, len(members)), _UNBOUNDED)
    found: list[Cycle] = []
    more = False
    for order in range(len(ORDERS)):
        for level in range(HIGHEST + 1):
            fewest[level] = fewest[: level + 1].min(axis=0)
            cycles = (below if level < NONADJACENT else above).shortest(level, order, fewest[level])
            found += islice(cycles, _NAMED)
            more |= next(cycles, None) is not None
    return sorted(found, key=lambda cycle: (len(cycle.steps), max(cycle.steps)[0])), more


class CycleFinder:
    """Finds the shortest cycles among some transactions."""

    def __init__(self, dependencies: Dependencies, intervals: Intervals, process: Integers, members: Longs) -> None:
        """Take the graph of all transactions, and those to search in ascending order."""
        self._members = members
        self._edges, self._intervals = within(dependencies, intervals, members)
        self._process = process[members]

    def shortest(self, level: int, order: int, fewest: Longs | None = None) -> Iterator[Cycle]:
        """Find in each component the shortest cycle that a model forbids, if no cycle known there is as short.

        Args:
            level: of the model, in ``checkers.models.GRID``.
            order: of the model.
            fewest: of each member, the length of the shortest cycle known in its component. The call updates it.
        """
        if fewest is None:
            fewest = np.full(len(self._members), _UNBOUNDED)
        if not (fewest > 2).any():
            return iter(())
        walks = _Walks(self._edges, self._intervals, self._process, level, order)
        return (_named(walks.cycle(found), self._members, level) for found in walks.shortest(fewest))


class _KnownCycle(NamedTuple):
    """A cycle that is known to exist, as a state where it starts and its number of edges, or states that it visits."""

    start: int
    edges: int
    near: Longs | None = None


class _Walks:
    """Walks through the graph of one model.

    A state is a transaction. Where the model forbids rw edges in a row, transaction v has a second state v + n, which
    rw edges enter (``checkers.graph.levels``).
    """

    def __init__(self, edges: Dependencies, intervals: Intervals, process: Integers, level: int, order: int) -> None:
        self._level = level
        self._n = n = len(process)
        graph = ordered(edges, intervals, process, order)
        size, parts = edges_of(graph, level)
        self._component = components(size, parts)
        self._timed = ORDERS[order] == REALTIME
        if self._timed:
            self._component = np.delete(self._component, np.s_[n : n + graph.nodes])
            size, parts = edges_of(Ordered(n, 0, edges, NOTHING), level)
        self._steps = Digraph.of(size, parts)
        self._edges = edges
        # What may have begun in the past counts as earlier than all others.
        self._begun = np.where(intervals.invoked == NEVER, np.arange(n) - n, intervals.invoked)
        self._ended = np.where(intervals.completed == NEVER, intervals.length, intervals.completed)
        # The transactions of each process in their order, one process after the other.
        self._line_start = numbered(process)[0].astype(np.int64) * (intervals.length + 1)
        line = np.flatnonzero((self._begun >= 0) & (ORDERS[order] == PROCESS))
        self._line = line[np.argsort(self._line_start[line] + self._begun[line])]
        self._line_place = self._line_start[self._line] + self._begun[self._line]

    def shortest(self, fewest: Longs) -> list[_KnownCycle]:
        """Find the shortest cycle of each component that has one with less than ``fewest`` transactions.

        ``fewest`` has one limit per transaction. The call lowers it to the lengths that it finds.
        """
        n = self._n
        component = self._component
        begun = self._begun
        states = np.flatnonzero(np.bincount(component)[component] > 1)
        bound = np.full(component.max() + 1, _UNBOUNDED)  # of each component
        np.minimum.at(bound, component[states], fewest[states % n])
        start = states[(states < n) & (begun[states % n] >= 0)] if self._timed else states
        at = start
        found: list[_KnownCycle] = []
        visits = 0
        for edges in range(1, _LONGEST):
            length = edges + self._timed
            shorter = bound[component[start]] > length
            start = start[shorter]
            origin, at = self._next(start, at[shorter], _WIDEST)
            start = start[origin]
            visits += len(start)
            code = np.sort((start * len(component) + at)[component[start] == component[at]])
            start, at = np.divmod(code[first_of_each(code)], len(component))
            if not len(start) or visits > _VISITS:
                break
            closes = np.flatnonzero(self._closes(start, at))
            closes = closes[np.argsort(begun[start[closes] % n], kind="stable")]
            closed, first = np.unique(component[start[closes]], return_index=True)
            bound[closed] = length
            found += [_KnownCycle(state, edges) for state in start[closes[first]].tolist()]
            passing = at % n != start % n
            start, at = start[passing], at[passing]
        found += self._long(states, bound)
        np.minimum.at(fewest, states % n, bound[component[states]])
        return found

    def _next(self, start: Longs, at: Longs, widest: int = _UNBOUNDED) -> tuple[Longs, Longs]:
        """Extend each path of a cycle search by one edge, to all transactions that began no later than its first one.

        ``start`` has the first vertex of each path, in ascending order, and ``at`` its last. Paths from a start that
        reaches more than ``widest`` vertices are dropped.

        Return two parallel arrays: the index in ``at`` of the extended path, and the vertex that it reaches.
        """
        n = self._n
        latest = self._begun[start % self._n]
        begin = self._steps.indptr[at]
        count = np.diff(self._steps.indptr)[at]
        # The order of a process is transitive: it leads to each later transaction, not to the next alone.
        place = self._line_start[at % n]
        later = np.searchsorted(self._line_place, place + self._ended[at % n])
        many = np.maximum(np.searchsorted(self._line_place, place + latest, "right") - later, 0)
        walk = np.cumsum(first_of_each(start)) - 1
        given_up = np.bincount(walk, count + many)[walk] > widest
        count[given_up] = many[given_up] = 0
        origin = np.repeat(np.tile(np.arange(len(at)), 2), np.concatenate((count, many)))
        target = np.concatenate((self._steps.indices[ranges(begin, count)], self._line[ranges(later, many)]))
        early = self._begun[target % n] <= latest[origin]
        return origin[early], target[early].astype(np.int64)

    def _closes(self, start: int | Longs, at: Longs) -> Mask:
        """Mark the walks that close a cycle: they are back at ``start``, or a real-time edge leads there."""
        return self._ended[at % self._n] < self._begun[start % self._n] if self._timed else at == start

    def _long(self, states: Longs, bound: Longs) -> Iterator[_KnownCycle]:
        """Yield for each strongly connected component without a known cycle one through its latest transaction.

        ``states`` are the vertices on cycles. ``bound`` has the known cycle length of each component, and is updated.
        """
        left = states[bound[self._component[states]] == _UNBOUNDED]
        if self._timed:
            left = left[left < self._n]
        left = left[np.argsort(-self._begun[left % self._n], kind="stable")]
        _, last = np.unique(self._component[left], return_index=True)
        for start in left[last].tolist():
            states = np.arange(len(self._component))
            is_end = self._closes(start, states) if self._timed else self._steps.leads_to(start)
            path = self._steps.shortest_path(start, is_end)
            bound[self._component[start]] = len(path)
            yield _KnownCycle(start, 0, np.array(path))

    def cycle(self, found: _KnownCycle) -> list[LabelledEdge]:
        """The steps of a cycle, the last one leading back to the first."""
        n = self._n
        start = found.start
        near = np.array([start]) if found.near is None else found.near
        reached = near
        for _ in range(found.edges):
            _, reached = self._next(np.full(len(reached), start), reached)
            reached = np.setdiff1d(reached, near)
            near = np.concatenate((near, reached))
        origin, target = self._next(np.full(len(near), start), near)
        graph = nx.DiGraph(zip(near[origin].tolist(), target.tolist(), strict=True))
        ends = near[self._closes(start, near)].tolist() if self._timed else list(graph.predecessors(start))
        graph.add_edges_from((end, NONE) for end in ends)
        path = nx.shortest_path(graph, start, NONE)[:-1]
        txns = [state % n for state in path]
        pairs = list(zip(txns, txns[1:] + txns[:1], strict=True))
        return [(a, b, label) for (a, b), label in zip(pairs, self._labels(pairs), strict=True)]

    def _labels(self, pairs: list[tuple[int, int]]) -> Iterator[str]:
        """Yield the label of the edge between each pair of transactions; of several, the label that forbids most."""
        members = np.unique(pairs)
        own = {label: split(edges, [members], self._n)[0] for label, edges in self._edges.items()}
        known = {
            label: set(zip(members[source].tolist(), members[target].tolist(), strict=True))
            for label, (source, target) in own.items()
        }
        for a, b in pairs:
            if (a, b) in known[WW]:
                yield WW
            elif self._level and (a, b) in known[WR]:
                yield WR
            elif self._timed and self._ended[a] < self._begun[b]:
                yield REALTIME
            elif len(self._line) and self._line_start[a] == self._line_start[b] and self._ended[a] < self._begun[b]:
                yield PROCESS
            else:
                yield RW


def _named(steps: list[LabelledEdge], members: Longs, level: int) -> Cycle:
    """Return the cycle with the anomaly name that its edges and the isolation ``level`` give, such as ``G1c``.

    ``members`` maps the vertices in ``steps`` to transactions.
    """
    labels = [label for _, _, label in steps]
    if RW in labels:
        in_a_row = (RW, RW) in pairwise([*labels, labels[0]])
        name = "G-single" if labels.count(RW) == 1 else "G2-item" if in_a_row else "G-nonadjacent"
    elif level >= NONADJACENT:
        name = "G-single"  # snapshot isolation alone makes sure of some ww edge
    else:
        name = "G1c" if WR in labels else "G0"
    order = next((f"-{order}" for order in (REALTIME, PROCESS) if order in labels), "")
    return Cycle(name + order, [(int(members[a]), int(members[b]), label) for a, b, label in steps])
