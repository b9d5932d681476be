"""The replies of the Go process that coordinates backups: see ``cluster/go/backups``. Stores appear by address."""

from typing import Literal

import msgspec


class Digest(msgspec.Struct, kw_only=True):
    """A key with the beginning of its value, the CRC of both, and the size of the value."""

    key: bytes
    crc: int
    size: int
    head: bytes = b""


class LogRow(Digest, kw_only=True):
    """A record in a file of the log backup."""

    kind: Literal["put", "delete", "value"]
    start_ts: int
    commit_ts: int


class LogFile(msgspec.Struct):
    """What one flush has stored."""

    name: str
    rows: list[LogRow] = []
    damage: str = ""


class OfRange(msgspec.Struct):
    """What one store says of ``start <= key < end``: its checkpoint ``ts``, its checksum, or its ``values``."""

    start: bytes
    end: bytes
    store: str
    ts: int = 0
    crc: int = 0
    count: int = 0
    size: int = 0
    values: list[Digest] = []


class BackupReply(msgspec.Struct, frozen=True):
    """The reply to any request. It has what the request found before its ``error``."""

    id: int
    error: str = ""
    is_final: bool = False
    ts: int = 0
    spans: list[OfRange] = []
    files: list[LogFile] = []
    pause: str = ""
    count: int = 0
    refused: bool = False
    sums: list[OfRange] = []
    views: list[OfRange] = []
    outcomes: dict[int, int] = {}
    absent: list[int] = []
    safe_ts: list[int] = []
