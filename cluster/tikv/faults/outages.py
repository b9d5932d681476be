"""The ability ``Outages`` for a TiKV that the run has created: idle regions, and the replacement of dead servers."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, Final

from quorumquake.cluster.api import KEEP_OUTAGES, REPLACE_NODES, Capability, Evidence
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.faults.handovers import Handovers
from quorumquake.cluster.tikv.pd.api import PdError, until_pd
from quorumquake.cluster.tikv.settings.outages import SHORT_DOWN_TIME, STORE_DOWN_TIME

IDLE_PREFIX: Final = b"qq~idle/"  # after all keys of workloads, which begin with "qq/"
_BALANCERS: Final = ("balance-leader-scheduler", "balance-region-scheduler")
_PREPARE_S: Final = 20.0
_REMOVE_S: Final = 30.0  # PD may have to elect a leader first
_REPLACE_S: Final = 20.0  # for the last replicas, after the planned end of the outage
_ORDER_S: Final = 5.0


class TikvOutages:
    """Implements ``cluster.api.faults.Outages``.

    Args:
        cluster: the cluster, with the stores that it has at its start.
        renew_member: deletes the data of a dead member of PD, and lets its next start join the others.

    Attributes:
        idle_keys: for each store, the first key of the idle region that it should lead.
    """

    def __init__(self, cluster: TikvCluster, renew_member: Callable[[str], Awaitable[None]]) -> None:
        self._api = cluster.api
        self._pd = cluster.pd
        self._servers = cluster.servers
        self._handovers = Handovers(cluster.api, cluster.servers.name_at)
        self._renew_member = renew_member
        self.idle_keys = {store.name: IDLE_PREFIX + store.name.encode() + b"/" for store in cluster.servers.of("tikv")}
        self._leaving: set[str] = set()  # the members of PD whose removal has begun
        self._replicas: dict[str, int] = {}  # how many each retired store had
        self._usual_down_time = ""

    def offered(self) -> dict[str, Capability]:
        """Return the capabilities for outages and replacements."""
        return dict.fromkeys((KEEP_OUTAGES, REPLACE_NODES), Capability(available=True))

    async def prepare_outage(self, calm_s: float) -> None:
        """Let each store lead an idle region, and wait for all replicas, as far as that is possible in time."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_PREPARE_S):
                await until_pd(self._api.leader, bool, _PREPARE_S)
                await self._pause_balancers(_PREPARE_S + calm_s)
                await asyncio.gather(*map(self._lead_idle_region, self.idle_keys))
                await until_pd(self._pd.incomplete_regions, lambda count: count == 0, _PREPARE_S)
        await self._pause_balancers(calm_s + _ORDER_S)

    async def _pause_balancers(self, seconds: float) -> None:
        """Keep PD from moving the idle regions, which would wake them."""
        for name in _BALANCERS:
            with contextlib.suppress(PdError):  # the user's PD may not have it
                await self._api.pause_scheduler(name, round(seconds))

    async def _lead_idle_region(self, store: str) -> None:
        key = self.idle_keys[store]

        async def leads() -> bool:
            place = await self._handovers.place_of(key)
            if place and place.leader == store:
                return not place.is_moving
            return (await self._handovers.hand_over(key, store)).verified

        await until_pd(leads, bool, _PREPARE_S)

    async def hold_down(self, node: str, *, on: bool) -> dict[str, Any]:
        """Stop or resume the restarts of a server that ends itself. Return how many idle regions a store leads."""
        (self._servers.held.add if on else self._servers.held.discard)(node)
        if node not in self.idle_keys:
            return {}
        return {"idle_regions_led": sum(self._pd.region_leader(key) == node for key in self.idle_keys.values())}

    async def retire(self, node: str) -> Evidence:
        """Remove a dead member from PD, or let PD replace the replicas of a dead store soon."""
        if self._servers[node].host.role == "pd":
            self._leaving.add(node)
            await self._remove_member(node)
            return Evidence(verified=True, measured={"member": "removed"})
        self._usual_down_time = self._usual_down_time or await self._api.schedule_setting(STORE_DOWN_TIME)
        self._replicas[node] = await self._count_replicas(node)
        await self._api.change_setting(STORE_DOWN_TIME, SHORT_DOWN_TIME)
        return Evidence(verified=True, measured={"replicas": self._replicas[node]})

    async def readmit(self, node: str) -> Evidence:
        """Prepare the start of a retired server. For a store, first wait until its replicas are replaced."""
        if node in self._leaving:
            await self._remove_member(node)  # ``retire`` may have failed with an unknown outcome
            await self._renew_member(node)
            self._leaving.remove(node)
            self._servers.in_doubt.add(node)  # its port opens before it has joined
            return Evidence(verified=True, measured={"member": "new"})
        if node not in self._replicas:
            return Evidence(verified=True)
        left = await until_pd(lambda: self._count_replicas(node), lambda count: count == 0, _REPLACE_S)
        await self._api.change_setting(STORE_DOWN_TIME, self._usual_down_time)
        before = self._replicas.pop(node)
        replaced = None if left is None else max(before - left, 0)
        return Evidence(verified=True, measured={"replicas_replaced": replaced, "replicas_left": left})

    async def _count_replicas(self, node: str) -> int:
        ids = {store.id for store in await self._api.stores() if self._servers.name_at(store.address) == node}
        idle = sum(number for store, number in (await self._api.preloaded()).replicas.items() if store in ids)
        return idle + sum(not ids.isdisjoint(region.stores) for region in await self._api.regions())

    async def _remove_member(self, node: str) -> None:
        async def is_removed() -> bool:
            if node not in await self._api.member_names():
                return True
            await self._api.remove_member(node)
            return False

        if not await until_pd(is_removed, bool, _REMOVE_S):
            raise PdError(f"PD did not remove its member {node} within {_REMOVE_S:g} s")
