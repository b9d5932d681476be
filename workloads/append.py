"""Transactions that append to lists and read them, as in Elle."""

import asyncio
from collections.abc import Mapping
from itertools import cycle, zip_longest
from typing import Any, ClassVar, Final, NamedTuple, Self

from quorumquake.checkers.kinds import LIST_APPEND
from quorumquake.harness.core.generators import (
    NextOp,
    Wrapper,
    deferred,
    repeat,
    sequence,
    stagger,
    time_limit,
    until_ok,
)
from quorumquake.harness.core.interfaces import Context, Generator, WorkloadOption
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.workloads.parts.base import FINAL_NS, KEYS, RETRY_NS, read_share
from quorumquake.workloads.parts.client import Reads, Transaction, TxnClient
from quorumquake.workloads.parts.epochs import InEpochs

WRITES_PER_KEY: Final = 32  # then another key takes its place, so that lists stay short
LENGTH: Final = 4
FINAL_KEYS: Final = 64  # read by one final transaction
PAUSES: Final = "pauses_ms"  # in an invocation: the pause before the transaction, and that after each micro-operation
OLD_READ_CHANCE: Final = (1, 3)  # that a read takes older keys, which a lagging replica has too

MicroOp = list[Any]  # what is done, the key, the value; of a read the value is None until it was read
Step = tuple[MicroOp, int]  # with the pause after it, in milliseconds
_Planned = tuple[list[MicroOp], list[int]]  # with the value of PAUSES


class Append(InEpochs):
    """Append to lists and read them, several in one transaction."""

    name = "append"
    claim = "strong-snapshot-isolation"
    kind = LIST_APPEND
    OPTIONS = (
        KEYS,
        WorkloadOption("length", LENGTH, "operations in one transaction, at most", minimum=1),
        read_share(),
    )
    write_op: ClassVar[str] = "append"
    reading_ops: ClassVar[tuple[str, ...]] = ("r", "append")  # those that read a key

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        self._keys = range(options["keys"])  # all that were in use so far
        self._in_use = list(self._keys)
        self._writes = [0] * options["keys"]  # to each key in use
        self.writes_per_key = WRITES_PER_KEY

    def successor(self) -> Self:
        """Make the workload of the next epoch, with the next keys. This one must draw no more operations."""
        following = super().successor()
        keys = range(self._keys.stop, self._keys.stop + len(self._in_use))
        following._keys, following._in_use = keys, list(keys)  # noqa: SLF001
        return following

    def _new_key(self) -> int:
        self._keys = range(self._keys.start, self._keys.stop + 1)
        return self._keys[-1]

    def weight(self) -> int:
        """Return how many times as long the transactions are as by default; at least 1."""
        return max(self.options["length"] // LENGTH, 1)

    async def perform(self, client: TxnClient, f: str, value: list[MicroOp]) -> None:
        """Carry out a transaction, with the pauses that its invocation asks for."""
        first_ms, *later_ms = client.modes.get(PAUSES, [0])
        if first_ms:
            await asyncio.sleep(first_ms / 1000)
        await self.transact(client, f, list(zip_longest(value, later_ms, fillvalue=0)))

    async def txn(self, txn: Transaction, steps: list[Step]) -> None:
        """Carry out the micro-operations in ``steps``, each with its pause, and fill in what the reads return."""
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
        """Read the key of each step into its micro-operation, and then make the step's pause."""
        await txn.read_ahead(key for (_, key, _), _ in steps)
        for operation, pause_ms in steps:
            operation[2] = await txn.get(operation[1])
            if pause_ms:
                await asyncio.sleep(pause_ms / 1000)

    async def write(self, txn: Transaction, key: int, value: int) -> None:
        """Append ``value`` to the list at ``key``."""
        await txn.append(key, value)

    def next_read(self, draw: Stream) -> tuple[str, list[MicroOp]]:
        """Draw a transaction that only reads some lists."""
        count = draw.between(1, self.options["length"])
        keys = self._older_keys(draw) if self.modes.has_reader and draw.chance(*OLD_READ_CHANCE) else self._in_use
        return "read", [["r", draw.choice(keys), None] for _ in range(count)]

    def _older_keys(self, draw: Stream) -> list[int]:
        """Draw a range of consecutive keys, as many as are in use at a time, from a recent or old part of the run.

        A replica that is far behind has only old keys.
        """
        newest = len(self._keys) - len(self._in_use)
        first = self._keys.start + max(newest - draw.below(2 ** draw.below(newest.bit_length() + 1)), 0)
        return list(range(first, first + len(self._in_use)))

    def next_write(self, draw: Stream) -> tuple[str, list[MicroOp]]:
        """Draw a transaction with at least one append, and a random mix of further appends and reads."""
        operations = [self._next_append(draw)]
        for _ in range(draw.below(self.options["length"])):
            reads = draw.chance(1, 2)
            operations.append(["r", draw.choice(self._in_use), None] if reads else self._next_append(draw))
        return "txn", draw.shuffle(operations)

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the keys of the micro-operations that write."""
        return [key for f, key, _ in op.value if f != "r"] if op.f == "txn" else super().keys_to_write(op)

    def _next_append(self, draw: Stream) -> MicroOp:
        slot = draw.below(len(self._in_use))
        key = self._in_use[slot]
        value = self._writes[slot] = self._writes[slot] + 1
        if value >= self.writes_per_key:
            self._in_use[slot] = self._new_key()
            self._writes[slot] = 0
        return [self.write_op, key, value]

    def new_writes(self, count: int) -> list[MicroOp]:
        """Return ``count`` writes to one new key, which no other transaction will use."""
        key = self._new_key()
        return [[self.write_op, key, value] for value in range(1, count + 1)]

    def generator(self) -> Generator:
        """Return the generator of the main phase, whose load varies over time if the modes ask for that."""
        steady = super().generator()
        return Varied(steady, self) if self.modes.varies else steady

    def final_generator(self) -> Generator:
        """Return the generator that reads every list after all faults, with retries, within a time limit.

        A run whose load varies has many keys, so it waits only between attempts at the same read.
        """
        if not self.modes.varies:
            return super().final_generator()

        def reads() -> Generator:
            attempts = enumerate(repeat(f, value) for f, value in self.final_operations())
            return sequence(*[until_ok(stagger(attempt, RETRY_NS, f"final {number}")) for number, attempt in attempts])

        return time_limit(deferred(reads), FINAL_NS)

    def closing_reads(self) -> list[Any]:
        """Return read-only transactions, as lists of ``["r", key, None]``, for all keys of this part of the run."""
        chunks = (self._keys[start : start + FINAL_KEYS] for start in range(0, len(self._keys), FINAL_KEYS))
        return [[["r", key, None] for key in chunk] for chunk in chunks]


class Stretch(NamedTuple):
    """A period of a varied run, with the kind of load that it has.

    Attributes:
        length_ms: how long it lasts.
        writes_per_key: after so many writes, a new key takes the place of a key.
        pause_share: the micro-operations that a pause follows, in percent.
        longest_ms: the longest pause.
        skews: whether the transactions that write try write skew on new keys.
    """

    length_ms: int
    writes_per_key: int
    pause_share: int = 0
    longest_ms: int = 0
    skews: bool = False


STRETCHES: Final = (Stretch(1000, 32), Stretch(500, 32, 15, 200, skews=True), Stretch(500, 4, 15, 50))


class Varied(Wrapper):
    """Varies the transactions of a run on an SQL database by ``STRETCHES``: no single kind of load finds all bugs.

    SQL transactions last a millisecond, so one rarely outlasts two others. And the first write of a key differs from
    the rest: it inserts a row. PostgreSQL 12.3 missed a conflict only if a row was inserted and updated during a
    transaction.
    """

    def __init__(self, inner: Generator, workload: Append) -> None:
        super().__init__(inner)
        self._workload = workload
        length = workload.options["length"]
        self._stretches = cycle([stretch for stretch in STRETCHES if length > 1 or not stretch.skews])
        self._stretch = STRETCHES[0]
        self._end = 0
        self._draw: Stream | None = None
        self._planned: list[_Planned] = []

    def next(self, ctx: Context) -> NextOp:
        """Return the next transaction."""
        if ctx.time >= self._end:
            self._stretch = next(self._stretches)
            self._end = ctx.time + self._stretch.length_ms * MILLISECOND
            self._workload.writes_per_key = self._stretch.writes_per_key
        op = self.inner.next(ctx)
        if not isinstance(op, Op):
            return op
        draw = self._draw = self._draw or ctx.streams("variation")
        value, pauses = self._vary(op, draw)
        return op.replace(value=value, ext={**(op.ext or {}), PAUSES: pauses} if any(pauses) else op.ext)

    def _vary(self, op: Op, draw: Stream) -> _Planned:
        stretch = self._stretch
        if op.f == "txn" and (self._planned or stretch.skews):
            self._planned = self._planned or self._skew(draw)
            return self._planned.pop(0)
        pauses = [draw.between(1, stretch.longest_ms) if draw.chance(stretch.pause_share, 100) else 0 for _ in op.value]
        return op.value, [0, *pauses]

    def _skew(self, draw: Stream) -> list[_Planned]:
        """Plan two transactions that each write a key and read that of the other, and a third that overwrites one.

        The first one pauses, so that both others can run meanwhile.
        """
        (slow,) = self._workload.new_writes(1)
        (quick, again) = self._workload.new_writes(2)
        pause_ms = draw.between(1, self._stretch.longest_ms)
        return [
            ([slow, ["r", quick[1], None]], [0, pause_ms, 0]),
            (draw.shuffle([quick, ["r", slow[1], None]]), [0, 0, 0]),
            ([again], [draw.below(pause_ms), 0]),
        ]
