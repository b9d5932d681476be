"""Proves from a store's log that it announced a wrong checkpoint after it had retried a flush: tikv#19897."""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Iterable
from typing import Final

from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import open_regular, read_if_sound

_STORE: Final = re.compile(r"the store ([\w-]+) announced")
_FAILED: Final = b"backup steam do flush fail"  # spelled as in TiKV
_DONE: Final = b"log backup flush done"
_STARTED: Final = b"Welcome to TiKV"


def announced_retried_flush(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the store's last successful flush before the announcement was the retry of a failed one."""
    store = _STORE.search(anomaly.explanation)
    if store is None or record.folder is None or anomaly.end_ns is None:
        return False
    try:
        origin = read_if_sound(record.folder.origin, dict[str, int]) or {}
        with open_regular(record.folder.logs / f"{store[1]}.log") as log:
            return _last_flush_was_retry(log, (origin["epoch_ns"] + anomaly.end_ns) / SECOND)
    except (OSError, KeyError, ValueError):
        return False


def _last_flush_was_retry(log: Iterable[bytes], until_s: float) -> bool:
    has_failed = was_retry = False
    for line in log:
        if _FAILED in line or _DONE in line or _STARTED in line:
            if dt.datetime.fromisoformat(line.partition(b" ")[0].decode()).timestamp() > until_s:
                break
            was_retry = has_failed if _DONE in line else was_retry
            has_failed = _FAILED in line
    return was_retry
