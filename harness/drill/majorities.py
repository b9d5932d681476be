"""Detects when the faults of a row leave the cluster no way to serve, so that an outage is no failed failover."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from quorumquake.cluster.api import CLIENTS, SILENCE
from quorumquake.cluster.api.drill import PD_GROUP, Watch
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import MILLISECOND, Clock
from quorumquake.harness.drill.catch_up import CatchUp
from quorumquake.harness.drill.failures import STOP_WRITES, plain_kind
from quorumquake.harness.records.drill.entries import Forced
from quorumquake.nemesis.active_faults import ActiveFault, has_majority
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.effects import Effect, Impaired

_POLL_NS: Final = 100 * MILLISECOND
_CATCH_UP_NS: Final = 250 * MILLISECOND


class Majorities:
    """Follows the faults in force, and the replicas that have yet to catch up after an earlier step.

    Args:
        nemesis: injects the faults.
        watch: knows the voters of the regions.
        clock: that of the history.
        members: the members of PD.
        catch_up_of: begins to follow a repaired node; returns None if that node reveals no replica.

    Attributes:
        forced: the times without a majority, or without a way from the clients to it.
    """

    def __init__(
        self,
        nemesis: NemesisClient,
        watch: Watch,
        clock: Clock,
        members: Sequence[str],
        catch_up_of: Callable[[str], CatchUp | None],
    ) -> None:
        self._nemesis = nemesis
        self._watch = watch
        self._clock = clock
        self._members = members
        self._catch_up_of = catch_up_of
        self._returned: dict[str, CatchUp] = {}
        self.forced: list[Forced] = []

    async def follow(self) -> None:
        """Run until cancelled."""
        away: set[str] = set()
        was_forced = False
        async with asyncio.TaskGroup() as group:
            while True:
                faults, now = self._nemesis.in_force(), self._clock.now()
                before, away = away, {node for fault in faults if _stops_replication(fault) for node in fault.targets}
                for node in sorted(before - away):
                    if catch_up := self._catch_up_of(node):
                        self._returned[node] = catch_up
                        group.create_task(self._until_whole(catch_up))
                why = self._why_no_majority(faults, away) or self._why_unreachable(faults)
                if why:
                    since, _, why = self.forced.pop() if was_forced else (now, now, why)
                    self.forced.append(Forced(since, now + _POLL_NS, why))
                was_forced = bool(why)
                await self._clock.sleep_until(now + _POLL_NS)

    async def _until_whole(self, catch_up: CatchUp) -> None:
        while catch_up.whole is None:
            await catch_up.poll()
            await self._clock.sleep_until(self._clock.now() + _CATCH_UP_NS)

    def _why_no_majority(self, faults: Sequence[ActiveFault], away: set[str]) -> str:
        effects = [effect for fault in faults for effect in fault.effects]
        stopped = {node for fault in faults if _stops_writes(fault) for node in fault.targets}
        groups = {PD_GROUP: self._members} | {region.id: region.voters for region in self._watch.regions}
        for group, voters in groups.items():
            lagging = [node for node in voters if node not in away and self._lags(group, node)]
            if voters and not has_majority(voters, effects, {*stopped, *lagging}):
                title = "PD" if group == PD_GROUP else f"region {group}"
                is_by_lag = has_majority(voters, effects, stopped)
                return f"left {title} no majority" + (
                    f", as {listed(lagging)} had yet to catch up" if is_by_lag else ""
                )
        return ""

    def _lags(self, group: int, node: str) -> bool:
        return node in self._returned and not self._returned[node].has_caught_up(group, node)

    def _why_unreachable(self, faults: Sequence[ActiveFault]) -> str:
        """No election helps clients that are cut off from a leader, because the other servers still hear it."""
        leaders = {*self._watch.regions_led(), self._watch.last_pd_leader}
        nodes = {node for fault in faults for effect in fault.effects for node in _cut_from_clients(effect)}
        return f"cut the clients off from {listed(sorted(nodes & leaders))}" if nodes & leaders else ""


def _stops_writes(fault: ActiveFault) -> bool:
    return plain_kind(fault.kind) in STOP_WRITES


def _stops_replication(fault: ActiveFault) -> bool:
    return _stops_writes(fault) or any(
        effect.holds_down or (effect.harm and effect.harm.cuts) for effect in fault.effects
    )


def _cut_from_clients(effect: Effect) -> Sequence[str]:
    if not isinstance(effect, Impaired) or effect.how != SILENCE:
        return ()
    return [node for link in effect.cut.links if CLIENTS in link for node in link]
