"""The entries of ``backups.jsonl``: what TiKV stored, restored and ingested, and what the clients committed meanwhile.

The coordinator and all clients append to this one file. It shares the clients' entries, and the texts of keys, with
``harness.records.commits``. A value is the text of ``value_text``. Restored and ingested keys appear without their tag,
as if they lay below the run's prefix.
"""

from functools import cache
from typing import Final, Literal

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.records.commits import (
    ABSENT,
    Attempt,
    Began,
    Complete,
    Line,
    Outcome,
    SafePoint,
    Settled,
    Stuck,
    Tick,
    readable_head,
)

POLL_MS: Final = 1_000  # the least time between two entries ``Waited``

_ONES: Final = 2**64 - 1
_POLYNOMIAL: Final = 0xC96C5795D7870F42  # of CRC-64/XZ, reflected


@cache
def _crc_table() -> list[int]:
    table = list(range(256))
    for _ in range(8):
        table = [(crc >> 1) ^ (_POLYNOMIAL if crc & 1 else 0) for crc in table]
    return table


def crc64(data: bytes) -> int:
    """Return the CRC-64/XZ of the data. TiKV's checksum of a range is the XOR of these over each key with its value."""
    table, crc = _crc_table(), _ONES
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    return crc ^ _ONES


def value_text(head: bytes, crc: int, size: int) -> str:
    """Return the beginning of a value, the CRC of its key and itself, and its size; ``ABSENT`` if it has no bytes."""
    return f"{readable_head(head)}#{crc:016x}#{size}" if size else ABSENT


def crc_and_size(value: str) -> tuple[int, int]:
    """Return the CRC and the size that a ``value_text`` contains."""
    _, crc, size = value.rsplit("#", 2)
    return int(crc, 16), int(size)


# The log backup.


class StoredRow(msgspec.Struct, array_like=True, gc=False):
    """A commit record, or a ``value`` that is too long for its ``put``."""

    kind: Literal["put", "delete", "value"]
    key: str
    start_ts: int
    commit_ts: int
    value: str


class Flushed(Line):
    """The storage has a new file of metadata, which names these rows. ``damage`` says why it lacks some.

    It replaces an earlier ``file`` of the same name.
    """

    time_ns: int
    file: str
    rows: list[StoredRow]
    damage: str = ""


class Span(msgspec.Struct, array_like=True, frozen=True):
    """A store says that the storage has all commits of a range up to ``ts``."""

    start: str
    end: str
    ts: int
    store: str


class Announced(Line):
    """The checkpoints of all keys. All files that existed when the stores announced them precede this entry."""

    time_ns: int
    spans: list[Span]


class Paused(Line):
    """A store has paused the task, and the coordinator resumes it."""

    time_ns: int
    reason: str


class Removed(Line):
    """The coordinator has removed the task. The next one starts at the last checkpoint, and adds to the same files."""

    time_ns: int


class Waited(Line):
    """After the faults, the checkpoint of the log backup is still behind.

    It may stand still for at most ``bound_ms``, unless an ``obstacle`` explains that.
    """

    time_ns: int
    bound_ms: int
    obstacle: str


# Backups, restores and ingests.


class Sum(msgspec.Struct, array_like=True, frozen=True):
    """A store's checksum of a range, with the number of its keys and their bytes."""

    start: str
    end: str
    store: str
    crc: int
    count: int
    size: int


class Summed(Line):
    """A backup or the coprocessor has covered all keys at ``ts``; an increment, those that changed after ``since``."""

    time_ns: int
    what: Literal["full backup", "increment", "checksum"]
    since: int
    ts: int
    sums: list[Sum]


class View(msgspec.Struct, array_like=True, frozen=True):
    """The keys and values of a range, as the replicas on ``stores`` have all returned them."""

    start: str
    end: str
    stores: list[str]
    values: dict[str, str]


class Restored(Line):
    """A fresh range got the backups up to ``since``, and the log up to ``ts``."""

    time_ns: int
    since: int
    ts: int
    views: list[View]


class Ingested(Line):
    """One request has ingested these new keys, or was refused, or has an unknown outcome."""

    time_ns: int
    outcome: Literal["ok", "refused", "unknown"]
    values: dict[str, str]


class Found(Line):
    """What the replicas have of the ingested keys, after the last ingest."""

    time_ns: int
    views: list[View]


class Failed(Line):
    """A backup, a checksum or a restore did not end in time. Faults may cause that."""

    time_ns: int
    what: str
    error: str


OfClients = Attempt | Outcome | SafePoint
OfRun = Began | Tick | Stuck | Complete | Settled
OfLog = Flushed | Announced | Paused | Removed | Waited
Entry = OfClients | OfRun | OfLog | Summed | Restored | Ingested | Found | Failed
BACKUPS: Final = Record[Entry]("backups.jsonl", Entry)
