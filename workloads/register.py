"""Registers that are read, written, and compared and set."""

from collections.abc import Mapping, Sequence
from typing import Any, Self

from quorumquake.checkers.kinds import REGISTER
from quorumquake.checkers.streaming.registers import StreamingRegisters
from quorumquake.harness.core.op import OK, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.workloads.parts.base import KEYS, read_share
from quorumquake.workloads.parts.client import Reads, Refused, Transaction
from quorumquake.workloads.parts.epochs import InEpochs


class Register(InEpochs):
    """Read, write, and compare-and-set registers, each operation on one of them."""

    name = "register"
    claim = "linearizable"
    kind = REGISTER
    OPTIONS = (KEYS, read_share())

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        self._latest: dict[int, Any] = {}  # of each register, the last value that an operation reported
        self._keys = range(options["keys"])

    def successor(self) -> Self:
        """Make the workload of the next epoch, with the next registers."""
        following = super().successor()
        following._keys = range(self._keys.stop, self._keys.stop + len(self._keys))  # noqa: SLF001
        return following

    async def read(self, txn: Reads, operation: list[Any]) -> list[Any]:
        """Read the register whose key is ``operation[0]``; return ``[key, value]``."""
        key, _ = operation
        return [key, await txn.get(key)]

    async def write(self, txn: Transaction, operation: list[Any]) -> None:
        """Write a register without reading it. ``operation`` is ``[key, value]``."""
        key, value = operation
        await txn.put(key, value)

    async def cas(self, txn: Transaction, operation: list[Any]) -> None:
        """Compare and set a register; raise Refused on a mismatch. ``operation`` is ``[key, [expected, new]]``."""
        key, (expected, value) = operation
        if await txn.get(key) != expected:
            raise Refused("unexpected-value")
        await txn.put(key, value)

    def next_read(self, draw: Stream) -> tuple[str, Any]:
        """Draw a read of a random register."""
        return "read", [draw.choice(self._open_keys()), None]

    def next_write(self, draw: Stream) -> tuple[str, Any]:
        """Draw a write of a unique value, or a compare-and-set that expects the latest known value."""
        key = draw.choice(self._open_keys())
        value = next(self.unique)
        if draw.chance(1, 2):
            return "write", [key, value]
        return "cas", [key, [self._latest.get(key), value]]

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the register of a write or a compare-and-set."""
        return [op.value[0]] if op.f in ("write", "cas") else super().keys_to_write(op)

    def _open_keys(self) -> Sequence[int]:
        """Return the registers that the next operation may use."""
        return self._keys

    def observe(self, op: Op) -> None:
        """Remember the value that a successful operation read or wrote, for later compare-and-sets."""
        if op.type == OK:
            key, value = op.value
            self._latest[key] = value[1] if op.f == "cas" else value

    def streaming(self) -> StreamingRegisters:
        """Return a checker that checks the registers' history while the run is still going on."""
        return StreamingRegisters(block=256)

    def closing_reads(self) -> list[Any]:
        """Return the read arguments ``[key, None]`` for each register, for the end of a part of a long run."""
        return [[key, None] for key in self._keys]
