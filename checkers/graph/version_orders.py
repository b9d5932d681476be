"""Finds a likely order of versions whose order the history does not give, as for blind writes.

A chain is a series of versions that replaced each other directly. The chain of the initial version comes first. The
order of the other chains of a key is open.

The likely order follows real time. Each transaction has a window of positions in which it took effect: its interval,
narrowed by the transactions that must come before and after it. From the windows follows the zone of a chain (Gibbons
and Korach, *Testing shared memories*, 1997): f is the first position by which one of its transactions had taken effect,
and s the last position after which one of them did. Chain A must precede chain B if f(A) <= s(B), and then all
transactions of A precede the writer of B. Unless this holds in both directions, f(A) + s(A) < f(B) + s(B) follows. So
the chains are sorted by f + s.

Some transactions contradict real time, for example a read of an old snapshot. They are moved to a possible time first.
The later transaction is moved back if nothing else must move with it, as for a stale read. Otherwise the earlier one is
moved on, with everything that must follow it.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from quorumquake.checkers.arrays import (
    distinct,
    first_of_each,
    last_of_chains,
    last_where,
    matches,
    ranges,
    running_maximum,
    sorted_with_order,
)
from quorumquake.checkers.graph.dsg import NONE, Dependencies, Edges, GraphInput, Versions, children_of, joined
from quorumquake.harness.core.arrays import Integers, Ints, Longs, Mask

_STEPS: Final = 1_000  # edges that a move follows at most


def displace(earliest: Longs, latest: Longs, edges: Edges, length: int) -> tuple[Longs, Longs]:
    """Return new ``earliest`` and ``latest`` arrays, moved for the transactions whose edges contradict real time.

    Args:
        earliest: the earliest position at which each transaction may have taken effect.
        latest: the latest position.
        edges: the transactions that must precede each other.
        length: the length of the history.
    """
    contradicts = np.flatnonzero(earliest[edges.source] > latest[edges.target])
    if not len(contradicts):
        return earliest, latest
    # Moving back is moving on in the reversed graph.
    turned = Edges(edges.target, edges.source)
    alone = _goes_alone(-latest, -earliest, turned, contradicts)
    low, high = _moved(-latest, -earliest, turned, contradicts[alone], 0)
    earliest, latest = -high, -low
    contradicts = np.flatnonzero(earliest[edges.source] > latest[edges.target])
    return _moved(earliest, latest, edges, contradicts, length) if len(contradicts) else (earliest, latest)


def _goes_alone(earliest: Longs, latest: Longs, edges: Edges, contradicts: Integers) -> Mask:
    """Mark the edges in ``contradicts`` whose target can be delayed until after its source without delaying others.

    ``earliest`` and ``latest`` bound when each transaction took effect. ``contradicts`` indexes ``edges``.
    """
    others = np.ones(len(edges.source), bool)
    others[contradicts] = False
    after = np.full(len(earliest), np.iinfo(np.int64).max)
    np.minimum.at(after, edges.source[others], latest[edges.target[others]])
    return after[edges.target[contradicts]] >= earliest[edges.source[contradicts]]


def _moved(earliest: Longs, latest: Longs, edges: Edges, first: Integers, end: int) -> tuple[Longs, Longs]:
    """Return new bounds ``earliest`` and ``latest`` on when each transaction took effect, with some of them delayed.

    The targets of the edges at the indices ``first`` move after their sources, and so do the transactions that must
    follow them. A delayed transaction gets ``end`` as its latest position.
    """
    before = earliest
    earliest, latest = earliest.copy(), latest.copy()
    by_source = np.argsort(edges.source, kind="stable")
    source, target = edges.source[by_source], edges.target[by_source]
    goes = np.zeros(len(source), bool)
    goes[first] = True
    out = np.flatnonzero(goes[by_source])
    for _ in range(_STEPS):
        if not len(out):
            break
        np.maximum.at(earliest, target[out], earliest[source[out]])
        front = distinct(target[out])
        latest[front] = np.maximum(latest[front], earliest[front])
        _, out = matches(source, front)
        out = out[earliest[source[out]] > latest[target[out]]]
    latest[earliest > before] = end
    return earliest, latest


_ROUNDS: Final = 2  # of narrowing the windows; more rounds gain little
_ALONG_EDGES: Final = 2  # steps along the edges in each round


class Chains(NamedTuple):
    """The chains of all keys with an open order, sorted by key, the initial chain first.

    Attributes:
        key: the key of each chain.
        head: its first version.
        tail: its last version.
        is_first: whether it begins with the initial version.
    """

    key: Ints
    head: Ints
    tail: Ints
    is_first: Mask

    @property
    def are_open(self) -> bool:
        """Whether a key has two chains (series of consecutive versions) whose order is unknown."""
        return len(self.key) > 0 and int(np.bincount(self.key[~self.is_first]).max()) > 1


class ChainZones(NamedTuple):
    """The zone of each chain, in positions of the history.

    Attributes:
        first: f, the first position by which one of its transactions had taken effect; -1 for an initial chain.
        last: s, the last position after which one of them did.
    """

    first: Longs
    last: Longs


class Windows:
    """The earliest and the latest position at which each transaction may have taken effect."""

    def __init__(self, case: GraphInput, chains: Chains, known: Dependencies) -> None:
        intervals = case.intervals
        self._known = known
        self._chains = chains
        self._length = intervals.length
        self._head_writer = case.versions.writer[chains.head]
        self._tail_writer = case.versions.writer[chains.tail]
        self._head_readers = readers_of(case, chains.head)
        self._tail_readers = readers_of(case, chains.tail)
        self.earliest: Longs = intervals.invoked.astype(np.int64)
        self.latest: Longs = np.where(intervals.completed >= 0, intervals.completed, intervals.length).astype(np.int64)
        self._invoked = intervals.invoked
        edges = joined([*known.values(), self._stale_reads()])
        self.earliest, self.latest = displace(self.earliest, self.latest, edges, self._length)
        for _ in range(_ROUNDS):
            self._draw_in(self._along_edges, _ALONG_EDGES)
            self._draw_in(self._between_chains)
        self._draw_in(self._along_edges, _ALONG_EDGES)

    def zones(self) -> ChainZones:
        """Return two history positions for each chain of consecutive versions, which together are its zone.

        They are the first position by which one of its transactions had taken effect, and the last position after which
        one did.
        """
        chains = self._chains
        writer = self._head_writer
        first = np.full(len(chains.key), self._length, np.int64)
        last = np.full(len(chains.key), -1, np.int64)
        written = writer >= 0
        first[written] = self.latest[writer[written]]
        written = self._tail_writer >= 0
        last[written] = self.earliest[self._tail_writer[written]]
        chain, reader = self._head_readers
        np.minimum.at(first, chain, self.latest[reader])
        chain, reader = self._tail_readers
        np.maximum.at(last, chain, self.earliest[reader])
        first[chains.is_first] = -1
        return ChainZones(first, last)

    def in_time(self, zones: ChainZones) -> Longs:
        """Return the numbers of the version chains, sorted by the midpoints of their time spans in ``zones``.

        The invocation of the first writer breaks ties.
        """
        return np.lexsort((self._invoked[self._head_writer], zones.first + zones.last))

    def _stale_reads(self) -> Edges:
        """Edges from transactions that read an old version to the writer of the next version, which had completed."""
        chains = self._chains
        chain, reader = self._tail_readers
        there = ~chains.is_first
        begun = np.full(len(chains.key), -1, np.int64)
        done = np.full(len(chains.key), self._length, np.int64)
        begun[there] = self.earliest[self._head_writer[there]]
        done[there] = self.latest[self._head_writer[there]]
        ended = np.where(self._tail_writer >= 0, self.latest[self._tail_writer], -1)
        done = -_best_of_others(chains.key, -begun, -done, -ended - 1)
        writer = np.full(self._length + 1, NONE, np.int32)
        writer[self.latest] = np.arange(len(self.latest), dtype=np.int32)
        stale = done[chain] < self.earliest[reader]
        return Edges(reader[stale], writer[done[chain[stale]]])

    def _draw_in(self, step: Callable[[], None], times: int = 1) -> None:
        """Repeat ``step``, which narrows the time range in which each transaction may have taken effect.

        A range that becomes empty is restored, so that it does not spoil the others.
        """
        for _ in range(times):
            earliest, latest = self.earliest.copy(), self.latest.copy()
            step()
            kept = self.earliest > self.latest
            self.earliest[kept], self.latest[kept] = earliest[kept], latest[kept]

    def _along_edges(self) -> None:
        for source, target in self._known.values():
            np.maximum.at(self.earliest, target, self.earliest[source])
            np.minimum.at(self.latest, source, self.latest[target])

    def _between_chains(self) -> None:
        zones = self.zones()
        chains = self._chains
        # For each chain B: the last zone that must come before its writer.
        before = _best_of_others(chains.key, zones.first, zones.last, zones.last)
        settled = ~chains.is_first & (before >= 0)
        np.maximum.at(self.earliest, self._head_writer[settled], before[settled])
        # For each chain A: the first position by which the writer of a later chain had taken effect.
        latest = np.full(len(chains.key), self._length, np.int64)
        latest[~chains.is_first] = self.latest[self._head_writer[~chains.is_first]]
        after = -_best_of_others(chains.key, -zones.last, -latest, -zones.first)
        settled = (self._tail_writer >= 0) & (after <= self._length)
        np.minimum.at(self.latest, self._tail_writer[settled], after[settled])
        chain, reader = self._tail_readers
        np.minimum.at(self.latest, reader, after[chain])


def readers_of(case: GraphInput, version: Ints) -> tuple[Ints, Ints]:
    """Find the reads of some versions. Return the position of each version in ``version``, and the reader."""
    place = np.full(len(case.versions.writer), -1, np.int32)
    place[version] = np.arange(len(version), dtype=np.int32)
    of_read = place[case.read_version]
    wanted = of_read >= 0
    return of_read[wanted], case.read_txn[wanted]


def _best_of_others(key: Ints, at: Longs, value: Longs, until: Longs) -> Longs:
    """Return for each index ``i`` the largest ``value[j]`` of another ``j`` of its ``key`` with ``at[j] <= until[i]``.

    If there is none, the result is below every value.
    """
    count = len(key)
    low = min(int(value.min()), int(at.min()), int(until.min())) - 1
    span = max(int(value.max()), int(at.max()), int(until.max())) - low + 1
    base = key.astype(np.int64) * span - low
    order = np.argsort(base + at, kind="stable")
    starts = first_of_each(key[order])
    # Each key has larger numbers than the one before, so a running maximum starts anew with each key.
    found = (base + value)[order]
    best, holder = running_maximum(found)
    loser = np.where(starts, -1, np.minimum(found, np.append(found[:1], best[:-1])))
    second = np.maximum.accumulate(loser)
    place = np.empty(count, np.int64)
    place[order] = np.arange(count)
    reach = np.searchsorted((base + at)[order], base + until, side="right") - 1
    none = reach < last_where(starts)[place]
    reach = np.maximum(reach, 0)
    answer = np.where(holder[reach] == place, second[reach], best[reach]) - base
    return np.where(none | (answer <= low), low, answer)


# How many edges ``prefix_pairs`` may cause.
_EDGES_EACH: Final = 8  # for each transaction
_EDGES: Final = 1_000  # and in addition


def chains_of(case: GraphInput) -> Chains | None:
    """Split the versions of keys with an unknown version order into chains; None if there is no such key.

    Keys in which a version was replaced twice are left out. This is a lost update, which is reported as such.

    A chain is a series of versions that directly replaced each other.
    """
    if case.key is None:
        return None
    children = children_of(case.versions)
    roots = np.flatnonzero(case.versions.parent < 0)
    key = case.key[roots]
    unplaced = case.versions.writer[roots] >= 0
    is_open = np.zeros(_keys(case), bool)
    is_open[key[unplaced]] = True
    is_open[case.key[children.extra_parent]] = False
    kept = is_open.take(key)
    if not kept.any():
        return None
    code, order = sorted_with_order((key.astype(np.int64) * 2 + unplaced)[kept])
    roots = roots[kept][order]
    tails = _tails(case.versions.parent, children.first)[roots]
    return Chains((code >> 1).astype(key.dtype), roots.astype(np.int32), tails, code & 1 == 0)


def prefix_pairs(case: GraphInput, chains: Chains) -> tuple[Ints, Ints]:
    """Return (earlier, later) versions: the last of a key's initial chain, and the first of each other chain.

    Keys with many readers of the initial version and many chains are left out, because they would cause too many edges.
    The search takes this order into account anyway.

    A chain is a series of versions that directly replaced each other.
    """
    readers = np.bincount(case.read_version, minlength=len(case.versions.writer))
    size = np.bincount(chains.key, minlength=_keys(case))  # chains of each key
    initial = np.flatnonzero(chains.is_first)
    cost = (readers[chains.tail[initial]] + 1) * (size[chains.key[initial]] - 1)
    by_cost = np.argsort(cost, kind="stable")
    cheap = initial[by_cost[np.cumsum(cost[by_cost]) <= _EDGES_EACH * len(case.process) + _EDGES]]
    initial_tail = np.full(_keys(case), NONE, np.int32)
    initial_tail[chains.key[cheap]] = chains.tail[cheap]
    earlier = initial_tail.take(chains.key)
    later = ~chains.is_first & (earlier >= 0)
    return earlier[later], chains.head[later]


def _keys(case: GraphInput) -> int:
    assert case.key is not None
    return int(case.key.max()) + 1 if len(case.key) else 0


def _tails(parent: Ints, child: Ints) -> Ints:
    """Return the last descendant of each version without a parent. All other versions map to themselves."""
    tails = np.arange(len(parent), dtype=np.int32)
    later = np.flatnonzero(parent >= 0)
    root = tails.copy()
    root[later] = parent[later]
    last = later[child[later] == NONE]
    tails[last_of_chains(root)[last]] = last
    return tails


def in_order(chains: Chains, rank: NDArray[np.number]) -> Longs:
    """Return the indices that sort the version chains by key and ``rank``, each key's initial chain first."""
    # One number sorts twice as fast as three keys.
    return np.argsort(chains.key * np.int64(len(rank)) + np.where(chains.is_first, -1, rank), kind="stable")


def neighbours(chains: Chains, order: Longs) -> tuple[Longs, Longs]:
    """Return (earlier, later) arrays of the version chains that are adjacent in ``order`` and have the same key."""
    before, after = order[:-1], order[1:]
    same = chains.key[before] == chains.key[after]
    return before[same], after[same]


def guessed(case: GraphInput, chains: Chains, order: Longs) -> Dependencies:
    """Return the dependencies that result if each key's chains of consecutive versions follow in this ``order``."""
    before, after = neighbours(chains, order)
    parent = case.versions.parent.copy()
    parent[chains.head[after]] = chains.tail[before]
    return case._replace(versions=Versions(case.versions.writer, parent), graph=None).dependencies()


class Touching:
    """An index from chains to their writers and readers, and back. ``rank`` is the likely order of the chains."""

    def __init__(self, case: GraphInput, chains: Chains, rank: Longs) -> None:
        writer = case.versions.writer
        count = len(chains.head)
        self.chains = chains
        self.rank = rank
        self.head_writer = writer[chains.head]
        self.tail_writer = writer[chains.tail]
        own = np.arange(count, dtype=np.int32)
        read_chain, read_txn = readers_of(case, chains.tail)
        by_chain = np.argsort(read_chain, kind="stable")
        self._readers = read_txn[by_chain]
        self._reader_start = np.searchsorted(read_chain[by_chain], np.arange(count + 1))
        txn = np.concatenate((self.head_writer, self.tail_writer, read_txn))
        chain = np.concatenate((own, own, read_chain))
        by_txn = np.argsort(txn, kind="stable")
        self._chain = chain[by_txn]
        self._start = np.searchsorted(txn[by_txn], np.arange(len(case.process) + 1))

    def readers(self, chain: int) -> list[int]:
        """Return the transactions that read the last version of a chain, a series of consecutive versions."""
        return self._readers[self._reader_start[chain] : self._reader_start[chain + 1]].tolist()

    def readers_of(self, chains: Longs) -> tuple[Longs, Ints]:
        """Find the readers of the last versions of ``chains``. Return the chain's index and the reader of each read."""
        begin = self._reader_start[chains]
        count = self._reader_start[chains + 1] - begin
        return np.repeat(np.arange(len(chains)), count), self._readers[ranges(begin, count)]

    def chains_of(self, txns: Iterable[int]) -> dict[int, set[int]]:
        """Return by key the chains whose first or last version these transactions wrote, or whose last they read.

        A chain is a series of versions that directly replaced each other.
        """
        found: dict[int, set[int]] = {}
        for txn in txns:
            for chain in self._chain[self._start[txn] : self._start[txn + 1]].tolist():
                found.setdefault(int(self.chains.key[chain]), set()).add(chain)
        return found

    def with_writers(self, group: Sequence[int]) -> set[int]:
        """Return the transactions in ``group``, plus the first and last writers of the chains that they access.

        A chain is a series of versions that directly replaced each other. Only keys on which the group accesses several
        chains count.
        """
        members = set(group)
        for chains in self.chains_of(group).values():
            if len(chains) > 1:
                members.update(int(self.head_writer[chain]) for chain in chains)
                members.update(int(self.tail_writer[chain]) for chain in chains)
        return {txn for txn in members if txn >= 0}

    def whole(self, own: Collection[int]) -> list[list[int]]:
        """Return one list per key of the chains whose first and last writers are among the transactions ``own``.

        A chain is a series of versions that directly replaced each other. The initial chain comes first, if they access
        it.
        """
        is_first = self.chains.is_first
        head = self.head_writer
        tail = self.tail_writer
        return [
            sorted(chain for chain in chains if is_first[chain] or (head[chain] in own and tail[chain] in own))
            for chains in self.chains_of(own).values()
        ]
