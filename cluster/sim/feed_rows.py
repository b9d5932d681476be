"""The rows of the change feed: those of a batch that a leader applies, and those of an incremental scan.

As in TiKV, locks and records that change no value have no row, and a ``commit`` repeats only a short value.
"""

from collections.abc import Iterator

from quorumquake.cluster.api.feed import FeedRow
from quorumquake.cluster.sim.meter import SHORT_BYTES
from quorumquake.cluster.sim.mvcc import DEFAULT, LOCK, WRITE, Batch, Lock, MissingValue, Mvcc, WriteRecord


def changes_value(item: Lock | WriteRecord) -> bool:
    """Return whether a lock or a record stands for a put or a delete."""
    return item.kind in {"put", "delete"}


def live_rows(data: Mvcc, batch: Batch) -> Iterator[FeedRow]:
    """Yield the rows of a batch that is about to be applied to ``data``."""
    written = {place: value for family, place, value in batch if family == DEFAULT}
    for family, key, item in batch:
        if family == DEFAULT or item is None:
            continue
        value = written.get((key, item.start_ts)) or _short_value(data, key, item.start_ts)
        if family == WRITE and (row := _record_row(data, key, item, value)):
            yield row
        # A heartbeat writes its lock again. That repeats the prewrite, unless the value is too long for the lock.
        elif family == LOCK and changes_value(item) and (value or item.kind == "delete"):
            yield _prewrite_row(data, key, item, value)


def scanned_rows(data: Mvcc, start: bytes, end: bytes, checkpoint: int) -> Iterator[FeedRow]:
    """Yield for each key of a range its lock, and then its commits above ``checkpoint``, the newest first."""
    for key in data.keys(start, end):
        lock = data.lock.get(key)
        if lock is not None and changes_value(lock):
            yield _prewrite_row(data, key, lock, data.default.get((key, lock.start_ts), b""))
        for record in reversed(data.write[key]):
            if record.commit_ts <= checkpoint:
                break
            if changes_value(record):
                yield _committed_row(data, key, record, data.default.get((key, record.start_ts), b""))


def _record_row(data: Mvcc, key: bytes, record: WriteRecord, value: bytes) -> FeedRow | None:
    existing = data.record_at(key, record.commit_ts)
    gets_rollback_flag = existing is not None and existing.start_ts == record.start_ts
    if record.kind == "rollback" or gets_rollback_flag:
        return FeedRow("rollback", key, record.commit_ts)
    if not changes_value(record):
        return None
    lock = data.lock.get(key)
    if lock is None or not changes_value(lock):  # only a one-phase commit has no prewrite
        return _committed_row(data, key, record, value)
    return FeedRow("commit", key, record.start_ts, record.commit_ts, record.kind == "delete", value)


def _prewrite_row(data: Mvcc, key: bytes, lock: Lock, value: bytes) -> FeedRow:
    old_value = _value_at(data, key, max(lock.start_ts, lock.for_update_ts))
    return FeedRow("prewrite", key, lock.start_ts, 0, lock.kind == "delete", value, old_value)


def _committed_row(data: Mvcc, key: bytes, record: WriteRecord, value: bytes) -> FeedRow:
    old_value = _value_at(data, key, record.commit_ts - 1)
    return FeedRow("committed", key, record.start_ts, record.commit_ts, record.kind == "delete", value, old_value)


def _short_value(data: Mvcc, key: bytes, start_ts: int) -> bytes:
    """Return a prewritten value if TiKV would keep it inside the lock and the record."""
    value = data.default.get((key, start_ts), b"")
    return value if len(value) <= SHORT_BYTES else b""


def _value_at(data: Mvcc, key: bytes, ts: int) -> bytes:
    try:
        return data.value(key, ts) or b""
    except MissingValue:  # a planted bug has lost it
        return b""
