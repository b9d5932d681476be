"""The ability to move the leaders away from a server before it stops, as TiUP and TiDB Operator do."""

from typing import Final, Protocol

from quorumquake.cluster.api.faults import Evidence

EVICT_S: Final = 600.0  # for the leaders to leave a store, which then stops in any case: TiUP's --transfer-timeout
RETURN_S: Final = 400.0  # for two thirds of them to return, as in TiUP


class LeaderMoves(Protocol):
    """Moves the leaders of PD and of regions. ``Faults`` does not require it."""

    async def resign(self, member: str) -> Evidence:
        """Let another member of PD lead, if this one leads and there is another."""
        ...

    async def evict_leaders(self, store: str, *, on: bool) -> Evidence:
        """Let PD keep leaders away from a store, or end that. The evidence of the start has ``leaders_before``."""
        ...

    async def await_eviction(self, store: str) -> int:
        """Wait until an evicted store has lost its leaders; return how many are left, or -1 if PD does not say."""
        ...

    async def await_leaders(self, store: str, before: int) -> int:
        """Wait until a store leads two thirds as many regions as before, or no more return; return their number."""
        ...
