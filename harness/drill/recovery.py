"""The wait between two failures: until the replicas have caught up, the payments succeed, and PD is as before."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from typing import Any, Final

from quorumquake.cluster.api.drill import SLOW_SCORE, Watch
from quorumquake.cluster.connections.tunnels import knock
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.text import either
from quorumquake.harness.core.time import MILLISECOND, SECOND, Clock
from quorumquake.harness.drill.catch_up import CatchUp, find_silent, replicas_on
from quorumquake.harness.drill.majorities import Majorities
from quorumquake.harness.drill.returning_leaders import ReturningLeaders
from quorumquake.harness.drill.service import ServiceLevel
from quorumquake.harness.feature import Run
from quorumquake.harness.records.drill.disasters import SYNC
from quorumquake.harness.records.drill.entries import Ended, Forced
from quorumquake.nemesis.sides import has_sides
from quorumquake.nemesis.situation import PD

LIMIT_NS: Final = 300 * SECOND
_POLL_NS: Final = 250 * MILLISECOND
_AFTER_READMISSION_NS: Final = 3 * SECOND  # until ``Watch`` has seen the end of the eviction
_NEW_LEADER_NS: Final = 60 * SECOND  # for so long, a new leader of PD changes no state of DR Auto-Sync
_PATIENCE_NS: Final = 45 * SECOND  # after this wait, a message says what blocks the recovery


def servers_hit(nodes: Iterable[str], plans: Iterable[dict[str, Any]], servers: Sequence[str]) -> Sequence[str]:
    """Return the servers that must catch up after faults with these targets and plans."""
    # The targets of a link are only one of its sides, and a step may have hit no server by name.
    named = [node for node in dict.fromkeys(nodes) if node in servers]
    return servers if not named or any(map(has_sides, plans)) else named


class Recovery:
    """Waits for the baseline. It changes the cluster only to readmit a slow store, and only if the cluster is ours."""

    def __init__(self, run: Run, clock: Clock, watch: Watch, service: ServiceLevel) -> None:
        self._run = run
        self._clock = clock
        self._watch = watch
        self._service = service
        self._members = [node.name for node in run.cluster.nodes if node.role == PD]
        self._may_readmit = run.features.spec.cluster_choice.owned
        self._preferred = facilities_of(run.cluster).preferred_members
        self._pd_leader = ("", -_NEW_LEADER_NS)  # and when it was first seen
        self._silent: dict[str, str] = {}
        self._usual_leaders: set[str] = set()

    async def before_baseline(self, gives_up: Callable[[], bool] = bool) -> str:
        """Wait until PD reports a healthy cluster, the time is up, or ``gives_up``. Return the problem, if any."""
        began = self._clock.now()
        while (why_not := self._why_pd_is_not_back()) and self._clock.now() < began + LIMIT_NS and not gives_up():
            await self._readmit()
            await self._pause(_POLL_NS)
        await self.note_usual()
        return why_not

    async def note_usual(self) -> None:
        """Note which servers reveal their replicas and which lead regions, while no fault is in force."""
        nodes = [node.name for node in self._run.cluster.nodes]
        self._silent = await find_silent(replicas_on(nodes, self._members, self._watch), self._watch.lookout)
        if not self._run.cluster.deterministic:  # the simulated PD moves no leader back
            self._usual_leaders = set(self._watch.regions_led())

    @contextlib.asynccontextmanager
    async def forced_times(self) -> AsyncIterator[list[Forced]]:
        """Yield a list that grows during the block: the times in which faults leave the cluster no way to serve."""
        run = self._run
        assert run.nemesis is not None
        sites, tidbs = facilities_of(run.cluster).sites, list(facilities_of(run.cluster).tidb_addresses)
        majorities = Majorities(
            run.nemesis, self._watch, self._clock, self._members, self._catch_up_of, sites=sites, tidbs=tidbs
        )
        async with asyncio.TaskGroup() as group:
            following = group.create_task(majorities.follow())
            yield majorities.forced
            following.cancel()

    def _catch_up_of(self, node: str) -> CatchUp | None:
        """Begin to follow a node that has just been repaired; return None if it reveals no replica."""
        if node in self._silent:
            return None
        return CatchUp([node], self._members, self._watch, self._clock, since=self._clock.now())

    async def after(self, failure: str, nodes: Sequence[str], repair: tuple[int, int], *, is_last: bool) -> Ended:
        """Wait after a failure of these nodes. ``repair`` has the start and the end of its repair.

        After the last failure, PD's state can spoil no row, so the wait does not include it.
        """
        clock = self._clock
        catch_up = CatchUp(nodes, self._members, self._watch, clock, since=repair[0])
        blind = next((f"{node} reveals no replica: {self._silent[node]}" for node in nodes if node in self._silent), "")
        leaders = ReturningLeaders([node for node in nodes if node in self._usual_leaders], self._watch)
        readmitted: list[str] = []
        has_said = False
        while True:
            asked = clock.now()
            if catch_up.whole is None and (tidb := await self._starting_tidb(nodes)):
                catch_up.behind_at, catch_up.why_not = asked, f"{tidb} does not accept connections yet"
            elif not blind:
                await catch_up.poll()
            why_not = catch_up.why_not or self._service.why_not_back(self._watch.regions, repair[1], clock.now())
            if not why_not and not is_last:
                readmitted += await self._readmit()
                why_not = self._why_pd_is_not_back()
            if (not why_not and leaders.is_over(clock.now())) or clock.now() >= repair[1] + LIMIT_NS:
                stores = list(dict.fromkeys(store for store in readmitted if store not in self._watch.evicted))
                why_not_whole = blind or catch_up.why_not
                return Ended(clock.now(), failure, catch_up.whole, why_not_whole, why_not, stores, leaders.leaderless())
            if why_not and not has_said and clock.now() >= repair[1] + _PATIENCE_NS:
                has_said = True
                self._run.watcher.say(f"waiting up to {LIMIT_NS // SECOND} s after {failure}, because {why_not}")
            await self._pause(_POLL_NS if catch_up.why_not else SECOND)

    async def _starting_tidb(self, nodes: Sequence[str]) -> str:
        """Return one of these nodes that is a TiDB with a closed port. It opens that when it has read the schema."""
        for name, address in facilities_of(self._run.cluster).tidb_addresses.items():
            host, _, port = address.rpartition(":")
            with contextlib.suppress(TimeoutError):
                if name not in nodes or await asyncio.wait_for(knock(host, int(port)), 1.0):
                    continue
            return name
        return ""

    def _why_pd_is_not_back(self) -> str:
        watch = self._watch
        if not watch.pd_leader:
            return "PD has no leader"
        if watch.stores is None or not watch.regions:
            return "PD does not list its stores and regions"
        states, scores = watch.stores.states, watch.stores.slow_scores
        reasons = [f"PD lists {store} as {state}" for store, state in states.items() if state != "Up"]
        if not self._may_readmit:
            how_long = "until its score is 1 and the recovery-duration of evict-slow-store-scheduler has passed"
            reasons += [f"PD keeps {store} evicted as slow {how_long}" for store in watch.evicted]
        reasons += [f"{store} has a slow score of {score}" for store, score in scores.items() if score >= SLOW_SCORE]
        reasons += [f"PD keeps {store} evicted as slow" for store in watch.evicted]
        for region in watch.regions:
            reasons += [f"PD lists the replica of region {region.id} on {store} as behind" for store in region.lagging]
        return self._why_not_as_operated() or next(iter(reasons), "")

    def _why_not_as_operated(self) -> str:
        """Return why the priorities of PD's members, or DR Auto-Sync, would still change the next row."""
        watch, now = self._watch, self._clock.now()
        leader, since = self._pd_leader
        if watch.pd_leader != leader:
            self._pd_leader = leader, since = watch.pd_leader, now if leader else since
        if self._preferred and leader not in self._preferred:
            return f"{leader} leads PD, although {either(self._preferred)} has a higher priority"
        if watch.sync_state not in ("", SYNC):
            return f"DR Auto-Sync is in the state {watch.sync_state}"
        if watch.sync_state and now < since + _NEW_LEADER_NS:
            return "a new leader of PD keeps the state of DR Auto-Sync for a minute"
        return ""

    async def _readmit(self) -> Sequence[str]:
        """End the evictions and return the stores, unless one is still slow: PD would evict that store again."""
        evicted = self._watch.evicted
        scores = [self._watch.slow_score(store) for store in evicted]
        if not self._may_readmit or not scores or self._watch.stores is None or max(scores) >= SLOW_SCORE:
            return ()
        await self._watch.lookout.readmit()
        await self._pause(_AFTER_READMISSION_NS)
        return evicted

    async def _pause(self, ns: int) -> None:
        await self._clock.sleep_until(self._clock.now() + ns)
