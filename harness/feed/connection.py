"""What all parts of the subscriber share: its client, its record and its tasks."""

import asyncio
import itertools
from collections.abc import Callable, Coroutine
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final, Protocol, cast

from quorumquake.cluster.api import Store
from quorumquake.cluster.api.feed import ChangeFeed, FalseStart, FalseStarts, Subscription
from quorumquake.harness.commit_record.record import CommitRecord
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.records.commits import SafePoint

PAGE: Final = 128  # keys in one read of a snapshot
_FALSE_START_ONE_IN: Final = 3  # subscriptions
_LONGEST_FALSE_START_US: Final = 50_000  # a scan takes from under a millisecond to seconds


class FeedStore(Store, ChangeFeed, Protocol):
    """The client of a subscriber."""


class FeedStuck(Exception):
    """The subscriber cannot go on. The text is a sentence for ``Stuck``."""


def now_s() -> float:
    """Return the time of the event loop, which is virtual on a simulated cluster."""
    return asyncio.get_running_loop().time()


@dataclass(eq=False)
class FeedConnection:
    """The client, the record and the tasks of a subscriber.

    With ``false_starts``, some subscriptions begin with a ``FalseStart``. The client must then support that.

    Attributes:
        name_at: returns the name of the store at an address.
        numbers: the numbers of new subscriptions.
        newest_ts: the newest timestamp from PD.
        ended: is set when a task fails, or when the work is done.
        failure: the first error of a task.
    """

    store: FeedStore
    record: CommitRecord
    _: KW_ONLY
    others_may_collect: bool
    name_at: Callable[[str], str] = str
    false_starts: Stream | None = None

    def __post_init__(self) -> None:
        self.numbers = itertools.count()
        self.newest_ts = 0
        self.ended = asyncio.Event()
        self.failure: BaseException | None = None
        self._safe_point = 0
        # A TaskGroup would cancel them in the order of a set, and a seed would no longer decide the record.
        self._tasks: list[asyncio.Task[None]] = []

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task whose error ends the subscriber."""
        task = asyncio.create_task(work)
        self._tasks.append(task)
        task.add_done_callback(self._on_done)
        return task

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.remove(task)
        if not task.cancelled() and (error := task.exception()):
            self.failure = self.failure or error
            self.ended.set()

    async def cancel_tasks(self) -> None:
        """Cancel all tasks, and wait until they have ended."""
        while self._tasks:
            for task in self._tasks:
                task.cancel()
            await asyncio.wait(self._tasks, timeout=1)

    async def subscribe(self, start: bytes, end: bytes, checkpoint: int) -> Subscription:
        """Ask the region of ``start`` for the commits above ``checkpoint``. Raises StoreError."""
        draw = self.false_starts
        if draw is None or not draw.chance(1, _FALSE_START_ONE_IN):
            return await self.store.subscribe(start, end, checkpoint)
        after_us = round(_LONGEST_FALSE_START_US ** (draw.between(0, 100) / 100))
        first = FalseStart(draw.choice(("region", "request", "stream")), after_us)
        return await cast("FalseStarts", self.store).subscribe(start, end, checkpoint, first)

    async def timestamp(self) -> int:
        """Get a new timestamp from PD. Raises StoreError."""
        ts = await self.store.current_timestamp()
        self.newest_ts = max(self.newest_ts, ts)
        return ts

    async def note_safe_point(self) -> None:
        """If other programs may collect garbage, record their highest possible safe point. Raises StoreError."""
        if self.others_may_collect and (ts := await self.store.highest_safe_point()) > self._safe_point:
            self._safe_point = ts
            self.record.add(SafePoint(ts))

    async def read_page(self, ts: int, start: bytes) -> tuple[list[tuple[bytes, bytes]], bytes]:
        """Read a page of a snapshot; return its pairs, and the key before which it ends. Raises StoreError."""
        snapshot = await self.store.snapshot(ts)
        pairs = await snapshot.scan(start, self.record.end, PAGE)
        await self.note_safe_point()
        return pairs, self.record.end if len(pairs) < PAGE else pairs[-1][0] + b"\0"

    async def record_page(self, ts: int, start: bytes) -> bytes:
        """Read and record a page of a snapshot; return the key before which it ends. Raises StoreError."""
        pairs, end = await self.read_page(ts, start)
        self.record.add_range(ts, pairs, start, end)
        return end
