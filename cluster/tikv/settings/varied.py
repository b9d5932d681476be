"""The settings of TiKV that ``--vary-settings`` draws from the seed.

Each value keeps TiKV's promises, and is valid beside all the others. Nothing here concerns syncing, leases or
elections. A run leaves out the keys that its release lacks.
"""

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.cluster.tikv.releases import lacks
from quorumquake.cluster.tikv.settings.values import Table, value_at
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.records.shipped import shipped_findings

# Stored runs draw their settings again from their seeds, so do not change the values of a key.
CHOICES: Final[Mapping[str, tuple[bool | int | str, ...]]] = frozendict({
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
})
# Only for deep runs with faults of Raft messages. With their usual short log, a replica that lags catches up by a
# snapshot, and never applies a split or a merge late.
LOG_LIMIT: Final = "raftstore.raft-log-gc-count-limit"
SHORT_LOG: Final = 30
LONG_LOG: Final = 10_000
_OF_THE_LOG: Final = frozendict({LOG_LIMIT: (SHORT_LOG, SHORT_LOG, LONG_LOG), "raftstore.merge-max-log-gap": (8, 25)})
# Only for runs with outages. A store whose disk hangs ends itself never, or after the shortest time that TiKV accepts.
HANG_TIMEOUT: Final = "raftstore.disk-hang-timeout"
NEVER_ENDS: Final = "0s"
ENDS_SOON: Final = "30s"
# In some releases, a leader that is deposed can panic unless this setting is 0 (tikv#17868).
UNPERSISTED_LIMIT: Final = "raftstore.max-apply-unpersisted-log-limit"
UNPERSISTED_BUG: Final = "unpersisted-apply-panic"


def draw_settings(seed: int, given: Table, *, varies_log: bool = False, has_outages: bool = False) -> dict[str, Any]:
    """Return a random value, by dotted key, for each variable TiKV setting that ``given`` does not set.

    ``given`` is the user's configuration, including the API version. ``varies_log`` adds the limits of Raft's log.
    """
    streams = Streams(seed).below("settings")
    choices = {**CHOICES, **_OF_THE_LOG} if varies_log else CHOICES
    if has_outages:
        choices = {**choices, HANG_TIMEOUT: (NEVER_ENDS, ENDS_SOON)}
    keys = [key for key in choices if value_at(given, key) is None]
    if refuses_titan(given):
        keys = [key for key in keys if ".titan." not in key]
    return {key: streams(key).choice(choices[key]) for key in keys}


def refuses_titan(settings: Table) -> bool:
    """Return whether a TiKV with these settings refuses to start with Titan. API version 2 needs ``enable-ttl``."""
    has_ttl = value_at(settings, "storage.enable-ttl") or value_at(settings, "storage.api-version") == 2
    return bool(has_ttl) or value_at(settings, "storage.engine", "raft-kv") != "raft-kv"


def has_unpersisted_bug(version: str) -> bool:
    """Return whether a TiKV of this version, or with this tag, certainly has tikv#17868."""
    return shipped_findings()[UNPERSISTED_BUG].affects(version)


def can_vary(version: str, key: str) -> bool:
    """Return whether a TiKV of this version, or with this tag, has a setting, and no known bug forbids a value."""
    return not lacks(version, key) and not (key == UNPERSISTED_LIMIT and has_unpersisted_bug(version))
