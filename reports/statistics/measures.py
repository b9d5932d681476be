"""The measures of a run, which ``compare`` and the limits of a gate use."""

from typing import Final

import numpy as np

from quorumquake.checkers.backups.checker import NAME as BACKUPS
from quorumquake.checkers.run.outline import LongHistory
from quorumquake.checkers.run.stats import (
    Stats,
    clients_work,
)
from quorumquake.checkers.run.write_outages import WRITE_OUTAGE, write_outage_in
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.reports.statistics.overview import QUANTILES, Overview

WRITES_DOWN: Final = "write-outage"
BACKUP_LAG: Final = "backup-lag"


def measure(history: History, seen: Overview) -> dict[str, float]:
    """Return the measures by which releases are compared, with times in seconds. Omit any that the run lacks.

    - ``p50``, ``p95`` and ``p99``: latency of the successful operations.
    - ``throughput``: successful operations in a second.
    - ``recovery``: from the end of a fault until every client has succeeded again, at worst.
    - ``unavailable``: the longest time without a successful operation, although some were tried.
    """
    found = dict(zip(QUANTILES, _latencies(history), strict=True)) if seen.ok else {}
    if seen.duration_ns:
        found["throughput"] = seen.ok * SECOND / seen.duration_ns
    if times := recoveries(seen):
        found["recovery"] = max(times.values())
    if seen.longest_outage is not None:
        found["unavailable"] = seen.longest_outage.length / SECOND
    return found


def measure_lag(results: Results) -> dict[str, float]:
    """Return the worst lag of the log backup in seconds, as ``BACKUP_LAG``; nothing without backups."""
    lags = results.details_of(BACKUPS).get("lags_ns")
    return {BACKUP_LAG: max(lag for _, lag in lags) / SECOND} if lags else {}


def measure_writes(results: Results) -> dict[str, float]:
    """Return the longest outage of writes in seconds, as ``WRITES_DOWN``; nothing if it was not measured."""
    outage = write_outage_in(results)
    is_measured = WRITE_OUTAGE in results.details_of(Stats.name)
    return {WRITES_DOWN: outage.length / SECOND if outage else 0.0} if is_measured else {}


def _latencies(history: History) -> list[float]:
    if isinstance(history, LongHistory):
        return [history.outline.latency(share) / SECOND for share in QUANTILES.values()]
    done = np.flatnonzero(clients_work(history) & (history.type == OK_CODE) & (history.pair >= 0))
    took = history.time[done] - history.time[history.pair[done]]
    return np.quantile(took / SECOND, list(QUANTILES.values())).tolist()


def recoveries(seen: Overview) -> dict[str, float]:
    """Return the slowest recovery from each kind of fault, in seconds.

    If a client never succeeded again, the recovery lasts until the end of the history.
    """
    found: dict[str, float] = {}
    for fault in seen.faults:
        if fault.recovery and (fault.recovery.failed or fault.recovery.last_ns):
            took_ns = fault.recovery.last_ns or 0
            if fault.recovery.failed:
                took_ns = seen.duration_ns - fault.end_ns
            found[fault.kind] = max(found.get(fault.kind, 0.0), took_ns / SECOND)
    return found
