"""The ability ``RegionOrders``, by PD's HTTP API."""

from collections.abc import Awaitable, Callable, Mapping

from quorumquake.cluster.api.region_orders import Role
from quorumquake.cluster.tikv.pd.api import PdApi, PdError
from quorumquake.harness.core.errors import EnvironmentFailure


class PdOrders:
    """Implements ``cluster.api.region_orders.RegionOrders``. ``name_at`` names the node at ``HOST:PORT``."""

    def __init__(self, api: PdApi, name_at: Callable[[str], str]) -> None:
        self._api = api
        self._name_at = name_at
        self._ids: dict[str, int] = {}

    async def take_over_regions(self) -> None:
        """Stop PD's own moves of replicas and leaders, lift its limits, and cancel its operators.

        This changes settings, so it outlasts a change of PD's leader. PD still completes a joint change that we cancel.
        """
        api = self._api
        with EnvironmentFailure.wrapping(PdError, "PD does not take the settings of a storm"):
            self._ids = {self._name_at(store.address): store.id for store in await api.stores()}
            await api.stop_moving_replicas()
            await api.change_setting("leader-schedule-limit", 0)
            await api.remove_scheduler("evict-slow-store-scheduler")
            await api.lift_store_limits()
            await api.withdraw(*await api.moving_regions())

    async def order_split(self, region: int, key: bytes) -> str:
        """Order a split."""
        return await _refusal_of(self._api.split_region(region, key))

    async def order_merge(self, source: int, target: int) -> str:
        """Order a merge. PD first moves the source's replicas to the stores of the target."""
        return await _refusal_of(self._api.merge(source, target))

    async def order_members(self, region: int, roles: Mapping[str, Role]) -> str:
        """Order a change of members."""
        return await _refusal_of(self._api.place_region(region, {self._ids[store]: roles[store] for store in roles}))

    async def order_leader(self, region: int, store: str) -> str:
        """Order a hand-over."""
        return await _refusal_of(self._api.transfer_leader(region, self._ids[store]))

    async def withdraw_orders(self, *regions: int) -> None:
        """Cancel PD's operators."""
        await self._api.withdraw(*regions)


async def _refusal_of(order: Awaitable[None]) -> str:
    try:
        await order
    except PdError as error:
        return str(error)
    return ""
