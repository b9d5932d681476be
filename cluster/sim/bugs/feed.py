"""Planted bugs of the change feed. Every read of the cluster stays right, so only ``--change-feed`` finds them."""

from collections.abc import Callable, Iterator
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.api.feed import FeedRow
from quorumquake.cluster.sim import feed, feed_rows
from quorumquake.cluster.sim.bugs import circumstances
from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.commit import Committer
from quorumquake.cluster.sim.feed import Downstream, RegionFeed
from quorumquake.cluster.sim.meter import SHORT_BYTES
from quorumquake.cluster.sim.mvcc import Batch, Lock, Mvcc

Rows = Callable[..., Iterator[FeedRow]]

_NO_ORIGINAL: Final = "no known report"
_FEED: Final = frozendict({"change_feed": True, "time_limit": "10s", "rate": 40})

FEED_IGNORES_LOCK: Final = Bug(
    "feed-ignores-lock",
    "The resolved timestamp of the change feed passes a lock whose transaction may still commit below it.",
    "tikv#17222 (locks were counted wrongly for a part of a region)",
    expects=("feed-missing-write",),
    options=_FEED,
)
FEED_IGNORES_LOCK.replaces(Committer, "_commit_secondaries")(circumstances.die_after_commit)


@FEED_IGNORES_LOCK.replaces(RegionFeed, "_lock_timestamps")
def _forget_oldest_lock(right: Callable[..., list[int]], region: RegionFeed, downstream: Downstream) -> list[int]:
    return sorted(right(region, downstream))[1:]


FEED_SCAN_SKIPS_LOCKS: Final = Bug(
    "feed-scan-skips-locks",
    "The incremental scan of the change feed skips locks, so their commits arrive without a prewrite.",
    "tiflow#454 (a commit arrived without its prewrite)",
    expects=("feed-missing-write",),
    options=_FEED,
)
FEED_SCAN_SKIPS_LOCKS.replaces(Committer, "_commit_secondaries")(circumstances.die_after_commit)


@FEED_SCAN_SKIPS_LOCKS.replaces(feed, "scanned_rows")
def _scan_only_commits(right: Rows, *args: Any) -> Iterator[FeedRow]:
    return (row for row in right(*args) if row.kind != "prewrite")


FEED_SKIPS_ONE_PHASE: Final = Bug(
    "feed-skips-one-phase",
    "The change feed does not send a one-phase commit.",
    _NO_ORIGINAL,
    expects=("feed-missing-write",),
    options={**_FEED, "commit": "one-phase"},
)


@FEED_SKIPS_ONE_PHASE.replaces(feed, "live_rows")
def _skip_one_phase_commits(right: Rows, data: Mvcc, batch: Batch) -> Iterator[FeedRow]:
    return (row for row in right(data, batch) if row.kind != "committed")


FEED_DEPOSED_LEADER: Final = Bug(
    "feed-deposed-leader",
    "A server advances the resolved timestamp of the change feed without verifying that it still leads.",
    "tikv#7390, tikv#14099 (resolved timestamps without a check of the leadership)",
    expects=("feed-missing-write",),
    needs=("partition",),
    options={"change_feed": True, "rate": 10},
)


@FEED_DEPOSED_LEADER.replaces(RegionFeed, "_confirm")
def _assume_leadership(right: Callable[..., None], region: RegionFeed, ts: int) -> None:
    region._advance(ts, leads=True)


FEED_LOSES_LONG_VALUE: Final = Bug(
    "feed-loses-long-value",
    "The change feed sends a prewrite without its value if that is too long for the lock.",
    "tikv#12717 (a repeated prewrite lacked its long value)",
    expects=("feed-wrong-write",),
    options={**_FEED, "value_size": "mixed"},
)


@FEED_LOSES_LONG_VALUE.replaces(feed_rows, "_prewrite_row")
def _send_only_short_value(right: Callable[..., FeedRow], data: Mvcc, key: bytes, lock: Lock, value: bytes) -> FeedRow:
    return right(data, key, lock, value if len(value) <= SHORT_BYTES else b"")


FEED_COMMITS_ROLLBACK: Final = Bug(
    "feed-commits-rollback",
    "The change feed sends the rollback of a lock as a commit.",
    _NO_ORIGINAL,
    expects=("feed-phantom-write",),
    options=_FEED,
)


@FEED_COMMITS_ROLLBACK.replaces(feed, "live_rows")
def _send_rollback_as_commit(right: Rows, data: Mvcc, batch: Batch) -> Iterator[FeedRow]:
    for row in right(data, batch):
        lock = data.lock.get(row.key)
        removes_lock = row.kind == "rollback" and lock is not None and lock.start_ts == row.start_ts
        yield row._replace(kind="commit", commit_ts=row.start_ts) if removes_lock else row


FEED_STALE_OLD_VALUE: Final = Bug(
    "feed-stale-old-value",
    "The change feed reads the old value of a pessimistic transaction at its start_ts.",
    "tikv#9275 (the old value was not read at for_update_ts)",
    expects=("feed-wrong-old-value",),
    options={**_FEED, "locks": "pessimistic"},
)


@FEED_STALE_OLD_VALUE.replaces(feed_rows, "_prewrite_row")
def _read_at_start_ts(right: Callable[..., FeedRow], data: Mvcc, key: bytes, lock: Lock, value: bytes) -> FeedRow:
    return right(data, key, replace(lock, for_update_ts=0), value)


FEED_SKIPS_DELETES: Final = Bug(
    "feed-skips-deletes",
    "The change feed does not send deletes, so the copy keeps deleted keys.",
    _NO_ORIGINAL,
    expects=("feed-wrong-copy", "feed-wrong-total"),
    workload="scans",
    options=_FEED,
)


@FEED_SKIPS_DELETES.replaces(feed, "live_rows")
@FEED_SKIPS_DELETES.replaces(feed, "scanned_rows")
def _skip_deletes(right: Rows, *args: Any) -> Iterator[FeedRow]:
    return (row for row in right(*args) if not row.is_delete)
