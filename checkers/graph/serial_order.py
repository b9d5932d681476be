"""Looks for a serial order of all transactions that fits their dependencies and real time.

If there is one, the graph has no cycle, and every model holds. Nearly every valid history has such an order, and it
takes a fraction of the time of a search for strongly connected components.

Each transaction gets a moment: that of its invocation, or just after the last transaction that must precede it. If it
completed before another one was invoked, its moment is earlier. So every cycle contains dependencies that lead back, or
to the same moment, and lies within the time that these span. Only there components are searched.
"""

from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.graph.dsg import NONE, Dependencies, Edges, GraphInput, Intervals
from quorumquake.checkers.graph.levels import groups_at, ordered, within
from quorumquake.checkers.graph.version_orders import Chains, neighbours, readers_of
from quorumquake.harness.core.arrays import Integers, Longs

_BETWEEN: Final = 64  # moments from one position of the history to the next
_PROGRESS: Final = 0.75  # if a round leaves a larger part of the contradictions, there is probably a cycle


class EffectMoments(NamedTuple):
    """When each transaction may have taken effect.

    Attributes:
        of: the moment of each transaction.
        back: the dependencies that do not lead to a later moment.
    """

    of: Integers
    back: Edges


def moments_of(graph: Dependencies, intervals: Intervals) -> EffectMoments:
    """Estimate when each transaction took effect: within its interval, and after its dependencies if possible.

    The result also has the dependencies that contradict these moments.
    """
    length = intervals.length
    number = np.int32 if (length + 1) * _BETWEEN <= np.iinfo(np.int32).max else np.int64
    begun = np.maximum(intervals.invoked, 0)
    ended = np.where(intervals.completed >= 0, intervals.completed, length)
    near = [np.flatnonzero(ended.take(source) >= begun.take(target)) for source, target in graph.values()]
    # All other dependencies lead to a later moment anyway.
    source = np.concatenate([edges.source[at] for edges, at in zip(graph.values(), near, strict=True)], dtype=np.int64)
    target = np.concatenate([edges.target[at] for edges, at in zip(graph.values(), near, strict=True)], dtype=np.int64)

    moment = begun.astype(number) * _BETWEEN
    back = np.flatnonzero(moment[source] >= moment[target])
    most = len(source)
    while 0 < len(back) <= most:
        most = int(len(back) * _PROGRESS)
        later = target[back]
        np.maximum.at(moment, later, moment[source[back]] + 1)
        has_moved = np.zeros(len(moment), bool)
        has_moved[later] = True
        back = np.flatnonzero(has_moved.take(source))  # all other edges lead on
        back = back[moment[source[back]] >= moment[target[back]]]
    latest = ended.astype(number) * _BETWEEN + (_BETWEEN - 1)
    if (moment > latest).any():
        np.minimum(moment, latest, out=moment)
        back = np.flatnonzero(moment[source] >= moment[target])
    return EffectMoments(moment, Edges(source[back].astype(np.int32), target[back].astype(np.int32)))


def groups_in_time(
    case: GraphInput, graph: Dependencies, moments: EffectMoments, order: int, level: int
) -> list[Longs]:
    """Return the transactions of each component with a cycle that ``level`` forbids under ``order``.

    Unlike ``groups_at``, this searches only where dependencies contradict the ``moments``.
    """
    members = _spanned(moments)
    if not len(members):
        return []
    inner, intervals = within(graph, case.intervals, members)
    found = groups_at(ordered(inner, intervals, case.process[members], order), level)
    return [members[group] for group in found]


def _spanned(moments: EffectMoments) -> Longs:
    """Return the transactions, sorted, that lie in time between the two ends of a dependency that points backwards.

    ``moments`` has the estimated time at which each transaction took effect, and these dependencies.
    """
    moment, back = moments
    if not len(back.source):
        return np.zeros(0, np.int64)
    by_time = np.argsort(moment, kind="stable")
    in_order = moment[by_time]
    change = np.zeros(len(moment) + 1, np.int64)
    np.add.at(change, np.searchsorted(in_order, moment[back.target], "left"), 1)
    np.subtract.at(change, np.searchsorted(in_order, moment[back.source], "right"), 1)
    return np.sort(by_time[np.cumsum(change[:-1]) > 0])


def is_serial(case: GraphInput, chains: Chains, moments: EffectMoments) -> bool:
    """Whether ordering the transactions by ``moments`` gives a valid serial execution, so that every model holds.

    ``moments`` has the time at which each transaction took effect, as estimated from the known dependencies.
    """
    if len(moments.back.source):
        return False
    count = len(moments.of)
    place = moments.of.astype(np.int64) * count + np.arange(count)  # no dependency connects equal moments
    writer = case.versions.writer
    head, tail = writer[chains.head], writer[chains.tail]
    begins = np.where(chains.is_first, -1, place[head])
    before, after = neighbours(chains, np.lexsort((begins, chains.key)))
    if (np.where(tail[before] < 0, -1, place[tail[before]]) >= begins[after]).any():
        return False
    successor = np.full(len(chains.key), NONE, np.int64)
    successor[before] = head[after]
    chain, reader = readers_of(case, chains.tail)
    following = successor[chain]
    return not ((following >= 0) & (following != reader) & (place[reader] >= place[following])).any()
