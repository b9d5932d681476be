"""Adds splits to a long run, so that its merges always find regions."""

import itertools
from typing import Final

from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.planned import LONG_RUN, PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.admin_faults import Merge, Split
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology

AFTER_NS: Final = 10 * SECOND  # from a merge to the next split, and between two splits
FAILURES: Final = 16  # attempts at merges in a row, after which there may be nothing left to merge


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
