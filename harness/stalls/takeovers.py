"""Joins the check that a healthy majority takes over to each drill and each lab."""

import contextlib
from collections.abc import AsyncIterator

from msgspec.structs import replace

from quorumquake.checkers.stalls.checker import NAME as PROGRESS
from quorumquake.checkers.stalls.takeovers import NAME, TakeoverChecker, found_in, why_undecided
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.generators import observed
from quorumquake.harness.core.interfaces import Checker, Generator
from quorumquake.harness.core.op import NEMESIS, OK, Op
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feature import CheckCase, Phase, WatchesCluster
from quorumquake.harness.feature.rare_hooks import ProvesStalls
from quorumquake.harness.feature.services import AmendsSnapshots
from quorumquake.harness.recorded_check import RecordedCheck
from quorumquake.harness.records.drill.disasters import disaster_among
from quorumquake.harness.records.live import Snapshot
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.stalls.takeovers import TAKEOVERS, Vacancy
from quorumquake.harness.stalls.elections import Elections, Surroundings
from quorumquake.harness.stalls.surroundings import FaultWatch, creates_cluster, show_live, watches


class Takeovers(RecordedCheck, AmendsSnapshots):
    """Records and judges the majorities that elect no leader. A disaster leaves none, or has promises of its own."""

    after = (WatchesCluster, ProvesStalls)
    record = TAKEOVERS

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        rows = RowOptions.read(spec).drill
        return spec.has_ordered_faults or (bool(rows) and disaster_among(rows) is None)

    # The run.

    def join(self) -> bool:
        watching = self.features.get(WatchesCluster)
        # Further polls of the watch of the steps would change the history of a simulated lab.
        self._watch = (self.spec.has_ordered_faults and watching.live_watch) or watching.watch
        self._faults = FaultWatch()
        self._successes = 0
        self._vacancies: dict[tuple[int, int], Vacancy] = {}
        return self._watch is not None

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        with self.run.writer(TAKEOVERS) as self._writer:
            yield

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        return observed(generator, self._observe) if phase == "all" else generator

    def _observe(self, op: Op) -> None:
        if op.process == NEMESIS:
            self._faults.observe(op)
        else:
            self._successes += op.type == OK

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        run = self.run
        assert self._watch is not None
        surroundings = Surroundings(
            lambda: self._faults.conditions_in(run), self._down, lambda: self._successes, creates_cluster(self.spec)
        )
        bound_ms = facilities_of(run.cluster).timers().bound_ms if surroundings.knows_faults else 0
        await Elections(self._watch, clock, surroundings, self._note, bound_ms).follow()

    def _down(self) -> list[str]:
        faults = self.run.nemesis.in_force() if self.run.nemesis else ()
        return [node for fault in faults for effect in fault.effects for node in effect.holds_down]

    def _note(self, vacancy: Vacancy) -> None:
        self._writer.add(vacancy)
        before = self._vacancies.get((vacancy.region, vacancy.start))
        self._vacancies[vacancy.region, vacancy.start] = vacancy
        if not (before and before.is_proved) and not watches(self.spec):  # the probes show the same stall
            show_live(self.run, found_in([vacancy], ()).anomalies)

    def amend_snapshot(self, snapshot: Snapshot) -> Snapshot:
        has_stall = any(vacancy.is_proved for vacancy in self._vacancies.values())
        doubt = why_undecided(self._vacancies.values(), is_drill=not self.spec.has_ordered_faults)
        return replace(snapshot, too_little="" if has_stall else doubt or snapshot.too_little)

    # The check.

    def judges(self, case: CheckCase) -> list[Checker]:
        attachments = case.history.attachments
        if not TAKEOVERS.exists(case.folder, attachments):  # as in the runs of earlier versions
            return []
        return [TakeoverChecker(TAKEOVERS.read(case.folder, attachments), is_drill=not self.spec.has_ordered_faults)]

    def amend(self, results: Results, case: CheckCase) -> Results:
        """Drop the verdict if the probes have proved the same kinds of stalls, so that none counts twice."""
        counts = {verdict.checker: verdict.counts for verdict in results.verdicts if verdict.valid is False}
        if NAME in counts and counts[NAME].keys() <= counts.get(PROGRESS, {}).keys():
            results.verdicts = [verdict for verdict in results.verdicts if verdict.checker != NAME]
        return results
