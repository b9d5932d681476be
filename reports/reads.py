"""Latency and staleness of each way to read, and the zones that explain them.

A read is a successful operation of the main phase with one snapshot and no commit. Its staleness is measured, by the
clock of the history: for how long, when the read began, a commit had been acknowledged that its snapshot lacks.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Mapping
from itertools import accumulate
from typing import Any, Final, get_args

import msgspec
import numpy as np

from quorumquake.checkers.coverage import Coverage
from quorumquake.checkers.stats import clients_work
from quorumquake.cluster.api.zones import Zones
from quorumquake.harness.config.option_types import ROUND_TRIPS, ZONES
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import ReadFrom
from quorumquake.harness.core.text import duration, listed
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History

WAYS: Final = get_args(ReadFrom)
_QUANTILES: Final = {"p50": 0.5, "p95": 0.95, "p99": 0.99}
_PREFIXES: Final = ("read", *(f"{way}-read" for way in WAYS))
READ_MEASURES: Final = (*(f"{prefix}-{name}" for prefix in _PREFIXES for name in _QUANTILES), "staleness")

_READ_HEADS: Final = ("read from", "reads", "median", "95 %", "99 %", "median staleness", "worst staleness", "as asked")
_ZONE_HEADS: Final = ("zone", "nodes", "round trips", "measured from the clients")


class _Notes(msgspec.Struct):
    """What a completion says about its last transaction."""

    read_from: ReadFrom = "leader"
    start_ts: int = 0
    commit_ts: int = 0
    read_sources: list[tuple[str, str]] = []
    earlier: list[Any] = []


class Read(msgspec.Struct):
    """A read. ``sources`` has the store of each answer, and the way in which it answered."""

    way: str
    latency_ns: int
    staleness_ns: int
    sources: list[tuple[str, str]]


def compares_reads(zones: object, results: Results) -> bool:
    """Return whether a run has zones, or asked for more than the usual ways. Only then are its reads measured."""
    return bool(zones or results.details_of(Coverage.name).get("modes"))


def find_reads(history: History) -> list[Read]:
    """Return all reads. This parses every successful operation."""
    commits: list[tuple[int, int]] = []  # the timestamp, and the time of the acknowledgement
    reads: list[tuple[_Notes, int, int]] = []
    counts = clients_work(history) & (history.pair >= 0)
    for op in history.ops(OK_CODE):
        try:
            notes = msgspec.convert(op.ext or {}, _Notes)
        except msgspec.ValidationError:  # notes of a user's own client
            continue
        if notes.commit_ts:
            commits.append((notes.commit_ts, op.time))
        elif notes.start_ts and counts[op.index] and not (notes.earlier or op.is_final):
            reads.append((notes, int(history.time[history.pair[op.index]]), op.time))
    commits.sort()
    stamps = [ts for ts, _ in commits]
    # For each commit, the first acknowledgement among it and all with higher timestamps.
    first_ack = list(accumulate((time for _, time in reversed(commits)), min))[::-1]
    found = []
    for notes, began, ended in reads:
        lacks = bisect_right(stamps, notes.start_ts)
        staleness = max(0, began - first_ack[lacks]) if lacks < len(stamps) else 0
        found.append(Read(notes.read_from, ended - began, staleness, notes.read_sources))
    return found


def measure_reads(reads: Collection[Read]) -> dict[str, float]:
    """Return those of ``READ_MEASURES`` for which there are reads, in seconds. ``staleness`` is the worst one."""
    found = {"staleness": max(read.staleness_ns for read in reads) / SECOND} if reads else {}
    for prefix, way in zip(_PREFIXES, (None, *WAYS), strict=True):
        if times := [read.latency_ns / SECOND for read in reads if way in (None, read.way)]:
            found |= {f"{prefix}-{name}": float(np.quantile(times, share)) for name, share in _QUANTILES.items()}
    return found


class _Described(msgspec.Struct):
    """What a cluster says about its zones. A real one names its stores by address, and has measured round trips."""

    zones: dict[str, str] = {}
    nodes: dict[str, str] = {}
    round_trips_ms: dict[str, float] = {}


class ReadsSection(msgspec.Struct):
    """The part of the report about reads. Each table has its heads and its rows; that of the zones may have none."""

    words: str
    reads: tuple[tuple[str, ...], list[list[str]]]
    zones: tuple[tuple[str, ...], list[list[str]]]


def reads_section(history: History, results: Results, spec: Mapping[str, Any]) -> ReadsSection | None:
    """Return the section; None if it would say nothing. ``spec`` is the content of ``spec.json``."""
    if not compares_reads(spec.get("zones"), results):
        return None
    zones, described = _zones_in(spec)
    near = [node for node, zone in described.zones.items() if zones and zone == zones.clients]
    stores = {*near, *(described.nodes.get(node) for node in near)}
    reads = find_reads(history)
    by_way = {way: own for way in WAYS if (own := [read for read in reads if read.way == way])}
    if not by_way and not zones:
        return None
    words = [f"{way} {duration(_quantile([read.latency_ns for read in own], 0.5))}" for way, own in by_way.items()]
    return ReadsSection(
        f"median latency: {', '.join(words)}" if words else "no read succeeded",
        (
            (*_READ_HEADS, *(["in the clients' zone"] if zones else [])),
            [_read_row(way, own, stores if zones else None) for way, own in by_way.items()],
        ),
        (
            _ZONE_HEADS if described.round_trips_ms else _ZONE_HEADS[:-1],
            [_zone_row(zone, zones, described) for zone in zones.names] if zones else [],
        ),
    )


def _zones_in(spec: Mapping[str, Any]) -> tuple[Zones | None, _Described]:
    try:
        names, trips = ZONES.read(spec.get("zones", ""), ""), ROUND_TRIPS.read(spec.get("round_trips", ""), "")
        zones = Zones.of(names, trips, str(spec.get("client_zone", "")))
        return zones, msgspec.convert(spec.get("description") or {}, _Described) if zones else _Described()
    except (UsageError, msgspec.ValidationError):
        return None, _Described()


def _quantile(times_ns: list[int], share: float) -> int:
    return round(float(np.quantile(times_ns, share)))


def _read_row(way: str, reads: list[Read], near: Collection[str | None] | None) -> list[str]:
    latencies, stalenesses = [read.latency_ns for read in reads], [read.staleness_ns for read in reads]
    sources = [source for read in reads for source in read.sources]
    shares = [[served_as == way for _, served_as in sources]]
    shares += [] if near is None else [[store in near for store, _ in sources]]
    return [
        way,
        f"{len(reads):,}",
        *(duration(_quantile(latencies, share)) for share in _QUANTILES.values()),
        *(duration(ns) if (ns := _quantile(stalenesses, share)) else "none" for share in (0.5, 1)),
        *(f"{100 * sum(each) // len(each)} %" if each else "-" for each in shares),
    ]


def _zone_row(zone: str, zones: Zones, described: _Described) -> list[str]:
    nodes = [node for node, its_zone in described.zones.items() if its_zone == zone]
    trips = [f"{zones.round_trip_ms(zone, other)} ms to {other}" for other in zones.names if other != zone]
    row = [zone, listed([*nodes, *(["the clients"] if zone == zones.clients else [])]), ", ".join(trips)]
    if described.round_trips_ms:
        measured = [ms for node in nodes if 0 <= (ms := described.round_trips_ms.get(f"clients>{node}", -1)) < 1e6]
        row.append(duration(round(max(measured) * MILLISECOND)) if measured else "-")
    return row
