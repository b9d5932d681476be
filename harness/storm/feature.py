"""Joins the ranges of a storm, their checker and their section of the report to a run."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from functools import partial
from typing import Any, Final, cast

from quorumquake.checkers.storm.checker import StormChecker
from quorumquake.cluster.api import Cluster, Evidence
from quorumquake.cluster.api.raft import QUICK_TICK_MS, USUAL_REPLICAS, RaftMessages
from quorumquake.cluster.api.region_orders import RegionOrders
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.capabilities.deep import DeepOptions
from quorumquake.harness.config.capabilities.rules import RuleOptions
from quorumquake.harness.config.given_options import cluster_in
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError, describe
from quorumquake.harness.core.generators import any_of, at_times, on_nemesis, time_limit, unless
from quorumquake.harness.core.interfaces import Checker, Generator, Workload
from quorumquake.harness.core.op import INFO, NEMESIS, STORM, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import instant
from quorumquake.harness.core.time import MILLISECOND, Clock
from quorumquake.harness.feature import CheckCase, NemesisOps, Phase, ServerNeeds, Stage
from quorumquake.harness.feature.rare_hooks import LimitsSafePoint
from quorumquake.harness.feature.services import NeedsSettling
from quorumquake.harness.history.fault_table import nemeses_where
from quorumquake.harness.recorded_check import RecordedCheck
from quorumquake.harness.records.stalls.probes import End
from quorumquake.harness.records.storm.entries import STORM_RECORD
from quorumquake.harness.system.tuning import usable_cores
from quorumquake.nemesis.client import Performed, carry_out
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology
from quorumquake.nemesis.storm.ground import Ground
from quorumquake.nemesis.storm.lane import run_range
from quorumquake.nemesis.storm.schedule import storm_schedule
lazy from quorumquake.cluster.hosts.threads import why_no_slow_threads
lazy from quorumquake.cluster.tikv.settings.storm import storm_settings
lazy from quorumquake.cluster.tikv.setup.layout import replicas_of
lazy from quorumquake.harness.workers.own_client import own_probes
lazy from quorumquake.workloads.storm import Storm

_REPLICAS_PER_CORE: Final = 24  # with more, many steps are late
_MOST_RANGES: Final = 64  # by default; one Python process drives all
_POLL_S: Final = 0.2
_NEMESES: Final = nemeses_where(lambda row: row.fits_storm)


class StormRanges(RecordedCheck, NeedsSettling, LimitsSafePoint):
    """Runs all ranges as one operation of the nemesis, so the probes excuse what their faults cause.

    No other fault starts while a range is parked. If one stays parked for the bound, the main phase ends, and the
    operation ``settle`` judges all suspects without any fault.
    """

    stage = Stage.MAIN_PHASE
    record = STORM_RECORD

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.workload == STORM and spec.docker is not None

    @staticmethod
    def defaults(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
        if workload != STORM or not cluster_in(given).new_servers:
            return {}
        replicas = given.get("replicas") or USUAL_REPLICAS
        ranges = min(_REPLICAS_PER_CORE * usable_cores() // replicas, _MOST_RANGES)
        servers = {} if given.get("topology") else {"pd": 1, "kv": replicas + 1}
        return servers | {
            "workload-opt": {"ranges": ranges},
            "nemesis": ("kill",) if why_no_slow_threads() else ("kill", "slow-threads"),
            "record-messages": True,
            "tick-ms": QUICK_TICK_MS,
            "time-limit": 180.0,
            "concurrency": ranges,
            "rate": ranges / 2,
        }

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        if options.workload != STORM:
            return ServerNeeds()
        settings = partial(storm_settings, seed=options.seed if DeepOptions.read(options).vary_settings else None)
        return ServerNeeds({"a storm needs these values instead of any others": settings})

    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        assert spec.docker is not None
        if spec.through_tidb:
            raise UsageError("a storm splits and merges its own keys, not the rows of a table in TiDB: omit --tidb")
        if len(spec.releases) > 1 or spec.zones or not RuleOptions.read(spec).record_messages:
            raise UsageError("a storm needs --record-messages, and works with neither --upgrade-to nor --zones")
        if others := [name for name in spec.nemesis if name not in _NEMESES]:
            raise UsageError(f"a storm does not work with the nemesis {others[0]}: use some of {', '.join(_NEMESES)}")
        if not USUAL_REPLICAS <= self._replicas() < spec.docker.kv:
            raise UsageError("a storm needs at least three replicas and a spare store, such as --replicas 3 --kv 4")
        for step in cast("Storm", workload).program or ():
            if (store := max(step.stores, default=0)) > spec.docker.kv:
                raise UsageError(f"the step '{step.text}' needs {store} stores: add --kv {store}")

    def _replicas(self) -> int:
        assert self.spec.docker is not None
        return replicas_of(self.spec.docker)

    def wrap_schedule(self, schedule: Schedule, topology: Topology, cluster: Cluster) -> Schedule:
        if self.spec.faults is not None:
            return schedule
        return storm_schedule(schedule, topology.stores, Streams(self.spec.seed)(STORM, "faults"))

    # The run.

    def join(self) -> bool:
        self._workload = cast("Storm", self.run.workload)
        self._is_over = False
        return True

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        await cast("RegionOrders", self.run.cluster.faults).take_over_regions()
        with self.run.writer(STORM_RECORD) as writer:
            self._record = writer.add
            async with own_probes(self.run) as self._probes:
                yield

    def background_task(self, clock: Clock, origin_ns: int) -> None:
        cluster = self.run.cluster
        self._timers = facilities_of(cluster).timers()
        self._ground = Ground(
            probes=self._probes,
            orders=cast("RegionOrders", cluster.faults),
            relay=cast("RaftMessages", cluster.faults),
            clock=clock,
            record=self._record,
            stores=Topology.of(cluster.nodes, (), ()).stores,
            replicas=self._replicas(),
            election_s=self._timers.election_ms / 1000,
            resting=self._workload.resting,
        )

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        if phase == "paced load":
            self._load = generator
        if phase != "main":
            return generator
        assert self.run.nemesis is not None
        self._faults = self.run.nemesis.executor(
            awaits_clients=False,  # some client always waits for a range that is cut off
            skips_held=self.spec.faults is None,  # or they would hit several stores at once
        )
        storm = on_nemesis(at_times([(0, Op(-1, 0, NEMESIS, INFO, STORM, {"id": 0}))]))
        main = time_limit(any_of(storm, self._load, self._faults), self.spec.time_limit_ns)
        return unless(main, lambda: self._is_over)

    def nemesis_ops(self) -> NemesisOps:
        return {STORM: lambda op: carry_out(op, self._run_ranges(), lambda _: "")}

    def limit_safe_point(self, ts: int) -> int:
        self._ground.safe_point = max(self._ground.safe_point, ts)
        return ts

    def tick(self, recorded_until: int) -> None:
        assert self.run.nemesis is not None
        self._faults.hold(is_held=bool(self._ground.parked))
        effects = (effect for fault in self.run.nemesis.in_force() for effect in fault.effects)
        if any("dead" in effect.holds_down.values() for effect in effects):
            self._ground.last_death = self._ground.clock.now()

    async def _run_ranges(self) -> Performed:
        """Run all ranges until the main phase ends."""
        workload = self._workload
        streams = Streams(self.spec.seed).below(STORM)
        failure = ""
        try:
            async with asyncio.TaskGroup() as group:
                lanes = [
                    group.create_task(run_range(self._ground, at, workload.borders(at), streams(at), workload.program))
                    for at in range(workload.ranges)
                ]
                await self._await_end()
                for lane in lanes:
                    lane.cancel()
        except ExceptionGroup as errors:
            failure = f"the storm failed: {describe(errors.exceptions[0])[0]}"
            raise errors.exceptions[0] from None
        finally:
            self._is_over = True
            self._record(End(failure))
        return [], Evidence(verified=True, measured={"ranges": workload.ranges})

    async def _await_end(self) -> None:
        ground = self._ground
        while (now := ground.clock.now()) < self.spec.time_limit_ns:
            for number, since in ground.parked.items():
                if now - since > self._timers.bound_ms * MILLISECOND:
                    self.run.warn(f"the storm ended early, at {instant(now)}, because range {number} had not healed")
                    return
            await asyncio.sleep(_POLL_S)

    # The check.

    def judges(self, case: CheckCase) -> list[Checker]:
        return [StormChecker(case.folder)]
