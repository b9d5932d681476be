"""Follows the operations of the nemesis, and judges the exits of servers under their faults. Times are in ns."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.run.server_exits import CRASH, ServerExits
from quorumquake.harness.core.op import HEAL_ALL, REQUESTS, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.fault_table import kind_row
from quorumquake.harness.history.faults import InjectedFault, read_faults
from quorumquake.harness.history.links import links_in
from quorumquake.harness.history.server_exits import START_S, ServerExit
from quorumquake.harness.records.live import WINDOW_S, Fault
from quorumquake.nemesis.active_faults import ActiveFault
from quorumquake.nemesis.schedule import Schedule
from quorumquake.reports.words.faults import fault_names

_MOST_ENDED: Final = 100  # faults in a snapshot, besides those that go on


@dataclass
class _Course:
    """The entries of one attempt at a fault, and what the report will make of them."""

    id: int
    ops: list[Op]
    fault: InjectedFault
    title: str = ""  # empty until it is needed

    @property
    def is_starting(self) -> bool:
        return len(self.ops) == 1

    @property
    def is_pending(self) -> bool:
        """Whether its injection or its removal is under way."""
        return len(self.ops) % 2 == 1

    def add(self, op: Op) -> None:
        self.ops.append(op)
        self.fault, self.title = read_faults(self.ops, op.time)[0], ""


class RecentFaults:
    """The faults that go on, and those of the last ``WINDOW_S`` seconds."""

    def __init__(self, schedule: Schedule) -> None:
        self._lengths = {(each.kind, each.id): each.duration for each in schedule.faults}
        self._open: dict[tuple[str, int], _Course] = {}
        self._ended: list[_Course] = []
        self._earlier: dict[tuple[object, ...], InjectedFault] = {}  # the latest of each sort that can excuse an exit
        self._healing: list[_Course] | None = None  # during ``HEAL_ALL``

    def observe(self, op: Op) -> None:
        """Take an entry of the nemesis."""
        fault_id = op.value.get("id") if isinstance(op.value, dict) else None
        if op.f == HEAL_ALL:
            courses = list(self._open.values()) if self._healing is None else self._healing
            self._healing = courses if self._healing is None else None
            for course in courses:
                self._add(course, op)
        elif op.f not in REQUESTS and type(fault_id) is int:
            is_stop = op.f.startswith("stop-")
            key = op.f.removeprefix("stop-" if is_stop else "start-"), fault_id
            if course := self._open.get(key):
                self._add(course, op)
            elif not is_stop:
                self._open[key] = _Course(fault_id, [op], read_faults([op], op.time)[0])

    def _add(self, course: _Course, op: Op) -> None:
        course.add(op)
        if course.fault.healed and self._open.pop((course.fault.kind, course.id), None):
            self._ended.append(course)
            self._forget(op.time)

    def _forget(self, now: int) -> None:
        while self._ended and self._ended[0].fault.end_ns < now - WINDOW_S * SECOND:
            if _bears_on_exits((fault := self._ended.pop(0).fault).kind):
                self._earlier[fault.kind, fault.verified, *fault.targets] = fault

    def injected(self, now: int) -> list[InjectedFault]:
        """Return the faults as a check would read them if the history ended now, without most old ones."""
        going_on = (replace(course.fault, end_ns=now) for course in self._open.values())
        found = [*self._earlier.values(), *(course.fault for course in self._ended), *going_on]
        return sorted(found, key=lambda fault: fault.start_ns)

    def shown(self, now: int, active: Sequence[ActiveFault]) -> list[Fault]:
        """Return the faults for a snapshot. The nemesis knows the targets of ``active`` ones before the history."""
        self._forget(now)
        by_key = {(each.kind, each.id): each for each in active}
        courses = [*self._ended[-_MOST_ENDED:], *self._open.values()]
        last_attempts = {(each.fault.kind, each.id): each for each in courses}
        kept = (each for each in courses if not each.fault.error or last_attempts[each.fault.kind, each.id] is each)
        return sorted((self._show(course, by_key) for course in kept), key=lambda fault: fault.start)

    def _show(self, course: _Course, active: Mapping[tuple[str, int], ActiveFault]) -> Fault:
        fault = course.fault
        key = fault.kind, course.id
        found = None if fault.healed else active.get(key)
        if course.is_starting and found and found.targets != fault.targets:
            fault = course.fault = replace(fault, targets=list(found.targets))
            course.title = ""
        course.title = course.title or _title(course)
        shown = Fault(course.id, fault.kind, course.title, "in force", fault.start_ns / SECOND, nodes=fault.targets)
        if fault.healed:
            return replace(shown, state="failed" if fault.error else "ended", end=fault.end_ns / SECOND)
        cuts = [link for effect in (found.effects if found else ()) if effect.harm for link in effect.harm.cuts]
        length = self._lengths.get(key)
        until = (fault.start_ns + length) / SECOND if length else None
        shown = replace(shown, until=until, links=links_in(fault.measured) or cuts)
        is_gradual = not fault.lasting and replace(fault, error=None).has_duration  # such as a rolling restart
        if course.is_pending and not is_gradual:
            return replace(shown, state="starting" if course.is_starting else "healing")
        return shown

    def anomalies(self, exits: Sequence[ServerExit], now: int) -> list[Anomaly]:
        """Return what the final check would make of the recent exits, unless that may still change."""
        unknown = [each.fault for each in self._open.values() if each.is_starting and _bears_on_exits(each.fault.kind)]
        until = min((fault.start_ns for fault in unknown), default=now)  # only the completion names all targets
        recent = [each for each in exits if now - WINDOW_S * SECOND < each.time <= until or each.cause == "full"]
        found = ServerExits(recent).judge(self.injected(now)).anomalies if recent else []
        return [each for each in found if each.name == CRASH or now - (each.end_ns or 0) > START_S * SECOND]


def _title(course: _Course) -> str:
    fault = course.fault
    return fault_names([fault]) + ("" if fault.verified or fault.error else " (not verified)")


def _bears_on_exits(kind: str) -> bool:
    row = kind_row(kind)
    return bool(row.disk or row.excuses or row.excuses_silence or row.excuses_points or row.beyond_assumptions)
