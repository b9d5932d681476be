"""Keeps written steps in their order although repairs take time, and says what a step has missed that came late."""

import bisect
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import SECOND

ON_TIME_NS: Final = SECOND  # a step that begins no later than this is on time


def _is_due_at_end(fault: PlannedFault, other: PlannedFault) -> bool:
    """Whether a fault is due when a lasting one ends, or so soon afterwards that no repair could be over."""
    return other.duration > 0 and 0 <= fault.start - other.stop < ON_TIME_NS


def awaited(faults: Sequence[PlannedFault]) -> Iterator[PlannedFault]:
    """Yield the faults for whose repair a step waits that has a plain time."""
    timed = (fault for fault in faults if not fault.order or (not fault.order.follows and fault.order.round == 1))
    by_start = sorted(timed, key=lambda fault: fault.start)
    for fault in faults:
        at = bisect.bisect_left(by_start, fault.stop, key=lambda other: other.start)
        if at < len(by_start) and _is_due_at_end(by_start[at], fault):
            yield fault


class WrittenOrder:
    """The written faults that have begun.

    Args:
        planned: the faults with their earliest starts.
        due: the faults by id, with the times at which they became due. The caller adds to it.
        is_patient: whether a fault also follows a repair that takes so long that it delays the fault by seconds.
    """

    def __init__(self, planned: Sequence[PlannedFault], due: Mapping[int, PlannedFault], *, is_patient: bool) -> None:
        self._planned = {fault.id: fault for fault in planned}
        self._accompanied = {fault.order.beside for fault in planned if fault.order} - {""}
        self._due = due
        self._is_patient = is_patient
        self._begun: dict[int, bool] = {}  # each with whether its repair has begun
        self._under_way: dict[int, bool] = {}  # lasting faults until their repair is over, each with whether it is late

    def has_companion(self, fault: PlannedFault) -> bool:
        """Whether another step names this one in ``with``, and so is due only when this one is in force."""
        return fault.name in self._accompanied

    def begin(self, fault: PlannedFault, now: int) -> None:
        """Record that an attempt at a fault begins."""
        self._begun[fault.id] = False
        if fault.duration:
            self._under_way[fault.id] = now - fault.start > ON_TIME_NS

    def forget(self, fault: PlannedFault) -> None:
        """Record that the attempt has failed."""
        self._begun.pop(fault.id, None)
        self.end(fault)

    def begin_repair(self, fault: PlannedFault) -> None:
        """Record that the repair of a fault begins."""
        if fault.id in self._begun:
            self._begun[fault.id] = True

    def end(self, fault: PlannedFault) -> None:
        """Record that the repair is over."""
        self._under_way.pop(fault.id, None)

    def awaits_repair(self, fault: PlannedFault) -> bool:
        """Whether a fault must follow the repair of one that should be over. One that waited for a state must hurry."""
        for number, is_late in () if fault.wait else self._under_way.items():
            other = self._due[number]
            planned, planned_other = self._as_planned(fault), self._as_planned(other)
            is_overdue = (self._is_patient or is_late) and other.stop <= fault.start
            is_next = is_overdue or _is_due_at_end(fault, other) or _is_due_at_end(planned, planned_other)
            if is_next and planned_other.stop <= planned.start:
                return True
        return False

    def follows(self, fault: PlannedFault, other: PlannedFault) -> bool:
        """Whether a fault must not begin before the other one."""
        return not fault.wait and min(self._leads_ns(other, fault)) > 0

    def begins_during(self, fault: PlannedFault, other: PlannedFault) -> bool:
        """Whether a fault must begin before the repair of the other one."""
        return all(0 <= lead_ns < other.duration for lead_ns in self._leads_ns(other, fault))

    def missed(self, fault: PlannedFault, left_ns: float) -> str:
        """Return what a late fault misses if it begins now, with this much of the run left; empty if nothing."""
        for number, is_repaired in self._begun.items():
            other = self._due[number]
            if self.follows(other, fault):
                return f"its place before {other.title}"
            covers_instant = fault.duration and not other.duration and not any(self._leads_ns(other, fault))
            if covers_instant or (is_repaired and self.begins_during(fault, other)):
                return f"its overlap with {other.title}"
        return "most of its length, at the time limit" if 2 * left_ns < fault.duration else ""

    def _as_planned(self, fault: PlannedFault) -> PlannedFault:
        return self._planned.get(fault.id, fault)

    def _leads_ns(self, other: PlannedFault, fault: PlannedFault) -> tuple[int, ...]:
        """Return how long before ``fault`` the other one should begin: by the plan, and by when each became due.

        Steps that follow others drift apart. So two of them have a written order only where both numbers agree.
        """
        planned_ns = self._as_planned(fault).start - self._as_planned(other).start
        is_companion = fault.order and other.name and fault.order.beside == other.name
        return (planned_ns,) if is_companion else (planned_ns, fault.start - other.start)
