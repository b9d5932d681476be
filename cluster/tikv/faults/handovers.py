"""Reports which stores have replicas of a region, and transfers its leadership to a chosen store."""

from collections.abc import Callable
from typing import Final

from quorumquake.cluster.api import AIM_AT_CHANGES, Capability, Evidence
from quorumquake.cluster.api.faults import Place
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, until_pd

HAND_OVER_S: Final = 10.0


class Handovers:
    """Implements ``place_of`` and ``hand_over`` of ``cluster.api.faults.Aims``. Both raise PdError."""

    def __init__(self, api: PdApi, name_at: Callable[[str], str]) -> None:
        self._api = api
        self._name_at = name_at

    def offered(self) -> dict[str, Capability]:
        """Return the capability for faults that aim at changes of regions."""
        return {AIM_AT_CHANGES: Capability(available=True)}

    async def place_of(self, key: bytes) -> Place | None:
        """Return the leader, followers and possible new stores of a key's region; None if it has no leader."""
        stores = {info.id: info for info in await self._api.stores() if info.state == "Up"}
        moving = await self._api.moving_regions()
        regions = await self._api.regions()
        at = next((i for i, other in enumerate(regions) if other.contains(self._api.encode(key))), None)
        if at is None or regions[at].leader not in stores:
            return None
        region = regions[at]
        names = {number: self._name_at(info.address) for number, info in stores.items()}
        ready = {number: info for number, info in stores.items() if not info.is_busy}
        followers = [store_id for store_id in region.leader_candidates if store_id in ready]
        replicas = region.on(stores.values())
        takers = [info for info in ready.values() if any(info.can_take(stores[peer], replicas) for peer in followers)]
        neighbour = regions[at - 1 if at else min(1, len(regions) - 1)]
        is_beside = neighbour is not region and set(neighbour.stores) == set(region.stores)
        # PD refuses to merge regions that are unhealthy or moving.
        merges_at_once = is_beside and region.healthy and neighbour.healthy and neighbour.id not in moving
        return Place(
            region.id,
            names[region.leader],
            [names[store_id] for store_id in followers],
            [names[info.id] for info in takers if info.id not in region.stores],
            names.get(neighbour.leader, "") if merges_at_once else "",
            {names[info.id]: info.address for info in stores.values()},
            {name: [other.id for other in regions if other.leader == number] for number, name in names.items()},
            is_moving=region.id in moving or len(region.voters) < len(region.stores),
        )

    async def hand_over(self, key: bytes, store: str) -> Evidence:
        """Make ``store`` the leader of a key's region; return whether PD confirms that, with details.

        If the store has no replica, it first replaces one, preferably a follower whose place it can take. PD takes only
        one order for a region, so this cancels any other: a hand-over has only a moment, and ``churn`` orders again
        soon.
        """
        stores = {info.id: info for info in await self._api.stores()}
        region = await self._api.region_of(key)
        next_leader = next((info for info in stores.values() if self._name_at(info.address) == store), None)
        if region is None or next_leader is None:
            raise PdError(f"PD does not know the region, or {store}")
        if region.id in await self._api.moving_regions():
            await self._api.withdraw(region.id)
        if is_new := next_leader.id not in region.stores:
            replicas = region.on(stores.values())
            leaving = next((replica for replica in replicas if next_leader.can_take(replica, replicas)), replicas[0]).id
            followers = {store_id: "follower" for store_id in region.stores if store_id != leaving}
            await self._api.place_region(region.id, {next_leader.id: "leader", **followers})
        else:
            await self._api.transfer_leader(region.id, next_leader.id)

        async def has_moved() -> bool:
            found = await self._api.region_of(key)
            return found is not None and found.leader == next_leader.id

        if not (moved := bool(await until_pd(has_moved, bool, HAND_OVER_S))):
            await self._api.withdraw(region.id)
        return Evidence(moved, {"region": region.id, "new_leader": store, "new_replica": is_new})
