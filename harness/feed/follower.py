"""Follows a range of keys through splits, merges and changes of leader, and records all that the stores send."""

import asyncio
import itertools
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Final

from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.feed import FeedLock, FeedMessage, FeedRow, Subscription
from quorumquake.harness.feed.connection import FeedConnection, FeedStuck, now_s
from quorumquake.harness.records.commits import brief
from quorumquake.harness.records.feed import Closed, Opened, Received, Row

UNSUPPORTED: Final = "unsupported"
SILENT: Final = "silent"
SILENCE_S: Final = 6.0  # a leader sends a resolved timestamp every second
LONGEST_SILENCE_S: Final = 24.0  # the incremental scan of a busy store can be slow
FIRST_PAUSE_S: Final = 0.125  # after an error; it doubles while no subscription is initialized
LONGEST_PAUSE_S: Final = 2.0


@dataclass(eq=False)
class Piece:
    """A part of the followed range that has one subscription at a time."""

    start: bytes
    end: bytes
    position: int  # all commits up to this timestamp are recorded
    advanced_s: float  # when the position last rose
    subscription: int = -1
    region: int = 0
    store: str = ""
    is_live: bool = False  # its subscription is open and initialized
    has_resolved: bool = False  # and has since received a resolved timestamp
    error: str = ""  # of the last subscription
    locks: Sequence[FeedLock] = ()  # that were found since the position last rose


class Follower:
    """Keeps each key of a range subscribed.

    Attributes:
        pieces: they cover the range without a gap, in the order of the keys.
    """

    def __init__(
        self, connection: FeedConnection, start: bytes, end: bytes, checkpoint: int, *, is_late: bool = False
    ) -> None:
        self._connection = connection
        self._record = connection.record
        self._is_late = is_late
        self._tasks: dict[Piece, asyncio.Task[None]] = {}
        self.pieces: list[Piece] = []
        self._insert(0, Piece(start, end, checkpoint, now_s()))

    @property
    def slowest(self) -> Piece:
        """The piece with the lowest position. That position never falls."""
        return min(self.pieces, key=lambda piece: piece.position)

    def drop(self, piece: Piece) -> None:
        """End the subscription of a piece on purpose, and subscribe again."""
        self._replace([piece], "dropped")

    def join_neighbours(self) -> None:
        """Replace the pieces that a merge has put into one region by a single piece."""
        for region, group in itertools.groupby(list(self.pieces), lambda piece: piece.region if piece.is_live else -1):
            if len(neighbours := list(group)) > 1 and region >= 0:
                self._replace(neighbours, "joined")

    async def stop(self) -> None:
        """End all subscriptions, and wait until that is recorded."""
        for task in self._tasks.values():
            task.cancel()
        await asyncio.wait(self._tasks.values())

    def _insert(self, place: int, piece: Piece) -> None:
        self.pieces.insert(place, piece)
        self._tasks[piece] = self._connection.spawn(self._follow(piece))

    def _replace(self, neighbours: Sequence[Piece], reason: str) -> None:
        place = self.pieces.index(neighbours[0])
        for piece in neighbours:
            self.pieces.remove(piece)
            self._tasks.pop(piece).cancel(reason)
        slowest = min(neighbours, key=lambda piece: piece.position)
        whole = replace(slowest, start=neighbours[0].start, end=neighbours[-1].end, error=reason)
        whole.is_live = whole.has_resolved = False
        self._insert(place, whole)

    async def _follow(self, piece: Piece) -> None:
        pause_s = FIRST_PAUSE_S
        silence_s = SILENCE_S
        while True:
            try:
                subscription = await self._connection.subscribe(piece.start, piece.end, piece.position)
            except StoreError as error:
                piece.error = str(error) or error.word
            else:
                with closing(subscription):
                    piece.error = await self._record_subscription(piece, subscription, silence_s)
            if piece.error == UNSUPPORTED:
                raise FeedStuck(f"the store {piece.store} has no change feed")
            if piece.is_live:
                pause_s = FIRST_PAUSE_S
                silence_s = SILENCE_S
            elif piece.error == SILENT:
                silence_s = min(2 * silence_s, LONGEST_SILENCE_S)
            piece.is_live = piece.has_resolved = False
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, LONGEST_PAUSE_S)

    async def _record_subscription(self, piece: Piece, subscription: Subscription, silence_s: float) -> str:
        """Record a subscription from its beginning to its end, and return why it has ended."""
        if not piece.start < subscription.end <= piece.end:
            return "wrong-range"
        if subscription.end < piece.end:
            rest = Piece(subscription.end, piece.end, piece.position, piece.advanced_s)
            piece.end = subscription.end
            self._insert(self.pieces.index(piece) + 1, rest)
        number = piece.subscription = next(self._connection.numbers)
        piece.region = subscription.region
        piece.store = self._connection.name_at(subscription.store)
        start, end = self._record.text(piece.start), self._record.text(piece.end)
        self._record.add(Opened(number, start, end, piece.position, piece.region, piece.store, self._is_late))
        try:
            reason = await self._record_messages(piece, subscription, silence_s)
        except TimeoutError:
            reason = SILENT
        except StoreError as error:
            reason = error.word
        except asyncio.CancelledError as cancelled:
            self._record.add(Closed(number, str(cancelled) or "ended"))
            raise
        self._record.add(Closed(number, reason))
        return reason

    async def _record_messages(self, piece: Piece, subscription: Subscription, silence_s: float) -> str:
        """Record messages until one has an error, and return that error. Raises StoreError and TimeoutError."""
        numbers = itertools.count()
        while True:
            for message in await _next_messages(subscription, SILENCE_S if piece.has_resolved else silence_s):
                if message.error:
                    return message.error
                initializes = any(row.kind == "initialized" for row in message.rows)
                if initializes:
                    await self._connection.note_safe_point()
                rows = [self._recorded(row) for row in message.rows if self._is_ours(row)]
                self._record.add(Received(piece.subscription, next(numbers), rows, message.resolved_ts))
                if piece.is_live and message.resolved_ts:
                    _advance(piece, message.resolved_ts)
                piece.is_live |= initializes

    def _is_ours(self, row: FeedRow) -> bool:
        """Return False for the data of others, which a store may send because it shares our region."""
        return row.kind == "initialized" or row.key.startswith(self._record.prefix)

    def _recorded(self, row: FeedRow) -> Row:
        key = self._record.text(row.key)
        return Row(row.kind, key, row.start_ts, row.commit_ts, row.is_delete, brief(row.value), brief(row.old_value))


async def _next_messages(subscription: Subscription, silence_s: float) -> Sequence[FeedMessage]:
    async with asyncio.timeout(silence_s):
        while True:
            if messages := await subscription.receive():
                return messages


def _advance(piece: Piece, resolved_ts: int) -> None:
    piece.has_resolved = True
    if resolved_ts > piece.position:
        piece.position = resolved_ts
        piece.advanced_s = now_s()
        piece.locks = ()
