"""The subscriber of a run: follows all its keys from a first snapshot to a last one. It judges nothing."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Final

from quorumquake.cluster.api.errors import StoreError
from quorumquake.harness.commit_record.store import Recording
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feed.connection import FeedConnection, FeedStuck, now_s
from quorumquake.harness.feed.follower import SILENT, Follower
from quorumquake.harness.feed.service_safe_point import ServiceSafePoint
from quorumquake.harness.records.commits import Began, Complete, Stuck, Tick
from quorumquake.harness.system.aio import retry

# The pauses between the rounds of each duty.
TICK_S: Final = 1.0
RESOLVE_S: Final = 2.0
DROP_S: Final = 3.0
SNAPSHOT_S: Final = 4.0
LATE_S: Final = 5.0
HOLD_S: Final = 10.0

LAGS_AFTER_S: Final = 3.0  # without progress, a range gets its expired locks resolved
LATE_WAIT_MS: Final = (200, 2_000)  # from the snapshot of a late subscriber to its subscriptions
LATE_STAY_S: Final = 4.0
POLL_S: Final = 0.125
RETRY_S: Final = 30.0  # for a call before or after the faults
# How long the feed may stand still.
PATIENCE_S: Final = 1_800.0
GUEST_PATIENCE_S: Final = 180.0  # while it holds back the garbage collection of the user's cluster
FINAL_PATIENCE_S: Final = 60.0  # after the last operation; an election and the lock of a dead client take 20 s each
LONGEST_FINAL_S: Final = 300.0  # for a feed that advances, but too slowly


class Subscriber:
    """Call ``begin``, run ``follow`` as a task, call ``finish`` until it returns True, and always call ``close``.

    No method raises an error: a failure ends the record with ``Stuck``.

    Attributes:
        is_main_phase: the caller clears it. The subscriber then drops no more subscriptions, and starts no late ones.
    """

    def __init__(self, connection: FeedConnection, draw: Stream, hold: ServiceSafePoint | None) -> None:
        self._connection = connection
        self._record = connection.record
        self._draw = draw
        self._hold = hold
        self._began_ts = 0
        self._pins: list[int] = []  # timestamps that snapshots and late subscribers still need
        self._next_page = self._record.prefix
        self._may_finish = asyncio.Event()
        self._is_complete = False
        self._is_closed = False
        self.is_main_phase = True

    def recording(self) -> Recording | None:
        """Return how an operation that begins now must record; None if the feed is not followed."""
        if not self._began_ts or self._is_closed:
            return None
        return Recording(self._record, self._began_ts, self._garbage_limit())

    async def begin(self) -> None:
        """Record the first snapshot, and subscribe from it."""
        try:
            await self._begin()
        except Exception as error:  # noqa: BLE001 (the run goes on without the feed)
            self._connection.failure = error
            await self.close()

    async def follow(self, clock: Clock) -> None:
        """Carry out the duties of the subscriber until it has finished or is stuck."""
        if self._is_closed:
            return
        connection = self._connection
        for pause_s, duty in (
            (TICK_S, connection.timestamp),
            (TICK_S, partial(self._tick, clock)),
            (RESOLVE_S, self._resolve_locks),
            (DROP_S, self._drop_one),
            (SNAPSHOT_S, self._record_snapshot),
            (LATE_S, self._join_late),
            (HOLD_S, self._advance_hold),
        ):
            connection.spawn(_repeat(duty, pause_s))
        connection.spawn(self._catch_up(clock))
        await connection.ended.wait()
        await self.close()

    def finish(self) -> bool:
        """Announce that the last operation has ended, and return whether the record has ended too."""
        self._may_finish.set()
        return self._is_closed

    async def close(self) -> None:
        """End all subscriptions, record why if that is too early, and drop the service safe point."""
        await self._connection.cancel_tasks()
        if not self._is_closed and not self._is_complete:
            with contextlib.suppress(OSError):  # the checker also notices that the record ends early
                self._record.add(Stuck(_sentence_of(self._connection.failure)))
        self._is_closed = True
        if self._hold:
            await self._hold.drop()

    # The beginning and the end.

    async def _begin(self) -> None:
        connection = self._connection
        record = self._record
        ts = await _retry(connection.timestamp, "get its first timestamp")
        if self._hold:
            await _retry(partial(self._hold.move_to, ts - 1), "set its service safe point")
        values: dict[str, str] = {}
        start = record.prefix
        while start < record.end:
            pairs, start = await _retry(partial(connection.read_page, ts, start), "read its first snapshot")
            values |= record.values(pairs)
        record.add(Began(ts, values, record.prefix.decode("latin-1")))
        self._follower = Follower(connection, record.prefix, record.end, ts)
        self._began_ts = ts

    async def _catch_up(self, clock: Clock) -> None:
        """After the last operation, wait until the feed has passed all commits, and record the last snapshot."""
        connection = self._connection
        await self._may_finish.wait()
        with self._pinned():
            ts = await _retry(connection.timestamp, "get its last timestamp")
            began_s = now_s()
            while (slowest := self._follower.slowest).position < ts:
                if now_s() > min(max(began_s, slowest.advanced_s) + FINAL_PATIENCE_S, began_s + LONGEST_FINAL_S):
                    raise FeedStuck(self._describe_obstacle())
                await asyncio.sleep(POLL_S)
            start = self._record.prefix
            while start < self._record.end:
                start = await _retry(partial(connection.record_page, ts, start), "read its last snapshot")
        self._record.add(Tick(clock.now(), connection.newest_ts, self.is_main_phase))
        self._record.add(Complete())
        self._is_complete = True
        connection.ended.set()

    def _describe_obstacle(self) -> str:
        piece = self._follower.slowest
        where = f"region {piece.region} on {piece.store}" if piece.store else f"the region of {_shown(piece.start)}"
        stands = f"the feed of {where} has stood at {piece.position} for {now_s() - piece.advanced_s:.0f} s"
        if not piece.locks and not piece.is_live:
            return f"{stands}, and has no initialized subscription ({piece.error or SILENT})"
        if not piece.locks:
            return f"{stands}, although no lock was found there"
        lock = min(piece.locks, key=lambda lock: lock.start_ts)
        return (
            f"{stands}, behind the lock of transaction {lock.start_ts} on {_shown(lock.key)}, "
            f"whose primary is {_shown(lock.primary)}"
        )

    # Garbage collection.

    def _garbage_limit(self) -> int:
        """Return a timestamp below all that the subscriber needs, now or later. It never falls."""
        return min([self._follower.slowest.position, *self._pins]) - 1

    @contextlib.contextmanager
    def _pinned(self) -> Iterator[int]:
        """Yield the lowest resolved timestamp, and keep garbage collection below it."""
        ts = self._follower.slowest.position
        self._pins.append(ts)
        try:
            yield ts
        finally:
            self._pins.remove(ts)

    # The duties. Each has a task of its own, because any call may wait for a server that is away.

    async def _advance_hold(self) -> None:
        if self._hold:
            await self._hold.move_to(self._garbage_limit())

    async def _tick(self, clock: Clock) -> None:
        self._record.add(Tick(clock.now(), self._connection.newest_ts, self.is_main_phase))
        if now_s() - self._follower.slowest.advanced_s > (GUEST_PATIENCE_S if self._hold else PATIENCE_S):
            raise FeedStuck(self._describe_obstacle())
        self._follower.join_neighbours()

    async def _resolve_locks(self) -> None:
        for piece in list(self._follower.pieces):
            if piece.is_live and now_s() - piece.advanced_s >= LAGS_AFTER_S:
                with contextlib.suppress(StoreError):  # the next region may answer
                    piece.locks = await self._connection.store.resolve_expired(piece.start, piece.end)

    async def _drop_one(self) -> None:
        """Drop a subscription; mostly the newest, so that the others last long enough to meet a deposed leader."""
        working = [piece for piece in self._follower.pieces if piece.has_resolved]
        if not working or not self.is_main_phase:
            return
        if self._draw.chance(1, 6):
            self._follower.drop(self._draw.choice(working))
        elif len(working) > 1:
            self._follower.drop(max(working, key=lambda piece: piece.subscription))

    async def _record_snapshot(self) -> None:
        """Record the next page of the keys at the lowest resolved timestamp."""
        with self._pinned() as ts:
            if ts <= await self._connection.timestamp():  # a read in the future would disturb the clients' commits
                end = await self._connection.record_page(ts, self._next_page)
                self._next_page = end if end < self._record.end else self._record.prefix

    async def _join_late(self) -> None:
        """Record a page of a new snapshot, let some commits pass, and follow its keys from there for a while."""
        if not self.is_main_phase:
            return
        with self._pinned():
            ts = await self._connection.timestamp()
            start = self._draw.choice(self._follower.pieces).start
            end = await self._connection.record_page(ts, start)
            await asyncio.sleep(self._draw.between(*LATE_WAIT_MS) / 1000)
            late = Follower(self._connection, start, end, ts, is_late=True)
            await asyncio.sleep(LATE_STAY_S)
            await late.stop()


async def _repeat(duty: Callable[[], Awaitable[object]], pause_s: float) -> None:
    while True:
        await asyncio.sleep(pause_s)
        with contextlib.suppress(StoreError):
            await duty()


async def _retry[T](call: Callable[[], Awaitable[T]], purpose: str) -> T:
    try:
        return await retry(call, StoreError, RETRY_S, TICK_S)
    except StoreError as error:
        raise FeedStuck(f"the subscriber could not {purpose} ({str(error) or error.word})") from None


def _shown(key: bytes) -> str:
    return repr(key).removeprefix("b")


def _sentence_of(failure: BaseException | None) -> str:
    if failure is None:
        return "the run ended before the feed had reached its last commit"
    if isinstance(failure, FeedStuck):
        return str(failure)
    return f"the subscriber has failed ({type(failure).__name__}: {failure})"
