"""The settings, calls, gauges and failpoints that the harness uses, each with the first release of TiKV that has it.

A request is no way to find out: an old store may ignore it, end, or never answer. Before you add a name, look it up in
the sources at the tag of each release from ``OLDEST`` on. ``checkers/shipped/findings.toml`` has the known bugs.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.version_numbers import parse_version

Release = tuple[int, int, int]
Firsts = tuple[Release, ...]  # the first release in each line that got a backport, and then the first one of all others

OLDEST: Final[Release] = (7, 5, 0)  # that we support: we have compared our code with its sources

# The first release with each way to commit or to read.
MODES_SINCE: Final[Mapping[str, Release]] = frozendict({
    "follower": (4, 0, 0),
    "async": (5, 0, 0),
    "one-phase": (5, 0, 0),
    "stale": (5, 1, 0),
    "safe-ts": (5, 1, 0),
    "pipelined": (8, 0, 0),
})
FAIR_LOCKS_SINCE: Final[Release] = (7, 1, 0)  # the first release with long-term support that has them
KEYSPACES_SINCE: Final[Release] = (7, 1, 0)  # API version 2 needs them in PD
LIVE_SETTINGS_SINCE: Final[Release] = (7, 5, 0)  # an older store writes each change into its file
TITAN_REFUSES_TTL_SINCE: Final[Release] = (7, 5, 1)
IN_MEMORY_REFUSES_TTL_SINCE: Final[Release] = (8, 5, 0)  # the in-memory engine
# For the steps of ``fuzz``: a release that has the call, as have all later ones.
CALLS_SINCE: Final[Mapping[str, Release]] = frozendict({
    **MODES_SINCE,
    "read-committed-follower": MODES_SINCE["follower"],
    "lock-if-exists": (6, 5, 0),
    "fair-lock": FAIR_LOCKS_SINCE,
    "pipelined": (8, 1, 0),
    "shared-lock": (8, 5, 6),
})
# The same for programs of single requests. Those that came before ``OLDEST`` may be older than this says.
REQUESTS_SINCE: Final[Mapping[str, Release]] = frozendict({
    **{kind: CALLS_SINCE[kind] for kind in ("async", "one-phase", "lock-if-exists", "fair-lock", "pipelined")},
    **dict.fromkeys(("existence", "check-ts", "fast-assertions", "strict-assertions", "waits", "memory-locks"), OLDEST),
    **dict.fromkeys(("subscribe", "replicated", "flashback", "pipelined-locks", "no-old-value-cache"), OLDEST),
    "unlock-region": (8, 1, 0),
    "broadcast": (8, 5, 0),
    "pushing": (8, 5, 0),
    "shared-lock": CALLS_SINCE["shared-lock"],
    "commit-ts": (8, 5, 6),
})
SCANS_MEMORY_LOCKS_SINCE: Final[Release] = (7, 6, 0)  # before it, KvScanLock returns only the locks on disk
# The fields of answers that older stores leave empty.
FIELDS_SINCE: Final[Mapping[str, Release]] = frozendict.fromkeys(
    ("has_overlapped_rollback", "has_gc_fence", "gc_fence", "rollback_ts", "txn_lock_not_found"), (9, 0, 0)
)

# The settings that came after ``OLDEST``. A store ignores one that it lacks.
SETTINGS_SINCE: Final[Mapping[str, Firsts]] = frozendict({
    "gc.num-threads": ((7, 5, 1),),
    **{f"in-memory-engine.{key}": ((8, 5, 0),) for key in ("enable", "capacity", "gc-run-interval")},
    "pessimistic-txn.in-memory-instance-size-limit": ((8, 4, 0),),
    "pessimistic-txn.in-memory-peer-size-limit": ((8, 4, 0),),
    "raftstore.disk-hang-timeout": ((8, 5, 7),),
    "raftstore.max-apply-unpersisted-log-limit": ((8, 1, 0),),
    "server.graceful-shutdown-timeout": ((8, 5, 5),),
    "server.inspect-network-interval": ((8, 5, 5),),
    "server.snap-min-ingest-size": ((7, 5, 7), (8, 1, 2), (8, 4, 0)),
})
UNPERSISTED_ON_SINCE: Final[Release] = (8, 2, 0)  # before it, max-apply-unpersisted-log-limit is 0 by default
# Older releases have these settings too, but read them only when they start.
_CHANGEABLE_SINCE: Final[Mapping[str, Firsts]] = frozendict({
    "readpool.unified.max-tasks-per-worker": ((7, 6, 0),),
    "storage.flow-control.l0-files-threshold": ((7, 5, 7), (8, 4, 0)),
    "storage.flow-control.memtables-threshold": ((7, 5, 7), (8, 4, 0)),
})
# The failpoints that came after ``OLDEST``. A store accepts any name.
FAILPOINTS_SINCE: Final[Mapping[str, Firsts]] = frozendict({
    "apply_snapshot_finished": ((7, 5, 7), (8, 5, 3)),
    "propose_readindex_from_follower": ((8, 5, 6),),
    "resolved_ts_after_handle_change_log": ((8, 5, 6),),
    "region_apply_snap_before_write": ((9, 0, 0),),
})
# The gauges of ``leaks.py`` that came after ``OLDEST``.
GAUGES_SINCE: Final[Mapping[str, Firsts]] = frozendict({"tikv_cdc_grpc_connection_count": ((9, 0, 0),)})
# The executors of the coprocessor that came after ``OLDEST``. Pages are of 5.4, and batched tasks of 6.5.
INDEX_LOOKUP: Final = "IndexLookUp"
_EXECUTORS_SINCE: Final[Mapping[str, Firsts]] = frozendict({INDEX_LOOKUP: ((8, 5, 5),)})
# This preview is older than the later patches of 8.5, although its number is higher.
_EARLY_PREVIEW: Final = "9.0.0-beta.1"
_NOT_IN_EARLY_PREVIEW: Final = (
    "raftstore.disk-hang-timeout",
    "server.graceful-shutdown-timeout",
    "server.inspect-network-interval",
    "resolved_ts_after_handle_change_log",
    "region_apply_snap_before_write",
    "tikv_cdc_grpc_connection_count",
    INDEX_LOOKUP,
)

# Every release from ``OLDEST`` on has the following: the settings of TiKV and of PD by their tables, and failpoints.
_OLD_SETTINGS: Final = frozendict({
    "": "memory-usage-limit",
    "cdc": "incremental-scan-speed-limit min-ts-interval old-value-cache-memory-quota sink-memory-quota",
    "coprocessor": "enable-region-bucket region-bucket-size region-max-size region-split-size",
    "gc": "batch-keys enable-compaction-filter max-write-bytes-per-sec ratio-threshold",
    "log": "level",
    "log.file": "filename max-size",
    "pessimistic-txn": "in-memory pipelined wait-for-lock-timeout wake-up-delay-duration",
    "quota": "foreground-cpu-time foreground-read-bandwidth foreground-write-bandwidth max-delay-duration",
    "raft-engine": "enable enable-log-recycle memory-limit purge-threshold target-file-size",
    "raftdb": "max-background-jobs max-open-files",
    "raftstore": """
        abnormal-leader-missing-duration apply-max-batch-size apply-pool-size apply-yield-write-size
        cleanup-import-sst-interval cmd-batch hibernate-regions inspect-interval lock-cf-compact-bytes-threshold
        lock-cf-compact-interval max-entry-cache-warmup-duration max-leader-missing-duration max-peer-down-duration
        merge-check-tick-interval merge-max-log-gap messages-per-tick pd-heartbeat-tick-interval
        pd-store-heartbeat-tick-interval peer-stale-state-check-interval raft-base-tick-interval
        raft-election-timeout-ticks raft-entry-cache-life-time raft-heartbeat-ticks raft-log-gc-count-limit
        raft-log-gc-size-limit raft-log-gc-threshold raft-log-gc-tick-interval raft-max-inflight-msgs
        raft-max-size-per-msg raft-store-max-leader-lease raft-write-size-limit region-split-check-diff
        report-region-buckets-tick-interval snap-gc-timeout snap-generator-pool-size snap-mgr-gc-tick-interval
        split-region-check-tick-interval store-io-pool-size store-max-batch-size store-pool-size
    """,
    "readpool.unified": "max-tasks-per-worker max-thread-count min-thread-count",
    "resolved-ts": "advance-ts-interval memory-quota",
    "rocksdb": """
        create-if-missing max-background-flushes max-background-jobs max-manifest-file-size max-open-files
        max-sub-compactions max-total-wal-size
    """,
    "rocksdb.defaultcf": """
        compaction-guard-max-output-file-size compaction-guard-min-output-file-size level0-file-num-compaction-trigger
        max-bytes-for-level-base max-write-buffer-number target-file-size-base write-buffer-size
    """,
    "rocksdb.defaultcf.titan": "min-blob-size min-gc-batch-size",
    "rocksdb.lockcf": "max-write-buffer-number write-buffer-size",
    "rocksdb.raftcf": "max-write-buffer-number write-buffer-size",
    "rocksdb.titan": "enabled",
    "rocksdb.writecf": """
        compaction-guard-max-output-file-size compaction-guard-min-output-file-size disable-auto-compactions
        level0-file-num-compaction-trigger max-bytes-for-level-base max-write-buffer-number target-file-size-base
        write-buffer-size
    """,
    "server": """
        background-thread-count concurrent-recv-snap-limit concurrent-send-snap-limit enable-request-batch
        grpc-concurrency grpc-raft-conn-num raft-msg-max-batch-size snap-io-max-bytes-per-sec
    """,
    "split": "detect-times qps-threshold region-cpu-overload-threshold-ratio sample-num sample-threshold",
    "storage": """
        api-version enable-async-apply-prewrite enable-ttl reserve-raft-space reserve-space
        scheduler-pending-write-threshold scheduler-worker-pool-size
    """,
    "storage.block-cache": "capacity",
    "storage.flow-control": "enable l0-files-threshold memtables-threshold",
    "storage.io-rate-limit": "max-bytes-per-sec",
})
_OLD_PD_SETTINGS: Final = frozendict({
    "keyspace": "pre-alloc",
    "log": "level",
    "replication": "max-replicas",
    "schedule": """
        enable-joint-consensus hot-region-schedule-limit low-space-ratio max-store-down-time merge-schedule-limit
        patrol-region-interval region-schedule-limit replica-schedule-limit
    """,
})
_OLD_FAILPOINTS: Final = """
    after_calculate_min_commit_ts after_pass_lease_check after_prewrite_one_key after_propose apply_after_prepare_merge
    apply_before_commit_merge apply_before_prepare_merge apply_before_split apply_pending_snapshot
    before-set-lock-in-memory before-storage-check-memory-locks before_nofity_apply_res change_peer_after_update_region
    cm_after_read_key_check delay_update_max_ts destroy_peer invalidate_locks_before_transfer_leader
    localreader_on_find_delegate on_apply_res on_apply_res_prepare_merge on_handle_apply on_schedule_merge
    on_split_invalidate_locks point_getter_get raft_after_apply_snap raft_after_save raft_before_apply_snap
    raft_before_applying_snap_finished raft_before_follower_send raft_before_save raft_between_save
    raft_store_after_destroy_peer raftkv_async_write raftkv_async_write_finish region_apply_snap
    resolved_ts_after_scanner_get_snapshot scheduler_async_snapshot_finish scheduler_async_write_finish
    snapshot_enter_do_build txn_before_process_write
    after_moving_to_flushing_files before_post_incremental_scan before_schedule_incremental_scan
    before_schedule_resolver_ready cdc_before_initialize cdc_incremental_scan_start delay_on_start_observe
    scan_after_get_snapshot
"""


def _dotted(tables: Mapping[str, str]) -> list[str]:
    return [f"{table}.{name}".removeprefix(".") for table, names in tables.items() for name in names.split()]


# All that we have looked up in the sources. The harness must not set or draw anything else.
SETTINGS: Final = frozenset((*_dotted(_OLD_SETTINGS), *SETTINGS_SINCE))
PD_SETTINGS: Final = frozenset(_dotted(_OLD_PD_SETTINGS))
FAILPOINTS: Final = frozenset((*_OLD_FAILPOINTS.split(), *FAILPOINTS_SINCE))


def release_of(version: str) -> Release | None:
    """Return the numbers of a version, or of the tag of an image; None for a word such as ``nightly``."""
    parsed = parse_version(version)
    return parsed.numbers if parsed and parsed.has_patch else None


def is_older(version: str, release: Release) -> bool:
    """Return whether a version, or the tag of an image, is certainly older than a release."""
    return (release_of(version) or release) < release


def lacks(version: str, name: str) -> bool:
    """Return whether a TiKV of this version certainly lacks a setting, a failpoint, a gauge or an executor."""
    if version.removeprefix("v") == _EARLY_PREVIEW:
        return name in _NOT_IN_EARLY_PREVIEW
    return _is_before(version, {**SETTINGS_SINCE, **FAILPOINTS_SINCE, **GAUGES_SINCE, **_EXECUTORS_SINCE}.get(name, ()))


def cannot_change(version: str, key: str) -> bool:
    """Return whether a running TiKV of this version certainly takes no new value for a setting."""
    return lacks(version, key) or _is_before(version, _CHANGEABLE_SINCE.get(key, ()))


def _is_before(version: str, firsts: Firsts) -> bool:
    if not firsts or (release := release_of(version)) is None:
        return False
    return release < next((first for first in firsts if first[:2] == release[:2]), firsts[-1])


def has_call(version: str, kind: str, calls: Mapping[str, Release] = CALLS_SINCE) -> bool:
    """Return whether a TiKV of this version certainly has one of the calls."""
    parsed, since = parse_version(version), calls[kind]
    if parsed is None or not parsed.has_patch:
        return False
    if not parsed.suffix:
        return parsed.numbers >= since
    # 9.0.0-beta.1 is older than 8.5.6, so a preview says nothing about a call that came in a patch release.
    return parsed.numbers > since and since[2] == 0


def release_name(release: Release) -> str:
    """Return ``7.5`` or ``8.5.2``."""
    return ".".join(map(str, release)).removesuffix(".0")


def versions_by_store(described: Mapping[str, Any]) -> Mapping[str, str]:
    """Return the version of each store in ``Cluster.describe()``. Clusters list their stores in different ways."""
    stores = described.get("stores", {})
    return stores if isinstance(stores, Mapping) else {each["address"]: each["version"] for each in stores}


def older_store(described: Mapping[str, Any], release: Release) -> str:
    """Return a phrase with a store that is older than a release; empty if there is none."""
    versions = versions_by_store(described)
    older = [f"the store {name} has version {each}" for name, each in versions.items() if is_older(each, release)]
    return older[0] if older else ""


def lacking(described: Mapping[str, Any], names: Iterable[str], since: Mapping[str, Release]) -> list[str]:
    """Return the ``names`` of features that some store is too old for. ``since`` has the first release of each."""
    return [name for name in names if name in since and older_store(described, since[name])]


def require_modes(described: Mapping[str, Any], modes: Iterable[str]) -> None:
    """Raise an EnvironmentFailure if a store is too old for one of these ways to commit or to read."""
    if missing := lacking(described, modes, MODES_SINCE):
        mode = missing[0]
        since = MODES_SINCE[missing[0]]
        option, verb = ("--read-from", "read") if mode in ("follower", "stale", "safe-ts") else ("--commit", "commit")
        raise EnvironmentFailure(
            f"{option} {mode} needs TiKV {release_name(since)} or newer, and {older_store(described, since)}: "
            f"use a newer TiKV, or another {verb} mode"
        )
