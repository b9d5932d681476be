"""Operations that a long run needs beside its load: set-ups, closing reads, and reads of old epochs."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from quorumquake.harness.core.generators import Modified, NextOp, each, is_taken, later
from quorumquake.harness.core.interfaces import PENDING, Context, Generator
from quorumquake.harness.core.op import EPOCH, INVOKE, OK, Op
from quorumquake.harness.core.time import MILLISECOND

RETRY_NS: Final = 500 * MILLISECOND
POLL_NS: Final = 50 * MILLISECOND


class Task(NamedTuple):
    """An operation. ``value`` makes the value of each attempt."""

    f: str
    value: Callable[[], Any]
    ext: dict[str, Any]


class UntilOk:
    """Carries out each operation until it succeeds, at most ``attempts`` times, with a pause after each failure."""

    def __init__(self, tasks: Iterable[Task], attempts: float = math.inf) -> None:
        self._left = deque((task, attempts) for task in tasks)
        self._open: dict[int | str, tuple[Task, float]] = {}  # by process
        self._not_before = 0

    def next(self, ctx: Context) -> NextOp:
        """Return an operation for the thread that has been free the longest."""
        if not self._left:
            return PENDING if self._open else None
        if ctx.time < self._not_before:
            return later(ctx, self._not_before)
        thread = next((thread for thread in ctx.free if isinstance(thread, int)), None)
        if thread is None:
            return PENDING
        process = ctx.processes[thread]
        task, _ = self._open[process] = self._left.popleft()
        return Op(-1, ctx.time, process, INVOKE, task.f, task.value(), ext=dict(task.ext))

    def update(self, op: Op) -> None:
        """Repeat an operation that did not succeed, after all others."""
        if op.type == INVOKE or op.process not in self._open:
            return
        task, attempts = self._open.pop(op.process)
        if op.type != OK and attempts > 1:
            self._left.append((task, attempts - 1))
            self._not_before = op.time + RETRY_NS


def wait_until(holds: Callable[[], bool]) -> Generator:
    """Give no operation, and stop when a condition holds. It may depend on something else than operations."""
    return each(lambda ctx: None if holds() else later(ctx, ctx.time + POLL_NS))


def once(act: Callable[[], object]) -> Generator:
    """Call a function instead of giving an operation."""

    def call(_: Context) -> None:
        act()

    return each(call)


def in_epoch(generator: Generator, number: int) -> Generator:
    """Mark the operations as those of an epoch, and give the generator random numbers of its own."""

    def next_op(ctx: Context) -> NextOp:
        answer = generator.next(Context(ctx.time, ctx.free, ctx.processes, ctx.streams.below(EPOCH, number)))
        if is_taken(answer, ctx):
            answer.ext = {**(answer.ext or {}), EPOCH: number}
        return answer

    return Modified(generator, next_op)


def sooner(one: NextOp, other: NextOp) -> NextOp:
    """Join two answers without an operation for now: the earlier hint, or else ``PENDING`` if either is."""
    hints = [answer for answer in (one, other) if isinstance(answer, Op)]
    return min(hints, key=lambda hint: hint.time) if hints else one or other
