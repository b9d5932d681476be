"""The policy for written faults: they keep their times, their order and their overlaps, although repairs take time."""

import bisect
import math
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final, override

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.nemesis.executor.agenda import AgendaEntry
from quorumquake.nemesis.executor.outcome import Outcome
from quorumquake.nemesis.executor.policy import PATIENCE_NS, Policy
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_builder import MARGIN_NS
from quorumquake.nemesis.steps import LATE_MS, MISSED

_ON_TIME_NS: Final = SECOND  # a step that begins no later than this is on time
_HEAD_START_NS: Final = 300 * MILLISECOND  # the longest that an operation waits for one with the same name


def _is_due_at_end(fault: PlannedFault, other: PlannedFault) -> bool:
    """Whether a fault is due when a lasting one ends, or so soon afterwards that no repair could be over."""
    return other.duration > 0 and 0 <= fault.start - other.stop < _ON_TIME_NS


def awaited(faults: Sequence[PlannedFault]) -> Iterator[PlannedFault]:
    """Yield each fault whose repair delays a step with a fixed start."""
    timed = (fault for fault in faults if not fault.order or (not fault.order.follows and fault.order.round == 1))
    by_start = sorted(timed, key=lambda fault: fault.start)
    for fault in faults:
        at = bisect.bisect_left(by_start, fault.stop, key=lambda other: other.start)
        if at < len(by_start) and _is_due_at_end(by_start[at], fault):
            yield fault


class Written(Policy):
    """A fault waits for no recovery, only for the repair of one that should be over. None overtakes one that waits.

    A fault that begins late keeps its length, but fails if it has missed its order or an overlap.
    """

    def __init__(self, schedule: Schedule, *, real: bool) -> None:
        super().__init__(schedule, real=real)
        self._planned = {fault.id: fault for fault in schedule.faults}  # with their earliest starts
        self._accompanied = {fault.order.beside for fault in schedule.faults if fault.order} - {""}
        self._begun: dict[int, Outcome] = {}  # without those whose injection had an error
        self._unrepaired: dict[int, int] = {}  # when each lasting fault began, until its repair is over

    @override
    def begin(self, entry: AgendaEntry, now: int) -> Op:
        """Add ``LATE_MS`` and ``MISSED`` to the start of a late fault. An outage is never late itself."""
        fault, is_outage = entry.fault, entry.outcome.is_outage
        is_late = entry.is_start and not is_outage and now - fault.start > _ON_TIME_NS
        marks: dict[str, object] = {LATE_MS: (now - fault.start) // MILLISECOND} if is_late else {}
        if entry.is_injection:
            left_ns = math.inf if is_outage else self._limit - now
            if (is_late or is_outage) and (missed := self._missed(fault, left_ns)):
                marks[MISSED] = missed
            self._begun[fault.id] = entry.outcome
            if fault.duration:
                self._unrepaired[fault.id] = now
        return entry.op.replace(value=entry.op.value | marks)

    @override
    def complete(self, entry: AgendaEntry, done: Op) -> None:
        has_failed = entry.is_injection and done.error
        if has_failed:
            del self._begun[entry.fault.id]
        if has_failed or entry.outcome.ended_at is not None:
            self._unrepaired.pop(entry.fault.id, None)

    @override
    def is_too_late(self, fault: PlannedFault, now: int, *, is_held: bool) -> bool:
        return now > max(fault.start, self._limit - MARGIN_NS)

    @override
    def choose(
        self, due: Sequence[AgendaEntry], now: int, is_ready: Callable[[AgendaEntry], bool], *, may_overlap: bool
    ) -> AgendaEntry | None:
        waiting: list[PlannedFault] = []
        overlapping: list[PlannedFault] = []  # those of them for which other faults may last longer
        for entry in due:
            if entry.is_start:
                is_behind = any(self._follows(entry.fault, other) for other in waiting)
            else:
                is_behind = any(self._begins_during(other, entry.fault) for other in overlapping)
            if not is_behind and is_ready(entry):
                return entry
            if entry.is_start:
                waiting.append(entry.fault)
                if may_overlap and now - entry.time < PATIENCE_NS:
                    overlapping.append(entry.fault)
        return None

    @override
    def must_wait(self, fault: PlannedFault, under_way: Collection[AgendaEntry], now: int) -> bool:
        if fault.wait:  # its state may pass soon
            return False
        planned = self._as_planned(fault)
        for fault_id, began in self._unrepaired.items():
            other = self._begun[fault_id].fault
            planned_other = self._as_planned(other)
            is_overdue = other.stop <= fault.start and self._is_always_awaited(other, began)
            is_next = is_overdue or _is_due_at_end(fault, other) or _is_due_at_end(planned, planned_other)
            if is_next and planned_other.stop <= planned.start:
                return True
        return False

    def _is_always_awaited(self, fault: PlannedFault, began: int) -> bool:
        """Return whether all later steps wait for the repair of a fault, and not only those that are due at its end."""
        return began - fault.start > _ON_TIME_NS

    @override
    def may_overtake(self, fault: PlannedFault, head_start_ns: int) -> bool:
        """Let only a lasting fault overtake: two instant ones of a kind would use the same relay or proxy."""
        return fault.duration > 0 and (fault.wait is not None or head_start_ns >= _HEAD_START_NS)

    @override
    def _counts_from(self, fault: PlannedFault, began: int, now: int) -> int:
        if fault.name in self._accompanied:  # a step names it in ``with``, and so is due only now
            return now
        return began if self._real or began - fault.start > _ON_TIME_NS else fault.start

    def _missed(self, fault: PlannedFault, left_ns: float) -> str:
        """Return what a late fault misses if it begins now, with this much of the run left; empty if nothing."""
        for outcome in self._begun.values():
            other = outcome.fault
            if self._follows(other, fault):
                return f"its place before {other.title}"
            covers_instant = fault.duration and not other.duration and not any(self._leads_ns(other, fault))
            if covers_instant or (outcome.repair_began_at is not None and self._begins_during(fault, other)):
                return f"its overlap with {other.title}"
        return "most of its length, at the time limit" if 2 * left_ns < fault.duration else ""

    def _follows(self, fault: PlannedFault, other: PlannedFault) -> bool:
        """Whether a fault must not begin before the other one."""
        return not fault.wait and min(self._leads_ns(other, fault)) > 0

    def _begins_during(self, fault: PlannedFault, other: PlannedFault) -> bool:
        """Whether a fault must begin before the repair of the other one."""
        return all(0 <= lead_ns < other.duration for lead_ns in self._leads_ns(other, fault))

    def _as_planned(self, fault: PlannedFault) -> PlannedFault:
        return self._planned.get(fault.id, fault)

    def _leads_ns(self, other: PlannedFault, fault: PlannedFault) -> tuple[int, ...]:
        """Return how long before ``fault`` the other one should begin: by the plan, and by when each became due.

        Steps that follow others drift apart. So two of them have a written order only where both numbers agree.
        """
        planned_ns = self._as_planned(fault).start - self._as_planned(other).start
        is_companion = fault.order and other.name and fault.order.beside == other.name
        return (planned_ns,) if is_companion else (planned_ns, fault.start - other.start)


class WrittenOnce(Written):
    """For a caller that waits for the outcome: each step has one attempt, and is undone at once if that fails."""

    @override
    def may_retry(self, outcome: Outcome, when: int) -> bool:
        return False

    @override
    def stop_time(self, outcome: Outcome, began: int, now: int) -> int:
        return now if outcome.why_failed else super().stop_time(outcome, began, now)
