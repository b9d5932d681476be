"""Clocks: the time of a run in nanoseconds since its start, virtual or real."""

import time
from collections.abc import Iterable
from typing import Protocol
lazy import asyncio

SECOND = 1_000_000_000
MILLISECOND = 1_000_000
MICROSECOND = 1_000
LOGICAL_BITS = 18  # of a timestamp of PD, for its counter; the others are milliseconds


def merge_spans(spans: Iterable[tuple[int, int]], gap: int = 0) -> list[tuple[int, int]]:
    """Return spans of time in order. Those that overlap or are at most ``gap`` apart become one."""
    merged: list[tuple[int, int]] = []
    for begin, end in sorted(spans):
        if merged and begin - merged[-1][1] <= gap:
            merged[-1] = merged[-1][0], max(merged[-1][1], end)
        else:
            merged.append((begin, end))
    return merged


class Clock(Protocol):
    """The time of a run."""

    def now(self) -> int:
        """Return the nanoseconds since the start of the run. They never decrease."""
        ...

    async def sleep_until(self, when: int) -> None:
        """Sleep until ``when``, in nanoseconds since the start of the run."""
        ...


class RealClock:
    """The monotonic clock of the machine. It starts at 0 when this object is created."""

    def __init__(self) -> None:
        self._origin = time.monotonic_ns()

    def now(self) -> int:
        """Return the nanoseconds since this clock was created."""
        return time.monotonic_ns() - self._origin

    def of_monotonic(self, reading: int) -> int:
        """Convert a reading of CLOCK_MONOTONIC, from any process of this machine, to nanoseconds on this clock."""
        return reading - self._origin

    async def sleep_until(self, when: int) -> None:
        """Sleep until ``when``, in nanoseconds since this clock was created."""
        left = when - self.now()
        if left > 0:
            await asyncio.sleep(left / SECOND)


class Since:
    """A clock that starts at 0 now: a history counts from the first operation, not from the start of the cluster."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._origin = clock.now()

    def now(self) -> int:
        """Nanoseconds since this clock was made."""
        return self._clock.now() - self._origin

    async def sleep_until(self, when: int) -> None:
        """Sleep until ``when``, in nanoseconds since this clock was made."""
        await self._clock.sleep_until(when + self._origin)
