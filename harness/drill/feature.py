"""``--drill``: plans the failures, lets the nemesis carry them out one by one, and has them measured."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Any, Final, cast

from msgspec.structs import replace

from quorumquake.checkers.drill.checker import DrillChecker
from quorumquake.checkers.drill.disaster.checker import DisasterChecker
from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.given_options import cluster_in
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import Modified, NextOp, any_of, later, observed, on_nemesis, unless
from quorumquake.harness.core.interfaces import Checker, Context, Generator, Workload
from quorumquake.harness.core.op import HEAL_ALL, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND, Clock
from quorumquake.harness.drill.disaster import options as of_disasters
from quorumquake.harness.drill.failures import chosen_rows, needs_of_rows, notes_on_timers, plan_drill
from quorumquake.harness.drill.pace import Pace
from quorumquake.harness.drill.player import Player
from quorumquake.harness.drill.rows import Rows
from quorumquake.harness.drill.service import ServiceLevel
from quorumquake.harness.feature import CheckCase, NemesisOps, Phase, ServerNeeds, Stage, WatchesCluster
from quorumquake.harness.feature.services import AmendsSnapshots, ChoosesWatchedKeys, TimesLoad, TunesElections
from quorumquake.harness.recorded_check import RecordedCheck
from quorumquake.harness.records.drill.disasters import DISASTERS, disaster_among
from quorumquake.harness.records.drill.entries import DRILL, Entry
from quorumquake.harness.records.live import Snapshot
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.stalls.takeovers import TAKEOVERS
from quorumquake.nemesis.registry import ALL
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology
from quorumquake.reports.drill.reconciliation import write_reconciliation
from quorumquake.workloads.payments import BALANCE, Payments
lazy from quorumquake.harness.drill.disaster.course import Course

_HELD_NS: Final = 50 * MILLISECOND  # between two checks whether paused payments may go on


class Drill(RecordedCheck, TimesLoad, ChoosesWatchedKeys, AmendsSnapshots):
    """Replaces the faults of the main phase by the rows of a drill. That phase ends with the last row."""

    stage = Stage.MAIN_PHASE
    after = (WatchesCluster,)
    record = DRILL

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        own = RowOptions.read(spec)
        return bool(own.drill) or own.failure_time_s is not None or bool(of_disasters.given_options(spec))

    @staticmethod
    def defaults(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
        if not given.get("drill") or workload != Payments.name:
            return {}
        if not cluster_in(given).owned and (ALL in given["drill"] or not given.get("payments")):
            raise UsageError(
                "on a cluster that quorumquake did not create, name each failure that you allow and the rate, "
                "such as `quorumquake drill --only store-dies,pd-dies --payments 20`"
            )
        return {"nemesis": (), "time-limit": 60.0}  # a given limit is never extended; the plan replaces it

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        if disaster_among(RowOptions.read(options).drill):
            return of_disasters.server_needs(options)
        return needs_of_rows(chosen_rows(options))

    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        if not RowOptions.read(spec).drill:
            option = next(iter(of_disasters.given_options(spec)), "--failure-time")
            raise UsageError(f"{option} is for a drill: use `quorumquake drill`")
        chosen_rows(spec)  # it refuses a wrong name
        if not isinstance(workload, Payments):
            raise UsageError(f"a drill needs the workload {Payments.name}, not {spec.workload}")
        if spec.system_name != "tikv":
            raise UsageError("a drill needs a cluster of TiKV, without a service above it")
        if not spec.cluster_choice.owned and not spec.is_guest:
            raise UsageError("a drill on a running cluster needs --hosts; `quorumquake hosts` drafts that file")
        if spec.nemesis or spec.faults or spec.rates or spec.operations is not None:
            raise UsageError("a drill has its own faults and load: omit --nemesis, and those of a scenario")
        if self.features.find(TunesElections):
            raise UsageError("a drill keeps the servers' own settings: omit --deep")
        of_disasters.refuse(spec, workload)

    def notes(self) -> list[str]:
        return [] if self._has_disaster else notes_on_timers(self.spec)

    def wrap_schedule(self, schedule: Schedule, topology: Topology, cluster: Cluster) -> Schedule:
        return Schedule((), drill=plan_drill(self.spec, cluster, topology))

    # The run.

    def join(self) -> bool:
        run = self.run
        assert run.schedule.drill is not None
        self._plan = run.schedule.drill
        self._workload = cast("Payments", run.workload)
        self._keys = list(self._workload.account_keys())
        self._player = Player(run)
        self._row_title = "the baseline"
        self._service = ServiceLevel()
        self._pace = Pace(self._workload, run.rate, is_free=RowOptions.read(self.spec).may_lower_payments)
        self._rows: asyncio.Task[None] | None = None
        name = self._plan.rows[0].name
        self._disaster = Course(run, name, self._player) if name in DISASTERS else None
        return True

    def watched_keys(self) -> list[bytes]:
        return self._keys

    def nemesis_ops(self) -> NemesisOps:
        return self._disaster.injector.nemesis_ops() if self._disaster else {}

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        with self.run.writer(DRILL) as writer:
            self._record = writer.add
            async with self._disaster.prepared(self._keys, writer.add) if self._disaster else contextlib.nullcontext():
                yield

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        run = self.run
        watch = run.watch
        assert watch is not None
        rows = Rows(
            run,
            clock,
            watch,
            player=self._player,
            service=self._service,
            pace=self._pace,
            record=self._record,
            disaster=self._disaster,
        )
        self._pace.clock = clock
        if self._disaster:
            self._disaster.follow(clock)
        deadline = {"client.deadline": f"{self._workload.options['deadline']}s"}
        try:
            with watch.listening(self._record):
                async with watch.closely(), asyncio.TaskGroup() as group:
                    self._rows = group.create_task(rows.carry_out(self._plan, deadline, self._begin_row))
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None

    def _begin_row(self, title: str) -> None:
        self._row_title = f"row {title}"

    def amend_snapshot(self, snapshot: Snapshot) -> Snapshot:
        lengths = self._player.lengths
        faults = [
            replace(fault, until=fault.start + lengths[fault.id] / SECOND) if lengths.get(fault.id) else fault
            for fault in snapshot.faults
        ]
        return replace(snapshot, stage=self._row_title, expected_end=self._plan.expected_ns / SECOND, faults=faults)

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        if phase == "paced load":
            self._load = observed(generator, self._note_payment)
        if phase != "main":
            return generator
        load = Modified(self._load, self._next_payment) if self._disaster else self._load
        return unless(any_of(load, on_nemesis(self._player)), lambda: bool(self._rows and self._rows.done()))

    def _next_payment(self, ctx: Context) -> NextOp:
        is_held = self._disaster is not None and self._disaster.holds_load
        return later(ctx, ctx.time + _HELD_NS) if is_held else self._load.next(ctx)

    def _note_payment(self, op: Op) -> None:
        self._pace.observe(op)
        self._service.observe(op, self._workload)

    def observe(self, op: Op) -> None:
        if op.f == HEAL_ALL and self._rows is not None:  # another feature has ended the main phase
            self._rows.cancel()

    # The check.

    def judges(self, case: CheckCase) -> list[Checker]:
        workload = cast("Payments", case.workload)
        vacancies = TAKEOVERS.read(case.folder, case.history.attachments)
        checkers: list[Checker] = [DrillChecker(_entries(case), workload, BALANCE, vacancies)]
        return [*checkers, DisasterChecker(_entries(case), workload, BALANCE)] if self._has_disaster else checkers

    @property
    def _has_disaster(self) -> bool:
        return disaster_among(RowOptions.read(self.spec).drill) is not None

    def amend(self, results: Results, case: CheckCase) -> Results:
        if self._has_disaster and case.folder is not None and not case.in_progress:
            results.warnings += write_reconciliation(case.folder, case.history)
        return results


def _entries(case: CheckCase) -> Iterable[Entry]:
    return DRILL.read(case.folder, case.history.attachments)
