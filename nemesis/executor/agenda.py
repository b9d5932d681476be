"""The operations of the nemesis that are still to come.

A real cluster may recover more slowly than the schedule expects, so that thousands of faults are overdue after some
hours. The executor asks for the next one after every operation of a client, so it must not look at all of them.
"""

import bisect
from collections.abc import Callable
from operator import attrgetter
from typing import NamedTuple

from quorumquake.harness.core.op import WAIT_FOR, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.nemesis.executor.outcome import Outcome

_ORDER = attrgetter("time", "is_start", "fault.id")


class AgendaEntry(NamedTuple):
    """An operation of a step, with the time at which it is due. A wait and an injection are both starts."""

    time: int
    is_start: bool
    op: Op
    outcome: Outcome

    @property
    def fault(self) -> PlannedFault:
        """The step."""
        return self.outcome.fault

    @property
    def is_wait(self) -> bool:
        """Whether the operation waits for a state of the cluster."""
        return self.op.f == WAIT_FOR

    @property
    def is_injection(self) -> bool:
        """Whether the operation injects the fault."""
        return self.is_start and not self.is_wait


class Agenda:
    """The pending starts and stops of faults, by time. At the same time stops come first, then the lowest id.

    ``queue_of`` names the queue of an overdue start. If the first of a queue must wait, so must all others in it.
    """

    def __init__(self, queue_of: Callable[[AgendaEntry], object]) -> None:
        self._queue_of = queue_of
        self._stops: list[AgendaEntry] = []
        self._starts: list[AgendaEntry] = []  # not yet due
        self._queues: dict[object, list[AgendaEntry]] = {}  # of the starts that are due; none is empty

    def __bool__(self) -> bool:
        """Whether any operation is left."""
        return bool(self._starts or self._stops or self._queues)

    @property
    def has_stops(self) -> bool:
        """Whether a fault is still to be undone."""
        return bool(self._stops)

    def add(self, time: int, op: Op, outcome: Outcome, *, stop: bool = False) -> None:
        """Add the start of a fault, or its stop."""
        entry = AgendaEntry(time, not stop, op, outcome)
        bisect.insort(self._stops if stop else self._starts, entry, key=_ORDER)

    def stop_by(self, time: int, only: Outcome | None = None) -> None:
        """Move all later stops to this time, or ``only`` that of one step."""
        for place, stop in enumerate(self._stops):
            if stop.time > time and only in (None, stop.outcome):
                self._stops[place] = stop._replace(time=time)
        self._stops.sort(key=_ORDER)

    def drop_starts(self) -> None:
        """Remove all starts."""
        self._starts.clear()
        self._queues.clear()

    def due(self, now: int, is_too_late: Callable[[AgendaEntry], bool]) -> list[AgendaEntry]:
        """Discard the starts that are too late; return the due stops and the first due start of each queue, by time."""
        while self._starts and self._starts[0].time <= now:
            entry = self._starts.pop(0)
            bisect.insort(self._queues.setdefault(self._queue_of(entry), []), entry, key=_ORDER)
        found = [entry for entry in self._stops if entry.time <= now]
        if self._queues:
            for queue in self._queues.values():
                while queue and is_too_late(queue[0]):
                    del queue[0]
                found += queue[:1]
            self._queues = {name: queue for name, queue in self._queues.items() if queue}
            found.sort(key=_ORDER)
        return found

    def remove(self, entry: AgendaEntry) -> None:
        """Remove an entry that ``due`` has just returned."""
        if not entry.is_start:
            self._stops.remove(entry)
            return
        name = self._queue_of(entry)
        del self._queues[name][0]
        if not self._queues[name]:
            del self._queues[name]

    def following(self, now: int) -> int | None:
        """Return the time of the next operation after ``now``, or None. Call ``due`` with the same ``now`` first."""
        times = [entry.time for entry in (*self._starts[:1], *self._stops) if entry.time > now]
        return min(times, default=None)
