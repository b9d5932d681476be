"""Moves the leaders away from a server before it stops, for upgrades and rolling restarts."""

import contextlib
import time
from typing import Final

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.leader_moves import EVICT_S, RETURN_S
from quorumquake.cluster.hosts.servers import Servers
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, until_pd
from quorumquake.cluster.tikv.pd.operations import PdFaults
from quorumquake.harness.core.errors import EnvironmentFailure

UNCHANGED_S: Final = 10.0  # if no leader returns for this long, PD has probably finished balancing
ANSWER_S: Final = 20.0  # for PD to take an order; it may have just elected a leader


class PdLeaderMoves:
    """Implements ``cluster.api.leader_moves.LeaderMoves``."""

    def __init__(self, api: PdApi, pd: PdFaults, servers: Servers) -> None:
        self._api = api
        self._pd = pd
        self._servers = servers

    async def resign(self, member: str) -> Evidence:
        """Let another member of PD lead, if this one leads and there is another. Raises PdError."""
        if len(self._servers.of("pd")) > 1 and await self._api.leader() == member:
            return await self._pd.transfer_pd_leader()
        return Evidence(verified=True)

    async def evict_leaders(self, store: str, *, on: bool) -> Evidence:
        """Add or remove PD's scheduler for a store; verified by PD's list. Raises EnvironmentFailure."""
        measured = {"leaders_before": await self._ask_leaders(store)} if on else {}

        async def is_done() -> bool:
            store_id = await self._id_of(store)
            if on:
                await self._api.evict_leaders(store_id)
            elif store_id in await self._api.evicted_stores():
                await self._api.stop_evicting(store_id)
            return (store_id in await self._api.evicted_stores()) == on

        return Evidence(bool(await until_pd(is_done, bool, ANSWER_S)), measured)

    async def await_eviction(self, store: str) -> int:
        """Wait until a store has lost the leaders that can move; return how many are left, or -1 if PD does not say."""
        await until_pd(lambda: self._count_leaders(store, movable=True), lambda count: not count, EVICT_S)
        return await self._ask_leaders(store)

    async def await_leaders(self, store: str, before: int) -> int:
        """Wait until a store leads two thirds as many regions as before, or no more return; return their number.

        TiUP does this only from 200 leaders on, which a cluster for tests never has.
        """
        most = 0
        since = time.monotonic()

        def is_over(count: int) -> bool:
            nonlocal most, since
            if count > most:
                most = count
                since = time.monotonic()
            return count >= before * 2 // 3 or time.monotonic() - since >= UNCHANGED_S

        found = await until_pd(lambda: self._count_leaders(store), is_over, RETURN_S)
        return most if found is None else found

    async def residue(self) -> list[str]:
        """Return one sentence for each eviction in force; none if PD does not say."""
        with contextlib.suppress(PdError):
            return [f"PD evicts the leaders of {store}" for store in await self._evicted()]
        return []

    async def clear(self) -> list[str]:
        """End the evictions that PD lists; return one sentence for each failure."""
        stores = await until_pd(self._evicted, lambda _: True, ANSWER_S) or []
        kept = [store for store in stores if not (await self.evict_leaders(store, on=False)).verified]
        return [f"PD goes on evicting the leaders of {store}" for store in kept]

    async def _evicted(self) -> list[str]:
        ids = await self._api.evicted_stores()
        addresses = {known.address for known in await self._api.stores() if known.id in ids}
        return [server.name for server in self._servers.of("tikv") if server.host_port in addresses]

    async def _ask_leaders(self, store: str) -> int:
        found = await until_pd(lambda: self._count_leaders(store), lambda _: True, ANSWER_S)
        return -1 if found is None else found

    async def _count_leaders(self, store: str, *, movable: bool = False) -> int:
        """Count the regions that a store leads; with ``movable`` only those that another store could lead."""
        store_id = await self._id_of(store)
        led = [region for region in await self._api.regions() if region.leader == store_id]
        idle = (await self._api.preloaded()).leaders.get(store_id, 0)
        if idle and movable and await self._api.replicas() == 1:
            idle = 0
        return idle + sum(len(region.stores) > 1 or not movable for region in led)

    async def _id_of(self, store: str) -> int:
        address = self._servers[store].host_port
        ids = [known.id for known in await self._api.stores() if known.address == address]
        if not ids:
            raise EnvironmentFailure(f"PD does not know {store}")
        return max(ids)  # a store that was replaced had the same address
