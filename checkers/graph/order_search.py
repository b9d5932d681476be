"""Searches for an order of the versions that satisfies a model, or proves that there is none.

1. Start with the likely order (``checkers.graph.version_orders``). If its graph has no forbidden cycle, the model
   holds.
2. Otherwise exchange the closest two versions on each cycle, a few times.
3. Decide the remaining cycles exactly: take their transactions, and the writers of all versions that are open among
   these, and solve this small problem. If it has no solution, the whole history has none, and the model is broken. If
   it has one, change the order accordingly and check again. A new cycle must contain other transactions, which join the
   problem.

So the search ends, at the latest when the problem contains all transactions; usually after a few rounds. Solvers modulo
theories, Cobra and PolySI work in the same way.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import combinations, permutations
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import first_of_each
from quorumquake.checkers.graph.acyclicity_solver import Choice, Fan, OutOfTime, Pair, check_deadline, solve
from quorumquake.checkers.graph.digraph import Digraph, components
from quorumquake.checkers.graph.dsg import RW, WW, Dependencies, Edges, GraphInput, Intervals, joined, split
from quorumquake.checkers.graph.levels import (
    NONADJACENT,
    REALTIME,
    Ordered,
    edges_of,
    groups_of,
    ordered,
    transactions,
    within,
)
from quorumquake.checkers.graph.refutation import Alternative, Argument, Dependency, argue
from quorumquake.checkers.graph.serial_order import EffectMoments, groups_in_time, is_serial, moments_of
from quorumquake.checkers.graph.version_orders import (
    Chains,
    ChainZones,
    Touching,
    Windows,
    guessed,
    in_order,
    neighbours,
)
from quorumquake.checkers.models import ORDERS
from quorumquake.harness.core.arrays import Integers, Longs
from quorumquake.harness.core.grouping import group_by

_CANDIDATES: Final = 48  # edges for which a short cycle is searched in a set that is too large


def parts_of(graph: Ordered, level: int, at_most: int) -> list[Longs]:
    """Find small disjoint sets of transactions in a large component, each with a forbidden cycle.

    A large component usually consists of many cycles, connected by a few edges that lead far back in time. Without
    these edges it falls apart.

    Args:
        graph: the graph of the component.
        level: the level that it breaks.
        at_most: the number of transactions that a set should have at most.

    Returns:
        The sets, each sorted; or the transactions of one short cycle if all sets are larger than ``at_most``.
    """
    size, parts = edges_of(graph, level)
    edges = joined(parts)
    source, target = transactions(graph, edges.source), transactions(graph, edges.target)
    back = np.where((source >= 0) & (target >= 0), source - target, 0)
    span = int(back.max())
    while True:  # ends, because each cycle has an edge that leads back
        nearer = span // 4
        kept = back <= nearer
        groups = groups_of(graph, size, [Edges(edges.source[kept], edges.target[kept])])
        small = [group for group in groups if len(group) <= at_most]
        if small:
            return small
        if not groups:
            return [_cycle(graph, size, edges, back, (nearer, span))]
        span = nearer


def _cycle(graph: Ordered, size: int, edges: Edges, back: Integers, spans: tuple[int, int]) -> Longs:
    """Return the transactions, sorted, of a short cycle among ``edges`` between ``size`` vertices.

    ``back`` says by how many transactions each edge points back in time. With ``spans = (nearer, span)``, no edge of
    the cycle points back by more than ``span``, and one points back by more than ``nearer``.
    """
    nearer, span = spans
    kept = back <= span
    within = Edges(edges.source[kept], edges.target[kept])
    labels = components(size, [within])
    closing = np.flatnonzero((back[kept] > nearer) & (labels[within.source] == labels[within.target]))
    closing = closing[np.argsort(back[kept][closing], kind="stable")][:_CANDIDATES]
    closed = Digraph.of(size, [within])
    cycles = [
        closed.shortest_path(target, np.arange(size) == source)
        for source, target in zip(within.source[closing].tolist(), within.target[closing].tolist(), strict=True)
    ]
    own = np.unique(transactions(graph, np.array(min(cycles, key=len))))
    return own[own >= 0].astype(np.int64)


_MAX_VERTICES: Final = 6_000  # of a problem for the solver; larger bit sets are slow


class _Ends:
    """Finds the edges that follow from the order of two chains, in the graph of a few transactions."""

    def __init__(self, touching: Touching, place: dict[int, int], copies: int | None) -> None:
        """Prepare to compute the dependency edges that follow if one series of a key's versions precedes another.

        ``place`` maps transactions to vertices. If the graph has each vertex twice, ``v + copies`` is the second copy
        of ``v`` (see ``checkers.graph.levels``); otherwise ``copies`` is None.

        ``touching`` looks up the transactions that wrote and read each such series of consecutive versions.
        """
        self._touching = touching
        self._place = place
        self._copies = copies
        self._sources: dict[int, tuple[int, int]] = {}

    def through(self, chain: int) -> list[Pair]:
        """Return the edges from the first to the last writer of a chain, a series of consecutive versions."""
        head = self._place[int(self._touching.head_writer[chain])]
        tail = self._place[int(self._touching.tail_writer[chain])]
        if head == tail:
            return []
        return [(head, tail)] if self._copies is None else [(head, tail), (head + self._copies, tail)]

    def fans(self, earlier: int, later: int) -> list[Fan]:
        """Return the edges that follow if the version chain ``earlier`` precedes ``later``, grouped by their target.

        They lead from the last writer and the last readers of ``earlier`` to the first writer of ``later``.
        """
        wrote, read = self._sources.get(earlier) or self._find(earlier)
        head = self._place[int(self._touching.head_writer[later])]
        read &= ~(1 << head)
        copies = self._copies
        fans = (Fan(wrote | read, head),) if copies is None else (Fan(wrote, head), Fan(read, head + copies))
        return [fan for fan in fans if fan.sources]

    def _find(self, chain: int) -> tuple[int, int]:
        """Return and cache two bit sets of vertices: the writer and the readers of a version chain's last version."""
        place = self._place
        copies = self._copies
        tail = place.get(int(self._touching.tail_writer[chain]))
        wrote = 0 if tail is None else 1 << tail
        if copies is not None:
            wrote |= wrote << copies
        read = 0
        for txn in self._touching.readers(chain):
            if txn in place:
                read |= 1 << place[txn]
        self._sources[chain] = wrote, read
        return wrote, read


@dataclass(eq=False)
class SmallOrders:
    """The order of the versions that a few transactions wrote, as a problem for the solver, for one model.

    ``members`` are these transactions, sorted. ``inner``, ``intervals`` and ``process`` are their known dependencies,
    times and processes. ``touching`` looks up the writers and readers of versions. ``cell`` is the model to satisfy, as
    (isolation level, order).
    """

    members: Longs
    inner: Dependencies
    intervals: Intervals
    process: Integers
    touching: Touching
    cell: tuple[int, int]

    def __post_init__(self) -> None:
        self._level, self._order = self.cell

    def solve(self, deadline: float) -> list[list[int]] | None:
        """Return for each key its chains in an order without a forbidden cycle; None if that is impossible.

        A chain is a series of versions that directly replaced each other.

        Raises:
            OutOfTime: the deadline has passed, or the problem is too large.
        """
        n, edges, choices, pairs = self._problem()
        if n > _MAX_VERTICES:
            raise OutOfTime
        answer = solve(n, edges, choices, deadline)
        if answer is None:
            return None
        # The number of chains before a chain is its position.
        before: dict[int, int] = {}
        for (one, two), way in zip(pairs, answer, strict=True):
            before[one] = before.get(one, 0) + (way == 1)
            before[two] = before.get(two, 0) + (way == 0)
        in_order = sorted(before, key=before.__getitem__)
        return list(group_by(in_order, lambda chain: int(self.touching.chains.key[chain])).values())

    def _problem(self) -> tuple[int, list[Pair], list[Choice], list[Pair]]:
        """Return the solver's input (vertex count, fixed edges, choices), and the two chains that each choice orders.

        A chain is a series of versions that directly replaced each other. A choice has two sets of edges, one for each
        order of its chains.
        """
        graph = ordered(self.inner, self.intervals, self.process, self._order)
        size, parts = edges_of(graph, self._level)
        edges = [pair for part in parts for pair in zip(part.source.tolist(), part.target.tolist(), strict=True)]
        place = {txn: at for at, txn in enumerate(self.members.tolist())}
        ends = _Ends(self.touching, place, graph.n + graph.nodes if self._level == NONADJACENT else None)
        pairs: list[Pair] = []
        choices = []
        rank = self.touching.rank
        is_first = self.touching.chains.is_first
        for chains in self.touching.whole(place):
            for chain in chains:
                if not is_first[chain]:
                    # The writers in between may be missing here.
                    edges += ends.through(chain)
            for one, two in combinations(chains, 2):
                if is_first[one]:
                    edges += [edge for fan in ends.fans(one, two) for edge in fan.edges()]
                    continue
                pair = (two, one) if rank[one] > rank[two] else (one, two)
                pairs.append(pair)
                choices.append(Choice(ends.fans(*pair), ends.fans(pair[1], pair[0])))
        return size, edges, choices, pairs

    def certain(self) -> list[Dependency]:
        """Return (source, target, label) for each edge between transactions that holds in any order of the versions.

        This includes the edges of process order or real time, if the model requires that order.
        """
        own = self.members.tolist()
        found = [
            (own[a], own[b], label)
            for label, edges in self.inner.items()
            for a, b in zip(edges.source.tolist(), edges.target.tolist(), strict=True)
        ]
        invoked, completed = self.intervals.invoked.tolist(), self.intervals.completed.tolist()
        if self._order:
            for a, b in permutations(range(len(own)), 2):
                if 0 <= completed[a] < invoked[b] and (self._order == REALTIME or self.process[a] == self.process[b]):
                    found.append((own[a], own[b], ORDERS[self._order]))
        touching = self.touching
        for chains in touching.whole(own):
            for place, chain in enumerate(chains):
                if touching.chains.is_first[chain]:
                    found += [edge for later in chains[place + 1 :] for edge in self._labelled(chain, later)]
                elif touching.head_writer[chain] != touching.tail_writer[chain]:
                    # The writers in between may be missing here.
                    found.append((int(touching.head_writer[chain]), int(touching.tail_writer[chain]), WW))
        return found

    def alternatives(self) -> list[Alternative]:
        """Return for each unordered pair of chains their first writers, and the edges that each order would add.

        A chain is a series of versions that directly replaced each other.
        """
        touching = self.touching
        return [
            (
                (int(touching.head_writer[one]), int(touching.head_writer[two])),
                self._labelled(one, two),
                self._labelled(two, one),
            )
            for chains in touching.whole(self.members.tolist())
            for one, two in combinations(chains, 2)
            if not touching.chains.is_first[one]
        ]

    def _labelled(self, earlier: int, later: int) -> list[Dependency]:
        own = set(self.members.tolist())
        head = int(self.touching.head_writer[later])
        tail = int(self.touching.tail_writer[earlier])
        edges = [(tail, head, WW)] if tail in own else []
        return edges + [(txn, head, RW) for txn in self.touching.readers(earlier) if txn in own and txn != head]

    def shrunk(self, deadline: float) -> SmallOrders:
        """Return this unsolvable problem without the transactions that its contradiction does not need.

        At the deadline, return the smallest problem so far.
        """
        left = np.arange(len(self.members))
        size = max(len(left) // 2, 1)
        try:
            while size:
                at = 0
                while at < len(left):
                    fewer = np.concatenate((left[:at], left[at + size :]))
                    if len(fewer) and self._only(fewer).solve(deadline) is None:
                        left = fewer
                    else:
                        at += size
                size //= 2
        except OutOfTime:
            pass
        return self._only(left)

    def _only(self, some: Longs) -> SmallOrders:
        inner, intervals = within(self.inner, self.intervals, some)
        return SmallOrders(self.members[some], inner, intervals, self.process[some], self.touching, self.cell)


def taken_out(
    sets: Sequence[set[int]], case: GraphInput, known: Dependencies, touching: Touching, cell: tuple[int, int]
) -> list[SmallOrders]:
    """Return for each disjoint set of transactions the problem of ordering their writes without a forbidden cycle.

    ``touching`` looks up the writers and readers of versions. ``cell`` is the model, as (isolation level, order).
    """
    groups = [np.array(sorted(members), np.int64) for members in sets]
    inner: dict[str, list[Edges]] = {label: split(edges, groups, len(case.process)) for label, edges in known.items()}
    return [
        SmallOrders(
            group,
            {label: parts[number] for label, parts in inner.items()},
            case.intervals.of(group),
            case.process[group],
            touching,
            cell,
        )
        for number, group in enumerate(groups)
    ]


_EXCHANGES: Final = 2  # rounds of exchanging versions; more rounds gain little
_WHOLE: Final = 100  # transactions of a component that is not split


class Refutation(NamedTuple):
    """A few transactions for which every order of the versions breaks a model.

    Attributes:
        level: the position of the model in ``checkers.models.LEVELS``.
        order: its position in ``checkers.models.ORDERS``.
        members: the transactions, sorted. Without any one of them there would be an order.
        argument: the proof; None if it would be too long to follow.
    """

    level: int
    order: int
    members: list[int]
    argument: Argument | None


@dataclass(eq=False)
class Orders:
    """Orders the versions of a history, for one model after the other.

    ``known`` are the certain dependencies. ``moments`` are theirs; None if the history certainly contradicts real time.
    """

    case: GraphInput
    chains: Chains
    known: Dependencies
    moments: EffectMoments | None = None

    @cached_property
    def _is_serial(self) -> bool:
        return self.moments is not None and is_serial(self.case, self.chains, self.moments)

    @cached_property
    def _windows(self) -> Windows:
        return Windows(self.case, self.chains, self.known)

    @cached_property
    def _zones(self) -> ChainZones:
        return self._windows.zones()

    @cached_property
    def _rank(self) -> Longs:
        rank = np.empty(len(self.chains.key), np.int64)
        rank[self._windows.in_time(self._zones)] = np.arange(len(rank))
        return rank

    @cached_property
    def _touching(self) -> Touching:
        return Touching(self.case, self.chains, self._rank)

    def settle(self, level: int, order: int, deadline: float) -> Refutation | None:
        """Return None if an order of the versions satisfies the model, otherwise the refutation.

        Raises:
            OutOfTime: the deadline has passed, or the problem is too large.
        """
        if self._is_serial:
            return None
        rank = self._rank.copy()
        exchanged = np.zeros(0, np.int64)
        for _ in range(_EXCHANGES):
            groups = self._groups(rank, level, order)
            if not groups:
                return None
            check_deadline(deadline)
            exchanged = self._exchange(rank, groups, exchanged)
        return self._decide_rest(rank, level, order, deadline)

    def _groups(self, rank: Longs, level: int, order: int) -> list[Longs]:
        """Return disjoint groups of transactions with forbidden cycles if the version chains are ordered by ``rank``.

        ``level`` and ``order`` select the model. The list is empty if there are no such cycles.
        """
        case = self.case
        graph = guessed(case, self.chains, in_order(self.chains, rank))
        found = []
        for group in groups_in_time(case, graph, moments_of(graph, case.intervals), order, level):
            if len(group) <= _WHOLE:
                found.append(group)
                continue
            inner, intervals = within(graph, case.intervals, group)
            parts = parts_of(ordered(inner, intervals, case.process[group], order), level, _WHOLE)
            found += [group[part] for part in parts]
        return found

    def _exchange(
        self,
        rank: Longs,
        groups: Sequence[Longs],
        exchanged: Longs,
    ) -> Longs:
        """In each cyclic group, swap the ``rank`` of the two closest neighbouring chains, in place.

        Skip the pairs in ``exchanged``, and return that array with the new pairs added.

        A chain is a series of versions that directly replaced each other.
        """
        group = np.full(len(self.case.process), -1, np.int64)
        for number, members in enumerate(groups):
            group[members] = number
        chains = self.chains
        touching = self._touching
        before, after = neighbours(chains, in_order(chains, rank))
        of_pair = group[touching.head_writer[after]]
        possible = (of_pair >= 0) & ~chains.is_first[before] & (self._zones.first[before] > self._zones.last[after])
        before, after, of_pair = before[possible], after[possible], of_pair[possible]
        inside = group[touching.tail_writer[before]] == of_pair
        pair, reader = touching.readers_of(before)
        inside[pair[group[reader] == of_pair[pair]]] = True
        pairs = np.minimum(before, after) * len(rank) + np.maximum(before, after)
        inside &= ~np.isin(pairs, exchanged)
        before, after, of_pair, pairs = before[inside], after[inside], of_pair[inside], pairs[inside]
        nearest = np.lexsort((rank[after] - rank[before], of_pair))
        chosen = nearest[first_of_each(of_pair[nearest])]
        one, two = before[chosen], after[chosen]
        rank[one], rank[two] = rank[two], rank[one]
        rank[np.argsort(rank, kind="stable")] = np.arange(len(rank))  # a chain may have been exchanged twice
        return np.concatenate((exchanged, pairs[chosen]))

    def _decide_rest(self, rank: Longs, level: int, order: int, deadline: float) -> Refutation | None:
        sets = _Sets()
        while True:
            groups = self._groups(rank, level, order)
            if not groups:
                return None
            for group in groups:
                sets.add(self._touching.with_writers(group.tolist()))
            for small in taken_out(sets.fresh(), self.case, self.known, self._touching, (level, order)):
                answer = small.solve(deadline)
                if answer is None:
                    few = small.shrunk(deadline)
                    return Refutation(
                        level, order, few.members.tolist(), argue(few.certain(), few.alternatives(), level)
                    )
                for chains in answer:
                    rank[chains] = np.sort(rank[chains])


class _Sets:
    """Disjoint sets of transactions. Overlapping sets are merged."""

    def __init__(self) -> None:
        self._owner: dict[int, set[int]] = {}
        self._fresh: dict[int, set[int]] = {}

    def add(self, members: set[int]) -> None:
        """Add a set, and merge it with those that it overlaps."""
        met = {id(owner): owner for owner in map(self._owner.get, members) if owner is not None}
        for group in met.values():
            members |= group
            self._fresh.pop(id(group), None)
        self._owner.update(dict.fromkeys(members, members))
        self._fresh[id(members)] = members

    def fresh(self) -> list[set[int]]:
        """Return the sets that are new since the last call."""
        found = list(self._fresh.values())
        self._fresh.clear()
        return found
