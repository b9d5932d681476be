"""Records how the replicas of each region differ above the safe point. Below it, each collects garbage by itself."""

import asyncio
import math
from typing import Final

from quorumquake.checkers.stalls.checker import comparable
from quorumquake.cluster.api.replicas import scan_replicas
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.stalls.prober import Prober

LIMIT_S: Final = 15  # for all regions
_TRIES: Final = 3  # a follower learns of the last commit with the next heartbeat
_PAUSE_S: Final = 1.0


async def compare_replicas(prober: Prober, published_ts: int) -> int:
    """Scan all replicas above PD's safe point and ours. Return how many regions could be compared in full."""
    of_pd = await prober.probes.safe_point()
    if of_pd is None:
        return 0
    deadline = prober.clock.now() + LIMIT_S * SECOND
    finished: set[int] = set()
    compared = 0
    for attempt in range(_TRIES):
        if all(route.id in finished for route in prober.routes):
            break
        await asyncio.sleep(_PAUSE_S if attempt else 0)
        await prober.load_routes()
        for route in prober.routes:
            left_s = (deadline - prober.clock.now()) / SECOND
            if route.id in finished or left_s <= 0:
                continue
            comparison = await scan_replicas(prober.probes, prober.clock, route, max(of_pd, published_ts), left_s)
            prober.record.add(comparison)
            pairs = len(list(comparable(comparison)))
            if pairs == math.comb(len(route.peers), 2):
                finished.add(route.id)
                compared += bool(pairs)
    return compared
