"""Latency and staleness of each way to read.

A read is a successful operation of the main phase with one snapshot and no commit. Its staleness is measured by the
clock of the history: it is the time from the first acknowledgement of a commit that the snapshot lacks to the begin of
the read. In a long run only the commits of the same epoch count, because the read has no key of another one.
"""

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Mapping
from itertools import accumulate
from typing import Any, Final, get_args

import msgspec

from quorumquake.checkers.run.latencies import Latencies, Rounding, counted, latencies_in
from quorumquake.checkers.run.planned_starts import Load
from quorumquake.checkers.run.stats import clients_work
from quorumquake.harness.core.op import READ, STALE_READ, Op, ReadFrom
from quorumquake.harness.core.record import convert_or
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History

WAYS: Final = get_args(ReadFrom)


class ReadStatistics(msgspec.Struct):
    """The latency and staleness of the reads in one read mode. Times are in ns.

    Attributes:
        latencies: how many successful reads took each time, from their real start.
        stalenesses: how many had each staleness.
        worst_staleness: the highest one. It stays exact if the others are rounded.
        stores: how many answers each store gave.
        served_as: how many answers were given in each way.
        planned: the latencies of all reads that began, from their planned start.
    """

    latencies: dict[int, int] = {}
    stalenesses: dict[int, int] = {}
    worst_staleness: int = 0
    stores: dict[str, int] = {}
    served_as: dict[str, int] = {}
    planned: Latencies = msgspec.field(default_factory=Latencies)

    def __add__(self, other: ReadStatistics) -> ReadStatistics:
        """Merge the statistics of two sets of reads."""
        return ReadStatistics(
            Counter(self.latencies) + Counter(other.latencies),
            Counter(self.stalenesses) + Counter(other.stalenesses),
            max(self.worst_staleness, other.worst_staleness),
            Counter(self.stores) + Counter(other.stores),
            Counter(self.served_as) + Counter(other.served_as),
            self.planned + other.planned,
        )


class _Notes(msgspec.Struct):
    """What a completion says about its last transaction."""

    read_from: ReadFrom = "leader"
    start_ts: int = 0
    commit_ts: int = 0
    read_sources: list[tuple[str, str]] = []
    earlier: list[Any] = []


def find_reads(history: History, load: Load | None = None, rounded: Rounding = int) -> dict[str, ReadStatistics]:
    """Return the latency, staleness and serving stores of the successful reads, by read mode.

    Only with the ``load`` do they have ``planned``. ``rounded`` maps a duration in ns to its histogram bucket. This
    parses every successful operation.
    """
    commits: list[tuple[int, int]] = []  # the timestamp, and the time of the acknowledgement
    reads: dict[str, list[tuple[_Notes, int, int]]] = defaultdict(list)
    counts = clients_work(history) & (history.pair >= 0)
    ways: dict[int, str] = {}
    are_reads: dict[tuple[str, str], list[bool]] = defaultdict(list)
    for op in history.ops(OK_CODE):
        if (notes := _notes_of(op)) is None:
            continue
        if notes.commit_ts:
            commits.append((notes.commit_ts, op.time))
        elif notes.start_ts and counts[op.index] and not (notes.earlier or op.is_final):
            reads[notes.read_from].append((notes, int(history.time[history.pair[op.index]]), op.time))
            ways[op.index] = notes.read_from
        if counts[op.index] and not op.is_final:
            are_reads[op.f, notes.read_from].append(op.index in ways)
    commits.sort()
    stamps = [ts for ts, _ in commits]
    # For each commit, the first acknowledgement among it and all with higher timestamps.
    first_ack = list(accumulate((time for _, time in reversed(commits)), min))[::-1]

    def staleness(start_ts: int, began: int) -> int:
        lacks = bisect_right(stamps, start_ts)
        return max(0, began - first_ack[lacks]) if lacks < len(stamps) else 0

    found: dict[str, ReadStatistics] = {}
    for way, own in reads.items():
        stalenesses = [staleness(notes.start_ts, began) for notes, began, _ in own]
        found[way] = ReadStatistics(
            Counter(rounded(ended - began) for _, began, ended in own),
            Counter(map(rounded, stalenesses)),
            max(stalenesses),
            Counter(store for notes, _, _ in own for store, _ in notes.read_sources),
            Counter(served_as for notes, _, _ in own for _, served_as in notes.read_sources),
        )
    shares = {kind: sum(own) / len(own) for kind, own in are_reads.items()}
    for way, planned in _planned(history, load, ways, shares, rounded).items() if load else ():
        found.setdefault(way, ReadStatistics()).planned = planned
    return found


def _planned(
    history: History,
    load: Load,
    reads: Mapping[int, str],
    read_shares: Mapping[tuple[str, str], float],
    rounded: Rounding,
) -> dict[str, Latencies]:
    """Return the latencies of all reads that began, from their planned start, by read mode.

    ``reads`` has the mode of each successful read, by the index of its completion. The history does not say whether
    another operation would have been a read. So one that did not succeed counts with ``read_shares``: the share of
    reads among the successes of its name and mode.
    """
    took, is_answered = latencies_in(history, load)
    groups: dict[tuple[str, float, bool], list[int]] = defaultdict(list)
    for invoked, completed, outcome, time, answered in zip(*(it.tolist() for it in (*load.calls, took, is_answered))):  # noqa: B905
        if completed in reads:
            groups[reads[completed], 1, True].append(time)
        elif outcome != OK_CODE and (notes := _notes_of(op := history.op(invoked))):
            is_read = op.f in (READ, STALE_READ) or notes.read_from != "leader"
            groups[notes.read_from, read_shares.get((op.f, notes.read_from), is_read), answered].append(time)
    found: dict[str, Latencies] = defaultdict(Latencies)
    for (way, weight, answered), times in groups.items():
        if own := counted(times, rounded, weight):
            found[way] += Latencies(answered=own) if answered else Latencies(gave_up=own)
    return found


def _notes_of(op: Op) -> _Notes | None:
    return convert_or(op.ext or {}, _Notes, None)  # a user's own client may write other notes
