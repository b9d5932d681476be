"""Waits after a program until all replicas of its range have caught up, and parks a range that takes long.

Parking is only a suspicion. The probes after the storm decide whether a replica is stuck, by the rules for stalls.
"""

import asyncio
import itertools
from typing import Final

from quorumquake.cluster.api.replicas import catch_up, scan_replicas
from quorumquake.cluster.api.stalls import Answer, Route
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.probes import ReplicaState
from quorumquake.harness.records.storm.entries import RangeProgram, RemovedReplica
from quorumquake.harness.system.aio import all_of
from quorumquake.nemesis.storm.ground import Ground
from quorumquake.nemesis.storm.regions import RangeRegions

_PATIENCE: Final = 3  # elections; a replica that was removed notices that after two
_FIRST_PAUSE_S: Final = 0.2
_LONGEST_PAUSE_S: Final = 2.0
_SCAN_S: Final = 3.0


class Healing:
    """Waits for the replicas of one range after one program, checks them, and notes the results in ``record``."""

    def __init__(self, ground: Ground, regions: RangeRegions, record: RangeProgram) -> None:
        self._ground = ground
        self._regions = regions
        self._record = record
        self._targets: dict[tuple[int, tuple[int, int]], int] = {}  # the index to apply, by region and epoch
        self._states: dict[int, dict[str, ReplicaState | str]] = {}

    async def wait(self) -> None:
        """Return once the range has healed, which may be never."""
        ground, record = self._ground, self._record
        began = ground.clock.now()
        was_restarted = record.outcome == "restarted"
        pause_s = _FIRST_PAUSE_S
        while obstacles := await self._obstacles():
            waited_ns = ground.clock.now() - max(began, ground.last_death)
            if record.range not in ground.parked and waited_ns > _PATIENCE * ground.election_s * SECOND:
                self._park(obstacles)
            await asyncio.sleep(pause_s)
            pause_s = min(1.5 * pause_s, _LONGEST_PAUSE_S)
        record.outcome = "restarted" if was_restarted or ground.last_death >= began else "healed"
        ground.parked.pop(record.range, None)
        ground.resting.discard(record.range)

    async def compare(self) -> None:
        """Record how the replicas differ, unless garbage collection moves on meanwhile."""
        ground = self._ground
        safe_point = ground.safe_point
        for route in self._regions.routes:
            comparison = await scan_replicas(ground.probes, ground.clock, route, safe_point, _SCAN_S)
            if ground.safe_point == safe_point:
                self._record.comparisons.append(comparison)

    async def ask_removed(self) -> None:
        """Record the removed replicas that still serve. The leaders have just confirmed the members without them."""
        removed = self._regions.take_removed()
        time = self._ground.clock.now()
        serving = await self._ground.serving(removed)
        self._record.removed = len(removed)
        self._record.serving = [RemovedReplica(time, route.id, store, route.peers[store]) for store, route in serving]

    def _park(self, obstacles: list[str]) -> None:
        """Mark the range as parked, record why, and keep the clients away from it.

        Their writes would truncate the log. The snapshot that follows could cure the stuck replica, and so hide the
        bug.
        """
        ground, record = self._ground, self._record
        ground.parked[record.range] = ground.clock.now()
        ground.resting.add(record.range)
        record.outcome = "parked"
        record.obstacles = obstacles
        record.replicas = self._states
        ground.record(record)

    async def _obstacles(self) -> list[str]:
        self._states = {}
        if not await self._regions.look():
            return ["PD's regions do not cover the range"]
        return list(itertools.chain(*await all_of(map(self._obstacles_in, self._regions.routes))))

    async def _obstacles_in(self, route: Route) -> list[str]:
        version = route.id, route.epoch
        failure = "" if version in self._targets else (await self._ground.write(route)).error
        asked = await all_of(self._ground.probes.replica(route, store) for store in route.peers)
        states = dict(zip(route.peers, asked, strict=True))
        self._states[route.id] = {at: each.error if isinstance(each, Answer) else each for at, each in states.items()}
        if failure:
            return [f"region {route.id} takes no write: {failure}"]
        leader = states.get(route.leader)
        if not isinstance(leader, ReplicaState) or leader.epoch != route.epoch:
            return [f"the leader of region {route.id} does not confirm what PD knows"]
        target = self._targets.setdefault(version, leader.committed)
        errors = {store: catch_up(state, route.peers[store], target).error for store, state in states.items()}
        return [f"region {route.id} on {store}: {error}" for store, error in errors.items() if error]
