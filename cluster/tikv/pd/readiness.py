"""Waits until a new cluster serves, and distributes its regions."""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final

from quorumquake.cluster.connections.tunnels import knock
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, PdRegion, until_pd
from quorumquake.harness.core.errors import EnvironmentFailure, RegionsNotReady
from quorumquake.harness.system.aio import until

READY_S: Final = 120.0
SPLIT_S: Final = 60.0
SPREAD_S: Final = 30.0
STABLE_S: Final = 1.0  # without a change of the regions: a new cluster first splits off PD's own ranges
STUCK_S: Final = 15.0  # without a change of the regions, before the disks are suspected; stores report every 10 s
_KNOCK_S: Final = 3.0
_PAUSE_S: Final = 0.1


async def wait_for_leader(api: PdApi, addresses: Sequence[str], check_alive: Callable[[], Awaitable[None]]) -> None:
    """Wait until PD, whose members are at these addresses, has a leader that serves.

    Raises:
        EnvironmentFailure: there is none in time, or ``check_alive`` raises it.
    """

    async def has_leader() -> bool:
        if await api.leader() is not None:
            return True
        await check_alive()
        return False

    if await until(has_leader, bool, READY_S, _PAUSE_S):
        return
    if any(await asyncio.gather(*map(_accepts, addresses))):
        raise EnvironmentFailure(f"PD elected no leader within {READY_S:g} s")
    raise EnvironmentFailure(
        f"PD runs, but this machine could not connect to {', '.join(addresses)} within {READY_S:g} s: "
        "check that no firewall or VPN blocks these addresses, or choose others with --subnet"
    )


async def _accepts(address: str) -> bool:
    host, _, port = address.rpartition(":")
    with contextlib.suppress(TimeoutError):
        return await asyncio.wait_for(knock(host, int(port)), _KNOCK_S)
    return False


async def wait_until_ready(
    api: PdApi, stores: int, check_alive: Callable[[], Awaitable[None]], *, is_new: bool = False
) -> None:
    """Wait for a PD leader, ``stores`` stores, and regions that have all replicas and do not change any more.

    PD splits its own ranges off before it adds a replica. So if the cluster ``is_new`` and has several replicas, the
    wait ends as soon as they are complete.

    Raises:
        EnvironmentFailure: the cluster is not ready in time, or ``check_alive`` raises it.
    """
    now = asyncio.get_running_loop().time
    deadline = now() + READY_S
    before: list[PdRegion] = []
    stable_since = now()
    while True:
        await check_alive()
        missing, regions = await _find_missing(api, stores)
        if regions != before:
            before = regions
            stable_since = now()
        is_replicated = is_new and all(len(region.voters) == len(region.stores) > 1 for region in regions)
        if not missing and (is_replicated or now() - stable_since >= STABLE_S):
            return
        if missing and now() - stable_since >= STUCK_S:
            with contextlib.suppress(PdError):
                await _require_space(api, stores, regions)
        if now() > deadline:
            reason = missing or "its regions keep changing"
            raise await _failure(api, f"the cluster was not ready within {READY_S:g} s: {reason}")
        await asyncio.sleep(_PAUSE_S)


async def _failure(api: PdApi, text: str) -> EnvironmentFailure:
    """Return ``RegionsNotReady`` if each replica's store and its leader's store are both up to date in some region.

    Otherwise a firewall, a setting or a full disk could explain why a replica does not catch up.
    """
    with contextlib.suppress(PdError):
        regions = await api.regions()
        working = [set(region.voters) - set(region.lagging) for region in regions if region.leader]
        pairs = {(region.leader or store, store) for region in regions for store in region.stores}
        if pairs and all(any(group.issuperset(pair) for group in working) for pair in pairs):
            return EnvironmentFailure(text) if await api.full_disks() else RegionsNotReady(text)
    return EnvironmentFailure(text)


async def _require_space(api: PdApi, stores: int, regions: Sequence[PdRegion]) -> None:
    """Raise an EnvironmentFailure if a region needs another replica, and too few stores have the space for one."""
    wanted = min(await api.replicas(), stores)
    full = await api.full_disks()
    if stores - len(full) < wanted and any(len(region.stores) < wanted for region in regions):
        free, size = min(full)
        raise EnvironmentFailure(
            f"PD adds no replicas, because the disk of the stores is nearly full ({free / 1e9:.1f} of {size / 1e9:.1f} "
            "GB free): free some space on Docker's disk, or raise schedule.low-space-ratio in --pd-config"
        )


async def _find_missing(api: PdApi, stores: int) -> tuple[str, list[PdRegion]]:
    """Return why the cluster is not ready, or an empty text, and its regions."""
    try:
        if await api.leader() is None:
            return "PD has no leader", []
        up = sum(store.state == "Up" for store in await api.stores())
        if up < stores:
            return f"{up} of {stores} stores are up", []
        replicas = await api.replicas()
        regions = await api.regions()
    except PdError as error:
        return f"PD does not answer ({error})", []
    if not regions:
        return "there is no region yet", []
    lacking = sum(not region.healthy or len(region.stores) < min(replicas, stores) for region in regions)
    return (f"{lacking} of {len(regions)} regions lack replicas" if lacking else ""), regions


async def wait_for_votes(api: PdApi, no_vote_s: float) -> None:
    """Wait until all stores vote, which they do only ``no_vote_s`` after their start (tikv#15035).

    A region that splits earlier loses its first election, and has no leader for up to twice that time.
    """
    with contextlib.suppress(PdError):
        if await api.replicas() > 1:
            left_s = await api.last_store_start() + 1 + no_vote_s - time.time()
            await asyncio.sleep(min(max(left_s, 0), no_vote_s))  # the clock of a remote engine may differ


async def split_at(api: PdApi, keys: Sequence[bytes]) -> None:
    """Split regions at these keys, and wait until PD reports all of the new regions.

    Raises:
        EnvironmentFailure: PD does not split them in time.
    """

    async def split_missing() -> int:
        starts = {region.start for region in await api.regions_and_neighbours() if region.leader}
        missing = [key for key in keys if api.encode(key) not in starts]
        if missing:
            await api.split(missing)
        return len(missing)

    missing = await until_pd(split_missing, lambda count: not count, SPLIT_S)
    if missing != 0:
        where = "PD does not answer" if missing is None else f"{missing} keys are left"
        raise await _failure(api, f"the cluster's regions could not be split within {SPLIT_S:g} s: {where}")


async def spread_leaders(api: PdApi, keys: Sequence[bytes], among: Collection[int] = ()) -> set[int]:
    """Spread the leaders of the regions of these keys over all stores, or ``among`` some, as far as PD can in time.

    Return the ids of the stores that should lead one of these regions, and lead none.
    """
    refusing: set[int] = set()

    async def move_leaders() -> int:
        regions = await api.regions()
        ours = [region for region in regions if any(region.contains(api.encode(key)) for key in keys)]
        moves = 0
        refusing.clear()
        for number, region in enumerate(ours):
            stores = [store for store in sorted(region.voters) if store in among] or region.stores
            target = stores[number % len(stores)]
            if region.leader != target:
                moves += 1
                refusing.update({target} - {other.leader for other in ours})
                await api.transfer_leader(region.id, target)
        return moves

    await until_pd(move_leaders, lambda moves: not moves, SPREAD_S)  # PD refuses while a region is moving
    return refusing
