"""The section of the report on the latency and staleness of reads, and on the zones that explain them."""

from collections.abc import Collection, Mapping
from typing import Any, Final

import msgspec

from quorumquake.checkers.run.reads import WAYS, ReadStatistics
from quorumquake.cluster.api.zones import Zones
from quorumquake.harness.config.option_types import ROUND_TRIPS, ZONES
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.figure import PERCENTILES, percentile
from quorumquake.harness.core.op import SAFE_TS
from quorumquake.harness.core.text import duration, listed
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.reports.document.model import Row, Section, Table, folded

_READ_HEADS: Final = ("read from", "reads", "median", "95 %", "99 %", "median staleness", "worst staleness", "as asked")
_ZONE_HEADS: Final = ("zone", "nodes", "round trips", "measured from the clients")
_CAPTION: Final = (
    "Successful reads, also under faults. Staleness: for how long, when a read began, a commit had been acknowledged "
    "that its snapshot lacks. As asked: the share of the answers that a store gave in this way; the others came from "
    "leaders or followers instead."
)


class _Described(msgspec.Struct):
    """What a cluster says about its zones. A real one names its stores by address, and has measured round trips."""

    zones: dict[str, str] = {}
    nodes: dict[str, str] = {}
    round_trips_ms: dict[str, float] = {}


def reads_section(reads: Mapping[str, ReadStatistics], spec: Mapping[str, Any]) -> Section:
    """Return the section on the latencies of reads, and on zones. ``spec`` is the content of ``spec.json``."""
    zones, described = _zones_in(spec)
    near = [node for node, zone in described.zones.items() if zones and zone == zones.clients]
    stores = {*near, *(described.nodes.get(node) for node in near)}
    by_way = {way: reads[way] for way in WAYS if way in reads and reads[way].latencies}
    words = [f"{way} {_latency(own, 0.5)}" for way, own in by_way.items()]
    gist = f"median latency of the successes: {', '.join(words)}" if words else "no read succeeded"
    heads = [*_READ_HEADS, *(["in the clients' zone"] if zones else [])]
    is_known = not spec.get("tidb_servers")  # TiDB does not say which store has answered
    rows = [Row(_read_row(way, own, stores if zones else None, is_known=is_known)) for way, own in by_way.items()]
    tables = [Table(heads, rows, figures=range(1, len(heads)), caption=_CAPTION)]
    if zones:
        heads = _ZONE_HEADS if described.round_trips_ms else _ZONE_HEADS[:-1]
        tables.append(Table(heads, [Row(_zone_row(zone, zones, described)) for zone in zones.names]))
    return folded("reads", "Reads and zones" if zones else "Reads", gist, tables, is_open=bool(zones))


def _zones_in(spec: Mapping[str, Any]) -> tuple[Zones | None, _Described]:
    try:
        names = ZONES.read(spec.get("zones", ""), "")
        trips = ROUND_TRIPS.read(spec.get("round_trips", ""), "")
        zones = Zones.of(names, trips, str(spec.get("client_zone", "")))
        return zones, msgspec.convert(spec.get("description") or {}, _Described) if zones else _Described()
    except UsageError, msgspec.ValidationError:
        return None, _Described()


def _read_row(way: str, reads: ReadStatistics, near: Collection[str | None] | None, *, is_known: bool) -> list[str]:
    answers = sum(reads.stores.values()) if is_known else 0
    shares = [reads.served_as.get(way, 0) + reads.served_as.get(SAFE_TS, 0)]
    shares += [] if near is None else [sum(reads.stores.get(store, 0) for store in near if store is not None)]
    median = min(round(percentile(reads.stalenesses, 0.5)), reads.worst_staleness)  # a long run may round the median up
    return [
        way,
        f"{sum(reads.latencies.values()):,}",
        *(_latency(reads, share) for share in PERCENTILES.values()),
        *(duration(ns) if ns else "none" for ns in (median, reads.worst_staleness)),
        *(f"{100 * served // answers} %" if answers else "-" for served in shares),
    ]


def _latency(reads: ReadStatistics, share: float) -> str:
    return duration(round(percentile(reads.latencies, share)))


def _zone_row(zone: str, zones: Zones, described: _Described) -> list[str]:
    nodes = [node for node, its_zone in described.zones.items() if its_zone == zone]
    trips = [f"{zones.round_trip_ms(zone, other)} ms to {other}" for other in zones.names if other != zone]
    row = [zone, listed([*nodes, *(["the clients"] if zone == zones.clients else [])]), ", ".join(trips)]
    if described.round_trips_ms:
        measured = [ms for node in nodes if 0 <= (ms := described.round_trips_ms.get(f"clients>{node}", -1)) < 1e6]
        row.append(duration(round(max(measured) * MILLISECOND)) if measured else "-")
    return row
