"""Drives the task of the log backup, as TiDB does, and replaces it, as an operator does."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, NoReturn

from quorumquake.harness.backups.connection import CALL_S, CallFailed, Connection
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.records.backups import (
    POLL_MS,
    Announced,
    Flushed,
    Paused,
    Removed,
    Span,
    StoredRow,
    Waited,
    value_text,
)

_POLL_FILES_S: Final = 0.5  # a wrong checkpoint shows only until the next flush
_ANNOUNCE_S: Final = 1.0
_RESOLVE_S: Final = 3.0
_MOST_BOUNDS: Final = 3  # the longest wait, in bounds, if obstacles keep restarting the bound
_LIFETIME_S: Final = (20, 50)  # of a task that is replaced; a store first flushes it after 8 to 13 s
_GAPS_S: Final = (0.0, 0.1, 2.0)  # between two tasks


class LogTask:
    """A task that has started at ``began_ts``.

    Attributes:
        checkpoint: the lowest checkpoint of all ranges.
        published: the checkpoint that the stores can see in PD.
    """

    def __init__(self, connection: Connection, began_ts: int, draw: Stream) -> None:
        self._connection = connection
        self._record = connection.record
        self._draw = draw
        self._must_remove = self._must_start = False
        self._spans: list[Span] = []
        self._obstacles: dict[str, str] = {}  # by duty, what has hindered it since the last entry ``Waited``
        self._last: dict[str, str] = {}  # by duty, what hindered its last iteration
        self.checkpoint = self.published = began_ts

    def duties(self) -> list[Coroutine[Any, Any, NoReturn]]:
        """Return the loops that keep the task going. Each needs its own task, because any call may wait for long."""
        duties = ((self._poll_files, _POLL_FILES_S), (self._announce, _ANNOUNCE_S), (self._resolve_locks, _RESOLVE_S))
        return [self._repeat(duty, pause_s) for duty, pause_s in duties]

    async def _repeat(self, duty: Callable[[], Awaitable[str]], pause_s: float) -> NoReturn:
        while True:
            try:
                obstacle = await duty()
            except CallFailed as error:
                obstacle = str(error)
            self._last[duty.__name__] = obstacle
            if obstacle:
                self._obstacles[duty.__name__] = obstacle
            await asyncio.sleep(pause_s)

    async def _poll_files(self) -> str:
        connection = self._connection
        reply = await connection.ask("advance", CALL_S)
        for file in reply.files:
            rows = [
                StoredRow(r.kind, self._record.text(r.key), r.start_ts, r.commit_ts, value_text(r.head, r.crc, r.size))
                for r in file.rows
            ]
            self._record.add(Flushed(connection.now(), file.name, rows, file.damage))
        places = [(connection.place(span), span.ts) for span in reply.spans]
        spans = [Span(start, end, ts, store) for (start, end, store), ts in places]
        if spans and spans != self._spans:
            self._record.add(Announced(connection.now(), spans))
            self._spans = spans
            self.checkpoint = min(span.ts for span in spans)
        return reply.error

    async def replace_now_and_then(self) -> None:
        """Let a new task replace the old one from time to time, until the main phase is over."""
        while await self._connection.goes_on(self._draw.between(*_LIFETIME_S)):
            self._must_remove = not self._must_start

    async def _replace(self) -> None:
        """Remove and start the task, if that is due. Both calls can be repeated after CallFailed."""
        connection = self._connection
        if self._must_remove:
            await connection.call("remove")
            self._must_remove, self._must_start = False, True
            self._record.add(Removed(connection.now()))
            await asyncio.sleep(self._draw.choice(_GAPS_S))
        if self._must_start:
            await connection.call("start", ts=self.published)
            self._must_start = False

    async def _announce(self) -> str:
        await self._replace()  # in this duty, so that no announcement leaves a key of a removed task
        ts = self.checkpoint
        pause = (await self._connection.call("announce", ts=ts)).pause
        self.published = ts
        if pause:
            await self._connection.call("resume")
            self._record.add(Paused(self._connection.now(), pause))
        return pause and f"the task has paused: {pause}"

    async def _resolve_locks(self) -> str:
        return "a lock is left" if (await self._connection.call("resolve")).count else ""

    async def wait_for(self, ts: int, bound_ms: int) -> None:
        """Wait after the faults until the checkpoint has reached ``ts``. Raises CallFailed."""
        calm_ms = 0
        for _ in range(_MOST_BOUNDS * bound_ms // POLL_MS):
            before = self.checkpoint
            if before >= ts:
                return
            await asyncio.sleep(POLL_MS / 1000)
            obstacle = next(filter(None, (*self._obstacles.values(), *self._last.values())), "")
            self._obstacles.clear()
            self._record.add(Waited(self._connection.now(), bound_ms, obstacle))
            calm_ms = 0 if obstacle or self.checkpoint > before else calm_ms + POLL_MS
            if calm_ms > bound_ms:
                break
        why = next(filter(None, self._last.values()), "")
        raise CallFailed(f"the checkpoint stands at {self.checkpoint}" + (why and f" ({why})"))
