"""The decisions in which drawn and written faults differ."""

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Sequence
from typing import Final

from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.nemesis.executor.agenda import AgendaEntry
from quorumquake.nemesis.executor.outcome import Outcome
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_builder import MARGIN_NS, SHORTEST_NS

POLL_NS: Final = 200 * MILLISECOND  # until an operation that has to wait is considered again
PATIENCE_NS: Final = 30 * SECOND  # the longest wait for the cluster to recover; an election takes 10 to 20 s
MAX_ATTEMPTS_UNVERIFIED: Final = 30  # for a written fault, or a kind of which no fault was verified in this run


class Policy(ABC):
    """Decides when the steps of one schedule begin, end and are retried. Times are ns since the executor's origin.

    Attributes:
        most_repairs: how often the executor tries to undo a fault, before it leaves that to the final healing.
        aborts_at_failure: whether the first step that fails ends all others.
    """

    most_repairs: float = math.inf
    aborts_at_failure = False

    def __init__(self, schedule: Schedule, *, real: bool) -> None:
        self._limit = schedule.limit_ns
        self._real = real

    # What the policy is told.

    def prepare(self, ctx: Context, until_ns: float) -> None:  # noqa: B027 (optional)
        """Learn the client threads, and how long the faults have until the first outage or the time limit."""

    def observe(self, op: Op, now: int) -> None:  # noqa: B027 (optional)
        """Receive an operation of a client."""

    def disturb(self, now: int) -> None:  # noqa: B027 (optional)
        """Record a disruption from outside the schedule."""

    @abstractmethod
    def begin(self, entry: AgendaEntry, now: int) -> Op:
        """Record that an operation begins, and return it as the history shall have it."""

    @abstractmethod
    def complete(self, entry: AgendaEntry, done: Op) -> None:
        """Record that an operation has ended."""

    # What it decides.

    def queue_of(self, fault: PlannedFault) -> object:
        """Return the queue in which an overdue fault waits. The faults of a queue wait and expire for equal reasons."""
        return fault.id

    @abstractmethod
    def is_too_late(self, fault: PlannedFault, now: int, *, is_held: bool) -> bool:
        """Return whether an overdue fault is dropped. With ``is_held``, no fault may start just now."""

    @abstractmethod
    def choose(
        self, due: Sequence[AgendaEntry], now: int, is_ready: Callable[[AgendaEntry], bool], *, may_overlap: bool
    ) -> AgendaEntry | None:
        """Return the ready operation that begins now. Without ``may_overlap``, no fault can start beside another."""

    @abstractmethod
    def must_wait(self, fault: PlannedFault, under_way: Collection[AgendaEntry], now: int) -> bool:
        """Return whether the injection of a fault waits for other faults, or for the cluster."""

    def may_overtake(self, fault: PlannedFault, head_start_ns: int) -> bool:  # noqa: ARG002
        """Return whether an operation may begin although one with the same name has been under way for this long."""
        return False

    def may_retry(self, outcome: Outcome, when: int) -> bool:  # noqa: ARG002
        """Return whether a failed injection is tried again at this time."""
        kind, attempts = FAULTS[outcome.fault.kind], outcome.failed_starts
        return kind.tried_again and attempts != kind.most_attempts and attempts < MAX_ATTEMPTS_UNVERIFIED

    def stop_time(self, outcome: Outcome, began: int, now: int) -> int:
        """Return when to undo a fault whose last injection began at ``began``, and has ended ``now``."""
        fault = outcome.fault
        if outcome.error:
            return max(fault.stop, now)
        stop = max(self._counts_from(fault, began, now) + fault.duration, now + SHORTEST_NS)
        last = self._limit - MARGIN_NS - self._reserved_ns(fault)
        return stop if math.isinf(last) else max(now, min(stop, int(last)))

    def fits(self, fault: PlannedFault, start: int) -> bool:
        """Return whether the fault can end within the main phase if it starts then."""
        return start + min(fault.duration, SHORTEST_NS) + self._reserved_ns(fault) <= self._limit - MARGIN_NS

    def _counts_from(self, fault: PlannedFault, began: int, now: int) -> int:  # noqa: ARG002
        """Return the moment from which the duration of a fault counts."""
        return began if self._real else fault.start

    def _reserved_ns(self, fault: PlannedFault) -> float:  # noqa: ARG002
        """Return the time that is reserved to inject and to undo a fault."""
        return 0
