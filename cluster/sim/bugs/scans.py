"""Planted bugs that the workload ``scans`` finds: they need long values, deleted keys or reverse scans."""

from collections.abc import Awaitable, Callable
from typing import Any, Final
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.client_rpc import RegionCache, RegionRoute
from quorumquake.cluster.sim.meter import SHORT_BYTES
from quorumquake.cluster.sim.mvcc import Mvcc
from quorumquake.cluster.sim.snapshot import SimSnapshot
from quorumquake.cluster.sim.tikv import TikvServer

LONG_VALUE_COLLECTED: Final = Bug(
    "long-value-collected",
    "Garbage collection keeps the last version below the safe point, but removes its long value.",
    "tidb#27303, tikv#17060 (DefaultNotFound: a version has lost its value)",
    expects=("lost-value",),
    workload="scans",
    options={"deep": True, "time_limit": "20s", "rate": 20},
)


@LONG_VALUE_COLLECTED.replaces(Mvcc, "collect_garbage")
def _remove_the_last_value_too(right: Callable[..., None], mvcc: Mvcc, safe_point: int) -> None:
    right(mvcc, safe_point)
    for key, records in mvcc.write.items():
        if records and records[0].commit_ts <= safe_point:
            place = (key, records[0].start_ts)
            if len(mvcc.default.get(place, b"")) > SHORT_BYTES:
                del mvcc.default[place]


DELETE_MARK_DROPPED: Final = Bug(
    "delete-mark-dropped",
    "A compaction drops the mark of a deletion, but not the older version that the mark hides.",
    "rocksdb#2722, tikv#8339 (deleted keys appear again after a compaction)",
    expects=("returned-key",),
    workload="scans",
)


@DELETE_MARK_DROPPED.replaces(TikvServer, "_report_all")
def _compact_wrongly(right: Callable[[TikvServer], None], server: TikvServer) -> None:
    """Drop the newest record of each key if it is a deletion, at each round of heartbeats, so the old value returns.

    The record becomes that of a lock, so its transaction stays committed.
    """
    for peer in server._peers.values():
        for records in peer.machine.data.write.values():
            if records and records[-1].kind == "delete":
                records[-1] = replace(records[-1], kind="lock")
    right(server)


REVERSE_SCAN_SKIPS: Final = Bug(
    "reverse-scan-skips",
    "A reverse scan goes on in the previous region when it reaches a border that a merge has removed.",
    "client-go#747 (a reverse scan skips a range when regions merge)",
    expects=("skipped-key",),
    needs=("schedule",),
    workload="scans",
)
_borders: Final[WeakKeyDictionary[RegionCache, set[bytes]]] = WeakKeyDictionary()


@REVERSE_SCAN_SKIPS.replaces(RegionCache, "add")
def _remember_the_border(
    right: Callable[..., RegionRoute], cache: RegionCache, region: wire.Region, leader: str | None
) -> RegionRoute:
    _borders.setdefault(cache, set()).add(region.start)
    return right(cache, region, leader)


@REVERSE_SCAN_SKIPS.replaces(SimSnapshot, "_read")
async def _stop_at_the_old_border(
    right: Callable[..., Awaitable[Any]],
    snapshot: SimSnapshot,
    route: RegionRoute,
    command: wire.ReadCommand,
    *others: Any,
) -> Any:
    """End the first reverse scan after a merge at the former border of the regions, so that it skips keys.

    In client-go the merge must fall between two requests to PD.
    """
    if not (isinstance(command, wire.Scan) and command.reverse):
        return await right(snapshot, route, command, *others)
    borders = _borders[snapshot._connection.cache]
    old = [key for key in borders if command.start < key < command.end]
    answer = await right(snapshot, route, replace(command, start=max(old, default=command.start)), *others)
    if isinstance(answer, wire.PairsResult):
        borders.difference_update(old)
    return answer
