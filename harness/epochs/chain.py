"""The operations of a run in epochs. The load and the faults go on across each border.

1. When the current epoch has had its operations, a client sets up the next one, until that succeeds.
2. New operations go to the next epoch. Those of the old one end by themselves.
3. Clients read all keys of the old epoch, until that succeeds. Then it is closed, and can be judged.

Only ``Runtime`` can make the operations wait for a check. On a simulated cluster it does not.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from quorumquake.checkers.epochs.old_data import LastState
from quorumquake.harness.config.epoch_sizes import Sizes
from quorumquake.harness.core.generators import (
    Modified,
    NextOp,
    clients,
    deferred,
    is_taken,
    later,
    sequence,
    time_limit,
)
from quorumquake.harness.core.interfaces import PENDING, Context, Generator
from quorumquake.harness.core.op import EPOCH, FINAL, INFO, INVOKE, NEMESIS, OK, PART, READ, SET_UP, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.epochs.upkeep import POLL_NS, Rereads, Task, UntilOk, in_epoch, once, sooner, wait_until
from quorumquake.workloads.parts.epochs import InEpochs

OVERRUN: Final = 100_000  # operations that an epoch may have beyond its size while the set-up of the next one fails
CLOSING_NS: Final = 600 * SECOND  # then the closing reads of an epoch are given up
STUCK_NS: Final = 60 * SECOND  # after the faults, the run ends if operations only fail for so long
THREADS_PER_TASK: Final = 4  # during the main phase


class Epoch:
    """An epoch that has begun, and is not sealed.

    Attributes:
        operations: the number of operations of its load so far.
        entries: the number of its invocations and completions so far.
        open: the invocations without a completion, by process.
    """

    def __init__(self, number: int, workload: InEpochs) -> None:
        self.number = number
        self.workload = workload
        self.load = in_epoch(workload.generator(), number) if number else sequence()  # see ``Chain.load``
        self.operations = self.entries = 0
        self.open: dict[int | str, Op] = {}
        self._undecided: list[Op] = []
        self._closing: dict[int, tuple[Op, Op]] = {}
        self._parts = 0

    def observe(self, op: Op) -> None:
        """Count a history entry of this epoch, and track which operations are open.

        Also keep the operations of unknown outcome, and the successful reads of all keys at the epoch's end.
        """
        self.entries += 1
        if op.type == INVOKE:
            self.open[op.process] = op
            return
        invocation = self.open.pop(op.process)
        if op.type == INFO:
            self._undecided.append(invocation)
        elif op.type == OK and invocation.ext and PART in invocation.ext:
            self._closing[invocation.ext[PART][0]] = invocation, op

    def closing_reads(self) -> Generator:
        """Return a generator that reads all keys of the epoch, and retries each read until it succeeds."""
        values = self.workload.closing_reads()
        self._parts = len(values)
        marks = ({EPOCH: self.number, FINAL: True, PART: [part, len(values)]} for part in range(len(values)))
        makers = (partial(self.workload.attempt, value) for value in values)
        return UntilOk(Task(READ, make, ext) for make, ext in zip(makers, marks, strict=True))

    def last_state(self) -> LastState | None:
        """Return the data that the reads of all keys saw at this epoch's end; None unless all of them succeeded."""
        is_closed = 0 < self._parts == len(self._closing)
        return LastState.of(self.workload.kind_name, self._closing, self._undecided) if is_closed else None


class Runtime(Protocol):
    """What the chain needs of the run."""

    def is_recorded(self, epoch: Epoch) -> bool:
        """Whether the history of the epoch has all its entries so far."""
        ...

    def readback(self, epoch: Epoch) -> Generator:
        """Return a generator of reads that verify the acknowledged commits of a finished epoch."""
        ...

    def seal(self, epoch: Epoch) -> None:
        """Close the history of an epoch that gets no more operations, and start its check."""
        ...

    def gap_ns(self, now: int) -> int:
        """Return the least time between two operations of the load; 0 unless the checks are behind."""
        ...


class Chain:
    """Generates the load of a run epoch by epoch. Until the first epoch ends, the run is like one without epochs.

    Attributes:
        is_long: whether the change from the first epoch to the second has begun.
    """

    def __init__(self, workload: InEpochs, sizes: Sizes, threads: int, runtime: Runtime, rereads: Rereads) -> None:
        self._sizes = sizes
        self._runtime = runtime
        self._rereads = rereads
        self._most_tasks = max(threads // THREADS_PER_TASK, 1)
        self._current = Epoch(0, workload)
        self._epochs = {0: self._current}
        self._setting_up: Generator | None = None
        self._is_set_up = False  # the next epoch
        self._tasks: list[Generator] = []
        self._owners: dict[int | str, Generator] = {}  # by process: the generator of its open task
        self._last_load_ns = self._last_success_ns = self._last_failure_ns = 0
        self.is_long = False

    def load(self, first: Generator) -> Generator:
        """Use ``first`` for the workload's operations in the first epoch, and return ``self``."""
        self._current.load = first
        return self

    def next(self, ctx: Context) -> NextOp:
        """Return the workload's next operation, or a signal to wait.

        When the current epoch has had enough operations, set up the next one and switch to it.
        """
        if not ctx.free:
            return PENDING
        if self.is_long and ctx.time < (due := self._last_load_ns + self._runtime.gap_ns(ctx.time)):
            return later(ctx, due)
        beyond = self._current.operations - (self._sizes.later if self._current.number else self._sizes.first)
        if beyond >= 0 and not self._is_set_up and self._setting_up is None:
            self._set_up_next()
        if self._is_set_up:
            self._cross_border(ctx)
        elif beyond >= OVERRUN:
            return later(ctx, ctx.time + POLL_NS)
        answer = self._current.load.next(ctx)
        if is_taken(answer, ctx):
            self._current.operations += 1
            self._last_load_ns = ctx.time
        return answer

    def update(self, op: Op) -> None:
        """Pass a history entry to the workload's generator, unless it is a set-up or belongs to another epoch."""
        if op.epoch == self._current.number and op.f != SET_UP:
            self._current.load.update(op)

    def _set_up_next(self) -> None:
        value = self._current.workload.set_up()
        self._is_set_up = value is None
        if value is not None:
            self._setting_up = UntilOk([Task(SET_UP, lambda: value, {EPOCH: self._current.number + 1})])

    def _cross_border(self, ctx: Context) -> None:
        old = self._current
        self._is_set_up = False
        self.is_long = True
        self._current = self._epochs[old.number + 1] = Epoch(old.number + 1, old.workload.successor())
        self._tasks += [self._closing(old), self._rereads.at_border(ctx)]

    def _closing(self, epoch: Epoch) -> Generator:
        def is_quiet() -> bool:
            return not epoch.open and self._runtime.is_recorded(epoch)

        return sequence(
            wait_until(is_quiet),
            time_limit(deferred(epoch.closing_reads), CLOSING_NS),
            wait_until(is_quiet),
            clients(in_epoch(deferred(partial(self._runtime.readback, epoch)), epoch.number)),
            wait_until(is_quiet),
            once(lambda: self._runtime.seal(self._epochs.pop(epoch.number))),
        )

    def _task(self, ctx: Context, most: float) -> NextOp:
        """Return the next read that verifies an ended epoch; None if all are done.

        These reads fetch the epoch's final state, confirm its acknowledged commits, or later sample its keys again.

        Returns ``PENDING`` while ``most`` of these operations are open.
        """
        if len(self._owners) >= most:
            return PENDING
        waiting: NextOp = None
        for task in list(self._tasks):
            answer = self._ask(task, ctx)
            if is_taken(answer, ctx):
                return answer
            if answer is None:
                self._tasks.remove(task)
            waiting = sooner(waiting, answer)
        return waiting

    def _ask(self, generator: Generator, ctx: Context) -> NextOp:
        answer = generator.next(ctx)
        if is_taken(answer, ctx):
            self._owners[answer.process] = generator
            self.is_long = True
        return answer

    def with_upkeep(self, main: Generator) -> Generator:
        """Return ``main`` mixed with the operations that maintain epochs, until ``main`` ends.

        They set up the next epoch, read all keys of one that has ended, and reread older ones.
        """

        def next_op(ctx: Context) -> NextOp:
            if not self._tasks and self._setting_up is None:
                return main.next(ctx)
            own = self._ask(self._setting_up, ctx) if self._setting_up else None
            if not is_taken(own, ctx):
                own = task if is_taken(task := self._task(ctx, self._most_tasks), ctx) else sooner(own, task)
            if is_taken(own, ctx):
                return own
            answer = main.next(ctx)
            return answer if answer is None or is_taken(answer, ctx) else sooner(answer, own)

        return Modified(main, next_op)

    def ending(self) -> Generator:
        """Return the generator for the phase after the faults.

        It reads the final state of each unfinished epoch, then rereads samples of old ones.
        """
        self._tasks.append(self._closing(self._current))
        steps: list[Callable[[Context], Generator]] = [self._rereads.at_end]
        since: int | None = None

        def next_op(ctx: Context) -> NextOp:
            nonlocal since
            since = ctx.time if since is None else since
            if self._last_failure_ns > max(since, self._last_success_ns) + STUCK_NS:
                self._tasks.clear()
            answer = self._task(ctx, len(ctx.processes))
            if answer is None and steps:
                since = ctx.time
                self._tasks.append(steps.pop()(ctx))
                return next_op(ctx)
            return answer

        return Modified(sequence(), next_op)

    def observe(self, op: Op) -> None:
        """Pass a client's history entry to its epoch.

        The completion of a set-up or a verifying read also goes to the generator that issued it.
        """
        if op.process == NEMESIS:
            return
        if not op.is_between_epochs:
            self._epochs[op.epoch].observe(op)
        if op.type == INVOKE or op.process not in self._owners:
            return
        self._owners.pop(op.process).update(op)
        if op.type != OK:
            self._last_failure_ns = op.time
            return
        self._last_success_ns = op.time
        if op.f == SET_UP:
            self._setting_up = None
            self._is_set_up = True
