"""Encode the bank's operations as integers, so that a check of a million operations parses no JSON.

The encoder refuses every operation that does not have the bank's form. Wrong contents, such as a wrong sum or an
unknown version, pass: the checkers report them.
"""

from collections.abc import Sequence
from typing import Annotated, Final, Literal

import msgspec

from quorumquake.harness.core.interfaces import ABSENT
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.columns import UNCOUNTED_FLAG

# Bits of the field ``flags``.
FINAL: Final = 1  # a read after all faults were healed
OLD_SNAPSHOT: Final = 2  # a read at a timestamp that is older than the operation
CORRUPT: Final = 4  # the operation read a corrupt record
INSUFFICIENT: Final = 8  # the transfer failed for lack of money
READBACK: Final = 16  # a read, after the run, of what a transfer wrote, at its commit_ts
PESSIMISTIC: Final = 32  # the transfer locks each account when it reads it, so it reads them at different times
OPENS: Final = 64  # the transfer opens the account that it pays into
CLOSES: Final = 128  # the transfer closes the account that it takes from: it empties it and deletes its record
READ_LATER: Final = 256  # ``ts`` is when the transfer began; it locked and read its accounts at unknown later times
PARTIAL: Final = 512  # the read asks only for the accounts that it names
INCOMPLETE: Final = 1024  # such a read has succeeded, but lacks one of them

READ, WRITE = range(2)  # the column ``kind`` of rows

_NO_TRANSFER: Final = (ABSENT, ABSENT, ABSENT)

_READ_TIMES: Final = frozenset(("locks", "for_update_ts"))  # ``ext`` has one if ``ts`` is such a time

_Int64 = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]
_Natural = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
_Id = Annotated[int, msgspec.Meta(ge=1, le=2**63 - 1)]
_Previous = Annotated[int, msgspec.Meta(ge=ABSENT, le=2**63 - 1)]
_Record = tuple[_Natural, _Int64, _Natural, _Natural, _Previous]  # account, balance, version, writer, previous
_Corrupt = list[tuple[_Natural, str]]


class _Transfer(msgspec.Struct, rename={"from_": "from"}):
    id: _Id
    from_: _Natural
    to: _Natural
    amount: _Natural
    mode: Literal["optimistic", "pessimistic"] = "optimistic"
    last: _Record | None = None  # the last record of the account to open; an account that is new has an empty one
    closes: bool = False
    ts: _Natural | None = None
    read: list[_Record] = []
    write: list[_Record] = []
    commit_ts: _Natural | None = None
    corrupt: _Corrupt = []


class _BankReadValue(msgspec.Struct):
    id: _Id
    via: Literal["batch_get", "scan", "reverse-scan", "snapshot", "old-snapshot", "stale"] = "batch_get"
    final: bool = False
    uncounted: bool = False
    accounts: list[_Natural] | None = None  # None: all
    ts: _Natural | None = None
    read: list[_Record] = []
    corrupt: _Corrupt = []


class _Readback(msgspec.Struct):
    id: _Id
    of: _Id
    ts: _Natural
    accounts: list[_Natural]
    read: list[_Record] = []
    corrupt: _Corrupt = []


class BankEncoder:
    """The ``RowEncoder`` of the bank.

    The fields of an operation are its id, its read timestamp, its commit timestamp, the flags, the id of the transfer
    that it reads back, and the accounts and the amount of a transfer. A row is a record that the operation read or
    wrote. Invocations have no rows.
    """

    name = "bank"
    version = 4
    fields: tuple[str, ...] = ("id", "ts", "commit_ts", "flags", "of", "from", "to", "amount")
    row_fields: tuple[str, ...] = ("kind", "account", "balance", "version", "writer", "previous")

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return the operation as integers, and a flat list of six integers per account that it read or wrote.

        The first result has its id, read and commit timestamps, flags, the id of the transfer that it verifies, and a
        transfer's accounts and amount.

        Raises:
            ValueError: the operation is malformed.
        """
        try:
            if op.f == "read":
                return _encode_read(op, msgspec.convert(op.value, _BankReadValue))
            if op.f == "transfer":
                return _encode_transfer(op, msgspec.convert(op.value, _Transfer))
            if op.f == "readback":
                return _encode_readback(op, msgspec.convert(op.value, _Readback))
        except msgspec.ValidationError as error:
            raise ValueError(
                f"not a {op.f} of a bank with versions (if the records have none, use --kind bank-totals): {error}"
            ) from None
        if not op.is_regular:
            return (ABSENT, ABSENT, ABSENT, 0, ABSENT, *_NO_TRANSFER), ()
        raise ValueError(f"a bank has no operation {op.f!r}, only transfer, read, readback")


def _encode_read(op: Op, value: _BankReadValue) -> tuple[Sequence[int], Sequence[int]]:
    flags = (
        (FINAL if value.final else 0)
        | (UNCOUNTED_FLAG if value.uncounted else 0)
        | (OLD_SNAPSHOT if value.via in ("old-snapshot", "stale") else 0)
        | (CORRUPT if value.corrupt else 0)
    )
    if value.accounts is not None:
        is_incomplete = op.type == OK and set(value.accounts).difference(record[0] for record in value.read)
        flags |= PARTIAL | (INCOMPLETE if is_incomplete else 0)
    ts = ABSENT if value.ts is None else value.ts
    rows = () if op.type == INVOKE else _rows_read(value.read)
    return (value.id, ts, ABSENT, flags, ABSENT, *_NO_TRANSFER), rows


def _encode_readback(op: Op, value: _Readback) -> tuple[Sequence[int], Sequence[int]]:
    flags = READBACK | OLD_SNAPSHOT | (CORRUPT if value.corrupt else 0)
    rows = () if op.type == INVOKE else _rows_read(value.read)
    if not {record[0] for record in value.read} <= set(value.accounts):
        raise ValueError("a readback must read the accounts that it names")
    return (value.id, value.ts, ABSENT, flags, value.of, *_NO_TRANSFER), rows


def _rows_read(records: list[_Record]) -> list[int]:
    rows: list[int] = []
    last = -1
    for account, balance, version, writer, previous in records:
        if account <= last:
            raise ValueError("a read must return its records in ascending order of accounts, each once")
        last = account
        rows += (READ, account, balance, version, writer, previous)
    return rows


def _encode_transfer(op: Op, value: _Transfer) -> tuple[Sequence[int], Sequence[int]]:
    if value.from_ == value.to:
        raise ValueError("a transfer needs two different accounts")
    flags = (
        (CORRUPT if value.corrupt else 0)
        | (INSUFFICIENT if op.error_word == "insufficient-funds" else 0)
        | (PESSIMISTIC if value.mode == "pessimistic" else 0)
        | (OPENS if value.last else 0)
        | (CLOSES if value.closes else 0)
    )
    if value.mode == "pessimistic" and value.ts is not None and _READ_TIMES.isdisjoint(op.ext or ()):
        flags |= READ_LATER
    ts = ABSENT if value.ts is None else value.ts
    commit_ts = ABSENT if value.commit_ts is None else value.commit_ts
    fields = (value.id, ts, commit_ts, flags, ABSENT, value.from_, value.to, value.amount)
    if op.type == INVOKE:
        return fields, ()
    if op.type == OK and not len(value.read) == len(value.write) == 2:
        raise ValueError("a transfer that is ok must have read two records and written two")
    rows: list[int] = []
    for kind, records in ((READ, value.read), (WRITE, value.write)):
        last = -1
        for account, balance, version, writer, previous in records:
            if account not in (value.from_, value.to) or account == last:
                raise ValueError("a transfer must read and write each of its two accounts once")
            last = account
            rows += (kind, account, balance, version, writer, previous)
    for record in value.write:
        if record[2] < 1 or record[3] != value.id:
            raise ValueError("a record that a transfer writes must have its id as writer and a version of at least 1")
    return fields, rows


BANK_ENCODER: Final = BankEncoder()
