"""When a failure of a drill took effect and was repaired, by the operations of the nemesis. Times are in ns."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import ERROR_IN_FORCE, read_faults
from quorumquake.harness.records.drill.entries import Ended, Started
from quorumquake.harness.records.drill.table import Seconds

_WITH_STEPS: Final = ("rolling-restart", "upgrade")


class NoFigures(Exception):
    """A failure cannot be measured. The text says why, as a phrase."""


class FailureTimes(NamedTuple):
    """The times of one failure.

    Attributes:
        start, effect: the fault took effect between these times.
        repair, repaired: the fault lost its effect between these times. With ``has_steps``, both are the end.
        end: the end of the row.
        limit: the start of the next failure; later successes prove nothing about this one.
        has_steps: the failure hits one server after the other, and ends by itself.
    """

    start: int
    effect: int
    repair: int
    repaired: int
    end: int
    limit: int
    has_steps: bool = False
    nodes: tuple[str, ...] = ()

    def after_fault(self, earliest: int, latest: int) -> Seconds:
        """Return how long after the fault something happened, given the bounds for its time."""
        return seconds(earliest - self.effect, latest - self.start)


def seconds(least: int, most: int) -> Seconds:
    """Convert bounds in ns. No length is negative."""
    return Seconds(max(min(least, most), 0) / SECOND, max(most, 0) / SECOND)


def times_of(started: Started, ended: Ended, limit: int, nemesis: Sequence[Op]) -> FailureTimes:
    """Return the times of a failure, given all operations of the nemesis.

    Raises:
        NoFigures: its fault was not verified or not repaired.
    """
    ops = [op for op in nemesis if isinstance(op.value, dict) and op.value.get("id") in started.fault_ids]
    faults = read_faults(ops, ended.time)
    for fault in faults:
        if not fault.verified:
            why = fault.error or fault.removal.get(ERROR_IN_FORCE)
            words = ": ".join(map(str, why)) if isinstance(why, list) else why
            raise NoFigures("the fault was not verified" + (f" ({printable(words, 200)})" if why else ""))
        if not fault.healed:
            raise NoFigures("the fault could not be repaired")
    if not faults or len(faults) < len(started.fault_ids):
        raise NoFigures("the history lacks its fault")
    start, repaired = faults[0].start_ns, max(fault.end_ns for fault in faults)
    if repaired > ended.time:
        raise NoFigures("the record does not fit the history")
    nodes = tuple(dict.fromkeys(node for fault in faults for node in fault.targets))
    if started.failure in _WITH_STEPS:
        return FailureTimes(start, start, repaired, repaired, ended.time, limit, has_steps=True, nodes=nodes)
    effect = max(op.time for op in ops if not op.f.startswith("stop-"))
    repair = min(fault.removal_ns or fault.end_ns for fault in faults)
    return FailureTimes(start, effect, repair, repaired, ended.time, limit, nodes=nodes)
