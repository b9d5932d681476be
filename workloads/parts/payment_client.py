"""The client of ``payments``: the bank's transfers with their evidence and a deadline, and the pages of the audit."""

import asyncio
import re
from bisect import bisect_left
from typing import Any, Final

from quorumquake.cluster.api import Snapshot, Store, Txn
from quorumquake.cluster.api.errors import Unavailable
from quorumquake.cluster.api.store import has_deadlines
from quorumquake.harness.core.op import DUE, UNCOUNTED, Op
from quorumquake.workloads.parts.bank_client import BankClient
from quorumquake.workloads.parts.bank_record import AccountKeys, RecordCodec
from quorumquake.workloads.parts.client import TxnClient

GRACE_S: Final = 1  # after the deadline, for a client library to say whether a commit may have happened
IDLE_S: Final = 10.0  # then a client of the reserve disconnects, because client-go polls PD and the stores
CONNECTED: Final = 15  # the first clients stay connected, so that a slow cluster does not pay for new connections
SCAN_KEYS: Final = 500  # even with the longest padding, they fit into one reply of a driver
PAGE_SCANS: Final = 10  # in one page of the audit, which is one operation
PAGE_S: Final = 1.5  # then a page begins no further scan, so that it ends within the time limit of an operation

# Evidence follows its account in the order of keys, so it lies in the same region. Its value repeats the id.
_EVIDENCE_KEY: Final = re.compile(rb"(\d{8})/([1-9]\d{0,17})")
_EVIDENCE: Final = re.compile(rb'\{"transfer":([1-9]\d{0,17}),"change":(-?[1-9]\d{0,8})\}')


class PaymentClient(BankClient):
    """Carries out the operations of one process. Those of the main phase give up after ``deadline_s``."""

    def __init__(self, store: Store, layout: AccountKeys, codec: RecordCodec, deadline_s: int) -> None:
        super().__init__(store, layout, codec)
        self._deadline_s = deadline_s
        self._idle: asyncio.TimerHandle | None = None

    async def invoke(self, op: Op) -> Op:
        """Carry out an operation. A client of the reserve disconnects if no further one follows soon."""
        self._stop_idling()
        try:
            return await super().invoke(op)
        finally:
            if (disconnect := getattr(self.store, "disconnect", None)) and int(op.process) >= CONNECTED:
                self._idle = asyncio.get_running_loop().call_later(IDLE_S, disconnect)

    async def close(self) -> None:
        """Close the connection."""
        self._stop_idling()
        await super().close()

    def _stop_idling(self) -> None:
        if self._idle is not None:
            self._idle.cancel()

    async def _perform(self, _: TxnClient, f: str, value: Any) -> None:
        if DUE not in value and UNCOUNTED not in value:
            await super()._perform(self, f, value)
            return
        self._give_up_after(self._deadline_s)
        try:
            async with asyncio.timeout(self._deadline_s + GRACE_S):
                await super()._perform(self, f, value)
        except TimeoutError:
            raise Unavailable(f"no answer within the deadline of {self._deadline_s} s") from None
        finally:
            self._give_up_after(None)

    def _give_up_after(self, seconds: int | None) -> None:
        # A library that knows the deadline can often prove that it sent no commit. Cancelling it leaves that in doubt.
        if has_deadlines(self.store):
            self.store.give_up_after(seconds)

    async def _move(self, txn: Txn, value: dict[str, Any]) -> None:
        await super()._move(txn, value)
        for account, change in sorted([(value["from"], -value["amount"]), (value["to"], value["amount"])]):
            key = b"%s/%d" % (self._layout.keys[account], value["id"])
            await txn.put(key, b'{"transfer":%d,"change":%d}' % (value["id"], change))

    async def _read(self, value: dict[str, Any]) -> None:
        if "start" in value:
            await self._read_page(value)
            return
        keys = (
            [self._layout.keys[account] for account in value["accounts"]] if "accounts" in value else self._layout.keys
        )

        async def get(txn: Txn | Snapshot) -> dict[bytes, bytes]:
            found: dict[bytes, bytes] = {}
            for first in range(0, len(keys), SCAN_KEYS):
                found |= await txn.batch_get(keys[first : first + SCAN_KEYS])
            return found

        found = await self.read(get)
        value["ts"] = self.notes.get("start_ts")
        self._note_read(value, found.items())

    async def _read_page(self, value: dict[str, Any]) -> None:
        """Read a page of the audit from the key ``start`` on, at the timestamp ``ts`` or else at a fresh one.

        The result has the ``accounts`` that the page covers, their records, the ``evidence``, and the start of the
        ``next`` page, which is None after the last key. Keys in the history lack the prefix of the run.

        If the value has ``closed``, the even accounts go there instead, each with its balance.
        """
        layout = self._layout
        ts = value["ts"] = value.get("ts") or await self.store.current_timestamp()
        start = layout.start + value["start"].encode("latin-1")
        pairs, end = await self._scan_page(await self.store.snapshot(ts), start)
        records: list[tuple[bytes, bytes]] = []
        evidence: list[list[int]] = []
        for key, data in pairs:
            name = key.removeprefix(layout.start)
            if layout.account_of(key) < len(layout.keys):
                records.append((key, data))
            elif entry := _entry_of(name, data):
                evidence.append(entry)
            else:
                value.setdefault("strange", []).append(name.decode("latin-1"))
        self._note_read(value, records)
        value["accounts"] = list(range(bisect_left(layout.keys, start), bisect_left(layout.keys, end)))
        if "closed" in value:
            value["closed"] = [record[:2] for record in value["read"] if record[0] % 2 == 0]
            value["read"] = [record for record in value["read"] if record[0] % 2]
            value["accounts"] = [account for account in value["accounts"] if account % 2]
        value["evidence"] = evidence
        value["next"] = None if end == layout.end else end.removeprefix(layout.start).decode("latin-1")

    async def _scan_page(self, snapshot: Snapshot, start: bytes) -> tuple[list[tuple[bytes, bytes]], bytes]:
        """Return the keys and values of a page, and the first key that it does not cover."""
        pairs: list[tuple[bytes, bytes]] = []
        now = asyncio.get_running_loop().time
        until = now() + PAGE_S
        for _ in range(PAGE_SCANS):
            found = await snapshot.scan(start, self._layout.end, SCAN_KEYS)
            pairs += found
            if len(found) < SCAN_KEYS:
                return pairs, self._layout.end
            start = found[-1][0] + b"\0"
            if now() >= until:
                break
        return pairs, start


def _entry_of(name: bytes, data: bytes) -> list[int] | None:
    """Return the account, the transfer and the change that a key and its value prove; None if they are no evidence."""
    key, value = _EVIDENCE_KEY.fullmatch(name), _EVIDENCE.fullmatch(data)
    return [int(key[1]), int(key[2]), int(value[2])] if key and value and key[2] == value[1] else None
