"""The settings of TiKV that ``--vary-settings`` draws from the seed.

Each value keeps TiKV's promises, and is valid beside all the others. Nothing here concerns syncing, leases or
elections. A release that lacks a key ignores it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.harness.core.rng import Streams

# Stored runs draw their settings again from their seeds, so do not change the values of a key.
CHOICES: Final[Mapping[str, tuple[bool | int | str, ...]]] = {
    "rocksdb.titan.enabled": (False, True),
    "rocksdb.defaultcf.titan.min-blob-size": ("256B", "1KB", "32KB"),
    "rocksdb.defaultcf.titan.min-gc-batch-size": ("64KB", "16MB"),
    "raftstore.hibernate-regions": (False, True),
    "pessimistic-txn.pipelined": (False, True, True),  # locks in memory need it
    "pessimistic-txn.in-memory": (False, True),
    "pessimistic-txn.wake-up-delay-duration": ("1ms", "20ms", "100ms"),
    "storage.enable-async-apply-prewrite": (False, True),
    "server.enable-request-batch": (False, True),
    "raftstore.cmd-batch": (False, True),
    "raftstore.store-max-batch-size": (2, 16, 256),
    "raftstore.apply-max-batch-size": (2, 16, 256),
    "raftstore.apply-yield-write-size": ("1KB", "32KB"),
    "raftstore.raft-max-size-per-msg": ("4KB", "64KB", "1MB"),
    "raftstore.raft-max-inflight-msgs": (8, 256),
    "raftstore.max-apply-unpersisted-log-limit": (0, 1024),
    "raftstore.store-pool-size": (1, 2),
    "raftstore.apply-pool-size": (1, 2),
    "raftstore.store-io-pool-size": (0, 1, 2),
}


def draw_settings(seed: int, given: Mapping[str, Any]) -> dict[str, Any]:
    """Draw a value for each key that the user's configuration, ``given``, does not set."""
    streams = Streams(seed).below("settings")
    return {key: streams(key).choice(values) for key, values in CHOICES.items() if not _has(given, key)}


def _has(table: Any, key: str) -> bool:
    name, _, rest = key.partition(".")
    return isinstance(table, Mapping) and name in table and (not rest or _has(table[name], rest))
