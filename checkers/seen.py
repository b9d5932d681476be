"""Who wrote what a read saw, as our clients record it. The checkers, the incidents and the timeline all read it here.

Most workloads note in ``ext`` which version of each key a transaction read, at which timestamp, and when it committed
(``workloads.parts.client``). A version has the unique name of its writer. The records of the bank name it themselves.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import msgspec

from quorumquake.harness.core.op import Op

Key = int | str


class SeenTxn(msgspec.Struct, gc=False):
    """What the history notes of a transaction. A million of them must fit into memory.

    Attributes:
        position: the position of its completion.
        writer: the name of the versions that it wrote; None if it wrote nothing, and in older histories.
        read_ts: see ``read_timestamp``.
        commit_ts: its commit timestamp; None if it wrote nothing, or if its commit was not acknowledged.
        seen: the key and the writer of each version that it read, one after the other. An absent key has no writer.
        scanned: whether all keys without a read were absent.
        written: the keys that it wrote.
        deleted: those of them that it deleted.
    """

    position: int
    writer: str | None
    read_ts: int | None
    commit_ts: int | None
    seen: tuple[Any, ...]
    scanned: bool
    written: tuple[Key, ...]
    deleted: tuple[Key, ...]

    @property
    def reads(self) -> Iterator[tuple[Key, str | None]]:
        """Each key that the transaction read, with the writer of the version that it saw, or None."""
        each = iter(self.seen)
        return zip(each, each, strict=True)

    @staticmethod
    def of(position: int, notes: Mapping[str, Any], shared: Callable[[Any], Any] = lambda value: value) -> SeenTxn:
        """Build a transaction from ``notes``: the timestamps, reads and written keys that its client recorded.

        ``position`` is that of its completion. ``shared`` returns one object for all equal keys and writers.
        """
        return SeenTxn(
            position,
            shared(notes.get("writer")),
            read_timestamp(notes),
            notes.get("commit_ts"),
            tuple([shared(field) for key, writer in notes.get("reads", ()) for field in (key, writer)]),
            notes.get("scanned", False),
            tuple(dict.fromkeys(map(shared, notes.get("written", ())))),  # older versions named a key for each write
            tuple(map(shared, notes.get("deleted", ()))),
        )


def read_timestamp(notes: Mapping[str, Any]) -> int | None:
    """Return the timestamp at which a transaction made all its reads; None if that is not certain.

    A pessimistic one reads each key when it locks it. Only a commit proves that it still held all locks at its last
    for_update_ts, so that nothing it had read had changed by then.

    ``notes`` has the timestamps that its client recorded.
    """
    if locked_at := notes.get("for_update_ts"):
        return locked_at if notes.get("commit_ts") else None
    return notes.get("start_ts")


class SeenAccount(NamedTuple):
    """An account as an operation of the bank read or wrote it."""

    account: int
    balance: int
    version: int
    writer: int
    previous: int


def is_record(value: Any) -> bool:
    """Return whether a value is a list of five integers: account, balance, version, writer and previous writer."""
    if type(value) is not list or len(value) != 5:
        return False
    account, balance, version, writer, previous = value
    return type(account) is type(balance) is type(version) is type(writer) is type(previous) is int


def records_of(op: Op, access: str) -> list[SeenAccount]:
    """Return the account states that an operation read or wrote, as ``access`` says; skip malformed ones."""
    found = op.value.get(access) if isinstance(op.value, dict) else None
    return [SeenAccount(*record) for record in found if is_record(record)] if isinstance(found, list) else []


def accounts_read(value: Mapping[str, Any]) -> list[tuple[int, int]]:
    """Return each account that an operation of the bank read, with the id of the transfer that wrote this version."""
    return [(account, writer) for account, _, _, writer, _ in value.get("read") or ()]


def accounts_written(value: Mapping[str, Any]) -> list[tuple[int, int]]:
    """Return each account that a transfer wrote, with the id of the transfer whose version it replaced."""
    return [(account, previous) for account, _, _, _, previous in value.get("write") or ()]
