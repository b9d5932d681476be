"""The client of the workload ``table``: the bank's client with TiDB's rows, an index, and selects."""

import hashlib
import itertools
import struct
import zlib
from typing import Any, Final, cast

import msgspec
from msgspec.structs import replace

from quorumquake.cluster.api import Snapshot, Store, Txn
from quorumquake.cluster.api.store import Selects
from quorumquake.harness.records.table.keys import ROWS, TABLE_END, index_key, row_key
from quorumquake.harness.records.table.selects import PARTS, SELECT, TABLE, Part, Query
from quorumquake.workloads.parts.bank_client import BankClient
from quorumquake.workloads.parts.bank_record import AccountKeys, AccountRecord, CorruptRecord, RecordCodec

INDEX_VALUE: Final = b"0"  # of each entry of an index that is not unique

# Version 2 of TiDB's rows: a flag, five columns that are not NULL and none that is, and the ids of the columns.
_HEADER: Final = struct.pack("<BBHH5B", 128, 0, 5, 0, 2, 3, 4, 5, 6)
_ENDS: Final = struct.Struct("<5H")
# TiKV keeps a value above 255 bytes in a column family of its own, so some notes end near that size.
_NOTE_SIZES: Final = (*[range(8, 40)] * 5, range(220, 240), range(220, 240), range(240, 2000))


class RowKeys(AccountKeys):
    """The keys of the table's rows. The table has no epochs."""

    def __init__(self, run_id: str, accounts: int) -> None:
        super().__init__(run_id, accounts, workload=TABLE)
        self.start, self.end = ROWS, TABLE_END

    def key_in_epoch(self, account: int, epoch: int) -> bytes:  # noqa: ARG002
        """Return the key of an account's row."""
        return row_key(account)


class RowCodec(RecordCodec):
    """Converts records to rows. The last column, the note, follows from all others, and so shows any damage."""

    def encode(self, record: AccountRecord) -> bytes:
        """Return the row with the balance, the version, the writer, the previous writer and the note."""
        columns = [*map(_shortest, record.row()[1:]), self.note_of(record)]
        return _HEADER + _ENDS.pack(*itertools.accumulate(map(len, columns))) + b"".join(columns)

    def decode(self, account: int, data: bytes) -> AccountRecord:
        """Return the record in a row. Raises CorruptRecord unless ``encode`` makes these very bytes of it."""
        columns = data[len(_HEADER) + _ENDS.size :]
        ends = _ENDS.unpack_from(data, len(_HEADER)) if columns else ()
        numbers = [columns[start:end] for start, end in itertools.pairwise((0, *ends[:-1]))]
        if numbers and all(len(number) <= 8 for number in numbers):
            record = AccountRecord(account, *(int.from_bytes(number, "little", signed=True) for number in numbers))
            if self.encode(record) == data:
                return record
        raise CorruptRecord(account, data)

    def note_of(self, record: AccountRecord) -> bytes:
        """Return the last column of a record's row."""
        noise = hashlib.shake_128(str(record.row()).encode())
        draw, which = divmod(int.from_bytes(noise.digest(4)), len(_NOTE_SIZES))
        sizes = _NOTE_SIZES[which]
        return noise.digest(sizes[draw % len(sizes)])

    def checked(self, query: Query, part: Part) -> Part:
        """Return a part whose whole rows have only account, balance and version, once their notes fit.

        The Go program gives the CRC-32 of each note.
        """
        if query.kind not in ("rows", "lookup"):
            return part
        wrong = (row[0] for row in part.rows if zlib.crc32(self.note_of(AccountRecord(*row[:-1]))) != row[-1])
        damage = next((f"no transfer has written its row of account {account}" for account in wrong), part.damage)
        return replace(part, rows=tuple(row[:3] for row in part.rows), damage=damage)


def _shortest(number: int) -> bytes:
    size = next(size for size in (1, 2, 4, 8) if -(1 << 8 * size - 1) <= number < 1 << 8 * size - 1)
    return number.to_bytes(size, "little", signed=True)


class TableClient(BankClient):
    """Carries out the table's operations for one process."""

    def __init__(self, store: Store, layout: RowKeys, codec: RowCodec) -> None:
        super().__init__(store, layout, codec)
        self._rows = codec

    async def _move(self, txn: Txn, value: dict[str, Any]) -> None:
        """Move the money, and update the index entries of both accounts.

        The entries need no lock of their own, because a transaction changes one only together with its row.
        """
        await super()._move(txn, value)
        for (account, old, *_), (_, new, *_) in zip(value["read"], value["write"], strict=True):
            if not ("last" in value and account == value["to"] and old == 0):  # a closed account has no entry
                await txn.delete(index_key(old, account))
            if not (value.get("closes") and account == value["from"]):
                await txn.put(index_key(new, account), INDEX_VALUE)

    async def _read(self, value: dict[str, Any]) -> None:
        if SELECT not in value:
            await super()._read(value)
            return
        query = msgspec.convert(value[SELECT], Query)

        async def select(snapshot: Snapshot) -> list[Part]:
            try:
                return await cast("Selects", snapshot).select(query)
            finally:
                value["ts"] = snapshot.ts

        if value["via"] == "stale":
            parts = await self._read_stale(select)
        elif value["via"] == "snapshot":
            parts = await self.read_at(await self._snapshot_ts(value), select)
        else:
            snapshot = await self._snapshot(value, self.modes.get("read_from", "leader"))
            parts = await select(snapshot)
            self._note(read_sources=snapshot.read_sources)
        value[PARTS] = msgspec.to_builtins([self._rows.checked(query, part) for part in parts])
