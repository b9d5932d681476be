"""The steps of the operation ``settle``.

Clients need only a majority of each region, and only the regions of their keys. So they notice neither a replica that
is stuck or wrong, nor a merge or a lock that blocks other keys.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.probes import WITHOUT_WRITE
from quorumquake.harness.records.stalls.settling import SettleResult
from quorumquake.harness.stalls.comparison import compare_replicas
from quorumquake.harness.stalls.locks import LockProbe
from quorumquake.harness.stalls.notice import WaitNotice
from quorumquake.harness.stalls.prober import Prober
from quorumquake.harness.stalls.regions import RegionProbe

PATIENCE: Final = 2  # times the bound, so that a machine that is slow at times can still prove a stall
_LAST_TRIES_NS: Final = 10 * SECOND  # after the bound, in which a request to another replica may cure a stall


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
