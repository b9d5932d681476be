"""When a failure of a drill took effect and was repaired, by the operations of the nemesis. Times are in ns."""

from collections.abc import Sequence
from typing import NamedTuple

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import SECOND, merge_spans
from quorumquake.harness.history.faults import ERROR_IN_FORCE, InjectedFault, read_faults
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.entries import Ended, Forced, Started
from quorumquake.harness.records.drill.table import Seconds


class NoFigures(Exception):
    """A failure cannot be measured. The text says why, as a phrase."""


class FailureTimes(NamedTuple):
    """The times of one failure.

    Attributes:
        start, effect: the first fault took effect between these times.
        repair, repaired: the last fault lost its effect between these times.
        end: the end of the row.
        limit: the start of the next failure; later successes prove nothing about this one.
        has_steps: the failure has several faults, or one that ends by itself.
        forced: when its faults left the cluster no way to serve.
    """

    start: int
    effect: int
    repair: int
    repaired: int
    end: int
    limit: int
    has_steps: bool = False
    nodes: tuple[str, ...] = ()
    faults: tuple[InjectedFault, ...] = ()
    forced: tuple[Forced, ...] = ()

    @property
    def held(self) -> int:
        """The sum of the lengths of the lasting faults, without the waits between them."""
        return sum((fault.removal_ns or fault.end_ns) - fault.start_ns for fault in self.faults if fault.lasting)

    def in_force(self) -> list[tuple[float, float]]:
        """Return when any fault was in force or was being carried out, in seconds from the start."""
        spans = merge_spans(((fault.start_ns, fault.removal_ns or fault.end_ns) for fault in self.faults), SECOND // 10)
        spans = spans if self.has_steps else [(self.start, self.repair)]
        return [((begin - self.start) / SECOND, (end - self.start) / SECOND) for begin, end in spans]

    def periods(self) -> list[tuple[int, int]]:
        """Return the times in which a lasting fault was in force without a break, each until its last repair began."""
        if not self.has_steps:
            return [(self.start, self.repair)]
        return merge_spans((fault.start_ns, fault.removal_ns or fault.end_ns) for fault in self.faults if fault.lasting)

    def after_fault(self, earliest: int, latest: int) -> Seconds:
        """Return how long after the fault something happened, given the bounds for its time."""
        return seconds(earliest - self.effect, latest - self.start)


def seconds(least: int, most: int) -> Seconds:
    """Convert bounds in ns. No length is negative."""
    return Seconds(max(min(least, most), 0) / SECOND, max(most, 0) / SECOND)


def times_of(started: Started, ended: Ended, limit: int, nemesis: Sequence[Op]) -> FailureTimes:
    """Return the times of a failure, given all operations of the nemesis.

    Raises:
        NoFigures: a fault never began, was not verified or was not repaired.
    """
    if ended.why_unplayed:
        raise NoFigures(printable(ended.why_unplayed, 400))
    ops = [op for op in nemesis if isinstance(op.value, dict) and op.value.get("id") in started.fault_ids]
    faults = read_faults(ops, ended.time)
    require_sound(faults)
    if not faults or len(faults) < len(started.fault_ids):
        raise NoFigures("the history lacks its fault")
    if max(fault.end_ns for fault in faults) > ended.time:
        raise NoFigures("the record does not fit the history")
    effect = max(op.time for op in ops if not op.f.startswith("stop-"))
    return times_among(faults, effect, ended, limit)


def require_sound(faults: Sequence[InjectedFault]) -> None:
    """Raise NoFigures if a fault was not verified, or not repaired."""
    for fault in faults:
        if not fault.verified:
            why = fault.error or fault.removal.get(ERROR_IN_FORCE)
            words = ": ".join(map(str, why)) if isinstance(why, list) else why
            raise NoFigures("the fault was not verified" + (f" ({printable(words, 200)})" if why else ""))
        if not fault.healed:
            raise NoFigures("the fault could not be repaired")


def times_among(faults: Sequence[InjectedFault], effect: int, ended: Ended, limit: int) -> FailureTimes:
    """Return the times of a failure with these faults. ``effect`` is the end of their last injection."""
    start, repaired = faults[0].start_ns, max(fault.end_ns for fault in faults)
    nodes = tuple(dict.fromkeys(node for fault in faults for node in fault.targets))
    is_disaster = ended.failure in DISASTERS
    has_steps = not is_disaster and (len(faults) > 1 or not faults[0].lasting)
    effect = start if has_steps else effect
    repair = (min if is_disaster else max)(fault.removal_ns or fault.end_ns for fault in faults)
    return FailureTimes(
        start, effect, repair, repaired, ended.time, limit, has_steps, nodes, tuple(faults), tuple(ended.forced)
    )
