"""The snapshots of runs in progress as figures for Prometheus.

Labels hold no text of a user, and no ID of a fault or a region, so a long run adds no series without end.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, Metric, generate_latest
from prometheus_client.registry import Collector

from quorumquake.harness.records.live import Fault, Snapshot

CONTENT_TYPE: Final = CONTENT_TYPE_PLAIN_0_0_4
RECENT_S: Final = 15  # a usual interval between two scrapes

_PREFIX: Final = "quorumquake_"
_COUNTERS: Final = ("operations",)
_HELP: Final = frozendict({
    "snapshot_timestamp_seconds": "When the run last wrote these figures.",
    "elapsed_seconds": "The time on the clock of the history.",
    "checked_seconds": "The streaming checker has judged the history up to this time.",
    "operations": "The completed operations of the workload. The outcome of info is unknown.",
    "latency_p99_seconds": f"The highest p99 of the successful operations of one second, in the last {RECENT_S} s.",
    "planned_rate": "The operations per second that the clients are asked for.",
    "fault": "1 while a fault is in force on a target, and 0 for some minutes after it.",
    "fault_start_timestamp_seconds": "When such a fault last began. It also shows a fault between two scrapes.",
    "server_state": "1 for the state of a server, in the view of the harness or of PD.",
    "server_leaders": "The regions that a store leads.",
    "server_evicted": "1 while PD keeps leaders away from a store, because it was slow.",
    "regions_without_writes": "The regions of the workload whose latest writes only failed or waited.",
    "anomalies": "The anomalies that were seen during the run. The final check may find more.",
})

type Figure = tuple[str, dict[str, str], float | None]  # a key of ``_HELP``, the labels, and the value


def exposition(snapshots: Sequence[Snapshot]) -> bytes:
    """Return the figures of these runs in the text format of Prometheus. The label ``run`` tells them apart."""
    return generate_latest(_Runs(snapshots))


class _Runs(Collector):
    def __init__(self, snapshots: Sequence[Snapshot]) -> None:
        self._snapshots = snapshots

    def collect(self) -> Iterable[Metric]:
        metrics = {
            name: Metric(_PREFIX + name, text, "counter" if name in _COUNTERS else "gauge")
            for name, text in _HELP.items()
        }
        seen = Counter[str]()
        for snapshot in self._snapshots:
            seen[snapshot.run] += 1
            run = snapshot.run if seen[snapshot.run] == 1 else f"{snapshot.run} ({seen[snapshot.run]})"
            for name, labels, value in _figures(snapshot):
                if value is not None:
                    suffix = "_total" if name in _COUNTERS else ""
                    metrics[name].add_sample(_PREFIX + name + suffix, {"run": run, **labels}, value)
        return [metric for metric in metrics.values() if metric.samples]


def _figures(snapshot: Snapshot) -> Iterator[Figure]:
    yield "snapshot_timestamp_seconds", {}, snapshot.written_at
    yield "elapsed_seconds", {}, snapshot.now
    yield "checked_seconds", {}, snapshot.checked_until
    for outcome, total in snapshot.totals.items():
        yield "operations", {"outcome": outcome}, total
    recent = [round(ms / 1000, 4) for ms in snapshot.load.p99_ms[-RECENT_S:] if ms is not None]
    yield "latency_p99_seconds", {}, max(recent, default=None)
    yield "planned_rate", {}, snapshot.rate
    yield from _faults(snapshot)
    for node in snapshot.nodes:
        for view, state in (("harness", node.ours), ("pd", node.pd_view)):
            yield "server_state", {"node": node.name, "view": view, "state": state}, 1 if state else None
        yield "server_leaders", {"node": node.name}, node.leaders
        yield "server_evicted", {"node": node.name}, node.evicted if node.role == "kv" and node.pd_view else None
    if snapshot.regions:
        latest = [region.writes[-RECENT_S:].rstrip(".")[-1:] for region in snapshot.regions]
        yield "regions_without_writes", {}, latest.count("-")
    yield "anomalies", {}, len(snapshot.findings) + snapshot.more_findings


def _faults(snapshot: Snapshot) -> Iterator[Figure]:
    """Give the figures of each kind and target once, although several faults may share them."""
    same = defaultdict[tuple[str, str], list[Fault]](list)
    for fault in snapshot.faults:
        if fault.state not in ("starting", "failed"):
            for target in fault.nodes or [""]:
                same[fault.kind, target].append(fault)
    for (kind, target), faults in same.items():
        labels = {"kind": kind, "target": target}
        yield "fault", labels, any(fault.end is None for fault in faults)
        if snapshot.speed:
            ago_s = (snapshot.now - max(fault.start for fault in faults)) / snapshot.speed
            yield "fault_start_timestamp_seconds", labels, round(snapshot.written_at - ago_s)
