"""Short lasting faults that take turns, for work whose length is not known in advance, such as a batch of ``fuzz``.

Each turn has a schedule of its own, with one fault. A turn begins when the fault before it is undone, so a slow restart
neither makes two faults overlap nor shortens the time in which the cluster recovers.
"""

import itertools
from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.harness.core.generators import is_taken, later, sequence
from quorumquake.harness.core.interfaces import Context, Generator, Pending
from quorumquake.harness.core.op import HEAL_ALL, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.executor.drawn import Drawn
from quorumquake.nemesis.executor.executor import Executor
from quorumquake.nemesis.executor.policy import POLL_NS
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_builder import REST_NS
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
    """

    def __init__(self, nemesis: NemesisClient, schedules: Iterator[Schedule]) -> None:
        self._attempted: set[int] = set()  # the ids of the faults
        self._nemesis = nemesis
        self._schedules = schedules
        self._is_ending = False
        self._prepare_turn()

    @property
    def begun(self) -> int:
        """How many turns have made an attempt at their fault."""
        return len(self._attempted)

    def end(self) -> None:
        """Stop the fault in force early, and begin no other. An operation that is under way finishes first."""
        self._is_ending = True

    def next(self, ctx: Context) -> Op | Pending | None:
        """Return the next operation of the current turn, or of the following one."""
        if self._is_ending:
            self._executor.abort()
        while (answer := self._turn.next(ctx)) is None:
            if self._is_ending:
                return None
            self._prepare_turn()
        if isinstance(answer, Pending) or is_taken(answer, ctx):
            return answer
        return later(ctx, min(answer.time, ctx.time + POLL_NS))  # ``end`` cannot wake the interpreter

    def update(self, op: Op) -> None:
        """Pass an entry on to the current turn. A healing that has failed ends all turns."""
        self._executor.update(op)
        self._is_ending |= op.f == HEAL_ALL and bool(op.error)

    def _prepare_turn(self) -> None:
        schedule = next(self._schedules)
        policy = Drawn(schedule, real=True, most_repairs=1)  # the healing takes over from a repair that has failed
        self._executor = Executor(schedule, policy, listener=lambda outcome: self._attempted.add(outcome.fault.id))
        self._turn: Generator = sequence(self._executor, self._nemesis.healing())
