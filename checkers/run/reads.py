"""Latency and staleness of each way to read.

A read is a successful operation of the main phase with one snapshot and no commit. Its staleness is measured by the
clock of the history: it is the time from the first acknowledgement of a commit that the snapshot lacks to the begin of
the read. In a long run only the commits of the same epoch count, because the read has no key of another one.
"""

import math
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from itertools import accumulate
from typing import Any, Final, get_args

import msgspec
import numpy as np

from quorumquake.checkers.run.stats import clients_work
from quorumquake.harness.core.op import ReadFrom
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History

WAYS: Final = get_args(ReadFrom)
QUANTILES: Final = {"p50": 0.5, "p95": 0.95, "p99": 0.99}
_PREFIXES: Final = ("read", *(f"{way}-read" for way in WAYS))
READ_MEASURES: Final = (*(f"{prefix}-{name}" for prefix in _PREFIXES for name in QUANTILES), "staleness")


class ReadStatistics(msgspec.Struct):
    """The latency and staleness of the reads in one read mode. Times are in ns.

    Attributes:
        latencies: how many reads took each time.
        stalenesses: how many had each staleness.
        worst_staleness: the highest one. It stays exact if the others are rounded.
        stores: how many answers each store gave.
        served_as: how many answers were given in each way.
    """

    latencies: dict[int, int] = {}
    stalenesses: dict[int, int] = {}
    worst_staleness: int = 0
    stores: dict[str, int] = {}
    served_as: dict[str, int] = {}

    def __add__(self, other: ReadStatistics) -> ReadStatistics:
        """Merge the statistics of two sets of reads."""
        return ReadStatistics(
            Counter(self.latencies) + Counter(other.latencies),
            Counter(self.stalenesses) + Counter(other.stalenesses),
            max(self.worst_staleness, other.worst_staleness),
            Counter(self.stores) + Counter(other.stores),
            Counter(self.served_as) + Counter(other.served_as),
        )


class _Notes(msgspec.Struct):
    """What a completion says about its last transaction."""

    read_from: ReadFrom = "leader"
    start_ts: int = 0
    commit_ts: int = 0
    read_sources: list[tuple[str, str]] = []
    earlier: list[Any] = []


def find_reads(history: History, rounded: Callable[[int], int] = int) -> dict[str, ReadStatistics]:
    """Return the latency, staleness and serving stores of the successful reads, by read mode.

    ``rounded`` maps a duration in ns to its histogram bucket. This parses every successful operation.
    """
    commits: list[tuple[int, int]] = []  # the timestamp, and the time of the acknowledgement
    reads: dict[str, list[tuple[_Notes, int, int]]] = defaultdict(list)
    counts = clients_work(history) & (history.pair >= 0)
    for op in history.ops(OK_CODE):
        try:
            notes = msgspec.convert(op.ext or {}, _Notes)
        except msgspec.ValidationError:  # notes of a user's own client
            continue
        if notes.commit_ts:
            commits.append((notes.commit_ts, op.time))
        elif notes.start_ts and counts[op.index] and not (notes.earlier or op.is_final):
            reads[notes.read_from].append((notes, int(history.time[history.pair[op.index]]), op.time))
    commits.sort()
    stamps = [ts for ts, _ in commits]
    # For each commit, the first acknowledgement among it and all with higher timestamps.
    first_ack = list(accumulate((time for _, time in reversed(commits)), min))[::-1]

    def staleness(start_ts: int, began: int) -> int:
        lacks = bisect_right(stamps, start_ts)
        return max(0, began - first_ack[lacks]) if lacks < len(stamps) else 0

    found = {}
    for way, own in reads.items():
        stalenesses = [staleness(notes.start_ts, began) for notes, began, _ in own]
        found[way] = ReadStatistics(
            Counter(rounded(ended - began) for _, began, ended in own),
            Counter(map(rounded, stalenesses)),
            max(stalenesses),
            Counter(store for notes, _, _ in own for store, _ in notes.read_sources),
            Counter(served_as for notes, _, _ in own for _, served_as in notes.read_sources),
        )
    return found


def measure_reads(by_way: Mapping[str, ReadStatistics]) -> dict[str, float]:
    """Return the latency quantiles of all reads and of each read mode, and the worst staleness, in seconds.

    The keys are the names in ``READ_MEASURES``. Modes without reads are left out.
    """
    every = sum(by_way.values(), ReadStatistics())
    found = {"staleness": every.worst_staleness / SECOND} if by_way else {}
    for prefix, reads in zip(_PREFIXES, (every, *map(by_way.get, WAYS)), strict=True):
        if reads and reads.latencies:
            found |= {f"{prefix}-{name}": quantile(reads.latencies, at, SECOND) for name, at in QUANTILES.items()}
    return found


def quantile(times: Mapping[int, int], share: float, unit: int = 1) -> float:
    """Return what ``numpy.quantile`` does for a list with each time as often as ``times`` says, without that list."""
    values = sorted(times)
    ends = list(accumulate(times[value] for value in values))
    place = (ends[-1] - 1) * share
    around = [values[bisect_right(ends, each)] / unit for each in (math.floor(place), math.ceil(place))]
    return float(np.quantile(around, place % 1))
