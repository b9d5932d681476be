"""The steps of the operation ``settle``.

Clients need only a majority of each region, and only the regions of their keys. So they notice neither a replica that
is stuck or wrong, nor a merge or a lock that blocks other keys.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from quorumquake.checkers.stalls.checker import comparable
from quorumquake.cluster.api.replicas import scan_replicas
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.probes import WITHOUT_WRITE
from quorumquake.harness.records.stalls.settling import SettleResult
from quorumquake.harness.stalls.first_look import WaitNotice
from quorumquake.harness.stalls.locks import LockProbe
from quorumquake.harness.stalls.prober import Prober
from quorumquake.harness.stalls.regions import RegionProbe

PATIENCE: Final = 2  # times the bound, so that a machine that is slow at times can still prove a stall
_LAST_TRIES_NS: Final = 10 * SECOND  # after the bound, in which a request to another replica may cure a stall
_COMPARISON_S: Final = 15  # for all regions
_COMPARISON_TRIES: Final = 3  # a follower learns of the last commit with the next heartbeat
_COMPARISON_PAUSE_S: Final = 1.0


async def wait_until_settled(
    find_obstacles: Callable[[], Awaitable[list[str]]],
    patience_s: float,
    is_hopeless: Callable[[], bool] = bool,
    notice: WaitNotice | None = None,
) -> list[str]:
    """Call ``find_obstacles`` until it finds none, or their number has not fallen for ``patience_s``.

    Return the obstacles that are left.
    """
    clock = asyncio.get_running_loop()
    fewest = math.inf
    deadline = math.inf
    while (obstacles := await find_obstacles()) and not is_hopeless():
        if len(obstacles) < fewest:
            fewest = len(obstacles)
            deadline = clock.time() + patience_s
        elif clock.time() >= deadline:
            break
        elif notice:
            left_s = deadline - clock.time()
            notice.waits(obstacles[0], round((patience_s - left_s) * SECOND), round(left_s * SECOND))
    return obstacles


async def settle(
    prober: Prober, notice: WaitNotice, locks: LockProbe, keys: Sequence[bytes], safe_point: int, *, end_key: bytes
) -> SettleResult:
    """Probe the cluster as the faults left it, then under each other leader, and then compare the replicas."""
    regions = RegionProbe(prober, keys, end_key)
    patience_s = PATIENCE * prober.bound_ns / SECOND

    async def find_all_obstacles() -> list[str]:
        obstacles = await regions.look()
        # client-go's scan of the locks would wake the followers of a region that does not serve.
        return obstacles + await locks.look() if regions.waits_only_for_locks else obstacles

    def has_stalled() -> bool:
        stalls = [stall for stall in prober.stalls.current.values() if stall.last.kind not in WITHOUT_WRITE]
        return any(stall.proof and stall.counted >= prober.bound_ns + _LAST_TRIES_NS for stall in stalls)

    await prober.probes.cancel_orders()  # PD would go on with the orders of the last faults
    unsettled = await wait_until_settled(find_all_obstacles, patience_s, has_stalled, notice)
    for _ in range(max((len(route.voters[0]) for route in prober.routes), default=0) - 1):
        if unsettled or not await regions.move_leaders():
            break
        unsettled = await wait_until_settled(regions.look, patience_s, has_stalled, notice)
    settled = regions.settled()
    return SettleResult(
        regions=len(settled),
        replicas=sum(settled),
        resolved=len(locks.resolved),
        alive=locks.alive,
        survivors=locks.survivors(),
        unsettled=unsettled,
        led=len(regions.led),
        compared=await compare_replicas(prober, safe_point),
    )


async def compare_replicas(prober: Prober, published_ts: int) -> int:
    """Scan all replicas above PD's safe point and ours. Return how many regions could be compared in full.

    Below the safe point, each replica collects garbage by itself.
    """
    of_pd = await prober.probes.safe_point()
    if of_pd is None:
        return 0
    deadline = prober.clock.now() + _COMPARISON_S * SECOND
    finished: set[int] = set()
    compared = 0
    for attempt in range(_COMPARISON_TRIES):
        if all(route.id in finished for route in prober.routes):
            break
        await asyncio.sleep(_COMPARISON_PAUSE_S if attempt else 0)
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
