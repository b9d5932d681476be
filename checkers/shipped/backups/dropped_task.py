"""Proves that a checkpoint rests on the remains of a dropped task: docs/findings/checkpoint-of-dropped-task.md."""

import contextlib
import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from quorumquake.checkers.shipped.backups.log import FLUSH_DONE, STARTED, log_shows, logged_s, origin_of
from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.stored_keys import decode_key
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.backups import BACKUPS
from quorumquake.harness.records.commits import Began, Tick

_DROPPED: Final = b"backup stream unregister task"
_REGISTERED: Final = b"finish register backup stream ranges"
_LATE_SCAN: Final = b"excepted state transform: absent -> running"  # spelled as in TiKV
_RANGE: Final = re.compile(rb"r\.range\W+\[([0-9A-F]*),([0-9A-F]*)(?:inf)?\)")


class _Gap(NamedTuple):
    """The time in which a store had no task, and the ranges whose scans the old task began in it."""

    dropped_s: float
    registered_s: float = 0.0
    scanned: tuple[tuple[bytes, bytes], ...] = ()


def announced_for_dropped_task(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the old task had resolved the checkpoint, or had scanned the missing write when no task took it.

    So a write that the first scan of the new task misses is no match.
    """
    origin_ns, facts = origin_of(record), anomaly.about
    if origin_ns is None or anomaly.end_ns is None or not facts.timestamps:
        return False
    until_s = (origin_ns + anomaly.end_ns) / SECOND

    def precedes(ts: int, time_s: float) -> bool:
        return time_s > 0 and ts < _timestamp_after(record, round(time_s * SECOND) - origin_ns)

    def is_shown(log: Iterable[bytes]) -> bool:
        if (gap := _gap_before_last_flush(log, until_s)) is None:
            return False
        if precedes(facts.timestamps[0], gap.dropped_s):
            return True
        if not (gap.scanned and facts.stored_keys and facts.transactions):
            return False
        key = _prefix(record) + facts.stored_keys[0].encode("latin-1")
        was_scanned = any(start <= key and (not end or key < end) for start, end in gap.scanned)
        return was_scanned and precedes(facts.transactions[0], gap.registered_s)

    with contextlib.suppress(UnusableRecord):
        return log_shows(anomaly, record, is_shown)
    return False


def _gap_before_last_flush(log: Iterable[bytes], until_s: float) -> _Gap | None:
    """Return the last gap between two tasks before the store's last successful flush, if that process had one."""
    gap = before_flush = None
    for line in log:
        if not any(sign in line for sign in (_DROPPED, _REGISTERED, _LATE_SCAN, FLUSH_DONE, STARTED)):
            continue
        if (time_s := logged_s(line)) > until_s:
            break
        if FLUSH_DONE in line:
            before_flush = gap
        elif _DROPPED in line or STARTED in line:
            gap = _Gap(time_s) if _DROPPED in line else None
        elif gap and not gap.registered_s:
            if _REGISTERED in line:
                gap = gap._replace(registered_s=time_s)
            elif borders := _RANGE.search(line):
                start, end = (decode_key(bytes.fromhex(border.decode())) for border in borders.groups())
                gap = gap._replace(scanned=(*gap.scanned, (start, end)))
    return before_flush


def _prefix(record: RunRecord) -> bytes:
    prefixes = (entry.prefix for entry in BACKUPS.read(record.folder) if isinstance(entry, Began))
    return next(prefixes, "").encode("latin-1")


def _timestamp_after(record: RunRecord, time_ns: int) -> int:
    """Return the first timestamp that the coordinator asked for after this time; 0 if it got none.

    Faults move the clock of PD, so the physical part of a timestamp does not say when PD gave it out.
    """
    later = (entry.ts for entry in BACKUPS.read(record.folder) if isinstance(entry, Tick) and entry.time_ns > time_ns)
    first = next(later, 0)
    return next((ts for ts in later if ts > first), 0)
