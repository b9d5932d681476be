"""Detects when the faults of a row leave the cluster no way to serve, so that an outage is no failed failover.

A server does not count towards a majority while it is dead, paused or cut off, or while its disk hangs or is full. A
slow server still counts. After its repair, a server counts again once its replica has caught up, or if no leader is
elected for 20 s. With DR Auto-Sync, the loss of the second site forces an outage until 20 s after
``wait-store-timeout``.
"""

import asyncio
import itertools
from collections.abc import Callable, Sequence
from typing import Final

from quorumquake.cluster.api import CLIENTS, SILENCE
from quorumquake.cluster.api.drill import PD_GROUP, SeenRegion, Watch
from quorumquake.harness.config.deployment import Sites
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import MILLISECOND, SECOND, Clock
from quorumquake.harness.drill.catch_up import CatchUp
from quorumquake.harness.drill.failures import STOP_WRITES, plain_kind
from quorumquake.harness.records.drill.entries import Forced
from quorumquake.nemesis.active_faults import ActiveFault, has_majority
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.effects import Effect, Impaired

_POLL_NS: Final = 100 * MILLISECOND
_CATCH_UP_NS: Final = 250 * MILLISECOND
_ELECTION_NS: Final = 20 * SECOND
_SWITCH_NS: Final = 20 * SECOND  # for PD to change the state, and for two heartbeats of the stores


class Majorities:
    """Follows the faults in force, and the replicas that have yet to catch up after an earlier step.

    Args:
        nemesis: injects the faults.
        watch: knows the voters of the regions.
        clock: that of the history.
        members: the members of PD.
        catch_up_of: begins to follow a repaired node; returns None if that node reveals no replica.
        sites: those of DR Auto-Sync, if the run has made the cluster with it.
        tidbs: the TiDB servers through which the clients send their work, if any.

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
        *,
        sites: Sites | None,
        tidbs: Sequence[str] = (),
    ) -> None:
        self._tidbs = tidbs
        self._nemesis = nemesis
        self._watch = watch
        self._clock = clock
        self._members = members
        self._catch_up_of = catch_up_of
        self._sites = sites
        self._both_sites_at = self._changed_at = clock.now()  # the second: when a server last left or returned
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
                if away != before:
                    self._changed_at = now
                for node in sorted(before - away):
                    if catch_up := self._catch_up_of(node):
                        self._returned[node] = catch_up
                        group.create_task(self._until_whole(catch_up))
                effects = [effect for fault in faults for effect in fault.effects]
                stopped = without_writes(faults)
                of_sites = self._why_no_second_site(effects, stopped, now)
                why = self._why_no_majority(effects, stopped) or self._why_unreachable(effects, stopped) or of_sites
                if why := why or why_no_tidb(self._tidbs, effects, self._members, self._watch.regions):
                    since, _, why = self.forced.pop() if was_forced else (now, now, why)
                    self.forced.append(Forced(since, now + _POLL_NS, why))
                was_forced = bool(why)
                await self._clock.sleep_until(now + _POLL_NS)

    async def _until_whole(self, catch_up: CatchUp) -> None:
        while catch_up.whole is None:
            await catch_up.poll()
            await self._clock.sleep_until(self._clock.now() + _CATCH_UP_NS)

    def _why_no_majority(self, effects: Sequence[Effect], stopped: set[str]) -> str:
        for group, voters in raft_groups(self._members, self._watch.regions).items():
            lagging = [node for node in voters if self._lags(group, node)]
            if voters and not has_majority(voters, effects, {*stopped, *lagging}):
                why = "left PD no majority" if group == PD_GROUP else f"left region {group} no majority"
                is_by_lag = has_majority(voters, effects, stopped)
                return f"{why}, as {listed(lagging)} had not yet been seen to catch up" if is_by_lag else why
        return ""

    def _why_no_second_site(self, effects: Sequence[Effect], stopped: set[str], now: int) -> str:
        """With DR Auto-Sync, a commit needs both sites until PD goes async, soon after ``wait-store-timeout``."""
        if (sites := self._sites) is None:
            return ""

        def has_both(voters: Sequence[str]) -> bool:
            pairs = itertools.product({*voters} & {*sites.first}, {*voters} & {*sites.second})
            return any(has_majority(pair, effects, stopped) for pair in pairs)

        if all(has_both(region.voters) for region in self._watch.regions):
            self._both_sites_at = now
            return ""
        usual_ns = sites.wait_ns + _SWITCH_NS
        needs_both = self._watch.sync_state in ("sync", "async_wait") and now < self._both_sites_at + usual_ns
        return "kept the sites apart while DR Auto-Sync needed both" if needs_both else ""

    def _lags(self, group: int, node: str) -> bool:
        """Only a leader shows that a replica is behind. If none is elected in time, the lag is no excuse any more."""
        if (catch_up := self._returned.get(node)) is None or catch_up.has_caught_up(group, node):
            return False
        return self._clock.now() < max(catch_up.behind_at, self._changed_at) + _ELECTION_NS

    def _why_unreachable(self, effects: Sequence[Effect], stopped: set[str]) -> str:
        """No election helps clients that are cut off from a leader, as long as a majority still hears it."""
        nodes = {node for effect in effects for node in _cut_from_clients(effect)}
        groups = [(region.leader, region.voters) for region in self._watch.regions]
        leaders = {
            leader
            for leader, voters in [*groups, (self._watch.last_pd_leader, self._members)]
            if leader in nodes
            and 2 * sum(has_majority((leader, voter), effects, stopped) for voter in voters) > len(voters)
        }
        return f"cut the clients off from {listed(sorted(leaders))}" if leaders else ""


def raft_groups(members: Sequence[str], regions: Sequence[SeenRegion]) -> dict[int, Sequence[str]]:
    """Return the voters of PD and of each region."""
    return {PD_GROUP: members} | {region.id: region.voters for region in regions}


def why_no_tidb(
    tidbs: Sequence[str], effects: Sequence[Effect], members: Sequence[str], regions: Sequence[SeenRegion]
) -> str:
    """Return a reason if each TiDB is down, or is cut off from the clients or from the majority of a Raft group."""
    unreached = {node for effect in effects for node in _cut_from_clients(effect)}

    def can_serve(tidb: str) -> bool:
        return tidb not in unreached and all(
            2 * sum(has_majority((tidb, voter), effects, set()) for voter in voters) > len(voters)
            for voters in raft_groups(members, regions).values()
            if voters
        )

    return "left no TiDB that could serve" if tidbs and not any(map(can_serve, tidbs)) else ""


def without_writes(faults: Sequence[ActiveFault]) -> set[str]:
    """Return the nodes that still run under these faults, but cannot vote."""
    return {node for fault in faults if _stops_writes(fault) for node in fault.targets}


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
