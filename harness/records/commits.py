"""The entries that the records of the change feed and of backups share: what the clients wrote and read.

They describe bytes in the store, and not operations, so one ledger serves all workloads and all epochs. A key is the
text of ``key_text``, and a range is ``start <= key < end``. A value is the text of ``brief``.
"""

import hashlib
from typing import Final, Literal

import msgspec

END: Final = "\u0100"  # follows every key
ABSENT: Final = ""  # the value of a key that is deleted or was never written; TiKV stores no empty values for us
HEAD: Final = 32  # bytes of a value that stay readable

_READABLE: Final = bytes(byte if byte in range(32, 127) and byte != ord("\\") else ord(".") for byte in range(256))

RowKind = Literal["prewrite", "commit", "rollback", "committed", "initialized"]


def key_text(prefix: bytes, key: bytes) -> str:
    """Return a key without the run's prefix, as a text that sorts like the bytes.

    A key below the prefix becomes empty, and a key above the prefix becomes ``END``.
    """
    if key.startswith(prefix):
        return key[len(prefix) :].decode("latin-1")
    return "" if key < prefix else END


def brief(value: bytes | None) -> str:
    """Return the beginning of a value with a hash of all its bytes, or ``ABSENT``."""
    if not value:
        return ABSENT
    return f"{readable_head(value)}#{hashlib.blake2b(value, digest_size=6).hexdigest()}"


def readable_head(value: bytes) -> str:
    """Return the beginning of a value, in characters that JSON need not escape."""
    return value[:HEAD].translate(_READABLE).decode().replace('"', "'")


class Line(msgspec.Struct, array_like=True, gc=False, tag=str.lower):
    """One line of the file: a JSON array that begins with the name of its class in lower case."""


# What the clients did.


class Attempt(Line):
    """A transaction is about to commit. Without a later ``Outcome``, the result of the commit is unknown."""

    start_ts: int
    writes: dict[str, str]
    optional: list[str] = []  # keys that it inserted and then deleted, which a client need not send


class Outcome(Line):
    """A commit was acknowledged at ``commit_ts``; if that is 0, it has certainly failed."""

    start_ts: int
    commit_ts: int


class Read(Line):
    """A snapshot had these values, and no other keys in the range. A read of single keys has an empty range."""

    ts: int
    values: dict[str, str]
    start: str = ""
    end: str = ""


class SafePoint(Line):
    """Garbage collection may have reached ``ts``.

    The run records its own safe points before it sets them. Where others may collect, it asks PD between receiving and
    recording a snapshot or a row ``initialized``.
    """

    ts: int


# What the follower of the commits did: the subscriber of the feed, or the coordinator of backups.


class Began(Line):
    """The copy starts from this snapshot of all keys. It precedes the operations and the subscriptions."""

    ts: int
    values: dict[str, str]
    prefix: str


class Tick(Line):
    """The time of the history, about once a second, with the newest timestamp that PD has given the follower."""

    time_ns: int
    ts: int
    is_main_phase: bool


class Stuck(Line):
    """The follower gave up. The sentence, without a full stop, names the region and the lock, or the error."""

    sentence: str


class Complete(Line):
    """The follower has read its last snapshot. Without this entry, the end of the record may be missing."""


class Settled(Line):
    """The stores were asked about commits whose outcome was unknown.

    Attributes:
        outcomes: by start_ts, the commit_ts, or 0 after a rollback.
        absent: the start_ts of the transactions that cannot commit at ``ts`` or earlier.
    """

    ts: int
    outcomes: dict[int, int]
    absent: list[int]
