"""Operations that a long run needs beside its load: set-ups, closing reads, and reads of old epochs."""

import gzip
import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec

from quorumquake.checkers.epochs.old_data import LastState, OldEpoch
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.harness.check.parts import read_state
from quorumquake.harness.core.generators import Modified, NextOp, each, is_taken, later, sequence
from quorumquake.harness.core.interfaces import PENDING, Context, Generator
from quorumquake.harness.core.op import AGAIN, EPOCH, FINAL, INVOKE, OK, READ, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.run_folder import RunFolder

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
    """Return a generator without operations that polls ``holds``, and ends when it returns True."""
    return each(lambda ctx: None if holds() else later(ctx, ctx.time + POLL_NS))


def once(act: Callable[[], object]) -> Generator:
    """Return a generator that calls ``act`` and then ends, without any operation."""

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
    """Of two answers of waiting generators, return the earlier wake-up hint; without one, ``PENDING`` if either is."""
    hints = [answer for answer in (one, other) if isinstance(answer, Op)]
    return min(hints, key=lambda hint: hint.time) if hints else one or other


# A sample of the closed epochs is read again, during a long run and at its end. The first epoch is always in it.

ROUNDS: Final = 200  # in a run, if it has as many borders
EVERY_NS: Final = 300 * SECOND  # at least
OTHERS: Final = 2  # epochs in a round beside the first one
AT_END: Final = 100  # epochs beside the first one
READS: Final = 8  # of the closing reads of an epoch are repeated
READS_OF_FIRST: Final = 64  # the same for the first epoch at the end


class Rereads:
    """Reads samples of closed epochs again, and compares the answers with the last states that it keeps on disk."""

    def __init__(self, folder: RunFolder, limit_ns: int) -> None:
        self._folder = folder
        self._every_ns = min(limit_ns // ROUNDS, EVERY_NS)
        self._due_ns = 0
        self._closed: list[int] = []
        self._cached: tuple[int, LastState | None] = (-1, None)

    def keep(self, number: int, state: LastState) -> None:
        """Save the last state of a closed epoch for later reads. If the disk is full, the epoch is not read again."""
        with suppress(OSError):
            content = gzip.compress(msgspec.json.encode(state), compresslevel=1, mtime=0)
            EpochFolder(self._folder, number).state.write_bytes(content)  # no sync, for which the load would wait
            self._closed.append(number)

    def at_border(self, ctx: Context) -> Generator:
        """Return a generator that rereads old keys when a new epoch begins; empty if not due.

        It samples the first epoch and a few random finished ones. Each read has one attempt.
        """
        if ctx.time < self._due_ns or not self._closed:
            return sequence()
        self._due_ns = ctx.time + self._every_ns
        draw = ctx.streams("rereads", ctx.time)
        others = [number for number in self._closed if number]
        chosen = [0, *draw.sample(others, min(OTHERS, len(others)))]
        return UntilOk(self._reads(((number, READS) for number in chosen), draw, {FINAL: False}), attempts=1)

    def at_end(self, ctx: Context) -> Generator:
        """Return the final reads of old epochs from all parts of the run. Each read is retried until it succeeds."""
        others = sorted(number for number in self._closed if number)
        stride = max(math.ceil(len(others) / AT_END), 1)
        chosen = [(number, READS) for number in others[::stride]]
        return UntilOk(self._reads([(0, READS_OF_FIRST), *chosen], ctx.streams("rereads"), {FINAL: True}))

    def _reads(self, epochs: Iterable[tuple[int, int]], draw: Stream, marks: dict[str, bool]) -> Iterator[Task]:
        for number, most in epochs:
            reads = state.reads if (state := self._state(number)) else []
            for part in sorted(draw.sample(range(len(reads)), min(most, len(reads)))):
                yield Task(READ, lambda value=reads[part][0]: value, {EPOCH: number, AGAIN: part, **marks})

    def _state(self, number: int) -> LastState | None:
        if self._cached[0] != number or self._cached[1] is None:
            self._cached = number, read_state(EpochFolder(self._folder, number))
        return self._cached[1]

    def compare(self, read: Op) -> Anomaly | None:
        """Compare a successful read of an old epoch with that epoch's last state; return the anomaly, or None."""
        found = FoundAnomalies()
        if state := self._state(read.epoch):
            OldEpoch(read.epoch, state).compare(read, read.index, found)
        return next(iter(found.anomalies), None)
