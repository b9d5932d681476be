"""What a store must give back, and the entries of ``usage.jsonl``. docs/reference/leaks.md has TiKV's promises."""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

LEAKED: Final = "leaked-"  # begins the name of each leak
LEAK_CHECKER: Final = "leaks"
NO_GAUGE: Final = "its release has no gauge for them"  # a reason in ``Reading.unseen``; stored records have this text

SNAPSHOTS: Final = "engine-snapshots"
WAITING_LOCKS: Final = "waiting-locks"
COMMANDS: Final = "commands"
FEED_CONNECTIONS: Final = "feed-connections"
FEED_REGIONS: Final = "feed-regions"
FEED_BYTES: Final = "feed-bytes"
SNAPSHOT_FILES: Final = "snapshot-files"
IMPORT_FILES: Final = "import-files"
REPLICAS: Final = "replicas"
RANGES: Final = "ranges"


class Holding(NamedTuple):
    """A kind of thing that an idle store must not hold.

    Attributes:
        anomaly: the name of its leak.
        noun: the things in words.
        follows_regions: each split, merge or move of a region can create a new one.
    """

    anomaly: str
    noun: str
    follows_regions: bool = False


HOLDINGS: Final = {
    SNAPSHOTS: Holding("leaked-snapshots", "snapshots of RocksDB"),
    WAITING_LOCKS: Holding("leaked-requests", "requests that wait for a lock"),
    COMMANDS: Holding("leaked-requests", "commands in the scheduler"),
    FEED_CONNECTIONS: Holding("leaked-subscriptions", "connections of the change feed"),
    FEED_REGIONS: Holding("leaked-subscriptions", "regions of the change feed"),
    FEED_BYTES: Holding("leaked-subscriptions", "bytes in the change feed's buffers"),
    SNAPSHOT_FILES: Holding("leaked-files", "obsolete files of Raft snapshots", follows_regions=True),
    IMPORT_FILES: Holding("leaked-files", "obsolete files of imports", follows_regions=True),
    REPLICAS: Holding("leaked-replicas", "removed replicas", follows_regions=True),
    RANGES: Holding("leaked-replicas", "key ranges of destroyed replicas", follows_regions=True),
}
# The fields of ``Usage`` in words.
MEASURES: Final = {"memory": "memory", "threads": "threads", "files": "open files", "disk": "disk space"}
IN_BYTES: Final = ("memory", "disk")


class Usage(msgspec.Struct, frozen=True, tag="usage", omit_defaults=True):
    """What the process of a store uses at a time of the history, in ns. None: it was not measured."""

    time: int
    node: str
    memory: int | None = None
    threads: int | None = None
    files: int | None = None
    disk: int | None = None


class Idle(msgspec.Struct, frozen=True, tag="idle"):
    """The cluster has settled, and all clients have ended. ``bounds_ms`` has how long each holding may stay."""

    time: int
    bounds_ms: dict[str, int]


class Reading(msgspec.Struct, frozen=True, tag="reading", omit_defaults=True):
    """What an idle store holds.

    Attributes:
        process: when its process started.
        regions: a digest of the regions and their replicas, as PD lists them.
        held: the amount of each holding that was measured.
        unseen: why each other holding was not measured, as a phrase.
        named: some of the files or replicas behind an amount.
        oldest_s: the age of its oldest snapshot of RocksDB.
    """

    time: int
    node: str
    process: int = 0
    regions: int = 0
    held: dict[str, int] = {}
    unseen: dict[str, str] = {}
    named: dict[str, list[str]] = {}
    oldest_s: int = 0


Entry = Usage | Idle | Reading
