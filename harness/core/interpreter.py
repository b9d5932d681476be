"""Runs a test: takes operations from the generator, lets clients carry them out, and records both ends of each.

There is one worker for each thread. An invocation is recorded before its client is called. After an ``info`` the worker
continues as a new process with a new client. However the run ends, every invocation gets a completion, unless the
harness itself is killed. Memory does not grow with the history.

The nemesis has several threads, so that a slow step of one fault does not delay the others. All of them run as the
process ``nemesis``.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from operator import indexOf
from typing import Final, cast

import msgspec

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Client, ClientFactory, Context, Generator, KeepsPartial, Pending
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, NEMESIS, OK, UNRECORDABLE, Op, TimedOp
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND, Clock

NO_CLIENT_PAUSE: Final = 100 * MILLISECOND  # after a failed attempt to open a client; else virtual time stands still
GRACE_S: Final = 1.0  # for open operations to finish after the run is stopped
CANCEL_S: Final = 5.0  # for cancelled operations to return; then the interpreter completes them
TICK_S: Final = 0.1  # between two calls of should_stop

_END_OF_PROCESS: Final = (KeyboardInterrupt, SystemExit)


class GuardedClient:
    """Opens a client when its first operation comes, and returns a completion whatever the client does.

    An operation that raises, is cancelled or takes too long becomes ``info``, because it may have taken effect. Only an
    exception with the attribute ``definite = True`` makes it ``fail``.
    """

    def __init__(
        self, clock: Clock, open_client: ClientFactory, deadline_ns: int | None, client: Client | None = None
    ) -> None:
        self.client = client
        self._clock = clock
        self._open_client = open_client
        self._deadline_s = None if deadline_ns is None else deadline_ns / SECOND

    async def invoke(self, op: Op) -> Op:
        """Return the completion of ``op``. Only KeyboardInterrupt and SystemExit are raised."""
        try:
            if self.client is None:
                failure = await self._open(cast("int", op.process))
                if failure is not None:
                    return op.replace(type=FAIL, error=["no-client", *words(failure)])
            assert self.client is not None
            async with asyncio.timeout(self._deadline_s):
                return _checked(op, await self.client.invoke(op))
        except _END_OF_PROCESS:
            raise
        except BaseException as error:  # noqa: BLE001 (a panic in a Rust client is a BaseException)
            completion = _completion_of(op, error)
            if isinstance(self.client, KeepsPartial):
                completion.value = self.client.partial(op)
            return completion

    async def _open(self, process: int) -> BaseException | None:
        """Open the client; return the error if that fails."""
        try:
            async with asyncio.timeout(self._deadline_s):
                self.client = await self._open_client(process)
        except (*_END_OF_PROCESS, asyncio.CancelledError):
            raise
        except BaseException as error:  # noqa: BLE001
            await self._clock.sleep_until(self._clock.now() + NO_CLIENT_PAUSE)
            return error
        return None

    async def close(self) -> None:
        """Close the client if it is open. Errors are ignored: nothing depends on the client any more."""
        client = self.client
        self.client = None
        if client is None:
            return
        try:
            async with asyncio.timeout(self._deadline_s):
                await client.close()
        except _END_OF_PROCESS:
            raise
        except BaseException:  # noqa: BLE001, S110
            pass


def words(error: BaseException) -> list[str]:
    """Return an exception as the history shows it: a short stable word, then the message if there is one."""
    text = str(error)
    word = getattr(error, "word", type(error).__name__)
    return [word, text] if text else [word]


def unrecordable(op: Op, error: BaseException) -> Op:
    """Return the ``info`` completion that replaces a result which cannot be encoded."""
    return op.replace(type=INFO, error=["unrecordable", *words(error)])


def _checked(op: Op, completion: Op) -> Op:
    if completion.type == INVOKE or completion.process != op.process or completion.f != op.f:
        raise ValueError(f"the client completed another operation: {completion.type} {completion.f}")
    return completion


def _completion_of(op: Op, error: BaseException) -> Op:
    if isinstance(error, TimeoutError):
        return op.replace(type=INFO, error="timeout")
    if isinstance(error, asyncio.CancelledError):
        return op.replace(type=INFO, error="cancelled")
    definite = getattr(error, "definite", False) is True
    return op.replace(type=FAIL if definite else INFO, error=words(error))


class Outcome(msgspec.Struct):
    """Counts of a finished run.

    Attributes:
        ok: client operations that took effect.
        fail: client operations that did not take effect.
        info: client operations with an unknown outcome.
        nemesis: operations of the nemesis.
        interrupted: ``should_stop`` ended the run, not the generator.
        ended: nanoseconds since the start of the run.
    """

    ok: int = 0
    fail: int = 0
    info: int = 0
    nemesis: int = 0
    interrupted: bool = False
    ended: int = 0

    @property
    def operations(self) -> int:
        """The number of client operations."""
        return self.ok + self.fail + self.info


async def interpret(
    *,
    clock: Clock,
    generator: Generator,
    open_client: ClientFactory,
    nemesis: Client | None,
    concurrency: int,
    record: Callable[[Op], Op],
    streams: Streams,
    deadline_ns: int,
    nemesis_threads: int = 1,
    should_stop: Callable[[], bool] = lambda: False,
    observe: Callable[[Op], None] | None = None,
) -> Outcome:
    """Run the generator to its end.

    Args:
        clock: the time of the run, and of the running event loop.
        generator: gives the operations.
        open_client: opens the client of a process when its first operation comes.
        nemesis: carries out the operations of the nemesis. The caller closes it.
        concurrency: the number of client threads. Processes are numbered from 0; the successor of a process has its
            number plus ``concurrency``.
        record: writes an operation to the history and sets its index. It may refuse a completion with a ValueError or
            another error in ``UNRECORDABLE``; the interpreter then records ``info`` with the error ``unrecordable``.
        streams: the random numbers of the generator.
        deadline_ns: the interpreter cancels a client operation after this time and records ``info`` with the error
            ``timeout``. Operations of the nemesis have no deadline.
        nemesis_threads: how many operations the nemesis can carry out at a time. Open ones differ in ``f`` or ``id``.
        should_stop: called every 0.1 s. Once it returns True, no more operations start, and open ones have one second
            to finish.
        observe: called with each recorded operation.

    Raises:
        Exception: the generator, ``record`` or ``observe`` raised it. Open operations got their completions first.
    """
    run = _Run(
        clock=clock,
        generator=generator,
        record=record,
        observe=observe,
        streams=streams,
        concurrency=concurrency,
    )
    for thread in range(concurrency):
        run.add(_Worker(thread, GuardedClient(clock, open_client, deadline_ns)))
    for number in range(nemesis_threads if nemesis is not None else 0):
        name = f"{NEMESIS}-{number + 1}" if number else NEMESIS
        run.add(_Worker(name, GuardedClient(clock, open_client, None, nemesis), NEMESIS))
    return await run.until_done(should_stop)


class _Worker:
    """One thread, the process that it currently runs as, and the client of this process."""

    __slots__ = ("client", "inbox", "is_free", "open", "process", "task", "thread")

    def __init__(self, thread: int | str, client: GuardedClient, process: str | None = None) -> None:
        self.thread = thread
        self.process = process or thread
        self.client = client
        self.is_free = False
        self.open: Op | None = None  # the invocation without a completion
        self.inbox: asyncio.Future[Op] = asyncio.get_running_loop().create_future()
        self.task: asyncio.Task[None] | None = None


@dataclass(kw_only=True, eq=False)
class _Run:
    """Gives operations to free workers. Everything runs in one event loop, so it needs no locks."""

    clock: Clock
    generator: Generator
    record: Callable[[Op], Op]
    observe: Callable[[Op], None] | None
    streams: Streams
    concurrency: int

    def __post_init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._workers: dict[int | str, _Worker] = {}
        self._processes: dict[int | str, int | str] = {}
        self._free: list[int | str] = []  # the thread that became free first is first
        # The same two for only the clients (at False) and only the nemesis. There may be thousands of idle clients.
        self._own_processes: tuple[dict[int | str, int | str], ...] = ({}, {})
        self._own_free: tuple[list[int | str], ...] = ([], [])
        self._alarm: asyncio.TimerHandle | None = None  # the next call of the generator, if it gave a future operation
        self._alarm_at = 0
        self._last_steps: asyncio.TimerHandle | None = None
        self._ending = False  # no more operations start
        self._over = False
        self._record_failed = False
        self._failure: BaseException | None = None
        self._finished: asyncio.Future[None] = self._loop.create_future()
        self._outcome = Outcome()

    def add(self, worker: _Worker) -> None:
        self._workers[worker.thread] = worker
        self._note_process(worker)
        self._note_free(worker)

    def _note_process(self, worker: _Worker) -> None:
        self._processes[worker.thread] = self._own_processes[worker.process == NEMESIS][worker.thread] = worker.process

    def _note_free(self, worker: _Worker) -> None:
        if not worker.is_free:
            worker.is_free = True
            self._free.append(worker.thread)
            self._own_free[worker.process == NEMESIS].append(worker.thread)

    def _note_busy(self, worker: _Worker) -> None:
        worker.is_free = False
        for free in (self._free, self._own_free[worker.process == NEMESIS]):
            del free[-1 - indexOf(reversed(free), worker.thread)]  # from the end, because the idle reserve comes first

    def _narrowed(self, time: int, nemesis: bool) -> Context:
        return Context(time, self._own_free[nemesis], self._own_processes[nemesis], self.streams)

    async def until_done(self, should_stop: Callable[[], bool]) -> Outcome:
        for worker in self._workers.values():
            worker.task = self._loop.create_task(self._work(worker), name=f"worker {worker.thread}")
        ticker = self._loop.create_task(self._watch(should_stop), name="should_stop")
        self._start_operations()
        try:
            await self._finished
        except asyncio.CancelledError:
            self._finished = self._loop.create_future()  # the old future was cancelled together with this task
            self._stop(grace_s=0)
            await self._finished
            raise
        finally:
            ticker.cancel()
            await self._leave()
        if self._failure is not None:
            raise self._failure
        self._outcome.ended = self.clock.now()
        return self._outcome

    # Starting operations.

    def _start_operations(self) -> None:
        """Ask the generator for operations until no thread is free or the generator has none."""
        try:
            while self._free and not self._ending:
                now = self.clock.now()
                ctx = Context(now, self._free, self._processes, self.streams, self._narrowed)
                answer = self.generator.next(ctx)
                if answer is None:
                    self._ending = True
                elif isinstance(answer, Pending):
                    self._refuse_endless_wait()
                    break
                elif answer.time > now:
                    self._ask_again_at(answer.time, now)
                    break
                else:
                    self._start(answer, now)
        except Exception as error:  # noqa: BLE001 (raised by until_done)
            self._fail(error)
        self._finish_if_idle()

    def _refuse_endless_wait(self) -> None:
        if self._alarm is None and len(self._free) == len(self._workers):
            raise RuntimeError("the generator waits although no operation is open: it would wait forever")

    def _ask_again_at(self, when: int, now: int) -> None:
        if self._alarm is not None:
            if now < self._alarm_at <= when:
                return
            self._alarm.cancel()
        self._alarm_at = when
        self._alarm = self._loop.call_later((when - now) / SECOND, self._on_alarm)

    def _on_alarm(self) -> None:
        self._alarm = None
        self._start_operations()

    def _start(self, op: Op, now: int) -> None:
        process = op.process
        if isinstance(process, int):
            thread = process % self.concurrency if self.concurrency else process
        else:
            thread = next(iter(self._own_free[True]), process)
        worker = self._workers.get(thread)
        if worker is None or not worker.is_free or worker.process != process:
            raise RuntimeError(f"the generator gave {op.f!r} to process {process!r}, which is not free")
        entry_type = INFO if process == NEMESIS else INVOKE
        try:
            op = self._write(Op(0, now, process, entry_type, op.f, op.value, op.error, op.node, op.ext))
        except UNRECORDABLE as error:
            text = f"the value of the operation {op.f!r} cannot be recorded: {op.value!r:.80}"
            raise UsageError(f"{text} ({error})") from error
        self._note_busy(worker)
        worker.open = op
        worker.inbox.set_result(op)
        self._notify(op)

    # Carrying out operations.

    async def _work(self, worker: _Worker) -> None:
        try:
            while not self._over:
                op = await worker.inbox
                worker.inbox = self._loop.create_future()
                completion = self._complete(worker, await worker.client.invoke(op))
                if completion is not None and completion.type == INFO and isinstance(worker.process, int):
                    worker.process += self.concurrency
                    self._note_process(worker)
                    await worker.client.close()
                self._note_free(worker)
                self._start_operations()
                if worker.inbox.done():
                    await asyncio.sleep(0)  # the workers that got an operation earlier run first
        except Exception as error:  # noqa: BLE001 (raised by until_done)
            self._note_free(worker)
            self._fail(error)
        finally:
            self._give_up(worker)

    def _complete(self, worker: _Worker, completion: Op) -> Op | None:
        """Record and return the completion of the worker's open operation.

        Return None if the interpreter has completed it already, or recording has failed before.
        """
        op = worker.open
        worker.open = None
        if op is None or self._record_failed:
            return None
        if not isinstance(completion, TimedOp):
            completion.time = self.clock.now()
        if worker.process == NEMESIS:
            completion.type = INFO
        try:
            completion = self._write(completion)
        except UNRECORDABLE as error:
            completion = self._write(unrecordable(op, error).replace(time=completion.time))
        self._count(completion)
        self._notify(completion)
        return completion

    def _write(self, op: Op) -> Op:
        try:
            return self.record(op)
        except UNRECORDABLE:
            raise
        except BaseException:
            self._record_failed = True
            raise

    def _count(self, op: Op) -> None:
        outcome = self._outcome
        if op.process == NEMESIS:
            outcome.nemesis += 1
        elif op.type == OK:
            outcome.ok += 1
        elif op.type == FAIL:
            outcome.fail += 1
        else:
            outcome.info += 1

    def _notify(self, op: Op) -> None:
        if self._failure is not None:
            return
        self.generator.update(op)
        if self.observe is not None:
            self.observe(op)

    # Ending.

    async def _watch(self, should_stop: Callable[[], bool]) -> None:
        while not should_stop():  # noqa: ASYNC110 (a signal handler sets the flag)
            await asyncio.sleep(TICK_S)
        self._outcome.interrupted = True
        self._stop(GRACE_S)

    def _fail(self, error: BaseException) -> None:
        if self._failure is None:
            self._failure = error
        self._stop(grace_s=0)

    def _stop(self, grace_s: float) -> None:
        """Start no more operations. Cancel the open ones after ``grace_s``, and complete them ``CANCEL_S`` later."""
        self._ending = True
        if self._last_steps is not None:
            self._last_steps.cancel()
        self._last_steps = self._loop.call_later(grace_s, self._cancel_busy)
        self._finish_if_idle()

    def _busy(self) -> list[_Worker]:
        return [worker for worker in self._workers.values() if not worker.is_free]

    def _cancel_busy(self) -> None:
        for worker in self._busy():
            assert worker.task is not None
            worker.task.cancel()
        self._last_steps = self._loop.call_later(CANCEL_S, self._give_up_busy)

    def _give_up_busy(self) -> None:
        for worker in self._busy():
            self._give_up(worker)

    def _give_up(self, worker: _Worker) -> None:
        """Record the worker's open operation as ``info`` with the error ``cancelled``, and free the worker."""
        try:
            if worker.open is not None:
                self._complete(worker, worker.open.replace(type=INFO, error="cancelled"))
        except Exception as error:  # noqa: BLE001 (raised by until_done)
            self._fail(error)
        self._note_free(worker)
        self._finish_if_idle()

    def _finish_if_idle(self) -> None:
        if self._ending and len(self._free) == len(self._workers) and not self._finished.done():
            self._finished.set_result(None)

    async def _leave(self) -> None:
        """End all workers and close their clients."""
        self._over = True  # ends a worker whose client ignored the cancellation, once the client returns
        for timer in (self._alarm, self._last_steps):
            if timer is not None:
                timer.cancel()
        for worker in self._workers.values():
            assert worker.task is not None
            worker.task.cancel()
        nemesis = [worker.task for worker in self._workers.values() if worker.process == NEMESIS and worker.task]
        if nemesis:
            await asyncio.wait(nemesis, timeout=CANCEL_S)  # its operations must end before the faults are healed
        await asyncio.gather(*(each.client.close() for each in self._workers.values() if each.process != NEMESIS))
