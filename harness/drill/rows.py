"""Carries out the rows of a drill: the baseline, and then each failure alone."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.api.drill import Watch
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.op import UPGRADE
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.text import count, lower_first
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.drill.failures import WARM_UP_NS, plain_kind, scaled, why_no_majority
from quorumquake.harness.drill.pace import Pace
from quorumquake.harness.drill.player import Played, Player
from quorumquake.harness.drill.recovery import Recovery, servers_hit
from quorumquake.harness.drill.service import WINDOW_NS, ServiceLevel
from quorumquake.harness.feature import Run
from quorumquake.harness.feature.services import UpgradesServers
from quorumquake.harness.records.drill.entries import Baseline, Begin, Entry, Forced, Skipped, Started
from quorumquake.nemesis.blast_radius import forbidden_nodes, why_not_on
from quorumquake.nemesis.drill import DrillPlan, PlannedFailure
from quorumquake.nemesis.situation import NotApplicable, Topology
lazy from quorumquake.harness.drill.disaster.course import Course

_RETRY_NS: Final = 2 * SECOND
_UPGRADE_TRIES: Final = 30  # for each server, while the cluster is not ready for it
_TARGET_NS: Final = 120 * SECOND  # the longest wait until a target is ready for its failure
_REST_NS: Final = 5 * SECOND  # without a move of a leader
_AWAIT_REST_NS: Final = 40 * SECOND  # at most, because a busy cluster never rests
_FRESH_SCORE: Final = 2  # a slow score doubles every 3 s, so PD evicts a store with a higher score too early
_RAISE_SCORE: Final = ("disk-latency", "cpu-starve", "disk-stall", "disk-slow")


class Rows:
    """Runs the rows of a drill. ``player`` must be a part of the main phase, and ``service`` must get the payments."""

    def __init__(
        self,
        run: Run,
        clock: Clock,
        watch: Watch,
        *,
        player: Player,
        service: ServiceLevel,
        pace: Pace,
        record: Callable[[Entry], None],
        disaster: Course | None = None,
    ) -> None:
        self._disaster = disaster
        self._run = run
        self._clock = clock
        self._watch = watch
        self._player = player
        self._service = service
        self._pace = pace
        self._record = record
        self._recovery = Recovery(run, clock, watch, service)
        self._topology = Topology.of(run.cluster.nodes, (), ())
        self._hosts = facilities_of(run.cluster).hosts

    async def carry_out(self, plan: DrillPlan, of_clients: Mapping[str, str], on_row: Callable[[str], None]) -> None:
        """Carry out all rows, or skip them. ``on_row`` gets the title of each, and the record gets ``of_clients``."""
        self._timers, settings = await self._watch.lookout.timers()
        titles = {row.name: row.title for row in plan.rows}
        digests = {row.name: row.digest for row in plan.rows if row.digest}
        self._record(
            Begin(self._clock.now(), list(titles), self._pace.rate, {**settings, **of_clients}, titles, digests)
        )
        why_spoilt = await self._take_baseline(plan.baseline_ns)
        last = [row for row in plan.rows if not row.why_not][-1]
        for number, row in enumerate(plan.rows, start=1):
            title = f"{number} of {len(plan.rows)}: {lower_first(row.title)}"
            on_row(title)
            why_not = row.why_not or why_spoilt
            if not why_not:
                try:
                    why_spoilt = await self._carry_out_row(row, title, is_last=row is last)
                    continue
                except NotApplicable as reason:
                    why_not = str(reason)
            is_spoilt = bool(why_spoilt) and not row.why_not
            is_named = row.name == UPGRADE or row.name in (RowOptions.read(self._run.features.spec).drill or ())
            self._record(Skipped(self._clock.now(), row.name, why_not, is_spoilt, is_named))
            self._run.watcher.say(f"{title}: not tried, because {why_not}")

    async def _take_baseline(self, length_ns: int) -> str:
        """Let the clients warm up, and record the baseline. Return why no failure can follow; empty if one can."""
        pace = self._pace
        while True:
            await self._clock.sleep_until(pace.since + WARM_UP_NS)
            # An overloaded cluster may never look well to PD.
            why_not = await self._recovery.before_baseline(partial(pace.is_too_high, self._clock.now(), length_ns))
            if not why_not:
                await self._pause(length_ns)
            start, end = pace.last(length_ns)
            unserved = pace.unserved(start, end)
            if not pace.may_lower(unserved):
                break
            self._record(pace.lower(unserved))
            self._run.watcher.say(f"{unserved.describe()}; trying {count(int(pace.rate), 'payment')} a second")
        accounts = pace.end(start, end)
        if why_not:
            return f"the cluster was not well before the first failure: {why_not}"
        self._record(Baseline(start, end, self._watch.facts(is_real=not self._run.cluster.deterministic)))
        self._service.set_baseline(accounts, end - start)
        return unserved.why_no_baseline()

    async def _carry_out_row(self, row: PlannedFailure, title: str, *, is_last: bool) -> str:
        """Carry out a failure and wait. Return why it spoils later rows; raise NotApplicable if it cannot begin."""
        await self._await_rest()
        if self._disaster:
            await self._disaster.carry_out(title, self._watch, self._recovery)
            return ""
        steps = scaled(row, self._topology, self._timers, RowOptions.read(self._run.features.spec).failure_time_s)
        if reason := why_no_majority(steps, min(len(region.voters) for region in self._watch.regions)):
            raise NotApplicable(reason)
        score = await self._await_targets(steps)
        first_id = self._player.next_id
        ids = list(range(first_id, first_id + len(steps))) or self._player.take_ids(len(self._topology.servers))
        self._record(Started(self._clock.now(), row.name, ids, score if score > _FRESH_SCORE else 0))
        self._run.watcher.say(title + self._summary(steps))
        played, forced = await self._play(steps) if steps else (await self._upgrade(ids), [])
        nodes = (node for outcome in played.outcomes for node in outcome.targets)
        hit = servers_hit(nodes, (step.plan for step in steps), self._topology.servers)
        why_unrepaired = self._why_in_force()
        ended = await self._recovery.after(row.name, hit, played.repair, is_last=is_last)
        if why_unrepaired:
            ended = replace(ended, whole=None, why_not_whole=why_unrepaired, why_unsettled=why_unrepaired)
        if forced:  # all regions have only just come back, and the rare reads have yet to prove that
            await self._pause(WINDOW_NS)
        self._record(replace(ended, time=self._clock.now(), why_unplayed=played.why_failed, forced=forced))
        return ended.why_unsettled and f"the cluster had not recovered from {row.name}: {ended.why_unsettled}"

    def _summary(self, steps: Sequence[PlannedFault]) -> str:
        if len(steps) > 1:
            return f" ({count(len(steps), 'step')})"
        return "".join(f" (for {step.duration / SECOND:g} s)" for step in steps if step.duration)

    # The target.

    async def _await_rest(self) -> None:
        """Wait until leaders stop moving, or PD would move them from the next target to a store that has returned."""
        deadline = self._clock.now() + _AWAIT_REST_NS
        while (until := min(self._watch.restless_at + _REST_NS, deadline)) > self._clock.now():
            await self._clock.sleep_until(until)

    async def _await_targets(self, steps: Sequence[PlannedFault]) -> int:
        """Wait until the guards allow the first step, and the stores that a step will slow have a low slow score.

        Return the highest of these scores. Raise NotApplicable if the guards keep refusing.
        """
        deadline = self._clock.now() + _TARGET_NS
        slowing = [step for step in steps if plain_kind(step.kind) in _RAISE_SCORE]
        while True:
            refusal = await self._why_refused(steps[0]) if steps else ""
            score = max(
                (self._watch.slow_score(node) for step in slowing for node in self._likely_targets(step)), default=0
            )
            if not refusal and (score <= _FRESH_SCORE or self._clock.now() >= deadline):
                return score
            if self._clock.now() >= deadline:
                raise NotApplicable(refusal)
            await self._pause(_RETRY_NS)

    def _likely_targets(self, step: PlannedFault) -> Sequence[str]:
        """Return the nodes that a step would hit now. The nemesis chooses them when it begins."""
        forbidden = forbidden_nodes(step.kind, self._hosts)
        match step.plan.get("on"):
            case "pd-leader":
                return [self._watch.last_pd_leader]
            case "pd-follower":
                followers = [node for node in self._topology.pds if node != self._watch.last_pd_leader]
                return sorted(followers, key=lambda node: node in forbidden)[:1]
            case "any-tidb":
                return sorted(self._topology.tidbs, key=lambda node: node in forbidden)[:1]
            case "most-leaders":  # a store that leads nothing would show no failover
                led = self._watch.regions_led()
                leaders = [node for node in self._topology.stores if led[node]]
                return sorted(leaders, key=lambda node: (node in forbidden, -led[node]))[:1]
            case _:
                return [node for node in step.plan.get("nodes", ()) if node in self._topology.servers]

    async def _why_refused(self, step: PlannedFault) -> str:
        """Return why a step is unsafe on the user's cluster now. The nemesis checks that again.

        Raise NotApplicable if the hosts file forbids its target, because no wait changes that.
        """
        if (hosts := self._hosts) is None:
            return ""
        nodes = self._likely_targets(step)
        if forbidden := [node for node in forbidden_nodes(step.kind, hosts) if node in nodes]:
            raise NotApplicable(why_not_on(step.kind, forbidden[0], hosts.hosts_file))
        try:
            await hosts.require_calm(nodes)
        except EnvironmentFailure as failure:
            return str(failure)
        return ""

    # The faults.

    async def _play(self, steps: Sequence[PlannedFault]) -> tuple[Played, list[Forced]]:
        """Carry out the steps. Also return when they left the cluster no way to serve."""
        async with self._recovery.forced_times() as forced:
            return await self._player.play(steps), forced

    def _why_in_force(self) -> str:
        nemesis = self._run.nemesis
        assert nemesis is not None
        return "its repair could not be verified" if nemesis.in_force() or nemesis.maybe_in_force() else ""

    async def _upgrade(self, ids: Sequence[int]) -> Played:
        """Upgrade one server after the other, until one fails."""
        next_step = self._run.features.get(UpgradesServers).next_step
        for fault_id in ids:
            outcome = None
            for _ in range(_UPGRADE_TRIES):
                outcome = await self._player.perform(UPGRADE, next_step(fault_id).value, fault_id)
                if outcome.targets:
                    break
                await self._pause(_RETRY_NS)
            if outcome is None or outcome.why_failed:
                break
        now = self._clock.now()
        return Played([], (now, now), "")

    async def _pause(self, ns: int) -> None:
        await self._clock.sleep_until(self._clock.now() + ns)
