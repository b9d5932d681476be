"""Goes on with the main phase of a run after its time limit.

On a real cluster, an election takes 10 to 20 s. After a short run with many faults, hardly an operation may have
succeeded. Then the main phase goes on with faults at longer intervals.
"""

from collections.abc import Collection
from typing import Any, Final

import msgspec

from quorumquake.harness.check.one_history import Check
from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.whole_run import has_certain_anomaly
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import any_of, deferred, on_nemesis, phases, sequence, until
from quorumquake.harness.core.generators import time_limit as limited
from quorumquake.harness.core.interfaces import CheckContext, Generator
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import Feature, Phase, Stage
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.nemesis.registry import NEMESES
from quorumquake.nemesis.schedule import MARGIN_NS, Schedule

CALM_NS: Final = 30 * SECOND  # before each fault, so that the cluster elects its leaders and then serves
CHECK_NS: Final = 5 * SECOND  # between two looks at what the run has shown


class Extension(Feature):
    """Goes on with the main phase until it has shown enough, at most for as long again."""

    stage = Stage.OPERATIONS

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.extends

    def join(self) -> bool:
        return self.run.folder is not None

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        if phase == "paced load":
            self._load = generator
        return sequence(generator, deferred(self._go_on)) if phase == "main" else generator

    def _go_on(self) -> Generator:
        verdict = self._coverage()
        nemesis = self.run.nemesis
        limit_ns = self.run.schedule.limit_ns
        if verdict.valid is True:
            return sequence()
        self.run.watcher.say(f"the run has shown too little so far, and goes on for up to {round(limit_ns / SECOND)} s")
        parts = [self._load]
        if nemesis is not None:
            further = nemesis.further(spread_out(self.run.schedule, _unproved(verdict.details)))
            if nemesis.in_force():  # a fault could not be undone so far; ``sequence()`` waits until it is
                further = sequence(on_nemesis(phases(nemesis.healing(), sequence())), further)
            parts.append(further)
        return limited(until(any_of(*parts), lambda: self._coverage().valid is True, CHECK_NS), round(limit_ns))

    def _coverage(self) -> Verdict:
        """Return a verdict on whether the main phase has had enough successful operations and faults to end.

        On real servers, the verdict is also valid if an anomaly is already certain.
        """
        check = Check(self.run.features)
        folder = self.run.folder
        assert folder is not None
        verdict = main_phase_coverage(check, folder)
        if verdict.valid is not True and self.run.workers is not None and has_certain_anomaly(check, folder):
            verdict.valid = True
        return verdict


def main_phase_coverage(check: Check, folder: RunFolder) -> Verdict:
    """Return a verdict on whether a run's main phase has so far had enough successful operations and faults."""
    coverage = check.coverage({**check.workload.MINIMUMS, "final": 0})
    try:
        return coverage.check(history_of(check, folder), CheckContext())
    except UsageError as error:  # the check after the run reports it
        return Verdict(coverage.name, "unknown", note=str(error))


def spread_out(schedule: Schedule, first: Collection[str] = ()) -> Schedule:
    """Repeat the faults of a schedule at longer intervals, as many as fit in, beginning with the kinds in ``first``."""
    calm_ns = min(CALM_NS, round(schedule.limit_ns) // 2)
    ended = 0
    found = []
    for fault in sorted(schedule.faults, key=lambda fault: fault.kind not in first):
        start = ended + calm_ns
        if fault.kind not in OUTAGE_KINDS and start + fault.duration + MARGIN_NS < schedule.limit_ns:
            number = len(schedule.faults) + len(found) + 1
            found.append(msgspec.structs.replace(fault, id=number, start=start))
            ended = start + fault.duration
    return Schedule(tuple(found), schedule.limit_ns)


def _unproved(coverage: dict[str, Any]) -> set[str]:
    """Return the kinds of the requested faults of which none was verified."""
    lacking = [name for name, seen in coverage.get("faults", {}).items() if not seen["verified"]]
    return {kind for name in lacking for kind in NEMESES[name].kinds}
