"""Fetches a store's page of metrics, and counts the events that it shows."""

import asyncio
import contextlib
import math
import re
import ssl
from collections.abc import Iterator
from typing import Final

import httpx
from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.records import reach

PAGE_BYTES: Final = 64 * 2**20  # a page has 2 MB

_NAMES: Final = (
    "process_start_time_seconds|tikv_(?:"
    "engine_event_total|engine_estimate_num_keys|snapshot_size_(?:bucket|count)|raftstore_admin_cmd_total"
    "|raftstore_raft_sent_message_total|raftstore_apply_value_size_(?:bucket|count)|scheduler_stage_total"
    "|pd_request_duration_seconds_count|storage_mvcc_gc_delete_versions_sum|snapshot_type_count"
    "|in_memory_pessimistic_locking|scheduler_too_busy_total|(?:non_)?txn_command_throttle_time_total"
    "|compact_range_cf_duration_seconds_count|load_base_split_event|raftstore_entry_fetches)"
)
_UNCOMPRESSED: Final = frozendict({"Accept-Encoding": "identity"})  # gzip would take CPU time from a store under load
_OWN_KEYS: Final = 1  # in the column family of long values: the identity of the store


async def fetch_page(client: httpx.AsyncClient, url: str, limit_s: float, *, may_compress: bool) -> bytes | None:
    """Return a page of metrics; None if it fails, is late, or is too large."""
    content = bytearray()
    headers = {} if may_compress else _UNCOMPRESSED
    try:
        async with asyncio.timeout(limit_s), client.stream("GET", url, headers=headers) as answer:
            async for part in answer.raise_for_status().aiter_bytes():
                content += part
                if len(content) > PAGE_BYTES:
                    return None
    except httpx.HTTPError, httpx.InvalidURL, ssl.SSLError, TimeoutError:
        return None
    return bytes(content)


def samples_in(page: bytes, names: str) -> Iterator[Sample]:
    """Yield the finite samples whose names match a pattern, and skip damaged lines. To parse all lines is too slow."""
    for line in re.findall(rf"\n((?:{names})[{{ ].{{1,600}})(?=\n|$)".encode(), b"\n" + page):
        with contextlib.suppress(ValueError, IndexError, OverflowError):
            for family in text_string_to_metric_families(line.decode(errors="replace")):
                yield from (sample for sample in family.samples if math.isfinite(sample.value))


class MetricsPage:
    """A page in the text format of Prometheus. Of its 27,000 lines, it keeps the few that the table needs."""

    def __init__(self, content: bytes) -> None:
        self._series = group_by(samples_in(content, _NAMES), lambda sample: sample.name)

    @property
    def started(self) -> int:
        """The start time of the store's process in seconds, which reveals a restart; 0 if the page lacks it."""
        return self._sum("process_start_time_seconds") or 0

    def counts(self) -> dict[str, int]:
        """Return how many elections, splits and other events the page shows since the process started.

        Elections are requests for votes here, and merges and long values count on each replica: see ``meter.py``.
        """
        finished = "tikv_scheduler_stage_total"
        found = {
            reach.ELECTIONS: self._sum("tikv_raftstore_raft_sent_message_total", type="vote"),
            # The counter of applied splits lags, so it would count those before the main phase.
            reach.SPLITS: self._sum("tikv_pd_request_duration_seconds_count", type="report_batch_split"),
            reach.MERGES: self._sum("tikv_raftstore_admin_cmd_total", type="commit_merge", status="success"),
            reach.FLUSHES: self._sum_or_zero("tikv_engine_event_total", db="kv", type="flush"),
            reach.COMPACTIONS: self._sum_or_zero("tikv_engine_event_total", db="kv", type="compaction"),
            reach.LONG_VALUES: self._long_values(),
            reach.SNAPSHOTS: self._snapshots(),
            # Both the compaction filter and the GC worker add to it.
            reach.VERSIONS_COLLECTED: self._sum_or_zero("tikv_storage_mvcc_gc_delete_versions_sum"),
            reach.LOCKS_RESOLVED: reach.sum_known(
                self._sum(finished, stage="write_finish", type=command)
                for command in ("resolve_lock", "resolve_lock_lite")
            ),
            reach.ENGINE_READS: self._sum("tikv_snapshot_type_count", type="in_memory_engine"),
            **{reach.LIMITS_MET[name]: times for name, times in self._limits_met().items()},
        }
        return {row: number for row, number in found.items() if number is not None}

    def _limits_met(self) -> dict[str, int | None]:
        """Count how often the store has met each of ``--small-limits``; for the bandwidth, in microseconds of delay."""
        throttled = ("tikv_txn_command_throttle_time_total", "tikv_non_txn_command_throttle_time_total")
        return {
            "memory-locks": self._sum("tikv_in_memory_pessimistic_locking", result="full"),
            "write-queue": self._sum("tikv_scheduler_too_busy_total"),
            "bandwidth": reach.sum_known(map(self._sum, throttled)),
            "compactions": self._sum("tikv_compact_range_cf_duration_seconds_count", cf="lock"),
            "load-splits": self._sum("tikv_load_base_split_event", type="ready_to_split"),
            "raft-cache": self._sum("tikv_raftstore_entry_fetches", type="miss"),
        }

    def long_values_held(self) -> int | None:
        """Return the estimated number of large values in the store: the keys of its ``default`` column family.

        Return None if that metric is missing, or if the store counts writes by size, as it does since TiKV 8.
        """
        counts_writes = "tikv_raftstore_apply_value_size_count" in self._series
        return None if counts_writes else self._sum("tikv_engine_estimate_num_keys", db="kv", cf="default")

    def _snapshots(self) -> int | None:
        """Count the snapshots that the store has built, without the lowest bucket, which has the empty ones."""
        return self._sum_or_zero("tikv_snapshot_size_count") and self._above("tikv_snapshot_size", 1024)

    def _long_values(self) -> int | None:
        """Return the number of writes above 256 bytes; None if the metrics are missing.

        Locks can be large too, so the result is 0 unless the ``default`` column family holds values of clients.
        """
        large = self._above("tikv_raftstore_apply_value_size", 256)
        held = self._sum("tikv_engine_estimate_num_keys", db="kv", cf="default")
        if large is None or held is None:
            return None
        return large if held > _OWN_KEYS else 0

    def _sum(self, name: str, **labels: str) -> int | None:
        """Add the series that have these labels; None if there is none."""
        samples = self._series.get(name, ())
        return reach.sum_known(round(sample.value) for sample in samples if labels.items() <= sample.labels.items())

    def _sum_or_zero(self, name: str, **labels: str) -> int | None:
        """Sum a metric that appears only with its first event.

        If the metric is absent, return 0 if the storage engine reports other metrics, and else None.
        """
        found = self._sum(name, **labels)
        return 0 if found is None and "tikv_engine_estimate_num_keys" in self._series else found

    def _above(self, histogram: str, bound: int) -> int | None:
        """Count the samples above a bound of a histogram."""
        samples = self._sum(f"{histogram}_count")
        below = self._sum(f"{histogram}_bucket", le=str(bound))
        return None if samples is None or below is None else max(samples - below, 0)
