"""Lets stores join a real cluster, and leave it. PD moves the regions."""

from __future__ import annotations

from typing import Final

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.tikv.pd_api import PdApi, PdError, StoreInfo, until

JOIN_S: Final = 40.0
DRAIN_S: Final = 50.0


async def wait_for_store(api: PdApi, address: str) -> Evidence:
    """Wait until the store at ``HOST:PORT`` is up, move a replica to it, and wait until it has that.

    PD itself moves nothing to a new store while there is hardly any data.
    """

    async def find() -> StoreInfo | None:
        return await _store_at(api, address)

    store = await until(find, lambda found: found is not None and found.state == "Up", JOIN_S)
    if store is None or store.state != "Up":
        return Evidence(verified=False, measured={"state": store.state if store else "unknown to PD"})
    await _move_replica_to(api, store.id)
    store = await until(find, lambda found: found is not None and found.regions > 0, JOIN_S)
    if store is None:
        return Evidence(verified=False, measured={"state": "PD does not answer"})
    measured = {"store": store.id, "address": address, "state": store.state, "regions": store.regions}
    return Evidence(store.regions > 0, measured)


async def drain_store(api: PdApi, address: str) -> Evidence:
    """Remove a store from PD, and wait until PD has moved all its replicas away."""
    store = await _store_at(api, address)
    if store is None:
        return Evidence(verified=True, measured={"state": "gone"})
    await api.remove_store(store.id)
    # PD may still be moving replicas to the store, and tries for 12 minutes before it moves them away.
    await api.withdraw(*(region.id for region in await api.regions() if store.id in region.stores))
    last = await until(lambda: api.store(store.id), lambda found: found.state == "Tombstone", DRAIN_S)
    if last is None or last.state != "Tombstone":
        return Evidence(verified=False, measured={"store": store.id, "state": last.state if last else "unknown"})
    return Evidence(verified=True, measured={"store": store.id, "state": last.state, "regions": last.regions})


async def _store_at(api: PdApi, address: str) -> StoreInfo | None:
    return next((store for store in await api.stores() if store.address == address), None)


async def _move_replica_to(api: PdApi, store: int) -> None:
    """Move a replica to a new store, which joins the zone of the replica."""
    zones = {each.id: each.zone for each in await api.stores()}
    refusal = None
    for region in await api.regions():
        source = next((peer for peer in region.stores if peer != region.leader), None)
        if source is not None and store not in region.stores and region.healthy:
            if zones[source]:
                await api.set_zone(store, zones[source])
            try:
                await api.transfer_peer(region.id, source, store)
            except PdError as error:  # PD does something else with this region
                refusal = error
            else:
                return
    if refusal is not None:
        raise refusal
