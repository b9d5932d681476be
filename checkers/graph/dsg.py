"""The dependency graph of transactions (direct serialization graph), as flat arrays.

The vertices are transactions, numbered from 0. Each version of a key has a writer and may have a parent, the version
that it replaced. From the versions and the reads follow the dependencies of Adya (*Weak Consistency*, 1999, section
4.2):

- ww: the source wrote a version, and the target replaced it.
- wr: the source wrote a version, and the target read it.
- rw: the source read a version, and the target replaced it.

Real time adds an edge from A to B if A completed before B was invoked. Written out, these are up to n² edges. Instead
there is a chain of time nodes, one for each run of completions without an invocation in between. Each transaction has
an edge to the node of the run in which it completes, and an edge from the node of the last run that ended before its
invocation.

This is exact. A path from A through time nodes to B means that B was invoked after the run in which A completed. And if
A completed before B was invoked, then the run of A had ended by then, so the path exists. Time nodes close no cycles of
their own, because no transaction completes before its invocation. A transaction without a known completion has no edge
into the chain, and a read at an old timestamp has none out of it.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import first_of_each, grouped, matches, numbered, ranges, sorted_with_order, starts_of
from quorumquake.harness.core.arrays import Integers, Ints, Longs, Mask

NONE: Final = -1  # no version, or no transaction
WW: Final = "ww"
WR: Final = "wr"
RW: Final = "rw"


class Edges(NamedTuple):
    """Edges with the same label, from ``source[i]`` to ``target[i]``."""

    source: Ints
    target: Ints


NOTHING: Final = Edges(np.zeros(0, np.int32), np.zeros(0, np.int32))

Dependencies = Mapping[str, Edges]
LabelledEdge = tuple[int, int, str]  # an edge with its label: source, target, label


def joined(parts: Sequence[Edges]) -> Edges:
    """Concatenate edges."""
    return Edges(np.concatenate([part.source for part in parts]), np.concatenate([part.target for part in parts]))


class Versions(NamedTuple):
    """The versions of all keys.

    Attributes:
        writer: the transaction that wrote each version; below 0 for an initial version.
        parent: the version that each one replaced, or ``NONE``.
    """

    writer: Ints
    parent: Ints


class Children(NamedTuple):
    """The versions that replaced each version. More than one is a lost update.

    Attributes:
        first: for each version one child, or ``NONE``.
        extra_parent: the parents of the further children, sorted.
        extra_child: the further children.
    """

    first: Ints
    extra_parent: Ints
    extra_child: Ints


def children_of(versions: Versions) -> Children:
    """Find the children of all versions, in linear time."""
    child = np.flatnonzero(versions.parent >= 0).astype(np.int32)
    parent = versions.parent[child]
    first = np.full(len(versions.writer), NONE, np.int32)
    first[parent] = child
    further = first[parent] != child
    extra_parent, extra_child = parent[further], child[further]
    by_parent = np.argsort(extra_parent, kind="stable")
    return Children(first, extra_parent[by_parent], extra_child[by_parent])


def dependencies(versions: Versions, read_txn: Ints, read_version: Ints) -> Dependencies:
    """Derive the dependencies between different transactions, given the transaction and the version of each read.

    If a transaction replaced a version that it had read, this read adds no edges. Its ``wr`` edge exists as ``ww``, and
    its ``rw`` edges would lead to transactions that replaced the same version: a lost update, which has a name of its
    own.
    """
    children = children_of(versions)
    child = np.flatnonzero(versions.parent >= 0)
    ww = _proper(versions.writer[versions.parent[child]], versions.writer[child])

    other = ~_replaced_by_reader(versions, children, read_txn, read_version)
    if not other.all():
        read_txn, read_version = read_txn[other], read_version[other]
    wr = _proper(versions.writer.take(read_version), read_txn)

    child = children.first.take(read_version)
    overwritten = np.flatnonzero(child >= 0)
    rw = _proper(read_txn[overwritten], versions.writer[child[overwritten]])
    if len(children.extra_parent):
        rw = _with(rw, *_extra_overwrites(versions, children, read_txn, read_version))
    return {WW: ww, WR: wr, RW: rw}


def _replaced_by_reader(versions: Versions, children: Children, txn: Ints, version: Ints) -> Mask:
    child = children.first.take(version)
    replaced = (child >= 0) & (versions.writer.take(child) == txn)
    if len(children.extra_parent):
        # Few versions are replaced twice, so a set of pairs is fast enough.
        pairs = set(zip(children.extra_parent.tolist(), versions.writer[children.extra_child].tolist(), strict=True))
        forked = np.flatnonzero(np.isin(version, children.extra_parent))
        also = [pair in pairs for pair in zip(version[forked].tolist(), txn[forked].tolist(), strict=True)]
        replaced[forked] |= np.array(also, bool)
    return replaced


def _extra_overwrites(versions: Versions, children: Children, txn: Ints, version: Ints) -> tuple[Ints, Ints]:
    forked = np.flatnonzero(np.isin(version, children.extra_parent))
    read, extra = matches(children.extra_parent, version[forked])
    return txn[forked[read]], versions.writer[children.extra_child[extra]]


def _proper(source: Ints, target: Ints) -> Edges:
    """Drop the edges from or to the initial state, and from a transaction to itself."""
    keep = (source >= 0) & (target >= 0) & (source != target)
    if keep.all():
        return Edges(source, target)
    return Edges(source[keep], target[keep])


NEVER: Final = -1  # no invocation or completion that constrains the order


class Intervals(NamedTuple):
    """When each transaction ran, as positions in the history.

    Attributes:
        invoked: the position of the invocation, or ``NEVER`` if the transaction may take effect before it.
        completed: the position of the completion, or ``NEVER`` if the transaction may take effect after it.
        length: the number of positions in the history.
    """

    invoked: Ints
    completed: Ints
    length: int

    def of(self, members: Integers) -> Intervals:
        """Select some transactions, and renumber the positions without gaps."""
        invoked, completed = self.invoked[members], self.completed[members]
        both = np.concatenate((invoked, completed))
        known = both >= 0
        places, positions = numbered(both[known])
        both = np.full(len(both), NEVER, np.int32)
        both[known] = places
        return Intervals(both[: len(invoked)], both[len(invoked) :], len(positions))


def realtime_edges(intervals: Intervals) -> tuple[Edges, int]:
    """Return edges that encode the real-time order of the transactions, and the number of helper vertices in them.

    The helpers, called time nodes, form a path and are numbered after the transactions.
    """
    invoked, completed, length = intervals
    n = len(invoked)
    begins = np.flatnonzero(invoked >= 0).astype(np.int32)
    ends = np.flatnonzero(completed >= 0).astype(np.int32)
    runs = _runs_until(invoked[begins], completed[ends], length)

    into = Edges(ends, n + runs[completed[ends]] - 1)
    waiting = runs[invoked[begins]] > 0
    out_of = Edges(n + runs[invoked[begins[waiting]]] - 1, begins[waiting])
    nodes = int(runs[-1]) if length else 0
    link = np.arange(n, n + max(nodes - 1, 0), dtype=np.int32)
    return joined([into, out_of, Edges(link, link + 1)]), nodes


def _runs_until(invoked: Ints, completed: Ints, length: int) -> Ints:
    """Count for each position the runs that have begun up to it. A run is completions with no invocation between."""
    event = np.zeros(length, np.int8)
    event[invoked] = 1
    event[completed] = 2
    at = np.flatnonzero(event)
    starts = (event[at] == 2) & first_of_each(event[at])
    event[:] = 0
    event[at[starts]] = 1
    return np.cumsum(event, dtype=np.int32)


class GraphInput(NamedTuple):
    """A history of transactions, without the data: everything that decides the consistency models.

    Attributes:
        intervals: the times of the transactions.
        process: the process of each transaction. Those of one process are numbered in their order.
        read_txn: the transaction of each external read.
        read_version: the version that it read.
        key: the key of each version, from 0; None if the order of all versions is known. Each key has one initial
            version. The versions that lead up from it come first. The position of other versions without a parent is
            open.
        prefix: whether this holds under every model, as for lists. Otherwise it holds from snapshot isolation on,
            because only there no other write may come between a read and the write that follows it.
        before: pairs of versions of a key with a known order: the earlier ones, and the later ones.
        graph: the dependencies, if they do not follow from the versions and reads.
        is_trial: whether it is one of many readings of a history that a search tries.
    """

    intervals: Intervals
    process: Integers
    versions: Versions
    read_txn: Ints
    read_version: Ints
    key: Ints | None = None
    prefix: bool = False
    before: tuple[Ints, Ints] | None = None
    graph: Dependencies | None = None
    is_trial: bool = False

    def dependencies(self) -> Dependencies:
        """Return the ww, wr and rw edges between transactions that follow from the known order of versions."""
        graph = self.graph
        if graph is None:
            graph = dependencies(self.versions, self.read_txn, self.read_version)
        if self.before is None:
            return graph
        return with_orders(graph, edges_of_pairs(self, *self.before))


def lost_updates(case: GraphInput) -> Edges:
    """Return the ``rw`` edges that ``dependencies`` omits: between readers that replaced the same version."""
    versions = case.versions
    children = children_of(case.versions)
    own = _replaced_by_reader(versions, children, case.read_txn, case.read_version)
    txn, version = case.read_txn[own], case.read_version[own]
    first = _proper(txn, versions.writer[children.first[version]])
    return _with(first, *_extra_overwrites(versions, children, txn, version))


def edges_of_pairs(case: GraphInput, earlier: Ints, later: Ints) -> tuple[Edges, Edges]:
    """Return the dependencies that follow if each version of ``earlier`` precedes its counterpart in ``later``.

    Returns:
        The edges to the writer of the later version: from the writer of the earlier one, and from its readers.
    """
    writer = case.versions.writer
    is_earlier = np.zeros(len(writer), bool)
    is_earlier[earlier] = True
    reads = np.flatnonzero(is_earlier.take(case.read_version))
    version, order = sorted_with_order(case.read_version[reads])
    begin = starts_of(version, len(writer))
    count = np.diff(begin).take(earlier)
    reader = case.read_txn[reads[order]][ranges(begin.take(earlier), count)]
    second = writer.take(later)
    return _proper(writer.take(earlier), second), _proper(reader, np.repeat(second, count))


def with_orders(graph: Dependencies, orders: tuple[Edges, Edges], label: str = WW) -> Dependencies:
    """Return the graph plus the edges that a version order implies, as ``edges_of_pairs`` returns them.

    The edges between writers get ``label``, and the edges from readers get ``rw``.
    """
    of_writers, of_readers = orders
    if label == RW:
        return {**graph, RW: _narrow(joined([graph[RW], of_writers, of_readers]))}
    return {**graph, WW: _narrow(joined([graph[WW], of_writers])), RW: _narrow(joined([graph[RW], of_readers]))}


def _with(edges: Edges, source: Ints, target: Ints) -> Edges:
    return _narrow(joined([edges, _proper(source, target)]))


def _narrow(edges: Edges) -> Edges:
    return Edges(*(ends.astype(np.int32, copy=False) for ends in edges))


def cyclic(labels: Ints, vertices: int | None = None) -> list[Longs]:
    """Return the members of each component with at least two vertices, sorted, the earliest component first.

    Args:
        labels: the result of ``checkers.graph.digraph.components``.
        vertices: the number of vertices to consider, from the first one; transactions come before time nodes.
    """
    labels = labels[:vertices]
    groups = grouped(np.flatnonzero((np.bincount(labels) > 1)[labels]), labels)
    return sorted(groups, key=lambda group: int(group[0]))


def split(edges: Edges, groups: Sequence[Integers], size: int) -> list[Edges]:
    """Select the edges inside each group, and renumber their vertices by the positions in the group.

    The groups are disjoint, and each is sorted. ``size`` is the number of all vertices.
    """
    if not groups:
        return []
    group = np.full(size, -1, np.int32)
    place = np.zeros(size, np.int32)
    for number, members in enumerate(groups):
        group[members] = number
        place[members] = np.arange(len(members), dtype=np.int32)
    of_source = group[edges.source]
    kept = np.flatnonzero((of_source >= 0) & (of_source == group[edges.target]))
    kept = kept[np.argsort(of_source[kept], kind="stable")]
    bounds = np.searchsorted(of_source[kept], np.arange(1, len(groups)))
    parts = np.split(kept, bounds)
    return [Edges(place[edges.source[part]], place[edges.target[part]]) for part in parts]
