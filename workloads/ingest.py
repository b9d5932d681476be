"""Three ways to write many rows: one by one, in one batch, and in several batches at once."""

import asyncio
import contextlib
import itertools
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from quorumquake.checkers.invariants import Finding, Invariant
from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import Undetermined
from quorumquake.harness.core.interfaces import Checker, WorkloadOption
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.base import TxnWorkload, read_share
from quorumquake.workloads.parts.client import Reads, Transaction, TxnClient

WAYS: Final = frozendict({"single": "one by one", "batch": "in batches", "concurrent": "in concurrent batches"})
BATCHES: Final = 4  # written at once by `concurrent`
PATIENCE_S: Final = 1.0  # until a client writes a batch again


class Ingest(TxnWorkload):
    """Write rows in single transactions, in batches, and in concurrent batches: each exactly once.

    A client that gets no answer writes the rows again. That is safe because each row keeps its key. The value of
    a completion has the rows that the store has acknowledged.
    """

    name = "ingest"
    claim = "linearizable"
    driver_needs = ("scan",)
    MISTAKES = frozendict({
        "new-keys": "The application gives rows new keys when it writes them again after an unknown outcome."
    })
    OPTIONS = (
        WorkloadOption("rows", 8, "rows that one operation writes", minimum=BATCHES),
        read_share(1),  # each read returns all rows
    )

    def client(self, store: Store) -> TxnClient:
        """Make the client of one process. It can write several batches at once."""
        writers = [TxnClient(store, self._write_batch) for _ in range(BATCHES)]

        async def perform(client: TxnClient, f: str, value: Any) -> Any:
            if f not in WAYS:
                return await self.transact(client, f, value)
            rows = value["rows"]
            value["acknowledged"] = []
            if f == "concurrent":
                batches = [rows[start::BATCHES] for start in range(BATCHES)]
                ops = [Op(0, 0, f"rows {batch[0]}", INVOKE, "write", batch) for batch in batches]
                done = await asyncio.gather(*(writer.invoke(op) for writer, op in zip(writers, ops, strict=True)))
                for op in done:
                    value["acknowledged"] += op.value if op.type == OK else []
                client.notes["earlier"] = [notes for op in done for notes in _transactions(op)]
                return value
            for batch in [[row] for row in rows] if f == "single" else [rows]:
                await self._write_batch(client, "write", batch)
                value["acknowledged"] += batch
            return value

        return self.client_of(store, perform)

    async def _write_batch(self, client: TxnClient, f: str, rows: list[int]) -> None:
        """Write rows in one transaction, and again as long as the outcome is unknown."""
        for attempt in itertools.count():
            suffix = f" {attempt}" if self.mistake == "new-keys" else ""
            with contextlib.suppress(Undetermined, TimeoutError):
                async with asyncio.timeout(PATIENCE_S):
                    await self.transact(client, f, {f"{row}{suffix}": row for row in rows})
                    return

    async def write(self, txn: Transaction, rows: dict[str, int]) -> None:
        """Write each value of ``rows`` at its key."""
        for key, row in rows.items():
            await txn.put(key, row)

    async def read(self, txn: Reads, _: None) -> list[int]:
        """Read all rows in one snapshot."""
        return sorted((await txn.scan()).values())

    def next_write(self, draw: Stream) -> tuple[str, dict[str, list[int]]]:
        """Draw a write of new rows: in single transactions, in batches, or in concurrent batches."""
        rows = [next(self.unique) for _ in range(self.options["rows"])]
        return draw.choice(tuple(WAYS)), {"rows": rows}

    def checkers(self) -> list[Checker]:
        """Return the checker for lost, duplicate and unexpected rows, followed by the base class's checkers."""
        return [Invariant("rows", find_wrong_rows, measure_speed), *super().checkers()]


def _transactions(op: Op) -> list[dict[str, Any]]:
    """Return a dict per transaction of an operation, oldest first, with its reads, written keys and timestamps."""
    last = dict(op.ext or {})
    return [*last.pop("earlier", ()), last]


def find_wrong_rows(history: History) -> Iterator[Finding]:
    """Find acknowledged rows that a later read misses, rows that it returns twice, and rows of failed writes."""
    failed = {row: op.index for op in history.ops(FAIL_CODE) if op.f in WAYS for row in op.value["rows"]}
    acknowledged: dict[int, int] = {}  # the index of the completion, by row
    for op in history.ops():
        if op.type == INVOKE or not op.is_regular:
            continue
        if op.f != "read":
            acknowledged |= dict.fromkeys(op.value.get("acknowledged", ()), op.index)  # a killed client reports none
        elif op.type == OK:
            found = Counter(op.value)
            began = int(history.pair[op.index])
            for row, index in list(acknowledged.items()):
                if index < began and row not in found:
                    del acknowledged[row]  # each row counts once
                    text = f"row {row} was acknowledged, but a later read does not have it"
                    yield "lost-row", [index, op.index], text
            for row, count in found.items():
                if count > 1:
                    yield "doubled-row", [op.index], f"row {row} is there {count} times"
                if row in failed:
                    yield "unexpected", [failed[row], op.index], f"the write of row {row} failed, but a read has it"


def measure_speed(history: History) -> str:
    """Return a line on the rows per second that a client wrote one by one, in batches and in concurrent batches."""
    rows: Counter[str] = Counter()
    took: Counter[str] = Counter()
    for op in history.ops(OK_CODE):
        if op.is_regular and op.f in WAYS:
            rows[op.f] += len(op.value["acknowledged"])
            took[op.f] += op.time - int(history.time[history.pair[op.index]])
    speeds = [f"{rows[f] * SECOND / max(took[f], 1):,.0f} {words}" for f, words in WAYS.items()]
    return f"rows written by a client in a second: {', '.join(speeds)}"
