"""What all ranges of a storm share: the cluster's abilities, PD's view of the regions, and the state of the run."""

import itertools
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from quorumquake.cluster.api.raft import RaftMessages
from quorumquake.cluster.api.region_orders import RegionOrders
from quorumquake.cluster.api.stalls import Answer, Probes, Route
from quorumquake.harness.core.time import Clock
from quorumquake.harness.records.storm.entries import RangeProgram
from quorumquake.harness.system.aio import all_of
from quorumquake.harness.system.shared_question import SharedQuestion

_LOOK_S: Final = 0.1  # between two questions for the regions
_WRITE_S: Final = 1.0
_READ_S: Final = 0.5
_KEYS: Final = 7
_FIRST_RULE: Final = 10**9  # above the ids of the schedule's faults


@dataclass(kw_only=True)
class Ground:
    """The surroundings of the ranges.

    Attributes:
        replicas: how many voters a region has between two programs.
        election_s: the longest time that a follower waits before it campaigns.
        resting: the ranges that the load should leave alone.
        parked: since when each suspect range is parked.
        last_death: the last time at which a fault held a server dead.
        safe_point: garbage collection has not passed this timestamp.
    """

    probes: Probes
    orders: RegionOrders
    relay: RaftMessages
    clock: Clock
    record: Callable[[RangeProgram], None]
    stores: Sequence[str]
    replicas: int
    election_s: float
    resting: set[int]
    parked: dict[int, int] = field(default_factory=dict)
    last_death: int = -1
    safe_point: int = 0
    rule_ids: Iterator[int] = field(default_factory=lambda: itertools.count(_FIRST_RULE))

    def __post_init__(self) -> None:
        """Let all ranges share their questions to PD."""
        self.next_routes = SharedQuestion(self._ask_routes, _LOOK_S).answer
        self._pd = ""

    async def _ask_routes(self) -> list[Route]:
        for member in sorted(await self.probes.members(), key=self._pd.__ne__):
            if not isinstance(routes := await self.probes.routes(member), str):
                self._pd = member
                return routes
        return []

    async def serving(self, replicas: Sequence[tuple[str, Route]]) -> list[tuple[str, Route]]:
        """Return the replicas that serve a read at a new timestamp, for which they need a lease or a leader."""
        now = await self.probes.timestamp(self._pd, _WRITE_S)
        if now.outcome != "served":
            return []
        answers = await all_of(self.probes.read(at, store, at.start + b"\0", now.ts, _READ_S) for store, at in replicas)
        return [each for each, answer in zip(replicas, answers, strict=True) if answer.outcome == "served"]

    async def write(self, route: Route, slot: int | None = None) -> Answer:
        """Add an entry to a region's log, by a key that the load does not use. Each ``slot`` has its own key."""
        now = await self.probes.timestamp(self._pd, _WRITE_S)
        if now.outcome != "served":
            return now
        # A failed write can leave a lock, so the keys take turns.
        key = route.start + b"\0storm-%d" % (now.ts % _KEYS if slot is None else slot)
        answer = await self.probes.write(route, route.leader, key, now.ts, _WRITE_S)
        if answer.lock:
            await self.probes.resolve(answer.lock)
        return answer
