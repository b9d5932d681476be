"""Guards reads of old snapshots on a cluster where other programs may collect garbage.

TiKV answers a read below the safe point without an error, from the versions that compactions have left. The safe point
never falls. So a read is right if PD reports, after the read, a safe point that is not above its timestamp.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import BelowSafePoint, StoreError, Unavailable
from quorumquake.cluster.api.layer import Layer
from quorumquake.harness.core.op import SAFE_POINT, UNCONFIRMED_TS

ANSWER_S: Final = 5.0  # the timeout for PD's report of the safe point
_READS: Final = ("get", "batch_get", "scan", "scan_reverse", "read_ahead")  # a snapshot may lack the last two


class SafePointWatch:
    """Asks for the safe point on behalf of all clients of a process, one question at a time.

    Args:
        ask: returns the safe point in force, or None if PD does not reveal it.

    Attributes:
        highest: the highest answer so far.
    """

    def __init__(self, ask: Callable[[], Awaitable[int | None]]) -> None:
        self._ask = ask
        self._turn = asyncio.Lock()
        self._next: asyncio.Task[int | None] | None = None  # the question that is not sent yet
        self._tasks: set[asyncio.Task[int | None]] = set()
        self.highest = 0

    async def current(self) -> int | None:
        """Return the safe point from a request to PD that starts after this call; None if no answer comes in time."""
        if self._next is None:
            self._next = asyncio.create_task(self._question())
            self._tasks.add(self._next)
            self._next.add_done_callback(self._tasks.discard)
        question = self._next
        await asyncio.wait([question], timeout=ANSWER_S)
        return question.result() if question.done() else None

    async def _question(self) -> int | None:
        async with self._turn:
            self._next = None
            answer = await self._ask()
        self.highest = max(self.highest, answer or 0)
        return answer


class GuardedStore(Layer):
    """A ``Store`` whose reads of old snapshots raise ``BelowSafePoint`` instead of a result that may be wrong.

    A snapshot is old unless the current operation has taken a timestamp from PD that is not above it. Then it is like a
    transaction, whose versions the garbage collector must keep.
    """

    def __init__(self, inner: Store, watch: SafePointWatch) -> None:
        super().__init__(inner)
        self._watch = watch
        self._first_ts: int | None = None  # the first timestamp that the current operation has taken
        self._notes: dict[str, int] = {}
        if hasattr(inner, "read_replica"):
            self.read_replica = self._read_replica

    @property
    def has_unconfirmed_read(self) -> bool:
        """Whether the current operation has read an old snapshot, and PD has not reported the safe point afterwards."""
        return UNCONFIRMED_TS in self._notes

    def end_operation(self) -> dict[str, int]:
        """Return and reset what the current operation has learned about the garbage collection safe point.

        ``safe_point`` is what PD last reported after a read of an old snapshot. ``unconfirmed_ts`` is the oldest
        snapshot after whose read PD reported nothing. Each key may be absent.
        """
        notes = self._notes
        self._notes = {}
        self._first_ts = None
        return notes

    async def current_timestamp(self) -> int:
        """Get a new timestamp from the TSO."""
        ts = await self.inner.current_timestamp()
        self._first_ts = self._first_ts or ts
        return ts

    async def snapshot(self, ts: int, *how: Any, **named: Any) -> Any:
        """Return a snapshot at ``ts`` whose reads raise ``BelowSafePoint`` if garbage collection has passed ``ts``.

        Reads skip this check if the current operation has taken a timestamp from PD that is not above ``ts``.
        """
        snapshot = Layer(await self.inner.snapshot(ts, *how, **named))
        reads = {name: getattr(snapshot, name) for name in _READS if hasattr(snapshot, name)}
        vars(snapshot).update({name: partial(self._guarded, ts, read) for name, read in reads.items()})
        return snapshot

    async def _read_replica(self, replica: int, keys: Sequence[bytes], ts: int) -> Any:
        return await self._guarded(ts, self.inner.read_replica, replica, keys, ts)

    async def _guarded[T](self, ts: int, read: Callable[..., Awaitable[T]], /, *what: Any, **named: Any) -> T:
        if self._first_ts is not None and ts >= self._first_ts:
            return await read(*what, **named)
        self._refuse_if_below(ts)
        try:
            found = await read(*what, **named)
        except StoreError as error:
            if not isinstance(error, Unavailable):  # a lost value is an anomaly only above the safe point
                await self._confirm(ts)
            raise
        await self._confirm(ts)
        return found

    async def _confirm(self, ts: int) -> None:
        """Fetch and note the safe point after a read, and raise ``BelowSafePoint`` if ``ts`` is below it.

        If PD does not answer, ``ts`` is noted as unconfirmed, and this operation does not ask again.
        """
        answer = None if UNCONFIRMED_TS in self._notes else await self._watch.current()
        if answer is not None:
            self._notes[SAFE_POINT] = answer
        self._refuse_if_below(ts)
        if answer is None:
            self._notes[UNCONFIRMED_TS] = min(ts, self._notes.get(UNCONFIRMED_TS, ts))

    def _refuse_if_below(self, ts: int) -> None:
        if ts < self._watch.highest:
            raise BelowSafePoint(f"the timestamp {ts} is below the safe point {self._watch.highest}") from None
