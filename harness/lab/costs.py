"""Measures what the faults of a lab cost: for its page, and from its folder for the results and the report."""

import contextlib
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from quorumquake.checkers.lab.costs import fault_id, measure_lab
from quorumquake.checkers.stalls.takeovers import readable, with_vacancies
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.config.capabilities.lab import LabOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.op import NEMESIS, Op
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.drill.service import WINDOW_NS, ServiceLevel
from quorumquake.harness.feature import CheckCase, WatchesCluster
from quorumquake.harness.feature.services import AmendsSnapshots, ChoosesWatchedKeys
from quorumquake.harness.lab.costs_so_far import CostsSoFar
from quorumquake.harness.lab.groups import Groups
from quorumquake.harness.recorded_check import RecordedCheck
from quorumquake.harness.records.costs import COSTS, Costs
from quorumquake.harness.records.drill.entries import Begin, Entry, Event, Regions, Strain
from quorumquake.harness.records.live import Cost, Snapshot
from quorumquake.harness.records.orders import LAB, Rate
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.stalls.takeovers import TAKEOVERS
from quorumquake.harness.stored.records import is_cut_short
from quorumquake.reports.lab.words import sentence, title_of
from quorumquake.workloads.payments import Payments

_DISCARD_NS: Final = 10 * SECOND
_OTHER_WORKLOAD: Final = f"costs are measured only with the workload {Payments.name}"
_NO_WATCH: Final = "this cluster does not show its regions"


class LabCosts(RecordedCheck, ChoosesWatchedKeys, AmendsSnapshots):
    """Records the groups of faults and the regions, as a drill does. An error here costs only the figures."""

    after = (WatchesCluster,)
    record = COSTS

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return LabOptions.read(spec).lab

    # The run.

    def join(self) -> bool:
        run = self.run
        self._first_fault: int | None = None
        self._why_unknown = _OTHER_WORKLOAD
        if isinstance(workload := run.workload, Payments):
            self._why_unknown = "" if run.watch else _NO_WATCH
            self._workload = workload
            self._writer = run.writer(COSTS)
            self._service = ServiceLevel()
            self._groups = Groups(run, self._service, self._writer.add)
            self._so_far = CostsSoFar(workload, self.run.rate, self._groups.all)
            self._usual_rate: float | None = None  # that of the baseline in ``_service``
            self._discarded_at = 0
        return True

    def watched_keys(self) -> Sequence[bytes]:
        return self.run.workload.account_keys() if isinstance(self.run.workload, Payments) else ()

    @property
    def has_open_group(self) -> bool:
        """Whether the cluster still recovers from a group of faults, whose costs need the load until then."""
        return not self._why_unknown and self._groups.open is not None

    @contextlib.contextmanager
    def _guarded(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # noqa: BLE001 (the lab must go on, and heal its faults)
            cause = error.exceptions[0] if isinstance(error, ExceptionGroup) else error
            self._why_unknown = f"the measuring of costs has failed: {describe(cause)[0]}"
            self.run.warn(sentence(self._why_unknown))

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        with contextlib.ExitStack() as stack:
            if not self._why_unknown and self.run.watch:
                stack.enter_context(self._writer)
                stack.enter_context(self.run.watch.listening(self._note))
            yield

    def _note(self, entry: Entry) -> None:
        if not self._why_unknown and isinstance(entry, Begin | Regions | Event | Strain):
            with self._guarded():
                self._writer.add(entry)
                self._so_far.record.add(entry)

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        if self._why_unknown or not (watch := self.run.watch):
            return
        with self._guarded():
            async with watch.closely():
                _, timers = await watch.lookout.timers()
                self._note(Begin(clock.now(), ["lab"], self.run.rate.first or 0, timers))
                await self._groups.follow(clock, watch)

    def observe(self, op: Op) -> None:
        if op.process == NEMESIS and self._first_fault is None and fault_id(op) is not None:
            self._first_fault = op.time
        if not self._why_unknown:
            with self._guarded():
                self._so_far.observe(op)
                if op.process == NEMESIS:
                    self._observe_nemesis(op)
                else:
                    self._service.observe(op, self._workload)

    def _observe_nemesis(self, op: Op) -> None:
        was_calm = not self._groups.open
        self._groups.observe(op)
        if was_calm and self._groups.open:
            self._usual_rate = self.run.rate.at(op.time + 1)
            self._service.set_baseline(*self._so_far.usual_accounts(op.time) or ((), WINDOW_NS))

    def tick(self, recorded_until: int) -> None:
        if self._why_unknown:
            return
        if self._usual_rate and self.run.rate.at(recorded_until + 1) != self._usual_rate:
            self._usual_rate = None
            self._service.set_baseline((), WINDOW_NS)  # at a lower rate, the old one would never be reached
        if recorded_until >= self._discarded_at + _DISCARD_NS:
            self._discarded_at = recorded_until
            with self._guarded():
                self._so_far.discard_old()

    def amend_snapshot(self, snapshot: Snapshot) -> Snapshot:
        if not self._why_unknown:
            with self._guarded():
                return replace(snapshot, costs=self._so_far.costs(), cost_warnings=self._so_far.warnings())
        if self._first_fault is None:
            return snapshot
        why = sentence(self._why_unknown)
        unknown = Cost([], "All faults", self._first_fault / SECOND, is_final=True, why_unknown=why)
        return replace(snapshot, costs=[unknown])

    # The check.

    def amend(self, results: Results, case: CheckCase) -> Results:
        if self._is_due(case):
            try:
                costs = _measure(case)
            except UnusableRecord as error:
                costs = Costs(why_unknown=str(error))
            except Exception as error:  # noqa: BLE001 (costs never change the verdict)
                costs = Costs(why_unknown=f"the measuring of costs has failed: {describe(error)[0]}")
            results.costs = msgspec.to_builtins(costs)
        return results


def _measure(case: CheckCase) -> Costs:
    history, folder = case.history, case.folder
    if all(fault_id(op) is None for op in history.nemesis_ops()):
        return Costs()
    if not isinstance(case.workload, Payments):
        return Costs(why_unknown=_OTHER_WORKLOAD)
    if folder and is_cut_short(folder, read_results(folder), COSTS.name):
        raise UnusableRecord(f"{COSTS.name} is incomplete")
    rates = [entry for entry in LAB.read(folder, history.attachments) if isinstance(entry, Rate)]
    if not rates or not all(0 < change.rate <= 1e6 for change in rates):
        raise UnusableRecord(f"{LAB.name} has no usable rate")
    costs = measure_lab(history, COSTS.read(folder, history.attachments), rates, case.workload, title_of)
    vacancies = readable(TAKEOVERS.read(folder, history.attachments))
    groups = [
        replace(group, row=with_vacancies(group.row, vacancies, (group.start_ns, group.end_ns), is_drill=False))
        for group in costs.groups
    ]
    return replace(costs, groups=groups)
