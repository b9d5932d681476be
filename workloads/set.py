"""A set that only grows; each element is a key of its own."""

from typing import Any

from quorumquake.checkers.kinds import SET
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.rng import Stream
from quorumquake.workloads.parts.base import TxnWorkload, read_share
from quorumquake.workloads.parts.client import Key, Reads, Transaction


class Set(TxnWorkload):
    """Add elements to a set, and read all of it."""

    name = "set"
    claim = "linearizable"
    driver_needs = ("scan",)
    kind = SET
    OPTIONS = (read_share(5),)  # each read returns the whole set

    async def add(self, txn: Transaction, element: int) -> None:
        """Add an element."""
        await txn.put(element, 1)

    async def read(self, txn: Reads, _: None) -> list[Key]:
        """Read all elements in one snapshot."""
        return list(await txn.scan())

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the element of an addition, which is its key."""
        return [op.value] if op.f == "add" else super().keys_to_write(op)

    def next_write(self, _: Stream) -> tuple[str, int]:
        """Return an operation that adds a new, unique element."""
        return "add", next(self.unique)
