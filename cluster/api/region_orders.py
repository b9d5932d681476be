"""Orders to PD that return at once. The caller watches the regions to see whether they were carried out."""

from collections.abc import Mapping
from typing import Literal, Protocol

Role = Literal["voter", "learner"]


class RegionOrders(Protocol):
    """The ability to change single regions. Each order returns why PD has refused it; nothing if PD has accepted it."""

    async def take_over_regions(self) -> None:
        """Keep PD from changing regions by itself, and lift its limits on orders. Raises EnvironmentFailure."""
        ...

    async def order_split(self, region: int, key: bytes) -> str:
        """Let a new region begin at a key."""
        ...

    async def order_merge(self, source: int, target: int) -> str:
        """Merge a region into its neighbour."""
        ...

    async def order_members(self, region: int, roles: Mapping[str, Role]) -> str:
        """Give a region replicas on exactly these stores. PD changes several voters jointly."""
        ...

    async def order_leader(self, region: int, store: str) -> str:
        """Hand a region over to another of its voters."""
        ...

    async def withdraw_orders(self, *regions: int) -> None:
        """Cancel what is left of the orders for these regions, because PD takes only one at a time."""
        ...
