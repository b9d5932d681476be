"""The effects on a node's clocks. On real servers a restart resets the clocks; ``ActiveFaults`` sets them again."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.effects.base import Effect, NodeEffect, Stage


class Skewed(NodeEffect, frozen=True):
    """The node's wall clock is wrong. With a period it alternates between the wrong and the true time (a strobe)."""

    acts_on = "wall"
    stage = Stage.CLOCKS
    offset_ns: int
    period_ns: int = 0

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Set the wrong time, or the true one."""
        return await faults.skew(self.node, self.offset_ns if on else 0)


class Drifting(NodeEffect, frozen=True):
    """All clocks of the node run fast, or slow if ``ppm`` is negative."""

    acts_on = "rate"
    stage = Stage.CLOCKS
    ppm: int

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Set the wrong rate, or the true one."""
        return await faults.drift(self.node, self.ppm if on else 0)


class Stepped(NodeEffect, frozen=True):
    """The node's monotonic clock was stepped. Steps add up, so repeating a change is not harmless."""

    acts_on = "monotonic"
    stage = Stage.CLOCKS
    offset_ns: int

    async def change(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Step the clock by the difference."""
        return await faults.step_monotonic(self.node, _total_step_ns(after) - _total_step_ns(before))

    async def reset(self, faults: Faults, effects: Sequence[Effect]) -> Evidence:
        """Restore the clock after a crash of the harness: by a restart if that resets it, or else by a step back.

        A restart is safer, because the journal may have a step that was never made.
        """
        if not faults.restart_resets_clocks:
            return await self.change(faults, effects, [])
        await faults.kill(self.node)
        return await faults.start(self.node)


CLOCKS: Final = (Skewed.acts_on, Drifting.acts_on, Stepped.acts_on)


def _total_step_ns(effects: Sequence[Effect]) -> int:
    return sum(effect.offset_ns for effect in effects if isinstance(effect, Stepped))


class Strobe:
    """Switches a node's wall clock between true and wrong time until it is stopped.

    ``flips`` counts the switches, and ``error`` has the first error that prevented a switch.
    """

    def __init__(self, faults: Faults, effect: Skewed, must_rest: Callable[[], bool]) -> None:
        self.effect = effect
        self.flips = 0
        self.error = ""
        self._faults = faults
        self._must_rest = must_rest
        self._stopped = asyncio.Event()
        self._task = asyncio.get_running_loop().create_task(self._run())

    async def _run(self) -> None:
        effect = self.effect
        while not await self._stopped_within(effect.period_ns):
            if self._must_rest():
                continue
            try:
                await self._faults.skew(effect.node, effect.offset_ns if self.flips % 2 else 0)
            except Exception as error:  # noqa: BLE001 (the next flip may succeed)
                if self._stopped.is_set() or not self._must_rest():  # else another fault holds it
                    self.error = self.error or f"{type(error).__name__}: {error}"
            else:
                self.flips += 1

    async def _stopped_within(self, period_ns: int) -> bool:
        try:
            async with asyncio.timeout(period_ns / SECOND):
                return await self._stopped.wait()
        except TimeoutError:
            return False

    async def stop(self) -> None:
        """Stop switching the clock, and wait for a switch that is under way."""
        self._stopped.set()
        await self._task
