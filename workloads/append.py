"""Transactions that append to lists and read them, as in Elle."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from itertools import zip_longest
from typing import Any, ClassVar, Final

from quorumquake.checkers.kinds import LIST_APPEND
from quorumquake.harness.core.generators import deferred, repeat, sequence, stagger, time_limit, until_ok
from quorumquake.harness.core.interfaces import Generator, WorkloadOption
from quorumquake.harness.core.rng import Stream
from quorumquake.workloads.parts.base import FINAL_NS, KEYS, RETRY_NS, TxnWorkload, read_share
from quorumquake.workloads.parts.client import Reads, Transaction, TxnClient
from quorumquake.workloads.parts.variation import PAUSES, Varied

WRITES_PER_KEY: Final = 32  # then another key takes its place, so that lists stay short
FINAL_KEYS: Final = 64  # read by one final transaction

MicroOp = list[Any]  # what is done, the key, the value; of a read the value is None until it was read
Step = tuple[MicroOp, int]  # with the pause after it, in milliseconds


class Append(TxnWorkload):
    """Append to lists and read them, several in one transaction."""

    name = "append"
    claim = "strong-snapshot-isolation"
    kind = LIST_APPEND
    OPTIONS = (KEYS, WorkloadOption("length", 4, "operations in one transaction, at most", minimum=1), read_share())
    write_op: ClassVar[str] = "append"
    reading_ops: ClassVar[tuple[str, ...]] = ("r", "append")  # those that read a key

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        self._in_use = list(range(options["keys"]))
        self._writes = [0] * options["keys"]  # to each key so far
        self.writes_per_key = WRITES_PER_KEY

    async def perform(self, client: TxnClient, f: str, value: list[MicroOp]) -> None:
        """Carry out a transaction, with the pauses that its invocation asks for."""
        first_ms, *later_ms = client.modes.get(PAUSES, [0])
        if first_ms:
            await asyncio.sleep(first_ms / 1000)
        await self.transact(client, f, list(zip_longest(value, later_ms, fillvalue=0)))

    async def txn(self, txn: Transaction, steps: list[Step]) -> None:
        """Carry out all operations, and fill in what they read."""
        await txn.lock(key for (_, key, _), _ in steps)
        await txn.read_ahead(key for (f, key, _), _ in steps if f in self.reading_ops)
        for operation, pause_ms in steps:
            f, key, value = operation
            if f == "r":
                operation[2] = await txn.get(key)
            else:
                await self.write(txn, key, value)
            if pause_ms:
                await asyncio.sleep(pause_ms / 1000)

    async def read(self, txn: Reads, steps: list[Step]) -> None:
        """Read lists."""
        await txn.read_ahead(key for (_, key, _), _ in steps)
        for operation, pause_ms in steps:
            operation[2] = await txn.get(operation[1])
            if pause_ms:
                await asyncio.sleep(pause_ms / 1000)

    async def write(self, txn: Transaction, key: int, value: int) -> None:
        """Append to a list."""
        await txn.append(key, value)

    def next_read(self, draw: Stream) -> tuple[str, list[MicroOp]]:
        """Read some lists."""
        count = draw.between(1, self.options["length"])
        keys = self._older_keys(draw) if self.modes.has_reader and draw.chance(1, 3) else self._in_use
        return "read", [["r", draw.choice(keys), None] for _ in range(count)]

    def _older_keys(self, draw: Stream) -> list[int]:
        """Return keys that were in use together, a moment or long ago. A replica that is far behind has no others."""
        newest = len(self._writes) - len(self._in_use)
        first = max(newest - draw.below(2 ** draw.below(newest.bit_length() + 1)), 0)
        return list(range(first, first + len(self._in_use)))

    def next_write(self, draw: Stream) -> tuple[str, list[MicroOp]]:
        """Append to a list at least, and append to or read others."""
        operations = [self._next_append(draw)]
        for _ in range(draw.below(self.options["length"])):
            reads = draw.chance(1, 2)
            operations.append(["r", draw.choice(self._in_use), None] if reads else self._next_append(draw))
        return "txn", draw.shuffle(operations)

    def _next_append(self, draw: Stream) -> MicroOp:
        slot = draw.below(len(self._in_use))
        key = self._in_use[slot]
        self._writes[key] += 1
        if self._writes[key] >= self.writes_per_key:
            self._in_use[slot] = len(self._writes)
            self._writes.append(0)
        return [self.write_op, key, self._writes[key]]

    def new_writes(self, count: int) -> list[MicroOp]:
        """Return so many writes of a new key, which no other transaction will use."""
        self._writes.append(count)
        return [[self.write_op, len(self._writes) - 1, value] for value in range(1, count + 1)]

    def generator(self) -> Generator:
        """Return the main phase."""
        steady = super().generator()
        return Varied(steady, self, self.options["length"]) if self.modes.varies else steady

    def final_generator(self) -> Generator:
        """Return the final phase. A varied run has many keys, so it waits only between attempts at the same read."""
        if not self.modes.varies:
            return super().final_generator()

        def reads() -> Generator:
            attempts = enumerate(repeat(f, value) for f, value in self.final_operations())
            return sequence(*[until_ok(stagger(each, RETRY_NS, f"final {number}")) for number, each in attempts])

        return time_limit(deferred(reads), FINAL_NS)

    def final_operations(self) -> list[tuple[str, list[MicroOp]]]:
        """Read every list after all faults."""
        keys = range(len(self._writes))
        chunks = [keys[start : start + FINAL_KEYS] for start in keys[::FINAL_KEYS]]
        return [("read", [["r", key, None] for key in chunk]) for chunk in chunks]
