"""Lets the stores of a kept cluster lead again, if PD still takes them for slow after an earlier run."""

from __future__ import annotations

from typing import Final

from quorumquake.cluster.api import OnStep
from quorumquake.cluster.api.lookout import SLOW_SCORE, Lookout, SeenStores
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import listed
from quorumquake.harness.system.aio import until

SCORE_FALLS_S: Final = 120.0
_PAUSE_S: Final = 1.0


async def readmit_stores(lookout: Lookout, on_step: OnStep) -> list[str]:
    """Wait until no store has a high slow score, and end all evictions. Return a warning if there were any.

    Raises:
        EnvironmentFailure: PD goes on keeping leaders away from a store.
    """
    seen = await lookout.stores()
    if slow := _slow(seen):
        on_step(f"waiting until PD no longer takes {listed(slow)} for slow")
        seen = await until(lookout.stores, lambda now: now is not None and not _slow(now), SCORE_FALLS_S, _PAUSE_S)
    evicted = _evicted(seen)
    if evicted and not _slow(seen):
        on_step(f"ending the eviction of {listed(evicted)}")
        await lookout.readmit()
        seen = await lookout.stores()
    if left := _slow(seen) or _evicted(seen):
        raise EnvironmentFailure(
            f"PD takes {listed(left)} for slow and gives it no leaders, so faults there would test little: "
            "try again in some minutes, or start a new cluster"
        )
    return [f"PD had evicted {listed(evicted)} as slow before this run, which ended that eviction"] if evicted else []


def _slow(seen: SeenStores | None) -> list[str]:
    scores = seen.slow_scores if seen else {}
    return [store for store, score in scores.items() if score >= SLOW_SCORE and seen and seen.states[store] == "Up"]


def _evicted(seen: SeenStores | None) -> list[str]:
    return list(seen.evicted or ()) if seen else []
