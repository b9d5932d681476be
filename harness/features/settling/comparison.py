"""Records how the replicas of each region differ. Below the safe point they may, as each collects garbage alone."""

from __future__ import annotations

import asyncio
import itertools
import math
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.progress.checker import comparable
from quorumquake.cluster.api.probes import Route
from quorumquake.harness.core.probes import Comparison, ReplicaRecords
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.features.settling.prober import Prober
from quorumquake.harness.system.aio import all_of

LIMIT_S: Final = 15  # for all regions
_TRIES: Final = 3  # a follower learns of the last commit with the next heartbeat
_PAUSE_S: Final = 1.0
_KEPT_KEYS: Final = 3  # for each pair of replicas


async def compare_replicas(prober: Prober, published_ts: int) -> int:
    """Scan all replicas above PD's safe point and ours. Return how many regions could be compared in full."""
    of_pd = await prober.probes.safe_point()
    if of_pd is None:
        return 0
    deadline = prober.clock.now() + LIMIT_S * SECOND
    finished: set[int] = set()
    compared = 0
    for attempt in range(_TRIES):
        if all(route.id in finished for route in prober.routes):
            break
        await asyncio.sleep(_PAUSE_S if attempt else 0)
        await prober.load_routes()
        for route in prober.routes:
            left_s = (deadline - prober.clock.now()) / SECOND
            if route.id in finished or left_s <= 0:
                continue
            comparison = await _scan(prober, route, max(of_pd, published_ts), left_s)
            prober.record.add(comparison)
            pairs = len(list(comparable(comparison)))
            if pairs == math.comb(len(route.peers), 2):
                finished.add(route.id)
                compared += bool(pairs)
    return compared


async def _scan(prober: Prober, route: Route, safe_point: int, limit_s: float) -> Comparison:
    """Scan a region's replicas, and keep only the first keys in which they differ."""
    scans = await all_of(prober.probes.records(route, store, safe_point, limit_s) for store in route.peers)
    kept: list[str] = []
    for a, b in itertools.combinations([each.keys for each in scans if isinstance(each, ReplicaRecords)], 2):
        kept += sorted({key for key, _ in a.items() ^ b.items()})[:_KEPT_KEYS]
    replicas: dict[str, ReplicaRecords | str] = {}
    for store, scan in zip(route.peers, scans, strict=True):
        if isinstance(scan, str):
            replicas[store] = scan
        else:
            replicas[store] = replace(scan, keys={key: scan.keys[key] for key in kept if key in scan.keys})
    return Comparison(prober.clock.now(), route.id, safe_point, replicas)
