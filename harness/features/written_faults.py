"""Holds a run to the faults that the author of its scenario has written."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.history.faults import read_faults
from quorumquake.harness.records.results import Results
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_generator import LATE_MS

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
        for fault in Schedule.of(self.spec.faults or (), self.spec.time_limit_ns).faults:
            found = next((each for each in read_faults(entries[fault.id], 0) if each.kind == fault.kind), None)
            if found is None:
                missed.append(f"{fault.title} never began")
            elif not found.verified:
                missed.append(f"{fault.title} was not verified" + (f": {found.error}" if found.error else ""))
            elif late_ms := found.plan.get(LATE_MS):
                results.warnings.append(f"{fault.title} began {late_ms / 1000:.1f} s late")
        if missed:
            more = [f"and {len(missed) - _NAMED} more"] if missed[_NAMED:] else []
            results.verdicts.append(Verdict(NAME, "unknown", note="; ".join([*missed[:_NAMED], *more])))
        return results
