"""Holds a run to the faults that the author of its scenario has written, and a lab to those that its user ordered."""

import contextlib
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.op import WAIT_FOR, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.text import abridged, printable
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.history.faults import InjectedFault, read_faults
from quorumquake.harness.records.orders import LAB, Note
from quorumquake.harness.records.results import Results
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.steps import LATE_MS, MISSED, links_of, why_failed, why_unproved

NAME: Final = "scenario"
_NAMED: Final = 3  # faults in the note of the verdict

type _Entries = Mapping[object, Sequence[Op]]  # those of the nemesis, by the id of their fault


class WrittenFaults(Feature):
    """Makes a run unknown unless each written or ordered fault happened as asked, and warns of those that came late."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.has_written_faults

    def amend(self, results: Results, case: CheckCase) -> Results:
        if not case.is_whole or case.in_progress:
            return results
        entries: defaultdict[object, list[Op]] = defaultdict(list)
        for op in case.history.nemesis_ops():
            if isinstance(op.value, dict) and "id" in op.value:
                entries[op.value["id"]].append(op)
        if missed := list(
            _failed_orders(entries, case) if self.spec.has_ordered_faults else self._failed_steps(entries, results)
        ):
            results.verdicts.append(Verdict(NAME, "unknown", note="; ".join(abridged(missed, _NAMED, "and "))))
        return results

    def _failed_steps(self, entries: _Entries, results: Results) -> Iterator[str]:
        """Yield a clause for each step that failed, and add a warning for each that was only late."""
        faults = Schedule.of(self.spec.faults or (), self.spec.time_limit_ns).faults
        links = links_of(faults)
        failed: set[int] = set()
        for fault in faults:
            found = next((read for read in read_faults(entries[fault.id], 0) if read.kind == fault.kind), None)
            cause = next((link.earlier for link in links[fault.id] if link.earlier.id in failed), None)
            if why := _why_missed(found, entries[fault.id], cause):
                failed.add(fault.id)
                yield f"{fault.title} {why}"
            elif found and (late_ms := found.plan.get(LATE_MS)):
                results.warnings.append(f"{fault.title} began {late_ms / 1000:.1f} s late")


def _failed_orders(entries: _Entries, case: CheckCase) -> Iterator[str]:
    """Yield a clause for each order that a lab has tried in vain. One that it has refused was never tried."""
    for number, ops in entries.items():
        for found in read_faults(ops, 0):
            if why := _why_missed(found, ops, None):
                yield f"the ordered fault {number} ({found.kind}) {why}"
    with contextlib.suppress(UnusableRecord):  # the costs report it
        for entry in LAB.read(case.folder, case.history.attachments).sound():
            if isinstance(entry, Note) and entry.failed:
                yield printable(entry.text)


def _why_missed(found: InjectedFault | None, entries: Sequence[Op], cause: PlannedFault | None) -> str:
    """Return why a fault did not happen as written, as a predicate; empty if it did. ``cause`` failed before it."""
    if found is None:
        waits = (why_failed(op) for op in entries if op.f == WAIT_FOR and "evidence" in op.value)
        return next(
            filter(None, waits), f"never began, because it follows fault {cause.id}" if cause else "never began"
        )
    why = why_unproved(found.verified, found.error, found.measured, found.plan.get(MISSED))
    obstacle = next((op.error for op in entries if op.error), None) if found.verified and found.attempts > 1 else None
    return f"{why}, because at its time {obstacle}" if why and obstacle else why
