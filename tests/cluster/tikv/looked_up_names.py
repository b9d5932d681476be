"""The settings and failpoints that we have looked up in TiKV's sources. ``releases.py`` has the newer ones.

Before you add a name, look it up at the tag of each release from ``releases.OLDEST`` on.
"""

from collections.abc import Mapping
from typing import Final

from quorumquake.cluster.tikv.releases import FAILPOINTS_SINCE, SETTINGS_SINCE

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
