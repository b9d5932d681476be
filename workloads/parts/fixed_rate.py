"""An open loop: operations are due at fixed times, whatever became of the earlier ones."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from quorumquake.harness.core.generators import later
from quorumquake.harness.core.interfaces import PENDING, Context, Pending
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.op import DUE, INVOKE, OK, READ, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.workloads.parts.base import MainOperations, TxnWorkload

LATEST_START_NS: Final = 250 * MILLISECOND  # after its planned start; an operation that cannot begin by then is dropped
WRITES_PER_READ: Final = 2
_WORKS, _HAS_FAILED, _NEW = range(3)  # clients, in the order in which they get operations

Draw = Callable[[int, Stream, dict[str, Any]], dict[str, Any]]
"""Makes the value of an operation from its number in its series, random numbers, and its modes."""


def clients_for(rate: float, busy_s: float) -> int:
    """Return how many clients keep up ``rate`` writes a second and their reads, even if each takes ``busy_s``."""
    return math.ceil(rate * busy_s / WRITES_PER_READ) * (WRITES_PER_READ + 1)


@dataclass
class _Series:
    """The writes or the reads. They are due at multiples of their interval, which is ``every`` intervals of writes."""

    f: str
    draw: Draw
    every: int
    rate: LoadRate
    number: int = 0  # of the next one; dropped ones count
    due: int = 0

    def __post_init__(self) -> None:
        self._followed = 0  # so many changes of the rate
        self._set_rate(self.rate.first, 0)

    def _set_rate(self, rate: float | None, since: int) -> None:
        assert rate
        self._interval = self.every * round(SECOND / rate)
        self._since = since
        self.due = since + -since % self._interval

    def advance(self, steps: int = 1) -> None:
        self.number += steps
        self.due += steps * self._interval

    def catch_up(self, now: int) -> None:
        """Drop what is too late, and follow the changes of the rate.

        A change takes the place of the first operation that would be due after it. Only then is the generator sure to
        be asked, so the history does not depend on how often it is asked in between.
        """
        changes = self.rate.changes
        while self._followed < len(changes):
            change = changes[self._followed]
            since = max((change.at // self._interval + 1) * self._interval, self._since)
            self._drop_before(min(now - LATEST_START_NS, since))
            if min(now, self.due) < since:
                return
            self._followed += 1
            self._set_rate(change.rate, since)
        self._drop_before(now - LATEST_START_NS)

    def _drop_before(self, time: int) -> None:
        self.advance(max(-((self.due - time) // self._interval), 0))


class FixedRate(MainOperations):
    """Writes named ``f`` at ``rate`` a second, and fewer reads. Each third client reads, and the others write.

    Each client has a cache of regions, and an idle one does not learn of a failover. So an operation goes to the first
    client whose last one has succeeded, else to the one that has failed longest ago, and only then to a new one. A
    healthy cluster thus has a few busy clients, and one that works takes over from all that do not.
    """

    def __init__(self, workload: TxnWorkload, rate: LoadRate, f: str, write: Draw, read: Draw) -> None:
        super().__init__(workload)
        self._series = (_Series(f, write, 1, rate), _Series(READ, read, WRITES_PER_READ, rate))
        self._thread_of: dict[int | str, int] = {}  # by process, of open operations
        self._ranks: dict[int, tuple[int, int]] = {}  # by thread; the lowest is next

    def next(self, ctx: Context) -> Op | Pending:
        """Return the oldest operation that is due and has a free client, or else a hint when the next one is due."""
        for series in self._series:
            series.catch_up(ctx.time)
        for series in sorted(self._series, key=lambda series: series.due):
            if series.due > ctx.time:
                return later(ctx, series.due)
            if free := _free_clients(ctx, read=series.f == READ):
                return self._begin(ctx, series, min(free, key=lambda each: self._ranks.get(each, (_NEW, each))))
        return PENDING

    def _begin(self, ctx: Context, series: _Series, thread: int) -> Op:
        modes = self._draw_modes(self._stream(ctx, f"modes {series.f}"), series.f)
        drawn = series.draw(series.number, self._stream(ctx, series.f), modes)
        f, value = self._workload.in_mode(series.f, {**drawn, DUE: series.due}, modes)
        series.advance()
        self._thread_of[ctx.processes[thread]] = thread
        return Op(-1, ctx.time, ctx.processes[thread], INVOKE, f, value, ext=modes or None)

    def update(self, op: Op) -> None:
        """Note how the last operation of each client has ended."""
        super().update(op)
        if op.type != INVOKE and op.process in self._thread_of:
            thread = self._thread_of.pop(op.process)
            self._ranks[thread] = (_WORKS, thread) if op.type == OK else (_HAS_FAILED, op.time)


def _free_clients(ctx: Context, *, read: bool) -> Sequence[int]:
    """Return the free threads that read, or those that write. Of two clients, the second one reads."""
    every = WRITES_PER_READ + 1
    return [thread for thread in ctx.free if isinstance(thread, int) and (thread % every == 1) == read]
