"""Short lasting faults that take turns, for work whose length is not known in advance, such as a batch of ``fuzz``.

Each turn has a schedule of its own, with one fault. A turn begins when the fault before it is undone, so a slow restart
neither makes two faults overlap nor shortens the time in which the cluster recovers.
"""

import itertools
from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.harness.core.generators import each, is_taken, later, sequence
from quorumquake.harness.core.interfaces import Context, Generator, Pending
from quorumquake.harness.core.op import HEAL_ALL, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_builder import REST_NS
from quorumquake.nemesis.schedule_generator import POLL_NS, ScheduleGenerator
from quorumquake.nemesis.situation import Topology

LASTS_S: Final = (2, 6)  # the shortest and the longest fault; a program of ``fuzz`` must end within a minute
RECOVERY_NS: Final = 8 * SECOND  # after a disruptive fault, in addition to the rest between any two faults


def draw_turns(kinds: Sequence[str], topology: Topology, streams: Streams, *, taken: int = 0) -> Iterator[Schedule]:
    """Yield the schedules of an endless series of turns. The kinds, which must be lasting, follow each other in order.

    The series skips the first ``taken`` turns. The times of each schedule count from the end of the previous turn.
    """
    start = REST_NS
    for number in itertools.count(taken + 1):
        fault = FAULTS[kinds[(number - 1) % len(kinds)]]
        stream = streams("fault", number)
        duration = stream.between(*LASTS_S) * SECOND
        planned = PlannedFault(number, fault.kind, start, duration, fault.draw(stream, topology))
        # The limit allows for a slow start and a slow stop. It also ends the attempts at a fault that keeps failing.
        yield Schedule((planned,), planned.stop + 2 * fault.real_ms * MILLISECOND)
        start = REST_NS + (RECOVERY_NS if fault.recovery_ms else 0)


class TurnGenerator:
    """Emits the operations of one turn after the other, for a nemesis with one thread, until ``end`` is called.

    Each turn ends with the healing of all that its fault has left. If that healing fails, no further turn begins.

    Attributes:
        begun: how many turns have made an attempt at their fault.
    """

    def __init__(self, nemesis: NemesisClient, schedules: Iterator[Schedule]) -> None:
        self.begun = 0
        self._nemesis = nemesis
        self._schedules = schedules
        self._is_ending = False
        self._prepare_turn()

    def end(self) -> None:
        """Stop the fault in force early, and begin no other. An operation that is under way finishes first."""
        self._is_ending = True

    def next(self, ctx: Context) -> Op | Pending | None:
        """Return the next operation of the current turn, or of the following one."""
        while (answer := self._turn.next(ctx)) is None:
            if self._is_ending:
                return None
            self._prepare_turn()
        if isinstance(answer, Pending) or is_taken(answer, ctx):
            return answer
        return later(ctx, min(answer.time, ctx.time + POLL_NS))  # ``end`` cannot wake the interpreter

    def update(self, op: Op) -> None:
        """Track the progress of the current turn."""
        self._faults.update(op)
        if op.f == HEAL_ALL:
            self._is_ending |= bool(op.error)
        elif op.f.startswith("stop-"):
            self._has_stopped = True
        elif not self._has_begun:
            self._has_begun = True
            self.begun += 1

    def _prepare_turn(self) -> None:
        self._faults = ScheduleGenerator(next(self._schedules), real=True)
        self._turn: Generator = sequence(each(self._next_of_fault), self._nemesis.healing())
        self._has_begun = False
        self._has_stopped = False

    def _next_of_fault(self, ctx: Context) -> Op | Pending | None:
        """Return the next start or stop of this turn's fault. The healing takes over from a stop that has failed."""
        if self._has_stopped or (self._is_ending and self._faults.is_quiet):
            return None
        if self._is_ending:
            self._faults.end_all()
        return self._faults.next(ctx)
