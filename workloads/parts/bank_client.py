"""The client of the bank: transfers, reads of all or some accounts, and readbacks.

An operation notes in its value what it has read and written so far. So the checkers know it even if the operation is
cancelled.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final, cast

from quorumquake.cluster.api import ReadFrom, Snapshot, Store, Txn
from quorumquake.cluster.api.errors import TooOld
from quorumquake.cluster.api.store import ScansReverse, driver_lacks, reads_latest, scans_reverse
from quorumquake.harness.core.op import EPOCH, SET_UP
from quorumquake.workloads.parts.bank_record import (
    AccountKeys,
    AccountRecord,
    CorruptRecord,
    RecordCodec,
    initial_record,
)
from quorumquake.workloads.parts.client import Refused, TxnClient
from quorumquake.workloads.parts.hot_account import HOT, leave_records
from quorumquake.workloads.parts.modes import PLAIN
from quorumquake.workloads.parts.setup import write_initial

# An old snapshot is read at the oldest of this many timestamps: seconds ago at usual rates.
REMEMBERED: Final = 8
SCANNED: Final = 8  # accounts that a scan of a later epoch scans, each by itself: other epochs lie between them

_Scan = Callable[[bytes, bytes, int], Awaitable[list[tuple[bytes, bytes]]]]  # takes the start, the end and a limit


async def open_accounts(store: Store, layout: AccountKeys, codec: RecordCodec, balances: Mapping[int, int]) -> None:
    """Write the first record of each account; return once all are surely there."""
    records = [initial_record(account, balance) for account, balance in balances.items()]
    await write_initial(store, {layout.keys[record.account]: codec.encode(record) for record in records})


class BankClient(TxnClient):
    """Carries out the bank's operations for one process."""

    def __init__(self, store: Store, layout: AccountKeys, codec: RecordCodec) -> None:
        super().__init__(store, self._perform)
        self._layout, self._codec = self._of_first_epoch = layout, codec
        self._epoch = 0  # that of the layout and the codec
        self._has_snapshots = not reads_latest(store)
        self._timestamps: deque[int] = deque(maxlen=REMEMBERED)

    async def _perform(self, _: TxnClient, f: str, value: Any) -> None:
        self._enter(self.modes.get(EPOCH, 0))
        if f == SET_UP:
            await open_accounts(self.store, self._layout, self._codec, dict(enumerate(value)))
            return
        await {"transfer": self._transfer, "read": self._read, "readback": self._read_back}[f](value)
        self._remember(value)

    def _enter(self, epoch: int) -> None:
        """Switch to the keys of ``epoch``, a part of a long run, unless they are already in use.

        Also discard the remembered timestamps, because they may be older than the epoch's initial data.
        """
        if epoch != self._epoch:
            layout, codec = self._of_first_epoch
            self._layout, self._codec = (layout.in_epoch(epoch), codec.in_epoch(epoch)) if epoch else (layout, codec)
            self._epoch = epoch
            self._timestamps.clear()

    # Transfers.

    async def _transfer(self, value: dict[str, Any]) -> None:
        if plan := value.get(HOT):
            commit = self.modes.get("commit", PLAIN["commit"])
            await leave_records(self.store, self._layout.keys[plan["account"]], plan, value["mode"], commit)
        try:
            _, value["commit_ts"] = await self.transact(lambda txn: self._move(txn, value), value["mode"])
        except CorruptRecord as corrupt:
            value["corrupt"] = [[corrupt.account, corrupt.data.hex()]]
            raise Refused("corrupt") from None

    async def _move(self, txn: Txn, value: dict[str, Any]) -> None:
        """Read both accounts of the transfer ``value``, and write the new balances; raise Refused if it is impossible.

        The read timestamp and the written records are added to ``value``.
        """
        value["ts"] = txn.start_ts
        records = await self._read_both(txn, value)
        if value["mode"] == "pessimistic":
            value["ts"] = txn.for_update_ts  # the first account is still locked, so it has not changed by then
        source, target = records.get(value["from"]), records.get(value["to"])
        amount = value["amount"]
        if word := _reason_to_refuse(source, target, value):
            self._remember(value)
            raise Refused(word)
        assert source
        assert target
        written = [
            source.successor(source.balance - amount, value["id"]),
            target.successor(target.balance + amount, value["id"]),
        ]
        written.sort(key=lambda record: record.account)
        value["write"] = [record.row() for record in written]
        for record in written:
            key = self._layout.keys[record.account]
            if value.get("closes") and record.account == value["from"]:
                await txn.delete(key)
            else:
                await txn.put(key, self._codec.encode(record))

    async def _read_both(self, txn: Txn, value: dict[str, Any]) -> dict[int, AccountRecord]:
        # All lock in ascending order, so that pessimistic transfers cannot deadlock.
        read = txn.get_for_update if value["mode"] == "pessimistic" else txn.get
        records: dict[int, AccountRecord] = {}
        value["read"] = []
        for account in sorted((value["from"], value["to"])):
            data = await read(self._layout.keys[account])
            if data is not None:
                records[account] = self._codec.decode(account, data)
            elif "last" in value and account == value["to"]:  # a closed account has no record
                records[account] = AccountRecord(*value["last"])
            if account in records:
                value["read"].append(records[account].row())
        return records

    # Reads.

    async def _read_back(self, value: dict[str, Any]) -> None:
        snapshot = await self.store.snapshot(value["ts"])
        pairs = await snapshot.batch_get([self._layout.keys[account] for account in value["accounts"]])
        self._note_read(value, pairs.items())

    async def _read(self, value: dict[str, Any]) -> None:
        if value["via"] in {"snapshot", "old-snapshot"} and not self._has_snapshots:
            value["via"] = "batch_get"
        if value["via"] in {"batch_get", "scan", "reverse-scan", "stale"}:
            pairs = await self.read(lambda txn: self._read_all(txn, value))
            value["ts"] = self.notes.get("start_ts")
        else:
            snapshot = await self._snapshot(value)
            pairs = (await snapshot.batch_get(self._layout.keys)).items()
        self._note_read(value, pairs)

    async def _read_all(self, txn: Txn | Snapshot, value: dict[str, Any]) -> Iterable[tuple[bytes, bytes]]:
        """Read all accounts by the method ``value["via"]``; change it to a simpler one if the store lacks it.

        A value that names ``accounts`` gets only those.
        """
        if "accounts" in value:
            return (await txn.batch_get([self._layout.keys[account] for account in value["accounts"]])).items()
        if value["via"] == "reverse-scan" and (not scans_reverse(txn) or driver_lacks(self.store, "scan-reverse")):
            value["via"] = "scan"
        if value["via"] == "scan" and driver_lacks(self.store, "scan"):
            value["via"] = "batch_get"
        reverse = value["via"] == "reverse-scan"
        keys = self._layout.keys
        if value["via"] not in {"scan", "reverse-scan"}:
            return (await txn.batch_get(keys)).items()
        scan = cast("ScansReverse", txn).scan_reverse if reverse else txn.scan
        if not self._epoch:
            return await self._scan(scan, reverse=reverse)
        scanned = [pair for key in keys[-SCANNED:] for pair in await scan(key, key + b"\xff", 2)]
        return [*(await txn.batch_get(keys[:-SCANNED])).items(), *scanned]

    async def _scan(self, scan: _Scan, *, reverse: bool) -> list[tuple[bytes, bytes]]:
        """Scan the accounts of the first epoch; return keys and values, without the keys of later epochs among them."""
        layout = self._layout
        pairs: list[tuple[bytes, bytes]] = []
        start = layout.start
        end = layout.end
        limit = len(layout.keys) + 1
        while True:
            page = await scan(start, end, limit)
            pairs += [pair for pair in page if not layout.is_of_later_epoch(pair[0])]
            if len(page) < limit or len(pairs) >= limit:
                return pairs
            if reverse:
                end = page[-1][0]
            else:
                start = page[-1][0] + b"\0"

    async def _snapshot(self, value: dict[str, Any], *read_from: ReadFrom) -> Snapshot:
        try:
            return await self.store.snapshot(await self._snapshot_ts(value), *read_from)
        except TooOld:  # in a deep run: read at a new timestamp instead
            self._timestamps.clear()
            return await self.store.snapshot(await self._snapshot_ts(value), *read_from)

    async def _snapshot_ts(self, value: dict[str, Any]) -> int:
        # A commit_ts can be ahead of PD, and another transaction may still commit there. Once a later operation has a
        # timestamp, PD has passed it.
        if value["via"] == "old-snapshot" and len(self._timestamps) < 2:
            value["via"] = "snapshot"
        ts = self._timestamps[0] if value["via"] == "old-snapshot" else await self.store.current_timestamp()
        value["ts"] = ts
        return ts

    def _note_read(self, value: dict[str, Any], pairs: Iterable[tuple[bytes, bytes]]) -> None:
        rows: list[list[int]] = []
        corrupt: list[list[Any]] = []
        for key, data in sorted(pairs):
            account = self._layout.account_of(key)
            try:
                rows.append(self._codec.decode(account, data).row())
            except CorruptRecord:
                corrupt.append([account, data.hex()])
        value["read"] = rows
        if corrupt:
            value["corrupt"] = corrupt

    def _remember(self, value: dict[str, Any]) -> None:
        # A snapshot at a commit_ts has exactly that commit as the newest of its accounts: the strictest test.
        ts = value.get("commit_ts") or value.get("ts")
        if ts is not None and value.get("via") not in {"old-snapshot", "stale"} and "of" not in value:
            self._timestamps.append(ts)


def _reason_to_refuse(source: AccountRecord | None, target: AccountRecord | None, value: dict[str, Any]) -> str:
    """Return why a transfer is impossible, as the error of the operation; empty if it is possible."""
    if source is None or target is None:
        return "missing-account"
    if source.balance < value["amount"]:
        return "insufficient-funds"
    return "not-empty" if value.get("closes") and source.balance > value["amount"] else ""
