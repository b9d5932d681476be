"""Who led PD and the regions, from ``leaders.jsonl``, which the harness records once a second."""

import contextlib
import heapq
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice, zip_longest
from typing import Final

import msgspec

from quorumquake.harness.core.record import Folder, UnusableRecord
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.records.leaders import EVERY_NS, LEADERS, LeaderChange

_MOST: Final = 500_000  # changes that are read


class Term(msgspec.Struct, frozen=True):
    """The period in which a node was observed as leader, in ns. ``end`` is None if it led until the end of the run."""

    node: str
    begin: int
    end: int | None


class LeaderMove(msgspec.Struct, frozen=True):
    """A change of the leader: the end of one term and the start of the next.

    Attributes:
        group: ``pd`` or ``region ID``.
        source: the former leader.
        target: the next leader; None if there was none until the end.
        at: when the next leader was first seen, or, without one, when the former had gone; in ns.
        without_leader: how long no leader was seen, in ns; None: until the end.
        faults: the faults in force at any time from a second before the end of the former term.
    """

    group: str
    source: str
    target: str | None
    at: int
    without_leader: int | None
    faults: tuple[InjectedFault, ...]


def read_leaders(folder: Folder) -> list[LeaderChange]:
    """Return the changes in ``leaders.jsonl``, without damaged lines; none if there is no such file."""
    found: list[LeaderChange] = []
    with contextlib.suppress(UnusableRecord):
        found.extend(islice(LEADERS.read(folder).sound(), _MOST))
    return sorted(found, key=lambda change: change.time)


def leader_terms(changes: Iterable[LeaderChange]) -> dict[str, list[Term]]:
    """Return the terms of each group, ``pd`` or ``region ID``, in order."""
    history: dict[str, list[LeaderChange]] = {}
    for change in changes:
        known = history.setdefault(change.what, [])
        if not known or known[-1].node != change.node:
            known.append(change)
    found = {
        group: [
            Term(change.node, change.time, after.time if after else None)
            for change, after in zip_longest(known, known[1:])
            if change.node is not None
        ]
        for group, known in history.items()
    }
    return {group: terms for group, terms in found.items() if terms}


def leader_moves(terms: dict[str, list[Term]], faults: Sequence[InjectedFault]) -> list[LeaderMove]:
    """Return all changes of leaders in the order of time."""
    found: list[LeaderMove] = []
    spans: list[tuple[int, int]] = []
    for group, own in terms.items():
        for term, after in zip_longest(own, own[1:]):
            if term.end is not None:
                at = after.begin if after else term.end
                gap = after.begin - term.end if after else None
                found.append(LeaderMove(group, term.node, after.node if after else None, at, gap, ()))
                spans.append((term.end - EVERY_NS, at))  # a change is seen up to a second late
    for number, active in _in_force_during(faults, spans):
        found[number] = msgspec.structs.replace(found[number], faults=active)
    return sorted(found, key=lambda move: move.at)


def _in_force_during(
    faults: Sequence[InjectedFault], spans: Sequence[tuple[int, int]]
) -> Iterator[tuple[int, tuple[InjectedFault, ...]]]:
    """Yield the position of each time span with the faults in force during it, in one pass over the faults."""
    starts = sorted((fault.start_ns, place) for place, fault in enumerate(faults) if fault.error is None)
    begun = 0
    lasting: list[tuple[int, int]] = []  # a heap of the ends and the places of the faults that have begun
    for number in sorted(range(len(spans)), key=spans.__getitem__):
        begin, end = spans[number]
        while begun < len(starts) and starts[begun][0] <= begin:
            place = starts[begun][1]
            heapq.heappush(lasting, (faults[place].end_ns, place))
            begun += 1
        while lasting and lasting[0][0] < begin:
            heapq.heappop(lasting)
        later = starts[begun : bisect_right(starts, (end, len(faults)), begun)]
        yield number, tuple(faults[place] for place in sorted(place for _, place in (*lasting, *later)))


def leaders_words(moves: Sequence[LeaderMove]) -> str:
    """Count the leader changes: ``2 of PD, 7 of regions; up to 12 s without a leader``; empty without any."""
    of_pd = sum(move.group == "pd" for move in moves)
    of_regions = len(moves) - of_pd
    parts = [f"{number:,} of {group}" for group, number in (("PD", of_pd), ("regions", of_regions)) if number]
    longest = max((move.without_leader or 0 for move in moves), default=0)
    return ", ".join(parts) + (f"; up to {longest / SECOND:.0f} s without a leader" if longest >= SECOND else "")
