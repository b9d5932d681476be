"""Proves from a store's log, or from the name of a file, why the log backup lacks a write."""

from __future__ import annotations

import contextlib
import datetime as dt
import re
from collections.abc import Callable, Iterable
from typing import Final

from quorumquake.checkers.backups.log import OVERWRITTEN
from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.harness.core.backups import BACKUPS
from quorumquake.harness.core.feed import Tick
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.time import LOGICAL_BITS, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import open_regular, read_if_sound

_NAME_OF_STORE: Final = re.compile(r"[\w-]+")  # it becomes part of a path
_FAILED: Final = b"backup steam do flush fail"  # spelled as in TiKV
_DONE: Final = b"log backup flush done"
_STARTED: Final = b"Welcome to TiKV"
_DROPPED: Final = b"backup stream unregister task"
_QUEUED: Final = b"backup stream trigger flush task"
_TAKEN: Final = b"min_ts prepared for flushing"
_WITHOUT_TS: Final = b"[flush_ts=0]"
_FILE_WITHOUT_TS: Final = f"{0:016X}-"  # the name begins with the flush's timestamp


def announced_retried_flush(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the store's last successful flush before the announcement was a retry: tikv#19897."""
    if (origin_ns := _origin_ns(record)) is None or anomaly.end_ns is None:
        return False
    until_s = (origin_ns + anomaly.end_ns) / SECOND
    return _log_shows(anomaly, record, lambda log: _last_flush_was_retry(log, until_s))


def announced_for_dropped_task(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether a flush announced a checkpoint from before the store had dropped the task and its unsaved data.

    The checkpoints of the next task are newer, so a write that its first scan misses is no match.
    """
    origin_ns, timestamps = _origin_ns(record), anomaly.about.timestamps
    if origin_ns is None or anomaly.end_ns is None or not timestamps:
        return False
    until_s = (origin_ns + anomaly.end_ns) / SECOND

    def is_shown(log: Iterable[bytes]) -> bool:
        dropped_s = _drop_before_last_flush(log, until_s)
        return dropped_s > 0 and timestamps[0] < _timestamp_after(record, round(dropped_s * SECOND) - origin_ns)

    return _log_shows(anomaly, record, is_shown)


def committed_behind_queued_flush(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether all missing writes committed while the flush that announced them waited in the store's queue."""
    if not (timestamps := anomaly.about.timestamps):
        return False
    announced, first_commit = timestamps[0], timestamps[-1]
    before_s = ((announced - first_commit) >> LOGICAL_BITS) / 1000
    return _log_shows(anomaly, record, lambda log: before_s < _waited_s(log, announced))


def overwrote_flush_without_timestamp(anomaly: Anomaly, _: RunRecord) -> bool:
    """Return whether the missing writes were in an overwritten file whose flush had the timestamp 0: tikv#19267."""
    return anomaly.about.kind == OVERWRITTEN and anomaly.about.file.startswith(_FILE_WITHOUT_TS)


def flushed_without_timestamp(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether that bug is possible. Another store can overwrite a file before the harness has read it."""
    return overwrote_flush_without_timestamp(anomaly, record) or _log_shows(
        anomaly, record, lambda log: any(_TAKEN in line and _WITHOUT_TS in line for line in log)
    )


def _origin_ns(record: RunRecord) -> int | None:
    origin = read_if_sound(record.folder.origin, dict[str, int]) if record.folder else None
    return origin.get("epoch_ns") if origin else None


def _timestamp_after(record: RunRecord, time_ns: int) -> int:
    """Return the first timestamp that the coordinator asked for after this time; 0 if it got none.

    Faults move the clock of PD, so the physical part of a timestamp does not say when PD gave it out.
    """
    with contextlib.suppress(UnusableRecord):
        later = (each.ts for each in BACKUPS.read(record.folder) if isinstance(each, Tick) and each.time_ns > time_ns)
        first = next(later, 0)
        return next((ts for ts in later if ts > first), 0)
    return 0


def _log_shows(anomaly: Anomaly, record: RunRecord, is_shown: Callable[[Iterable[bytes]], bool]) -> bool:
    """Ask the log of the store that an anomaly names, or else that of each store. An unreadable one says no."""
    store = anomaly.about.node
    if record.folder is None or (store and not _NAME_OF_STORE.fullmatch(store)):
        return False
    for path in record.folder.logs.glob(f"{store or 'kv*'}.log"):
        with contextlib.suppress(OSError, ValueError), open_regular(path) as log:
            if is_shown(log):
                return True
    return False


def _time_s(line: bytes) -> float:
    return dt.datetime.fromisoformat(line.partition(b" ")[0].decode()).timestamp()


def _waited_s(log: Iterable[bytes], min_ts: int) -> float:
    """Return how long the flush with this timestamp waited before it took it; 0 if the log does not say."""
    queued = None
    for line in log:
        if queued and _TAKEN in line and b"[min_ts=%d]" % min_ts in line:
            return _time_s(line) - _time_s(queued)
        if _QUEUED in line or _TAKEN in line or _STARTED in line:
            queued = line if _QUEUED in line else None
    return 0


def _last_flush_was_retry(log: Iterable[bytes], until_s: float) -> bool:
    has_failed = was_retry = False
    for line in log:
        if _FAILED in line or _DONE in line or _STARTED in line:
            if _time_s(line) > until_s:
                break
            was_retry = has_failed if _DONE in line else was_retry
            has_failed = _FAILED in line
    return was_retry


def _drop_before_last_flush(log: Iterable[bytes], until_s: float) -> float:
    """Return when the store had last dropped the task before its last successful flush; 0 if it had not."""
    dropped_s = before_flush_s = 0.0
    for line in log:
        if _DROPPED in line or _DONE in line or _STARTED in line:
            if _time_s(line) > until_s:
                break
            if _DONE in line:
                before_flush_s = dropped_s
            else:
                dropped_s = _time_s(line) if _DROPPED in line else 0.0
    return before_flush_s
