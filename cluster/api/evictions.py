"""Ends or reports the evictions of slow stores, on a cluster that outlives the command.

A fault can make PD evict a store, which then leads no region for half an hour after the fault has ended.
"""

import asyncio
from collections.abc import Callable, Collection
from dataclasses import KW_ONLY, dataclass
from typing import Final

from quorumquake.cluster.api.drill import EVICTING_SCORE, SLOW_SCORE, Lookout, SeenStores
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import listed
from quorumquake.harness.system.aio import until

_LOOK_S: Final = 1.0
_LOOKS: Final = 300  # a slow score falls from 100 to 1 within five minutes
_ANSWER_S: Final = 5.0
_SCHEDULER: Final = "evict-slow-store-scheduler"


@dataclass(eq=False)
class Evictions:
    """The evictions that begin between ``begin`` and ``end``.

    Args:
        lookout: that of the cluster.
        is_ours: whether the harness has created the cluster. Only then does it change PD, and end earlier evictions.
        say: prints progress.
        must_stop: whether the user waits for the command to end.
    """

    lookout: Lookout
    _: KW_ONLY
    is_ours: bool
    say: Callable[[str], None]
    must_stop: Callable[[], bool] = lambda: False

    def __post_init__(self) -> None:
        self._earlier: Collection[str] = ()
        self._readmitted: list[str] = []

    async def clear(self) -> list[str]:
        """Let every store of our own cluster lead again, after an earlier run. Return a warning if one was evicted.

        Raises:
            EnvironmentFailure: PD goes on keeping leaders away from a store.
        """
        if left := self._awaited(await self._await_readmission(SLOW_SCORE), SLOW_SCORE):
            raise EnvironmentFailure(
                f"PD takes {listed(left)} for slow and gives it no leaders, so faults there would test little: "
                "try again in some minutes, or start a new cluster"
            )
        if not self._readmitted:
            return []
        return [f"PD had evicted {listed(self._readmitted)} as slow before this run, which ended that eviction"]

    async def begin(self) -> None:
        """Call this before the first fault. A store that stays evicted on the user's cluster is no error later."""
        evicted = (await self._await_readmission()).evicted or ()
        self._earlier = () if self.is_ours else evicted

    async def end(self) -> str:
        """Call this after the faults were undone. Return an error if a store stays evicted; otherwise nothing."""
        stores = await self._await_readmission()
        evicted = [store for store in stores.evicted or () if store not in self._earlier]
        if not evicted:
            return ""
        return (
            f"PD has evicted {listed(evicted)} as slow, and gives it no leaders until its recovery-duration has passed;"
            f" to end that sooner, run `pd-ctl scheduler remove {_SCHEDULER}` and `pd-ctl scheduler add {_SCHEDULER}`"
        )

    async def _await_readmission(self, slow_from: int = EVICTING_SCORE) -> SeenStores:
        """Readmit what may be readmitted, and wait while a store has such a score. Return what PD said last."""
        stores = SeenStores({}, {}, None)
        has_said = False
        for _ in range(_LOOKS):
            seen = await until(self.lookout.stores, lambda found: found is not None, _ANSWER_S, _LOOK_S)
            if seen is None or seen.evicted is None:
                break
            stores, evicted = seen, seen.evicted
            if not (awaited := self._awaited(stores, slow_from)):
                break
            if self.is_ours and evicted and all(stores.slow_scores.get(store, 0) < SLOW_SCORE for store in evicted):
                await self.lookout.readmit()
                self._readmitted = list(evicted)
            elif not has_said:
                has_said = True
                self.say(f"waiting up to {_LOOKS * _LOOK_S:g} s until {listed(awaited)} is no longer slow")
            if self.must_stop():
                break
            await asyncio.sleep(_LOOK_S)
        return stores

    def _awaited(self, stores: SeenStores, slow_from: int) -> list[str]:
        """Return the stores for which a wait can change the outcome. A store that is down keeps its last score."""
        if stores.evicted:
            return list(stores.evicted) if self.is_ours else []
        scores = stores.slow_scores
        return [store for store in scores if scores[store] >= slow_from and stores.states.get(store) == "Up"]
