"""Verifies after the faults that each region serves, under each of its voters, and that all its replicas catch up."""

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.stalls.explain import symptom_of
from quorumquake.cluster.api.replicas import catch_up
from quorumquake.cluster.api.stalls import Answer, Route
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.probes import Attempt, ReplicaState, Subject
from quorumquake.harness.stalls.prober import Prober, key_name
from quorumquake.harness.system.aio import all_of

TRANSFER_NS: Final = 3 * SECOND  # a transfer that takes longer counts as refused
_POLL_S: Final = 0.2


@dataclass
class _Visit:
    """What a region has shown since its last transfer. ``target`` is the index that all its replicas must apply."""

    passed: set[Subject] = field(default_factory=set)
    target: int = 0
    is_complete: bool = False


class RegionProbe:
    """Follows each region until it has settled once, so PD's own balancing cannot prolong the wait for ever.

    After a split or a merge, a region is verified again. ``keys`` are those of the workload. The last region
    must end at ``end_key``.

    Attributes:
        led: the regions and stores of the replicas that have served as leaders.
        waits_only_for_locks: whether the last sweep met no other obstacle.
    """

    def __init__(self, prober: Prober, keys: Sequence[bytes], end_key: bytes = b"") -> None:
        self._prober = prober
        self._keys = keys
        self._end_key = end_key
        self._visits: defaultdict[tuple[int, int], _Visit] = defaultdict(_Visit)
        self._asked_to_lead: set[tuple[int, str]] = set()
        self.led: set[tuple[int, str]] = set()
        self.waits_only_for_locks = False

    def settled(self) -> list[int]:
        """Return for each current region that has settled how many of its replicas are known to have caught up."""
        visits = [self._visits[route.id, route.epoch[0]] for route in self._prober.routes]
        return [sum(kind == "replica" for kind, _, _ in visit.passed) for visit in visits if visit.is_complete]

    async def look(self) -> list[str]:
        """Probe the regions that have not settled yet, and return half a sentence for each obstacle."""
        attempts = await self._prober.sweep(self._probe)
        failed = [attempt for attempt in attempts if not _has_passed(attempt)]
        self.waits_only_for_locks = all(attempt.lock for attempt in failed)
        obstacles = [f"{symptom_of(attempt)} ({attempt.error})" for attempt in failed]
        routes = self._prober.routes
        if not routes or [b"", *(route.end for route in routes)] != [*(route.start for route in routes), self._end_key]:
            obstacles.append("PD's regions do not cover all keys")
        return obstacles

    async def move_leaders(self) -> bool:
        """Ask the next voter of each region to lead, and return whether there was one.

        Later sweeps follow the actual leader, so a transfer that is refused or undone is no obstacle.
        """
        prober = self._prober
        await prober.forget_requests()  # a late answer of one leader says nothing about the next
        had_turn = self.led | self._asked_to_lead
        heirs: dict[int, str] = {}
        for route in prober.routes:
            for store in route.voters[0]:
                if (route.id, store) in had_turn:
                    continue
                # PD refuses a store that has just started, so the next call asks again.
                if store == route.leader or await prober.probes.transfer_leader(route, store):
                    self._asked_to_lead.add((route.id, store))
                    heirs[route.id] = store
                    self._visits.pop((route.id, route.epoch[0]), None)
                    break
        deadline = prober.clock.now() + TRANSFER_NS
        while any(heirs.get(route.id, route.leader) != route.leader for route in prober.routes):
            if prober.clock.now() >= deadline:
                await prober.probes.cancel_orders()
                break
            await asyncio.sleep(_POLL_S)
            await prober.load_routes()
        return bool(heirs)

    async def _probe(self, route: Route) -> list[Attempt]:
        prober = self._prober
        visit = self._visits[route.id, route.epoch[0]]
        if visit.is_complete or (write := await prober.write(route)) is None:
            return []
        if write.error and not write.is_late:
            return [write]
        leader = write.node
        keys = [
            key for key in self._keys if route.contains(key) and ("key", route.id, key_name(key)) not in visit.passed
        ]
        probes = [prober.lock(route, leader, key) for key in keys]
        if ("resolved-ts", route.id, "") not in visit.passed:
            probes.append(prober.resolved_ts(route, leader, resolves=True))
        attempts = [write, *filter(None, await all_of(probes)), *await self._probe_replicas(route, leader, visit)]
        visit.passed.update(attempt.subject for attempt in attempts if _has_passed(attempt))
        visit.is_complete = all(map(_has_passed, attempts))
        if visit.is_complete:
            self.led.add((route.id, leader))
        return attempts

    async def _probe_replicas(self, route: Route, leader: str, visit: _Visit) -> list[Attempt]:
        """Probe whether each replica has applied this visit's first write, and serves a read; empty if unsupported."""
        if all(("replica", route.id, store) in visit.passed for store in route.peers):
            return []
        states = await self._prober.replicas(route)
        of_leader = states[leader]
        if isinstance(of_leader, Answer) and of_leader.outcome == "unsupported":
            return []
        if isinstance(of_leader, Answer) or of_leader.epoch != route.epoch:
            error = of_leader.error if isinstance(of_leader, Answer) else "it has another epoch than PD knows"
            return [Attempt("replica", route.id, leader, leader, error)]
        visit.target = visit.target or of_leader.committed
        return await all_of(self._probe_replica(route, leader, *replica, visit.target) for replica in states.items())

    async def _probe_replica(
        self, route: Route, leader: str, store: str, state: ReplicaState | Answer, target: int
    ) -> Attempt:
        answer = catch_up(state, route.peers[store], target)
        progress = state.applied if isinstance(state, ReplicaState) else 0
        if answer.outcome == "served" and store != leader:
            answer = await self._prober.read(("replica", route.id, store), route)
            progress = target  # further entries do not help a read
        attempt = self._prober.attempt(("replica", route.id, store), route, leader, answer)
        return replace(attempt, mark=progress)


def _has_passed(attempt: Attempt) -> bool:
    """Return whether a probe needs no retry.

    A live lock is no obstacle: after a clock fault, PD's time can stand still for minutes, and no lock expires.
    """
    return not attempt.error or attempt.lock == "alive" or (attempt.is_late and attempt.kind != "timestamps")
