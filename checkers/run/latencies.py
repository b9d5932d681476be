"""The latency and the throughput of a run's load, with the operations that gave up or never began. Times are in ns."""

import math
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Final

import msgspec
import numpy as np

from quorumquake.checkers.outages.writes import lacked_service
from quorumquake.checkers.run.planned_starts import Load, ends_of
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.figure import Figure, percentile
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.history import History

Rounding = Callable[[int], int]

_NO_CLIENT: Final = "no-client"
_BATCH: Final = 4096  # operations that are read at once
_TOLERATED_SHARE: Final = 0.02  # of the planned operations, which a harness may miss beyond chance


class Latencies(msgspec.Struct):
    """How many operations took each time, from their planned start.

    Attributes:
        answered: those that succeeded, or ended with a conflict or a refusal.
        gave_up: those that began and got no answer. Their latency is at least this time.
        never_began: those that found no free client. Their latency is at least this time.
    """

    answered: dict[int, float] = {}
    gave_up: dict[int, float] = {}
    never_began: dict[int, float] = {}

    def __add__(self, other: Latencies) -> Latencies:
        """Merge two sets of operations."""
        pairs = zip(msgspec.structs.astuple(self), msgspec.structs.astuple(other), strict=True)
        return Latencies(*(_merged(*pair) for pair in pairs))

    @property
    def counts(self) -> tuple[float, float, float]:
        """The numbers of operations that were answered, gave up, and never began."""
        return sum(self.answered.values()), sum(self.gave_up.values()), sum(self.never_began.values())

    def with_share_of(self, whole: Latencies) -> Latencies:
        """Add to these operations, which are a part of the ``whole``, their share of those that never began."""
        share = sum(self.counts) / max(sum(whole.counts[:2]), 1)
        never_began = {time: number * share for time, number in whole.never_began.items()}
        return Latencies(self.answered, self.gave_up, never_began)

    def figure(self, share: float) -> Figure:
        """Return a percentile of all operations in seconds. There must be at least one."""
        least = percentile(_merged(self.answered, self.gave_up, self.never_began), share)
        most = percentile([*self.answered, math.inf], share, [*self.answered.values(), sum(self.counts[1:])])
        return Figure.between(least / SECOND, most / SECOND)


class Timing(msgspec.Struct):
    """The load of a run in numbers. That of a long run is the sum of its epochs.

    Attributes:
        ok: the successes within ``span``.
        span: the first start, and the time limit, or the last start if that is later; empty without operations.
        due: how many operations the rate asked for; 0 without a fixed rate.
    """

    latencies: Latencies = msgspec.field(default_factory=Latencies)
    ok: int = 0
    span: list[int] = []
    due: float = 0.0

    def __add__(self, other: Timing) -> Timing:
        """Merge two parts of a run."""
        times = [*self.span, *other.span]
        span = [min(times), max(times)] if times else []
        return Timing(self.latencies + other.latencies, self.ok + other.ok, span, self.due + other.due)

    @property
    def throughput(self) -> float | None:
        """The successes in a second; None if no time passed."""
        length = self.span[1] - self.span[0] if self.span else 0
        return self.ok * SECOND / length if length else None

    @property
    def missed(self) -> int:
        """How many planned operations did not begin although a client was free; 0 if chance explains that."""
        missed = self.due - sum(self.latencies.counts)
        deviation = math.sqrt(self.due / 3)  # of the number of uniformly random gaps in a given time
        return round(missed) if missed > 5 * deviation + _TOLERATED_SHARE * self.due else 0


def timing_of(history: History, load: Load, limit_ns: int, rounded: Rounding = int) -> Timing:
    """Measure a load with this time limit. ``rounded`` maps a duration to its bucket."""
    if not len(load.waits):
        return Timing()
    starts, ends = history.time[load.calls.invoked], ends_of(history, load.calls)
    end = max(int(starts[-1]), min(limit_ns, int(ends.max())))
    took, is_answered = latencies_in(history, load)
    times = (took[is_answered], took[~is_answered], load.never_began)
    return Timing(
        Latencies(*(counted(column.tolist(), rounded) for column in times)),
        ok=int(((load.calls.outcome == OK_CODE) & (ends <= end)).sum()),
        span=[int(starts[0]), end],
        due=load.due,
    )


def latencies_in(history: History, load: Load) -> tuple[Longs, Mask]:
    """Return for each operation that began the time from its planned start to its end, and whether it was answered."""
    calls = load.calls
    took = ends_of(history, calls) - history.time[calls.invoked]
    is_answered = calls.outcome == OK_CODE
    failed = np.flatnonzero(calls.outcome == FAIL_CODE)
    for first in range(0, len(failed), _BATCH):
        batch = failed[first : first + _BATCH]
        for at, op in zip(batch.tolist(), history.ops_at(calls.completed[batch], shallow=True), strict=True):
            is_answered[at] = op.error_word != _NO_CLIENT and not lacked_service(op, int(took[at]))
    return took + load.waits, is_answered


def counted(times: Iterable[int], rounded: Rounding = int, weight: float = 1) -> dict[int, float]:
    """Return how often each rounded time occurs, if each counts ``weight`` times."""
    return {time: number * weight for time, number in Counter(map(rounded, times)).items()} if weight else {}


def _merged(*parts: Mapping[int, float]) -> dict[int, float]:
    total: dict[int, float] = {}
    for part in parts:
        for time, number in part.items():
            total[time] = total.get(time, 0) + number
    return total
