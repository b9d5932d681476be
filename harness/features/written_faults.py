"""Holds a run to the faults that the author of its scenario has written."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.op import WAIT_FOR, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.history.faults import InjectedFault, read_faults
from quorumquake.harness.records.results import Results
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_generator import LATE_MS
from quorumquake.nemesis.steps import links_of, why_failed, why_unproved

NAME: Final = "scenario"
_NAMED: Final = 3  # faults in the note of the verdict


class WrittenFaults(Feature):
    """Makes a run unknown unless each written fault was verified, and warns of those that came late."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.keeps_times

    def amend(self, results: Results, case: CheckCase) -> Results:
        if not case.is_whole or case.in_progress:
            return results
        entries: defaultdict[object, list[Op]] = defaultdict(list)
        for op in case.history.nemesis_ops():
            if isinstance(op.value, dict) and "id" in op.value:
                entries[op.value["id"]].append(op)
        missed = []
        faults = Schedule.of(self.spec.faults or (), self.spec.time_limit_ns).faults
        links = links_of(faults)
        failed: set[int] = set()
        for fault in faults:
            found = next((read for read in read_faults(entries[fault.id], 0) if read.kind == fault.kind), None)
            cause = next((link.earlier for link in links[fault.id] if link.earlier.id in failed), None)
            if why := _why_missed(found, entries[fault.id], cause):
                failed.add(fault.id)
                missed.append(f"{fault.title} {why}")
            elif found and (late_ms := found.plan.get(LATE_MS)):
                results.warnings.append(f"{fault.title} began {late_ms / 1000:.1f} s late")
        if missed:
            more = [f"and {len(missed) - _NAMED} more"] if missed[_NAMED:] else []
            results.verdicts.append(Verdict(NAME, "unknown", note="; ".join([*missed[:_NAMED], *more])))
        return results


def _why_missed(found: InjectedFault | None, entries: Sequence[Op], cause: PlannedFault | None) -> str:
    """Return why a fault did not happen as written, as a predicate; empty if it did. ``cause`` failed before it."""
    if found is None:
        waits = (why_failed(op) for op in entries if op.f == WAIT_FOR and "evidence" in op.value)
        return next(
            filter(None, waits), f"never began, because it follows fault {cause.id}" if cause else "never began"
        )
    return why_unproved(found.verified, found.error, found.measured)
