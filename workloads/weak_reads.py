"""Reads that promise less than a snapshot, beside ordinary transactions."""

from collections.abc import Sequence
from typing import Any, Final, cast

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.store.weak_reads import CHECKER, find_wrong_reads
from quorumquake.cluster.api import READ_WEAKLY, ReadFrom
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.op import HIGHEST, READ, WEAK_READS, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.system.aio import all_of
from quorumquake.workloads.parts.base import TARGETS, TxnWorkload, read_share
from quorumquake.workloads.parts.client import Reads, Transaction, TxnClient
from quorumquake.workloads.parts.values import decode

_KEYS: Final = range(TARGETS)
_AT_ONCE: Final = (1, 1, 1, 1, 2, 4, 32)  # gets; a store batches them only if many arrive together


class WeakReads(TxnWorkload):
    """Write keys, and read them at read committed and at the highest timestamp (needs Docker).

    The value of an operation is a list of keys with their values.
    """

    name = "weak-reads"
    claim = "strong-snapshot-isolation"
    needs = (READ_WEAKLY,)
    OPTIONS = (read_share(70),)

    async def write(self, txn: Transaction, pairs: list[list[int]]) -> None:
        """Write a unique value to each key."""
        await txn.lock(key for key, _ in pairs)
        for key, value in pairs:
            await txn.put(key, value)

    async def read(self, txn: Reads, pairs: list[list[Any]]) -> list[list[Any]]:
        """Read keys from one snapshot."""
        return [[key, await txn.get(key)] for key, _ in pairs]

    def next_write(self, draw: Stream) -> tuple[str, Any]:
        """Draw a write of up to three keys, so that some commits fail after a prewrite."""
        return "write", [[key, next(self.unique)] for key in draw.sample(_KEYS, draw.between(1, 3))]

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the keys of a write."""
        return [key for key, _ in op.value] if op.f == "write" else []

    def next_read(self, draw: Stream) -> tuple[str, Any]:
        """Draw a way to read, and its keys. A key may come several times."""
        f = draw.choice((READ, *WEAK_READS))
        return f, [[draw.choice(_KEYS), None] for _ in range(1 if f == READ else draw.choice(_AT_ONCE))]

    def final_operations(self) -> list[tuple[str, Any]]:
        """Return reads of all keys."""
        return [(f, [[key, None] for key in _KEYS]) for f in (READ, HIGHEST)]

    def checkers(self) -> Sequence[Checker]:
        """Return the checker of the weak reads, and the usual ones, which see only the transactions."""
        return (Invariant(CHECKER, find_wrong_reads), *super().checkers())

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Carry out a transaction, or send the gets of a weak read all at once."""
        if f not in WEAK_READS:
            return await self.transact(client, f, value)
        client.notes = {}  # the drawn modes are those of a transaction
        reader = await client.store.snapshot(await client.store.current_timestamp(), cast("ReadFrom", f))
        found = await all_of(reader.get(self._keyspace.bytes_of(key)) for key, _ in value)
        return [[key, None if data is None else decode(data)[0]] for (key, _), data in zip(value, found, strict=True)]
