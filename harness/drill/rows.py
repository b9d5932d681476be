"""Carries out the rows of a drill: the baseline, and then each failure alone."""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from quorumquake.checkers.drill.service import why_no_baseline
from quorumquake.cluster.api.drill import Lookout, Watch
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.op import UPGRADE, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.text import listed, lower_first
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.drill.failures import TABLE, WARM_UP_NS, Failure, duration_ns, why_no_majority
from quorumquake.harness.drill.orders import Orders
from quorumquake.harness.drill.recovery import Recovery
from quorumquake.harness.drill.service import ServiceLevel
from quorumquake.harness.feature import Run
from quorumquake.harness.records.drill.entries import Baseline, Begin, Ended, Entry, Skipped, Started
from quorumquake.harness.records.drill.table import FAILURES
from quorumquake.nemesis.blast_radius import why_not_on
from quorumquake.nemesis.drill import DrillPlan, PlannedFailure
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.situation import NotApplicable, Topology

if TYPE_CHECKING:  # it loads Docker
    from quorumquake.harness.drill.disaster.course import Course

_RETRY_NS: Final = 2 * SECOND
_REPAIRS: Final = 5  # attempts
_UPGRADE_TRIES: Final = 30  # for each server, while the cluster is not ready for it
_TARGET_NS: Final = 120 * SECOND  # the longest wait until a target is ready for its failure
_REST_NS: Final = 5 * SECOND  # without a move of a leader
_AWAIT_REST_NS: Final = 40 * SECOND  # at most, because a busy cluster never rests
_FRESH_SCORE: Final = 2  # a slow score doubles every 3 s, so PD evicts a store with a higher score too early


class _Outcome(NamedTuple):
    """The nodes that a fault has hit, the start and the end of its repair, and why it may still be in force."""

    nodes: Sequence[str]
    repair: tuple[int, int]
    why_unrepaired: str = ""


class Rows:
    """Runs the rows of a drill. ``orders`` must be a part of the main phase, and ``service`` must get the payments."""

    def __init__(
        self,
        run: Run,
        clock: Clock,
        lookout: Lookout,
        watch: Watch,
        *,
        orders: Orders,
        service: ServiceLevel,
        record: Callable[[Entry], None],
        disaster: Course | None = None,
    ) -> None:
        self._disaster = disaster
        self._run = run
        self._clock = clock
        self._lookout = lookout
        self._watch = watch
        self._orders = orders
        self._service = service
        self._record = record
        self._recovery = Recovery(run, clock, lookout, watch, service)
        self._topology = Topology.of(run.cluster.nodes, (), ())
        self._hosts = facilities_of(run.cluster).hosts
        self._ids = itertools.count(1)

    async def carry_out(self, plan: DrillPlan, payments: float, of_clients: Mapping[str, str]) -> None:
        """Carry out all rows, or skip them. ``of_clients`` has the settings of the clients, for the record."""
        self._timers, settings = await self._lookout.timers()
        self._record(Begin(self._clock.now(), [row.name for row in plan.rows], payments, {**settings, **of_clients}))
        why_spoilt = await self._take_baseline(plan.baseline_ns, payments)
        last = [row for row in plan.rows if not row.why_not][-1]
        for number, row in enumerate(plan.rows, start=1):
            title = f"{number} of {len(plan.rows)}: {lower_first(FAILURES[row.name])}"
            why_not = row.why_not or why_spoilt
            if not why_not:
                try:
                    why_spoilt = await self._carry_out_row(row, title, is_last=row is last)
                    continue
                except NotApplicable as reason:
                    why_not = str(reason)
            is_spoilt = bool(why_spoilt) and not row.why_not
            is_named = row.name == UPGRADE or row.name in (self._run.features.spec.drill or ())
            self._record(Skipped(self._clock.now(), row.name, why_not, is_spoilt, is_named))
            self._run.watcher.say(f"{title}: not tried, because {why_not}")

    async def _take_baseline(self, length_ns: int, rate: float) -> str:
        """Let the clients warm up, and record the baseline. Return why no failure can follow; empty if one can."""
        await self._clock.sleep_until(WARM_UP_NS)
        if why_not := await self._recovery.before_baseline():
            return f"the cluster was not well before the first failure: {why_not}"
        start = self._clock.now()
        self._service.begin_baseline()
        await self._pause(length_ns)
        end = self._clock.now()
        self._record(Baseline(start, end, self._watch.facts(is_real=not self._run.cluster.deterministic)))
        due = max(int(rate * (end - start) / SECOND), 1)
        return why_no_baseline(due, due - self._service.end_baseline(end - start), rate)

    async def _carry_out_row(self, row: PlannedFailure, title: str, *, is_last: bool) -> str:
        """Carry out a failure and wait. Return why it spoils later rows; raise NotApplicable if it cannot begin."""
        await self._await_rest()
        if self._disaster:
            await self._disaster.carry_out(title, self._lookout, self._watch, self._recovery)
            return ""
        failure = TABLE[row.name]
        given, nodes = await self._await_target(failure, row.kind)
        duration = duration_ns(failure, self._timers, self._run.features.spec.failure_time_s)
        ids = [next(self._ids) for _ in (nodes if row.kind == UPGRADE else [row])]
        score = self._watch.slow_score(nodes[0]) if failure.raises_score else 0
        self._record(Started(self._clock.now(), row.name, ids, score if score > _FRESH_SCORE else 0))
        self._run.watcher.say(title + (f" ({listed(nodes)}, for {duration / SECOND:g} s)" if duration else ""))
        if row.kind == UPGRADE:
            outcome = await self._upgrade(ids)
        else:
            plan = FAULTS[row.kind].complete({**given, **failure.parameters}, self._topology)
            outcome = await self._inject(PlannedFault(ids[0], row.kind, 0, duration, plan))
        ended = await self._recovery.after(row.name, outcome.nodes or nodes, outcome.repair, is_last=is_last)
        if outcome.why_unrepaired:
            ended = Ended(ended.time, row.name, None, outcome.why_unrepaired, outcome.why_unrepaired, ended.readmitted)
        self._record(ended)
        return ended.why_unsettled and f"the cluster had not recovered from {row.name}: {ended.why_unsettled}"

    # The target.

    async def _await_rest(self) -> None:
        """Wait until leaders stop moving, or PD would move them from the next target to a store that has returned."""
        deadline = self._clock.now() + _AWAIT_REST_NS
        while (until := min(self._watch.restless_at + _REST_NS, deadline)) > self._clock.now():
            await self._clock.sleep_until(until)

    async def _await_target(self, failure: Failure, kind: str) -> tuple[dict[str, Any], Sequence[str]]:
        """Choose the target, once the guards allow it and its slow score has fallen. Raises NotApplicable."""
        deadline = self._clock.now() + _TARGET_NS
        while True:
            given, nodes = self._choose_target(failure, kind)
            refusal = await self._why_refused(nodes)
            is_fresh = not failure.raises_score or self._watch.slow_score(nodes[0]) <= _FRESH_SCORE
            if not refusal and (is_fresh or self._clock.now() >= deadline):
                return given, nodes
            if self._clock.now() >= deadline:
                raise NotApplicable(refusal)
            await self._pause(_RETRY_NS)

    def _choose_target(self, failure: Failure, kind: str) -> tuple[dict[str, Any], Sequence[str]]:
        """Return the target as a scenario names it, and its nodes. Raises NotApplicable."""
        topology, watch = self._topology, self._watch
        if failure.target == "all":
            return {}, topology.servers
        if reason := why_no_majority(failure, min(len(region.voters) for region in watch.regions)):
            raise NotApplicable(reason)
        led = watch.regions_led()
        if failure.target == "zone":  # of unequal zones the largest, whose loss is the worst
            zones = {zone: (len(nodes), sum(led[node] for node in nodes)) for zone, nodes in topology.zones.items()}
            zone = max(zones, key=lambda zone: (zones[zone][1] > 0, *zones[zone]))
            return {"zone": zone}, topology.zones[zone]
        candidates = Counter([watch.last_pd_leader]) if failure.target == "pd" else led
        reasons = {node: self._why_not_on(kind, node) for node in sorted(candidates)}
        if not (allowed := [node for node, reason in reasons.items() if not reason]):
            raise NotApplicable(next(iter(reasons.values()), "PD knows no leader of a region with accounts"))
        node = max(allowed, key=candidates.__getitem__)
        return {"on": node}, [node]

    def _why_not_on(self, kind: str, node: str) -> str:
        if self._hosts is not None:
            return why_not_on(kind, node, self._hosts.hosts_file)
        return "" if node in self._topology.servers else f"{node} is no node of this cluster"

    async def _why_refused(self, nodes: Sequence[str]) -> str:
        """Return why the user's cluster can bear no fault of these nodes now. The nemesis checks that again."""
        try:
            if self._hosts is not None:
                await self._hosts.require_calm(nodes)
        except EnvironmentFailure as failure:
            return str(failure)
        return ""

    # The fault.

    async def _inject(self, fault: PlannedFault) -> _Outcome:
        """Inject a fault once, and repair it. An unverified fault has no figures, so it is repaired at once."""
        done = await self._orders.carry_out(fault.start_op())
        nodes = done.value.get("targets", ())
        if not fault.duration:
            return _Outcome(nodes, (done.time, done.time), self._why_in_force())
        if _is_verified(done):
            await self._pause(fault.duration)
        began = self._clock.now()
        for _ in range(_REPAIRS):
            if not (await self._orders.carry_out(fault.stop_op())).error:
                break
            await self._pause(_RETRY_NS)
        return _Outcome(nodes, (began, self._clock.now()), self._why_in_force())

    def _why_in_force(self) -> str:
        nemesis = self._run.nemesis
        assert nemesis is not None
        return "its repair could not be verified" if nemesis.in_force() or nemesis.maybe_in_force() else ""

    async def _upgrade(self, ids: Sequence[int]) -> _Outcome:
        """Upgrade one server after the other, until one fails."""
        next_step = self._run.features.settings.next_upgrade_step
        assert next_step is not None
        for fault_id in ids:
            done = None
            for _ in range(_UPGRADE_TRIES):
                done = await self._orders.carry_out(next_step(fault_id))
                if done.value.get("targets"):
                    break
                await self._pause(_RETRY_NS)
            if done is None or not _is_verified(done):
                break
        now = self._clock.now()
        return _Outcome((), (now, now))

    async def _pause(self, ns: int) -> None:
        await self._clock.sleep_until(self._clock.now() + ns)


def _is_verified(done: Op) -> bool:
    return not done.error and done.value["evidence"]["verified"]
