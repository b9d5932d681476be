"""Whether the replicas of a region have caught up, and how their records differ."""

import itertools
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.api.stalls import Answer, Probes, Route
from quorumquake.harness.core.time import Clock
from quorumquake.harness.records.stalls.probes import Comparison, ReplicaRecords, ReplicaState
from quorumquake.harness.system.aio import all_of

_KEPT_KEYS: Final = 3  # for each pair of replicas


def catch_up(state: ReplicaState | Answer, peer: int, target: int) -> Answer:
    """Return ``served`` if the state is that of this peer, which has applied ``target`` and is not merging."""
    if isinstance(state, Answer):  # a status port that does not answer says nothing about the replica
        return state if state.outcome == "not-leader" else Answer("unsupported", state.error)
    if state.peer != peer:
        return Answer("refused", f"the store has the replica {state.peer} instead of {peer}")
    if state.applied < target:
        return Answer("refused", f"it has applied index {state.applied} of {target}")
    if state.merges_into:
        return Answer("refused", f"its merge into region {state.merges_into} has not ended")
    return Answer("served")


async def scan_replicas(probes: Probes, clock: Clock, route: Route, safe_point: int, limit_s: float) -> Comparison:
    """Scan a region's replicas, and keep only the first keys in which they differ."""
    scans = await all_of(probes.records(route, store, safe_point, limit_s) for store in route.peers)
    kept: list[str] = []
    for a, b in itertools.combinations([scan.keys for scan in scans if isinstance(scan, ReplicaRecords)], 2):
        kept += sorted({key for key, _ in a.items() ^ b.items()})[:_KEPT_KEYS]
    replicas: dict[str, ReplicaRecords | str] = {}
    for store, scan in zip(route.peers, scans, strict=True):
        if isinstance(scan, str):
            replicas[store] = scan
        else:
            replicas[store] = replace(scan, keys={key: scan.keys[key] for key in kept if key in scan.keys})
    return Comparison(clock.now(), route.id, safe_point, replicas)
