"""Lets a coroutine give steps to the executor, so that they pass the journal and the guards, and enter the history."""

import asyncio
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, override

from msgspec.structs import replace

from quorumquake.harness.core.generators import NextOp, is_taken, later
from quorumquake.harness.core.interfaces import PENDING, Context
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.feature import Run
from quorumquake.nemesis.executor.executor import Executor
from quorumquake.nemesis.executor.outcome import Outcome
from quorumquake.nemesis.executor.policy import POLL_NS
from quorumquake.nemesis.executor.written import WrittenOnce
from quorumquake.nemesis.schedule import Schedule

MAX_REPAIRS: Final = 5


class Measured(WrittenOnce):
    """Written steps whose cost is measured. The length of each counts from the moment when it is in force."""

    most_repairs = MAX_REPAIRS
    aborts_at_failure = True

    @override
    def stop_time(self, outcome: Outcome, began: int, now: int) -> int:
        return now + outcome.fault.duration

    @override
    def _is_always_awaited(self, fault: PlannedFault, began: int) -> bool:
        return True


class Played(NamedTuple):
    """The outcome of the steps of a row.

    Attributes:
        outcomes: those of the steps that have begun.
        repair: the start and the end of the last repair. Both are the end of an instant fault, or of a failed wait.
        why_failed: why a wait, a fault or a repair has failed, which ended all others; empty if none has.
    """

    outcomes: list[Outcome]
    repair: tuple[int, int]
    why_failed: str


class Player:
    """A generator of the nemesis that never ends. It carries out one call of ``play`` at a time.

    Attributes:
        next_id: the id of the next fault.
        lengths: the planned length of each step so far, by its id.
    """

    def __init__(self, run: Run) -> None:
        self.next_id = 1
        self.lengths: dict[int, int] = {}
        self._run = run
        self._executor: Executor | None = None
        self._unawaited: list[Executor] = []

    def take_ids(self, count: int) -> list[int]:
        """Return ids that no other fault of the run has."""
        self.next_id += count
        return list(range(self.next_id - count, self.next_id))

    async def play(self, steps: Sequence[PlannedFault]) -> Played:
        """Carry out at least one step with a complete plan, with times from now. The ids begin at ``next_id``."""
        ids = self.take_ids(len(steps))
        return await self._play([replace(step, id=new) for step, new in zip(steps, ids, strict=True)])

    def launch(self, kind: str, plan: dict[str, Any]) -> None:
        """Begin an instant fault before any later step, and do not wait for it. Only the history has its outcome."""
        assert self._run.nemesis is not None
        step = PlannedFault(self.take_ids(1)[0], kind, 0, 0, plan)
        self._unawaited.append(self._run.nemesis.executor_of(Schedule((step,)), Measured))

    async def perform(self, f: str, value: dict[str, Any], fault_id: int) -> Outcome:
        """Carry out an operation that a feature handles, as an instant step."""
        return (await self._play([PlannedFault(fault_id, f, 0, 0, value)])).outcomes[0]

    async def _play(self, steps: Sequence[PlannedFault]) -> Played:
        nemesis = self._run.nemesis
        assert nemesis is not None
        self.lengths |= {step.id: step.duration for step in steps}
        changed = asyncio.Queue[Outcome]()
        self._executor = executor = nemesis.executor_of(Schedule(tuple(steps)), Measured, changed.put_nowait)
        reported: list[Outcome] = []
        try:
            while not (executor.is_done and changed.empty()):
                reported.append(await changed.get())
                if executor.failure:
                    nemesis.waits.end_all()
        finally:
            self._executor = None
        last = next((outcome for outcome in reversed(reported) if outcome.injected_at is not None), reported[-1])
        assert last.ended_at is not None
        began = last.ended_at if last.repair_began_at is None else last.repair_began_at
        repair = (executor.origin + began, executor.origin + last.ended_at)
        return Played(list(dict.fromkeys(reported)), repair, executor.failure)

    def next(self, ctx: Context) -> NextOp:
        """Return the operation that is due, if the nemesis is free."""
        if not ctx.free:
            return PENDING
        for executor in self._unawaited:
            if is_taken(answer := executor.next(ctx), ctx):
                return answer
        answer = self._executor.next(ctx) if self._executor else None
        return answer if isinstance(answer, Op) else later(ctx, ctx.time + POLL_NS)

    def update(self, op: Op) -> None:
        """Receive an invocation or a completion of the nemesis."""
        for executor in filter(None, (*self._unawaited, self._executor)):
            executor.update(op)
