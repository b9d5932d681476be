"""The abilities to make a store or a member of PD slow, while it goes on serving."""

from typing import Final, Protocol

from quorumquake.cluster.api.faults import Evidence

# The capabilities.
DELAY_SYNCS: Final = "delay_syncs"
LIMIT_CPU: Final = "limit_cpu"


class Syncs(Protocol):
    """The ability to delay the syncs of a server."""

    async def delay_syncs(self, node: str, delay_ms: int) -> Evidence:
        """Add this time to each sync of the server, also after a restart; 0 removes the delay."""
        ...


class CpuShares(Protocol):
    """The ability to limit the CPU time of a server."""

    async def limit_cpu(self, node: str, percent: int) -> Evidence:
        """Let the server use only this share of one core, also after a restart; 0 removes the limit."""
        ...
