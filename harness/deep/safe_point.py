"""Garbage collection during a deep run, with a safe point that no operation of any client process can be below.

No clock of a server or a client takes part in the proof. The harness invokes every operation and receives every
completion. It also asks PD for a timestamp now and then; the newest answer is ``known``. For an operation that is
invoked later:

1. Each timestamp that it gets from PD is above ``known``, because PD's timestamps rise.
2. It reads at no timestamp below ``oldest_ts``, which is ``known`` less the reach of the run. Stale reads keep this by
   themselves, and ``BoundedStore`` refuses every older snapshot in the client's process.
3. A commit that its client has given up may go on, but its prewrites end within 8 s.

The safe point is the lowest of: ``oldest_ts`` of now, for future operations; ``oldest_ts`` of each open operation; and
``known`` of each operation that ended within the last ``LINGER_NS``.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from quorumquake.cluster.api import LOGICAL_BITS, Snapshot, Store
from quorumquake.cluster.api.errors import StoreError, TooOld
from quorumquake.cluster.api.layer import Layer
from quorumquake.cluster.api.store import CollectsGarbage
from quorumquake.harness.core.generators import NextOp, Wrapper, is_taken, later
from quorumquake.harness.core.interfaces import Context, Generator
from quorumquake.harness.core.interpreter import words
from quorumquake.harness.core.op import COLLECT, INFO, INVOKE, NEMESIS, Op
from quorumquake.harness.core.time import SECOND

EVERY_NS: Final = 3 * SECOND  # from the end of one round to the next
LINGER_NS: Final = 10 * SECOND
LEAST_REACH_MS: Final = 10_000  # the safe point is about so old anyway


class Bounds(NamedTuple):
    """What an operation may do with old timestamps.

    Attributes:
        oldest_ts: it reads at no older timestamp.
        safe_point: it collects garbage up to this timestamp at most.
    """

    oldest_ts: int = 0
    safe_point: int = 0


class BoundedStore(Layer):
    """A ``Store`` that refuses too old snapshots and limits garbage collection, as its current ``Bounds`` say."""

    def __init__(self, inner: Store, bounds: Callable[[], Bounds]) -> None:
        super().__init__(inner)
        self._bounds = bounds

    async def snapshot(self, ts: int, *how: Any, **named: Any) -> Snapshot:
        """Return the snapshot at ``ts``. Raise TooOld if the current operation may not read that far in the past."""
        if ts < self._bounds().oldest_ts:
            raise TooOld(f"garbage collection may pass the timestamp {ts}")
        return await self.inner.snapshot(ts, *how, **named)

    async def collect_garbage(self, safe_point: int) -> int:
        """Collect old versions up to ``safe_point``, except those still needed; return the safe point in force."""
        return await self.inner.collect_garbage(min(safe_point, self._bounds().safe_point))


class SafePoint:
    """Follows the operations of a run, and says up to which timestamp garbage may be collected.

    Args:
        reach_ms: how far operations may read into the past, in the time of PD's timestamps.

    Attributes:
        bounds: the bounds of an operation that is invoked now. Both timestamps only rise.
    """

    def __init__(self, reach_ms: int = 0) -> None:
        self._reach = max(reach_ms, LEAST_REACH_MS) << LOGICAL_BITS
        self._first = 0  # the first timestamp of the run: below it there is no garbage
        self._known = 0
        self._open: dict[int | str, tuple[int, Bounds]] = {}  # by process: ``known`` and bounds at the invocation
        self._ended: deque[tuple[int, int]] = deque()  # until when an operation counts, and its ``known``
        self.bounds = Bounds()

    def learn(self, ts: int) -> None:
        """Record a timestamp from PD, and advance the oldest timestamp at which future operations may read."""
        self._first = self._first or ts
        self._known = max(self._known, ts)
        self.bounds = Bounds(max(self._known - self._reach, 0), self.bounds.safe_point)

    def observe(self, op: Op) -> None:
        """Track which operations of clients are open. Call this for an invocation before its client starts it."""
        if op.type == INVOKE:
            self._open[op.process] = (self._known, self.bounds)
        else:
            self._ended.append((op.time + LINGER_NS, self._open.pop(op.process)[0]))

    def bounds_of(self, process: int) -> Bounds:
        """Return the oldest timestamp that a process's operation may read at, and the highest safe point it may set.

        If the process has no open operation, return the limits for one that starts now.
        """
        return self._open[process][1] if process in self._open else self.bounds

    def advance(self, now: int) -> int:
        """Raise the safe point as far as open and recent operations allow, and return it; 0 until it first rises."""
        while self._ended and self._ended[0][0] <= now:
            self._ended.popleft()
        held = [*(bounds.oldest_ts for _, bounds in self._open.values()), *(known for _, known in self._ended)]
        lowest = min([self.bounds.oldest_ts, *held])
        if lowest > max(self._first, self.bounds.safe_point):
            self.bounds = Bounds(self.bounds.oldest_ts, lowest)
        return self.bounds.safe_point


async def collect(store: CollectsGarbage, op: Op) -> Op:
    """Fetch a timestamp, and collect garbage if ``op.value`` has a ``safe_point``; return the completion.

    Its value gains the timestamp ``ts`` and the resulting safe point ``in_force``. A StoreError becomes its error.
    """
    value = dict(op.value)
    try:
        value["ts"] = await store.current_timestamp()
        if "safe_point" in value:
            value["in_force"] = await store.collect_garbage(value["safe_point"])
    except StoreError as error:
        return op.replace(value=value, error=words(error))
    return op.replace(value=value)


class Interleaved(Wrapper, ABC):
    """Adds operations of the nemesis, one at a time, until the phase ends. The operations need their own thread."""

    def __init__(self, phase: Generator, f: str) -> None:
        super().__init__(phase)
        self._f = f
        self._due = 0
        self._awaited = 0  # entries of the open operation

    @abstractmethod
    def value(self, now: int) -> dict[str, Any]:
        """Return the value of the next operation."""

    @abstractmethod
    def complete(self, op: Op) -> int:
        """Handle the completion of an added operation, and return the pause until the next one, in ns."""

    def next(self, ctx: Context) -> NextOp:
        """Return the wrapped generator's next operation; while that waits, an extra nemesis operation if one is due."""
        answer = self.inner.next(ctx)
        if answer is None or is_taken(answer, ctx) or self._awaited or not any(isinstance(t, str) for t in ctx.free):
            return answer
        if ctx.time < self._due:
            return answer if isinstance(answer, Op) and answer.time < self._due else later(ctx, self._due)
        self._awaited = 2
        return Op(-1, ctx.time, NEMESIS, INFO, self._f, self.value(ctx.time))

    def update(self, op: Op) -> None:
        """Schedule the next extra nemesis operation when one completes; pass other entries to the wrapped generator."""
        if op.process != NEMESIS or op.f != self._f:
            super().update(op)
            return
        self._awaited -= 1
        if not self._awaited:
            self._due = op.time + self.complete(op)


class WithCollection(Interleaved):
    """Adds rounds of garbage collection to a phase. Without ``collects``, a round only fetches a timestamp."""

    def __init__(self, phase: Generator, safe_point: SafePoint, *, collects: bool) -> None:
        super().__init__(phase, COLLECT)
        self._safe_point = safe_point  # it must observe all operations of clients
        self._collects = collects
        self._rounds = self._in_force = 0

    def value(self, now: int) -> dict[str, Any]:
        """Return the value of the next garbage collection operation: its ``id``, and ``safe_point`` if it rises."""
        self._rounds += 1
        ts = self._safe_point.advance(now)
        return {"id": self._rounds, **({"safe_point": ts} if ts > self._in_force and self._collects else {})}

    def complete(self, op: Op) -> int:
        """Record the timestamp and safe point of a completed garbage collection; return the ns until the next one."""
        self._in_force = max(self._in_force, op.value.get("in_force", 0))
        if "ts" in op.value:
            self._safe_point.learn(op.value["ts"])
        return EVERY_NS
