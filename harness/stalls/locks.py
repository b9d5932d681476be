"""Resolves the expired locks that a run has left, and follows the locks that survive that."""

import asyncio
from collections.abc import Awaitable, Callable

from quorumquake.cluster.api.errors import StoreError
from quorumquake.harness.records.stalls.settling import LockId, SurvivingLock, SweptLock


class LockProbe:
    """Counts the outcomes of repeated calls of ``sweep``, which tries once to resolve each expired lock.

    It waits for no lock to expire: after a clock fault, PD's time can stand still for minutes.

    Attributes:
        resolved: the locks that were removed.
        alive: how many locks had not expired at the last sweep.
    """

    def __init__(self, sweep: Callable[[], Awaitable[list[SweptLock]]]) -> None:
        self._sweep = sweep
        self._survived_at: dict[LockId, list[float]] = {}  # the times of the sweeps in a row that each lock survived
        self.resolved: set[LockId] = set()
        self.alive = 0

    def survivors(self) -> list[SurvivingLock]:
        """Return the locks that have survived the last acknowledged resolve."""
        return [SurvivingLock(lock, len(at), round((at[-1] - at[0]) * 1000)) for lock, at in self._survived_at.items()]

    async def look(self) -> list[str]:
        """Resolve once, and return a phrase for each expired lock that is neither gone nor certainly stuck."""
        try:
            swept = await self._sweep()
        except StoreError as error:
            return [f"the locks cannot be scanned ({error})"]
        now = asyncio.get_running_loop().time()
        self.resolved.update(result.lock for result in swept if result.outcome == "gone")
        self.alive = sum(result.outcome == "alive" for result in swept)
        self._survived_at = {
            result.lock: [*self._survived_at.get(result.lock, ()), now]
            for result in swept
            if result.outcome == "survived"
        }
        failed = [
            f"{result.lock} cannot be resolved ({result.error})" for result in swept if result.outcome == "failed"
        ]
        return failed + [
            f"{survivor.lock} is there after a resolve" for survivor in self.survivors() if not survivor.is_stuck
        ]
