"""Counters that are incremented one by one and read together."""

from typing import Any

from quorumquake.checkers.kinds import COUNTER
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.rng import Stream
from quorumquake.workloads.parts.base import KEYS, TxnWorkload, read_share
from quorumquake.workloads.parts.client import Reads, Transaction


class Counter(TxnWorkload):
    """Increment one of several counters, and read the sum of all."""

    name = "counter"
    claim = "linearizable"
    driver_needs = ("scan",)
    kind = COUNTER
    OPTIONS = (KEYS, read_share())

    async def add(self, txn: Transaction, amount: int) -> None:
        """Add ``amount`` to the counter whose key is that amount."""
        await txn.put(amount, (await txn.get(amount) or 0) + amount)

    async def read(self, txn: Reads, _: None) -> int:
        """Add up all counters in one snapshot."""
        return sum((await txn.scan()).values())

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the amount of an increment, which is its key."""
        return [op.value] if op.f == "add" else super().keys_to_write(op)

    def next_write(self, draw: Stream) -> tuple[str, int]:
        """Draw an increment of a random counter."""
        return "add", draw.between(1, self.options["keys"])
