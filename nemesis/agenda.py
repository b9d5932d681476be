"""The operations of the nemesis that are still to come.

A real cluster may recover more slowly than the schedule expects, so that thousands of faults are overdue after some
hours. The generator asks for the next one after every operation of a client, so it must not look at all of them.
"""

import bisect
import itertools
from collections.abc import Callable
from operator import attrgetter
from typing import Final, NamedTuple

from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.planned import LONG_RUN, PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.admin_faults import Merge, Split
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology

_ORDER = attrgetter("time", "is_start", "fault_id")

AFTER_NS: Final = 10 * SECOND  # from a merge to the next split, and between two splits
FAILURES: Final = 16  # attempts at merges in a row, after which there may be nothing left to merge


class AgendaEntry(NamedTuple):
    """The start or the stop of a fault, with the time at which it is due."""

    time: int
    is_start: bool
    fault_id: int
    op: Op


class Agenda:
    """The pending starts and stops of faults, by time. At the same time stops come first, then the lowest id.

    ``queue_of`` names the queue of an overdue start. If the first of a queue must wait, so must all others in it.
    """

    def __init__(self, queue_of: Callable[[Op], object]) -> None:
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

    def add(self, time: int, op: Op, *, stop: bool = False) -> None:
        """Add the start of a fault, or its stop."""
        entry = AgendaEntry(time, is_start=not stop, fault_id=op.value["id"], op=op)
        bisect.insort(self._stops if stop else self._starts, entry, key=_ORDER)

    def stop_now(self) -> None:
        """Make all stops due."""
        self._stops = sorted((entry._replace(time=0) for entry in self._stops), key=_ORDER)

    def advance_stop(self, fault_id: int, time: int) -> None:
        """Move the stop of one fault to this time, if it is planned and later."""
        moved = (
            each._replace(time=min(each.time, time)) if each.fault_id == fault_id else each for each in self._stops
        )
        self._stops = sorted(moved, key=_ORDER)

    def drop_starts(self) -> None:
        """Remove all starts."""
        self._starts.clear()
        self._queues.clear()

    def stop_by(self, time: int) -> None:
        """Move all later stops to this time."""
        self._stops = [each._replace(time=time) if each.time > time else each for each in self._stops]

    def due(self, now: int, is_too_late: Callable[[Op], bool]) -> list[AgendaEntry]:
        """Discard the starts that are too late; return the due stops and the first due start of each queue, by time."""
        while self._starts and self._starts[0].time <= now:
            entry = self._starts.pop(0)
            bisect.insort(self._queues.setdefault(self._queue_of(entry.op), []), entry, key=_ORDER)
        found = [entry for entry in self._stops if entry.time <= now]
        if self._queues:
            for queue in self._queues.values():
                while queue and is_too_late(queue[0].op):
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
        name = self._queue_of(entry.op)
        del self._queues[name][0]
        if not self._queues[name]:
            del self._queues[name]

    def following(self, now: int) -> int | None:
        """Return the time of the next operation after ``now``, or None. Call ``due`` with the same ``now`` first."""
        times = [entry.time for entry in (*self._starts[:1], *self._stops) if entry.time > now]
        return min(times, default=None)


class LateSplits:
    """Plans one more split for each verified merge, so that the number of regions does not grow.

    A schedule splits once at each key, so the merges of a long run would soon find nothing to merge. A split may fail.
    So it also plans one if merges keep failing, each time after twice as many attempts.
    It does so only if the schedule has used up its splits, and only from ``LONG_RUN`` operations on.
    """

    def __init__(self, schedule: Schedule, topology: Topology) -> None:
        starts = [fault.start for fault in schedule.faults if fault.kind == Split.kind]
        is_used_up = bool(starts) and len(starts) == Split().max_count(topology)
        self._used_up_at = max(starts) if is_used_up else None
        self._ids = itertools.count(max((fault.id for fault in schedule.faults), default=0) + 1)
        self._invoked = 0
        self._keys: list[int] = []  # of the merges that no split has made up for
        self._failures = 0  # in a row

    def observe(self, op: Op) -> None:
        """Count a client's operation if it is an invocation. The count shows whether the run is long."""
        if op.type == INVOKE:
            self._invoked += 1

    def after(self, fault: PlannedFault, now: int, *, verified: bool) -> list[PlannedFault]:
        """Record an attempt at a fault that has ended ``now``, and return the region splits to add to the schedule.

        A verified merge, or several failed ones, earns one split, so that regions to merge remain. The list is empty
        until the run is long and has used up its planned splits.
        """
        if fault.kind != Merge.kind or self._used_up_at is None:
            return []
        self._failures = 0 if verified else self._failures + 1
        if verified or (self._failures >= FAILURES and self._failures.bit_count() == 1):
            self._keys.append(fault.plan["key"])
        if self._invoked < LONG_RUN or now <= self._used_up_at:
            return []
        keys, self._keys = self._keys, []
        return [
            PlannedFault(next(self._ids), Split.kind, now + number * AFTER_NS, 0, {"key": key, "behind": True})
            for number, key in enumerate(keys, start=1)
        ]
