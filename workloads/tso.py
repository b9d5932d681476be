"""Timestamps of PD's timestamp oracle (TSO)."""

from quorumquake.checkers.kinds import TIMESTAMPS
from quorumquake.cluster import api
from quorumquake.harness.core.rng import Stream
from quorumquake.workloads.parts.base import TxnWorkload
from quorumquake.workloads.parts.client import TxnClient


class Tso(TxnWorkload):
    """Take timestamps: each is greater than all that were returned before it was requested."""

    name = "tso"
    claim = "linearizable"
    kind = TIMESTAMPS
    has_transactions = False
    needs = (api.TIMESTAMPS,)
    OPTIONS = ()

    async def perform(self, client: TxnClient, f: str, value: None) -> int:
        """Get a timestamp from PD, and return it."""
        del f, value
        return await client.store.current_timestamp()

    def next_write(self, _: Stream) -> tuple[str, None]:
        """Return the operation that takes a timestamp."""
        return "timestamp", None

    def final_operations(self) -> list[tuple[str, None]]:
        """Return one operation that takes a timestamp after all faults."""
        return [("timestamp", None)]
