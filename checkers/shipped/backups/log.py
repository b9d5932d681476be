"""Proves from a store's log, or from the name of a file, why the log backup lacks a write."""

import contextlib
import datetime as dt
import re
from collections.abc import Callable, Iterable
from typing import Final

from quorumquake.checkers.backups.log import OVERWRITTEN
from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.harness.core.time import LOGICAL_BITS, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import open_regular, read_if_sound

_NAME_OF_STORE: Final = re.compile(r"[\w-]+")  # it becomes part of a path
_FAILED: Final = b"backup steam do flush fail"  # spelled as in TiKV
FLUSH_DONE: Final = b"log backup flush done"
STARTED: Final = b"Welcome to TiKV"
_QUEUED: Final = b"backup stream trigger flush task"
_TAKEN: Final = b"min_ts prepared for flushing"
_WITHOUT_TS: Final = b"[flush_ts=0]"
_FILE_WITHOUT_TS: Final = f"{0:016X}-"  # the name begins with the flush's timestamp


def announced_retried_flush(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the store's last successful flush before the announcement was a retry: tikv#19897."""
    if (origin_ns := origin_of(record)) is None or anomaly.end_ns is None:
        return False
    until_s = (origin_ns + anomaly.end_ns) / SECOND
    return log_shows(anomaly, record, lambda log: _last_flush_was_retry(log, until_s))


def committed_behind_queued_flush(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether all missing writes committed while the flush that announced them waited in the store's queue."""
    if not (timestamps := anomaly.about.timestamps):
        return False
    announced, first_commit = timestamps[0], timestamps[-1]
    before_s = ((announced - first_commit) >> LOGICAL_BITS) / 1000
    return log_shows(anomaly, record, lambda log: before_s < _waited_s(log, announced))


def overwrote_flush_without_timestamp(anomaly: Anomaly, _: RunRecord) -> bool:
    """Return whether the missing writes were in an overwritten file whose flush had the timestamp 0: tikv#19267."""
    return anomaly.about.kind == OVERWRITTEN and anomaly.about.file.startswith(_FILE_WITHOUT_TS)


def flushed_without_timestamp(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether that bug is possible. Another store can overwrite a file before the harness has read it."""
    return overwrote_flush_without_timestamp(anomaly, record) or log_shows(
        anomaly, record, lambda log: any(_TAKEN in line and _WITHOUT_TS in line for line in log)
    )


def origin_of(record: RunRecord) -> int | None:
    """Return the time of the logs at which the history begins, in ns; None if it is unknown."""
    origin = read_if_sound(record.folder.origin, dict[str, int]) if record.folder else None
    return origin.get("epoch_ns") if origin else None


def log_shows(anomaly: Anomaly, record: RunRecord, is_shown: Callable[[Iterable[bytes]], bool]) -> bool:
    """Ask the log of the store that an anomaly names, or else that of each store. An unreadable one says no."""
    store = anomaly.about.node
    if record.folder is None or (store and not _NAME_OF_STORE.fullmatch(store)):
        return False
    for path in record.folder.logs.glob(f"{store or 'kv*'}.log"):
        with contextlib.suppress(OSError, ValueError), open_regular(path) as log:
            if is_shown(log):
                return True
    return False


def logged_s(line: bytes) -> float:
    """Return when Docker took a line of a log. Raises ValueError."""
    return dt.datetime.fromisoformat(line.partition(b" ")[0].decode()).timestamp()


def _waited_s(log: Iterable[bytes], min_ts: int) -> float:
    """Return how long the flush with this timestamp waited before it took it; 0 if the log does not say."""
    queued = None
    for line in log:
        if queued and _TAKEN in line and b"[min_ts=%d]" % min_ts in line:
            return logged_s(line) - logged_s(queued)
        if _QUEUED in line or _TAKEN in line or STARTED in line:
            queued = line if _QUEUED in line else None
    return 0


def _last_flush_was_retry(log: Iterable[bytes], until_s: float) -> bool:
    has_failed = was_retry = False
    for line in log:
        if _FAILED in line or FLUSH_DONE in line or STARTED in line:
            if logged_s(line) > until_s:
                break
            was_retry = has_failed if FLUSH_DONE in line else was_retry
            has_failed = _FAILED in line
    return was_retry
