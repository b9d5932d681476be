"""Faults that PD carries out, and stores that join or leave. Each is verified by what PD reports afterwards."""

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from quorumquake.cluster.api import BEGINS_THERE, Evidence
from quorumquake.cluster.api.raft import RegionMembers
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, PdRegion, StoreInfo, until_pd
from quorumquake.cluster.tikv.pd.readiness import spread_leaders
from quorumquake.harness.system.shared_question import SharedQuestion

OPERATION_S: Final = 10.0  # the longest that PD may take for one operation
TAKE_OVER_S: Final = 2.0  # for a store to take the leadership of a region over; then another one is asked
LEAD_S: Final = 30.0  # to move the leaders of all regions
REGIONS_GAP_S: Final = 0.3  # between two queries for the regions, which all orders to PD share
BORDERS_S: Final = 10.0  # between two checks for borders that PD has removed

SCHEDULERS: Final[Mapping[str, str]] = frozendict({
    "leader": "shuffle-leader-scheduler",
    "region": "shuffle-region-scheduler",
    "hot-region": "shuffle-hot-region-scheduler",
})

JOIN_S: Final = 40.0
DRAIN_S: Final = 50.0


class PdFaults:
    """The faults of ``cluster.api.Faults`` that PD carries out, and its knowledge of the leaders.

    Args:
        api: PD.
        name_at: returns the name of the node at ``HOST:PORT``.
    """

    def __init__(self, api: PdApi, name_at: Callable[[str], str]) -> None:
        self._api = api
        self._name_at = name_at
        self._next_regions = SharedQuestion(api.regions, REGIONS_GAP_S).answer
        self._pd_leader: str | None = None
        self._regions: list[PdRegion] = []
        self._stores: dict[int, str] = {}  # the names of the stores by id
        self._borders: list[bytes] = []  # the keys at which regions must begin
        self._keeper: asyncio.Task[None] | None = None
        self._may_spread = True
        self._turns = itertools.count()  # chooses among the stores that could lead a region

    def keep_borders(self, keys: Sequence[bytes]) -> None:
        """Until ``close``, split again at each of these keys if PD, and not ``merge_region``, has merged there.

        PD merges small regions an hour after their split, and a long run would go on in a single one.
        """
        self._borders = list(dict.fromkeys([*self._borders, *keys]))
        if keys and self._keeper is None:
            self._keeper = asyncio.create_task(self._keep_borders(), name="border watch")

    async def _keep_borders(self) -> None:
        has_split = False
        while True:
            await asyncio.sleep(BORDERS_S)
            with contextlib.suppress(PdError):  # the next check tries again
                # A new leader of PD may list old regions, but without their leaders.
                regions = [region for region in await self._api.regions_and_neighbours() if region.leader]
                borders = ((key, self._api.encode(key)) for key in self._borders)
                if lost := [key for key, at in borders if any(r.start != at and r.contains(at) for r in regions)]:
                    has_split = True
                    await self._api.split(lost)
                elif has_split and self._may_spread:
                    has_split = False
                    await spread_leaders(self._api, self._borders)

    async def close(self) -> None:
        """Stop the background task of ``keep_borders``, and wait for its end."""
        keeper, self._keeper = self._keeper, None
        if keeper is not None:
            keeper.cancel()
            await asyncio.wait([keeper])

    async def look(self) -> None:
        """Ask PD for the leaders. If PD does not answer, it has no known leader, and the regions stay as they were."""
        was_silent = self._pd_leader is None  # a restore makes a new cluster, whose stores have the same ids
        self._pd_leader = await self._api.leader()
        try:
            regions = await self._api.regions()
            if was_silent or any(store not in self._stores for region in regions for store in region.stores):
                self._stores = {store.id: self._name_at(store.address) for store in await self._api.stores()}
            self._regions = regions
        except PdError:
            self._pd_leader = None

    def pd_leader(self) -> str | None:
        """The leader of PD, as of the last ``look``."""
        return self._pd_leader

    def region_leader(self, key: bytes) -> str | None:
        """The store that leads the region of ``key``, as of the last ``look``."""
        members = self.members_of(key)
        return members.leader if members else None

    def members_of(self, key: bytes) -> RegionMembers | None:
        """The leader and the followers of the region of ``key``, as of the last ``look``; None without a leader."""
        region = self._api.region_among(self._regions, key)
        if region is None or region.leader not in self._stores:
            return None
        followers = sorted(self._store_name(store) for store in region.stores if store != region.leader)
        return RegionMembers(region.id, self._stores[region.leader], followers)

    def leaders(self) -> dict[str, str]:
        """Return the leading node by ``pd`` or ``region ID``, as PD reported at the last call of ``look``."""
        found = {} if self._pd_leader is None else {"pd": self._pd_leader}
        for region in sorted(self._regions, key=lambda region: region.id):
            if region.leader in self._stores:
                found[f"region {region.id}"] = self._stores[region.leader]
        return found

    def region_starts(self) -> list[bytes] | None:
        """Return where regions begin. A new leader of PD may list old regions without leaders, which gives None."""
        if self._pd_leader is None or not self._regions or not all(region.leader for region in self._regions):
            return None
        return [self._api.decode(border) for region in self._regions for border in (region.start, region.end)]

    async def transfer_pd_leader(self) -> Evidence:
        """Make PD's leader resign; return whether another member took over, with both names."""
        before = await self._api.leader()
        if before is None:
            return Evidence(verified=False, measured={"before": None})
        await self._api.resign_leader()
        after = await until_pd(self._api.leader, lambda leader: leader != before, OPERATION_S)
        return Evidence(after not in {None, before}, {"before": before, "after": after})

    async def transfer_region_leader(self, key: bytes) -> Evidence:
        """Transfer the leadership of a region to another of its stores; they take turns.

        PD learns late that a store is cut off or down. So if one does not take over soon, the next one gets the order.
        """
        region = await self._region(key)
        if not (candidates := region.leader_candidates):
            return Evidence(verified=False, measured={"region": region.id, "why": "no other replica is up to date"})
        moved = False
        after = region
        for _ in candidates:
            target = candidates[next(self._turns) % len(candidates)]
            await self._api.transfer_leader(region.id, target)
            moved, after = await self._await_order(
                region, key, lambda now, target=target: now.leader == target, TAKE_OVER_S
            )
            if moved:
                break
        leaders = {"before": self._store_name(region.leader), "after": self._store_name(after.leader)}
        return Evidence(moved, {"region": region.id, **leaders})

    async def lead_from(self, replica: int) -> Evidence:
        """Make each region's replica at this index its leader; return whether PD confirms that for all regions."""
        self._may_spread = False

        async def led_by_others() -> int:
            regions = await self._api.regions()
            wanted = {region.id: region.stores[replica % len(region.stores)] for region in regions}
            others = [region.id for region in regions if region.leader != wanted[region.id]]
            for region in others:
                with contextlib.suppress(PdError):  # it refuses while the region is moving
                    await self._api.transfer_leader(region, wanted[region])
            return len(others)

        left = await until_pd(led_by_others, lambda others: not others, LEAD_S)
        return Evidence(left == 0, {"led_by_others": left})

    async def replica_count(self) -> int | None:
        """Return how many replicas PD wants each region to have; None if PD does not answer."""
        try:
            return await self._api.replicas()
        except PdError:
            return None

    async def incomplete_regions(self) -> int:
        """Count the regions that lack replicas, or have one on a store that is not up; -1 if PD does not answer."""
        try:
            stores = await self._api.stores()
            replicas = min(await self._api.replicas(), len(stores))
            regions = await self._api.regions()
        except PdError:
            return -1
        up = {store.id for store in stores if store.state == "Up"}
        return sum(not region.healthy or len(up.intersection(region.stores)) < replicas for region in regions)

    async def split_region(self, key: bytes) -> Evidence:
        """Split a region at ``key``; return whether PD confirms the split, with the region ids."""
        region = await self._region(key)
        encoded = self._api.encode(key)
        if region.start == encoded:
            return Evidence(verified=False, measured={"region": region.id, "why": BEGINS_THERE})
        await self._api.split_region(region.id, key)
        split, after = await self._await_order(region, key, lambda after: after.start == encoded)
        return Evidence(split, {"region": region.id, "new_region": after.id if split else None})

    async def transfer_region(self, key: bytes) -> Evidence:
        """Move a replica of a key's region to another store; return whether PD confirms the move.

        The region keeps its placement. The leader's replica moves only if no other one can.
        """
        region = await self._region(key)
        stores = await self._api.stores()
        replicas = region.on(stores)
        moves = [
            (source.id, store.id)
            for source in replicas
            for store in stores
            if store.state == "Up" and store.id not in region.stores and store.can_take(source, replicas)
        ]
        if not moves:
            return Evidence(verified=False, measured={"region": region.id, "why": "every store has a replica"})
        source, target = moves[0]
        await self._api.transfer_peer(region.id, source, target)
        moved, _ = await self._await_order(region, key, lambda now: target in now.stores and source not in now.stores)
        return Evidence(moved, {"region": region.id, "from": self._store_name(source), "to": self._store_name(target)})

    async def merge_region(self, key: bytes, *, only: bool = False) -> Evidence:  # noqa: ARG002 (it takes no other)
        """Merge the region of ``key`` into a neighbour; return whether PD confirms the merge, with the region ids."""
        regions = await self._next_regions()
        at = next((i for i, region in enumerate(regions) if region.contains(self._api.encode(key))), None)
        if at is None or len(regions) < 2:
            return Evidence(verified=False, measured={"regions": len(regions)})
        source = regions[at]
        target = regions[at - 1] if at else regions[at + 1]
        await self._api.merge(source.id, target.id)
        self._borders = [key for key in self._borders if self._api.encode(key) != max(source.start, target.start)]

        async def merged() -> bool:
            return source.id not in {region.id for region in await self._next_regions()}

        done = False
        try:
            done = bool(await until_pd(merged, bool, OPERATION_S))
        finally:
            if not done:  # PD would go on for up to 22 minutes, in which no store can leave that has one of the regions
                await self._api.withdraw(source.id, target.id)
        return Evidence(done, {"region": source.id, "into": target.id})

    async def shuffle(self, what: str, on: bool) -> Evidence:
        """Start or stop a PD scheduler that moves leaders or regions at random; return whether PD confirms that.

        ``what`` is ``leader``, ``region`` or ``hot-region``.
        """
        name = SCHEDULERS[what]
        running: list[str] = []
        for _ in range(2):  # a leader of PD that is just being deposed accepts the order, and its successor forgets it
            await (self._api.add_scheduler(name) if on else self._api.remove_scheduler(name))
            if (name in (running := await self._api.schedulers())) == on:
                break
        return Evidence((name in running) == on, {"schedulers": running})

    async def _region(self, key: bytes) -> PdRegion:
        region = self._api.region_among(await self._next_regions(), key)
        if region is None:
            raise PdError("PD knows no region of that key")
        return region

    async def _await_order(
        self, ordered: PdRegion, key: bytes, holds: Callable[[PdRegion], bool], limit_s: float | None = None
    ) -> tuple[bool, PdRegion]:
        """Wait until ``holds`` is true of the region of ``key``; return whether it is, and the region.

        After ``limit_s`` (by default ``OPERATION_S``) or a cancellation, withdraw PD's pending order for the region
        ``ordered``: PD would refuse all others for that region.
        """
        region = None
        try:
            region = await until_pd(lambda: self._region(key), holds, limit_s or OPERATION_S)
        finally:
            if region is None or not holds(region):
                await self._api.withdraw(ordered.id)
        if region is None:
            raise PdError("PD does not answer")
        return holds(region), region

    def _store_name(self, store: int) -> str:
        return self._stores.get(store, f"store {store}")


async def wait_for_store(api: PdApi, address: str) -> Evidence:
    """Wait until the store at ``HOST:PORT`` is up, and move a replica to it; return whether it got one in time.

    PD itself moves nothing to a new store while there is hardly any data.
    """

    async def find() -> StoreInfo | None:
        return await _store_at(api, address)

    store = await until_pd(find, lambda found: found is not None and found.state == "Up", JOIN_S)
    if store is None or store.state != "Up":
        return Evidence(verified=False, measured={"state": store.state if store else "unknown to PD"})
    await _move_replica_to(api, store)
    store = await until_pd(find, lambda found: found is not None and found.regions > 0, JOIN_S)
    if store is None:
        return Evidence(verified=False, measured={"state": "PD does not answer"})
    measured = {"store": store.id, "address": address, "state": store.state, "regions": store.regions}
    return Evidence(store.regions > 0, measured)


async def drain_store(api: PdApi, address: str) -> Evidence:
    """Remove a store from PD, and wait until its replicas have moved away; return whether they did in time."""
    store = await _store_at(api, address)
    if store is None:
        return Evidence(verified=True, measured={"state": "gone"})
    await api.remove_store(store.id)
    # PD may still be moving replicas to the store, and tries for 12 minutes before it moves them away.
    await api.withdraw(*(region.id for region in await api.regions() if store.id in region.stores))
    last = await until_pd(lambda: api.store(store.id), lambda found: found.state == "Tombstone", DRAIN_S)
    if last is None or last.state != "Tombstone":
        return Evidence(verified=False, measured={"store": store.id, "state": last.state if last else "unknown"})
    return Evidence(verified=True, measured={"store": store.id, "state": last.state, "regions": last.regions})


async def _store_at(api: PdApi, address: str) -> StoreInfo | None:
    return next((store for store in await api.stores() if store.address == address), None)


async def _move_replica_to(api: PdApi, store: StoreInfo) -> None:
    """Move a replica to a new store. One without a location joins the zone of the replica."""
    stores = await api.stores()
    refusal = None
    for region in await api.regions():
        replicas = region.on(stores)
        followers = (replica for replica in replicas if replica.id != region.leader)
        source = next(
            (follower for follower in followers if not store.location or store.can_take(follower, replicas)), None
        )
        if source is not None and store.id not in region.stores and region.healthy:
            if source.zone and not store.location:
                await api.set_zone(store.id, source.zone)
            try:
                await api.transfer_peer(region.id, source.id, store.id)
            except PdError as error:  # PD does something else with this region
                refusal = error
            else:
                return
    if refusal is not None:
        raise refusal
