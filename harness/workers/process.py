"""A client process: carries out the operations of a few logical processes through a client library.

The library runs in a child of the client process, which ends with it.
"""

import asyncio
import contextlib
import importlib
import os
import pkgutil
import socket
import time
import traceback
from collections.abc import Coroutine, Sequence
from functools import partial
from typing import Any, Final, NoReturn, cast

import msgspec
import uvloop

from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.old_reads import GuardedStore, SafePointWatch
from quorumquake.cluster.api.requests import DONE_TO_REQUESTS, SENDING_PROCESS
from quorumquake.cluster.api.store import COMMIT_DEADLINE, STORE_NOTES
from quorumquake.cluster.tikv.access_check import probe, read_one_key
from quorumquake.cluster.tikv.clients.library import Openers, OpenStore, divided_openers, store_opener
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, QuorumquakeError
from quorumquake.harness.core.interfaces import Client, Workload
from quorumquake.harness.core.interpreter import GuardedClient, unrecordable
from quorumquake.harness.core.op import (
    BY_HARNESS,
    CLIENT_MISTAKES,
    INCONSISTENT_DATA,
    REQUEST_FAULTS,
    UNRECORDABLE,
    Op,
    TimedOp,
)
from quorumquake.harness.core.time import SECOND, RealClock
from quorumquake.harness.core.user_errors import explain
from quorumquake.harness.feature import Feature, Features, wrapped_store
from quorumquake.harness.records.library import NOTED_MISTAKES
from quorumquake.harness.system.aio import Framed
from quorumquake.harness.workers import messages
from quorumquake.harness.workers.own_work import DividedStore, OwnWork, Turn

HEARTBEAT_S: Final = 0.04  # between two reports while operations are running
SPARE_S: Final = 1.0  # of an operation's time, for what it does outside its transaction
PROBE_RETRIES: Final = 3  # a library may give up at once while a leader changes
PD_S: Final = 2.0  # for a member of PD to report the safe point
_OF_RUN: Final = ("probe", "setup", "reopen")  # the last two are methods of the workload
_OF_REQUEST_FAULTS: Final = ("disturb_requests", "drain_requests", "hold_requests")


def load_workload(job: messages.Job) -> Workload:
    """Import and create the workload of a job."""
    module, _, name = job.workload.partition(":")
    return getattr(importlib.import_module(module), name)(job.options, job.run_id)


def load_wrappers(job: messages.Job) -> list[Feature]:
    """Import and create the features that wrap the stores of a job."""
    return Features.named(job.spec, job.wrappers).each if job.spec else []


def load_opener(job: messages.Job) -> OpenStore | None:
    """Import and return what opens the stores of a job's recipe; None if the job has no recipe."""
    return pkgutil.resolve_name(job.recipe.function)(job.recipe.settings) if job.recipe else None


def _store_openers(job: messages.Job) -> Openers:
    """Return what opens the clients of the workload, and those of the harness. They differ only with a driver."""
    settings = (job.addresses, job.deadline_ns / SECOND - SPARE_S, job.routes, job.access)
    if job.driver:
        return divided_openers(job.driver, *settings, trace=job.trace)
    opener = load_opener(job) or store_opener(job.client, *settings, trace=job.trace)
    return Openers(opener, opener, opener)


def run_client_process(job: messages.Job, sock: socket.socket) -> NoReturn:
    """Serve the harness at the other end of ``sock`` until it sends ``Shutdown`` or closes the socket."""
    os.environ["RUST_BACKTRACE"] = "0"  # one line for each panic of the client is enough
    # uvloop needs less CPU time, which is left for the cluster under test.
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(_serve(job, sock))
        os._exit(0)


async def _serve(job: messages.Job, sock: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    _, process = await loop.create_unix_connection(partial(ClientProcess, job), sock=sock)
    await process.stopped


class _LogicalProcess:
    """The state of one logical process of the history: its client, and the one operation that it is running."""

    __slots__ = ("client", "client_contexts", "guard", "number", "started", "task", "turn")

    def __init__(self, number: int, client: GuardedClient) -> None:
        self.number = number
        self.client = client
        self.client_contexts: Sequence[Any] = ()  # with its operation
        self.guard: GuardedStore | None = None
        self.task: asyncio.Task[None] | None = None
        self.turn = Turn()
        self.started = 0  # when the running operation started; 0: none is running


class ClientProcess(Framed):
    """The client process's end of the socket: carries out the harness's commands, and reports the results."""

    def __init__(self, job: messages.Job) -> None:
        super().__init__(messages.encode, messages.decode_commands, self._obey)
        self.stopped: asyncio.Future[None] = self._loop.create_future()
        self._job = job
        self._workload = load_workload(job)
        self._wrappers = load_wrappers(job)
        self._openers = _store_openers(job)
        self._own_work = OwnWork() if job.driver else None
        self._processes: dict[int, _LogicalProcess] = {}
        self._done: list[messages.OpDone] = []  # for the next report
        self._report_is_planned = False
        self._announces_commits = False
        self._tasks: set[asyncio.Task[object]] = set()
        self._spare_stores: dict[OpenStore, Store] = {}  # the clients of garbage collection and of the nemesis
        self._safe_point: SafePointWatch | None = None
        if job.guards_old_reads:
            self._safe_point = SafePointWatch(PdApi(job.addresses, PD_S, job.access).safe_point)

    # The socket.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Report to the harness that this process is ready, and start the regular reports."""
        super().connection_made(transport)
        self._send(messages.Hello(os.getpid()))
        self._beat()
        if self._safe_point is not None:
            self._start_task(self._safe_point.current())  # the first request is slow: it imports modules

    def connection_lost(self, exc: Exception | None) -> None:
        """Exit at once: the harness has ended or has given up this process."""
        del exc
        os._exit(0)

    def _send(self, news: messages.News) -> None:
        self.outbox.append(news)
        self._flush()  # at once: a commit follows its announcement

    # Commands.

    def _obey(self, command: messages.Command) -> None:
        if isinstance(command, messages.Do):
            process = self._process(command.process)
            process.client_contexts = command.client_contexts
            process.task = self._loop.create_task(self._carry_out(process, command.op, command.deadline_percent))
        elif isinstance(command, messages.Cancel):
            self._cancel(self._process(command.process))
        elif isinstance(command, messages.Close):
            self._start_task(self._close(command.process))
        elif isinstance(command, messages.AnnounceCommits):
            self._announces_commits = command.on
        elif isinstance(command, messages.RemoteCall):
            self._start_task(self._call(command) if command.what in _OF_RUN else self._ask(command))
        elif isinstance(command, messages.Shutdown):
            self._start_task(self._stop())

    def _process(self, number: int) -> _LogicalProcess:
        process = self._processes.get(number)
        if process is None:
            client = GuardedClient(RealClock(), self._open_client, self._job.deadline_ns)
            process = self._processes[number] = _LogicalProcess(number, client)
        return process

    async def _open_client(self, process: int) -> Client:
        store = self._openers.workload(partial(self._before_commit, process))
        owner = self._processes[process]
        if driver := self._job.driver:
            store = cast("Store", DividedStore(store, self._openers.harness(), owner.turn, driver.facts))
        if self._safe_point is not None:
            owner.guard = GuardedStore(store, self._safe_point)
            store = cast("Store", owner.guard)
        client = self._workload.client(
            wrapped_store(self._wrappers, store, lambda position: owner.client_contexts[position])
        )
        if hasattr(client, "writer_suffix"):  # if this process is killed, its idle logical processes go on in the next
            cast("Any", client).writer_suffix = f"@{os.getpid()}"
        return client

    def _before_commit(self, process: int) -> None:
        if self._announces_commits:
            self._send(messages.Committing(process, time.monotonic_ns()))

    def _start_task(self, work: Coroutine[Any, Any, object]) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _cancel(self, process: _LogicalProcess) -> None:
        if process.task is not None:
            self._loop.call_soon(process.task.cancel)  # a task that is cancelled before its first step never reports

    async def _close(self, number: int) -> None:
        process = self._processes.pop(number, None)
        if process is not None:
            if process.task is not None:
                self._cancel(process)
                await asyncio.wait({process.task})
            await process.client.close()
        self._send(messages.ClientClosed(number))

    async def _stop(self) -> None:
        await asyncio.gather(*map(self._close, list(self._processes)))
        self._report()
        self.stopped.set_result(None)

    async def _call(self, call: messages.RemoteCall) -> None:
        store = self._openers.harness()
        notes: dict[str, Any] = {}
        STORE_NOTES.set(notes)
        answer = messages.Answer(call.id)
        try:
            if call.what == "probe":
                await probe(store, self._job.addresses)
                await self._probe_driver()
            else:
                await getattr(self._workload, call.what)(wrapped_store(self._wrappers, store))
            await store.close()
        except Exception as error:  # noqa: BLE001 (the harness raises it)
            failure = explain(error, self._workload)
            if isinstance(failure, QuorumquakeError):
                answer = messages.Answer(call.id, str(failure), failure.code)
            else:
                answer = messages.Answer(call.id, traceback.format_exc(), ExitCode.INTERNAL)
        found = notes.get(INCONSISTENT_DATA)  # it counts even if a retry has succeeded
        self._send(messages.Answer(call.id, found, ExitCode.ANOMALY) if found else answer)

    async def _probe_driver(self) -> None:
        """Raise an EnvironmentFailure if the run has a driver that cannot read from the cluster."""
        if self._job.driver is None:
            return
        store = self._openers.workload()
        try:
            for _ in range(PROBE_RETRIES):
                with contextlib.suppress(StoreError):
                    await read_one_key(store)
                    return
                await asyncio.sleep(0.5)
            await read_one_key(store)
        except StoreError as error:
            title = self._job.driver.facts.title
            raise EnvironmentFailure(f"the cluster serves, but a read by {title} failed: {error}") from None
        finally:
            await store.close()

    async def _ask(self, call: messages.RemoteCall) -> None:
        """Call a method of a database client that no operation uses, and send the result or error to the harness."""
        opener = self._openers.faults if call.what in _OF_REQUEST_FAULTS else self._openers.harness
        store = self._spare_stores[opener] = self._spare_stores.get(opener) or opener()
        try:
            value = await getattr(store, call.what)(*call.arguments)
        except StoreError as error:
            self._send(messages.Answer(call.id, str(error) or error.word))
        else:
            self._send(messages.Answer(call.id, value=value))

    # Operations.

    async def _carry_out(self, process: _LogicalProcess, op: Op, deadline_percent: int) -> None:
        COMMIT_DEADLINE.set(deadline_percent)
        SENDING_PROCESS.set(process.number)
        DONE_TO_REQUESTS.set(faults := [])
        NOTED_MISTAKES.set(mistakes := [])
        notes: dict[str, Any] = {}
        STORE_NOTES.set(notes)
        started = process.started = time.monotonic_ns()
        if self._own_work:
            process.turn.is_of_harness = self._own_work.includes(op, started)
        completion = await process.client.invoke(op)
        process.started = 0
        process.task = None
        ended = time.monotonic_ns()
        if faults:
            notes[REQUEST_FAULTS] = [each.note() for each in faults]
        if mistakes:
            notes[CLIENT_MISTAKES] = msgspec.to_builtins(mistakes)
        if self._own_work:
            self._own_work.observe(op, completion, ended)
        if process.turn.is_of_harness:
            notes[BY_HARNESS] = True
        if process.guard is not None:
            notes |= process.guard.end_operation()
        if notes:
            completion = completion.replace(ext={**(completion.ext or {}), **notes})
        try:
            messages.encode(completion)
        except UNRECORDABLE as error:
            completion = unrecordable(op, error)
        timed = TimedOp(*msgspec.structs.astuple(completion))
        timed.time = ended
        self._done.append(messages.OpDone(process.number, started, timed))
        self._plan_report()

    # Reports.

    def _plan_report(self) -> None:
        if not self._report_is_planned:
            self._report_is_planned = True
            self._loop.call_soon(self._report)

    def _report(self) -> None:
        self._report_is_planned = False
        done, self._done = self._done, []
        running = {process.number: process.started for process in self._processes.values() if process.started}
        self._send(messages.Report(time.monotonic_ns(), done, running))

    def _beat(self) -> None:
        """Send the harness a heartbeat if operations are running, and schedule the next call.

        The harness holds back later history entries until it knows that these operations have not ended before them.
        """
        if any(process.started for process in self._processes.values()):
            self._plan_report()
        self._loop.call_later(HEARTBEAT_S, self._beat)
