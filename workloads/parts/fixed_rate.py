"""An open loop: operations are due at fixed times, whatever became of the earlier ones."""

import math
from bisect import bisect_left, insort
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count, groupby
from operator import itemgetter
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
_WORKS, _HAS_FAILED = range(2)  # clients that are not new, in the order in which they get operations

type _Rank = tuple[int, int]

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
        # The writers and the readers that have worked before and wait now, sorted by rank. The lowest is next.
        self._idle: tuple[list[tuple[_Rank, int]], ...] = ([], [])
        self._next_new = [0, 1]  # the first writer and the first reader that have not worked yet

    def next(self, ctx: Context) -> Op | Pending:
        """Return the oldest operation that is due and has a free client, or else a hint when the next one is due."""
        for series in self._series:
            series.catch_up(ctx.time)
        for series in sorted(self._series, key=lambda series: series.due):
            if series.due > ctx.time:
                return later(ctx, series.due)
            if (thread := self._take_client(ctx, read=series.f == READ)) is not None:
                return self._begin(ctx, series, thread)
        return PENDING

    def _take_client(self, ctx: Context, *, read: bool) -> int | None:
        """Take the free client that is next to read, or to write. Of equals, it has been free for longest."""
        idle = self._idle[read]
        for _, equals in groupby(idle, key=itemgetter(0)):
            if free := [entry for entry in equals if entry[1] in reversed(ctx.free)]:  # the reserve comes first there
                chosen = free[0] if len(free) == 1 else min(free, key=lambda entry: ctx.free.index(entry[1]))
                del idle[bisect_left(idle, chosen)]
                return chosen[1]
        new = self._next_new[read]
        if new in ctx.free:
            self._next_new[read] = next(thread for thread in count(new + 1) if is_reader(thread) == read)
            return new
        return min(
            (thread for thread in ctx.free if isinstance(thread, int) and is_reader(thread) == read), default=None
        )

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
            rank = (_WORKS, thread) if op.type == OK else (_HAS_FAILED, op.time)
            insort(self._idle[is_reader(thread)], (rank, thread))


def is_reader(thread: int | str) -> bool:
    """Return whether a thread only reads. Of two clients, the second one does."""
    return isinstance(thread, int) and thread % (WRITES_PER_READ + 1) == 1
