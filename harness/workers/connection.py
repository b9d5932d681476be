"""The harness's side of a client process: the connection, and the clients whose operations the process carries out."""

import asyncio
import contextlib
import itertools
import os
import signal
import socket
from typing import Any, Final

from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, InconsistentData, UsageError
from quorumquake.harness.core.op import INFO, Op, TimedOp
from quorumquake.harness.system.aio import Framed, shield
from quorumquake.harness.workers import messages
lazy from quorumquake.harness.workers.pool import WorkerPool

# Errors of operations that were open when their client process ended.
DIED: Final = "worker-died"
HUNG: Final = "worker-hung"
CLIENT_KILLED: Final = "client-killed"

CLOSE_S: Final = 5.0
CANCEL_S: Final = 1.0  # for a cancelled operation to report what it did
NO_PROCESS_PAUSE_S: Final = 0.1  # after a failed operation; without it such operations would fill the history


class NoProcess(ConnectionError):
    """There is no client process, so nothing was sent."""

    definite = True
    word = "no-client"


class ProcessLost(ConnectionError):
    """The client process has ended."""


class OpenOp:
    """An operation that was sent to a client process and whose completion the interpreter does not have yet."""

    __slots__ = ("completion", "op", "ticks")

    def __init__(self, op: Op) -> None:
        self.op = op  # its time is a lower bound until the start time is known
        self.completion: asyncio.Future[Op] = asyncio.get_running_loop().create_future()
        self.ticks = 0  # of ``WorkerConnection.tick``


class RemoteClient:
    """The client of a logical process, which carries out its operations in a client process."""

    def __init__(self, process: int, connection: WorkerConnection) -> None:
        self.process = process
        self.connection = connection  # changes when the client process is replaced
        self._open: OpenOp | None = None
        self._closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    # For the interpreter.

    async def invoke(self, op: Op) -> Op:
        """Return the completion of ``op``, which is ``info`` if the client process ends before.

        The client process measures the times: the completion is a ``TimedOp``, and ``op`` gets the time of its start.
        """
        if self.connection.is_lost:
            await asyncio.sleep(NO_PROCESS_PAUSE_S)
            raise NoProcess("client processes exit right after their start")
        opened = OpenOp(op)
        completion = opened.completion
        self.connection.begin(self.process, opened)
        self._open = opened
        try:
            return await shield(completion)
        except asyncio.CancelledError:
            await self._cancel(completion)
            if not completion.done():
                raise
            return completion.result()
        finally:
            self._open = None

    async def _cancel(self, completion: asyncio.Future[Op]) -> None:
        """Cancel the operation, and wait for what the client process reports of it."""
        if not completion.done():
            self.connection.send(messages.Cancel(self.process))
            await asyncio.wait([completion], timeout=CANCEL_S)
        if not completion.done():
            self.connection.read_rest()  # the report has arrived if it was the harness that did not run

    async def close(self) -> None:
        """Close the client in its process, or give up after ``CLOSE_S``."""
        if not self.connection.is_lost:
            self._closed = asyncio.get_running_loop().create_future()
            self.connection.send(messages.Close(self.process))
            await asyncio.wait([self._closed], timeout=CLOSE_S)
        self.connection.clients.pop(self.process, None)

    # For the connection and the pool.

    @property
    def running(self) -> OpenOp | None:
        """The operation that the client process carries out."""
        return None if self._open is None or self._open.completion.done() else self._open

    @property
    def complete_until(self) -> int | None:
        """The time before which the history has everything of this client; None if it has no operation."""
        if self._open is None:
            return None
        completion = self._open.completion
        return completion.result().time if completion.done() else self.connection.complete_until

    def on_done(self, started: int, completion: TimedOp) -> None:
        """Complete the running operation with its result, and set the time at which it really started."""
        if running := self.running:  # otherwise the interpreter has given it up
            running.op.time = started
            running.completion.set_result(completion)

    def on_report(self, now: int, started: int | None) -> None:
        """Advance the running operation's invocation time to ``started``, or to ``now`` if it has not started yet."""
        if running := self.running:
            running.op.time = max(running.op.time, now if started is None else started)

    def on_lost(self, error: str) -> Op | None:
        """Complete the running operation as ``info`` with ``error``, because its client process has ended.

        Return its invocation; None if no operation was running.
        """
        self.on_closed()
        running = self.running
        if running is None:
            return None
        running.completion.set_result(running.op.replace(type=INFO, error=error, time=self.connection.now()))
        return running.op

    def on_closed(self) -> None:
        """Wake up ``close``, because the client process has closed this client or has ended."""
        if not self._closed.done():
            self._closed.set_result(None)


class WorkerConnection(Framed):
    """The socket to a client process.

    Args:
        pool: is notified when the process ends or is about to commit.
        sock: the socket.
        clients: by logical process. A replacement takes over the clients of the lost process.
        failed_starts: how many predecessors in a row ended before they were ready.
    """

    def __init__(
        self, pool: WorkerPool, sock: socket.socket, clients: dict[int, RemoteClient], failed_starts: int = 0
    ) -> None:
        super().__init__(messages.encode, messages.decode_news, self._receive)
        self._pool = pool
        self.clients = clients
        for client in clients.values():
            client.connection = self
        self.failed_starts = failed_starts
        self.pid = 0
        self.ready: asyncio.Future[None] = self._loop.create_future()
        self.complete_until = 0  # everything that happened in the process before this time was reported
        self.error = DIED  # for the operations that are open when the process ends
        self.is_lost = False
        self.lost_ops: list[Op] = []
        self._answers: dict[int, asyncio.Future[messages.Answer]] = {}  # of the open calls
        self._call_ids = itertools.count()
        sock.setblocking(False)  # the process may be lost before asyncio does this
        self._sock = sock

    def now(self) -> int:
        """Return the current time on the run's clock, in nanoseconds."""
        return self._pool.clock.now()

    # Sending.

    async def call(self, what: str, *arguments: Any) -> Any:
        """Let the process carry out a ``messages.RemoteCall``; return the value of its answer.

        Raises:
            EnvironmentFailure: the client process raised it, or it ended.
            UsageError: the client process raised it.
            RuntimeError: the client process raised another error.
        """
        number = next(self._call_ids)
        self._answers[number] = self._loop.create_future()
        try:
            self.send(messages.RemoteCall(number, what, arguments))
            answer = await self._answers[number]
        except ProcessLost:
            raise EnvironmentFailure(f"a client process died during {what}") from None
        finally:
            del self._answers[number]
        if answer.error:
            kinds = {
                ExitCode.ENVIRONMENT: EnvironmentFailure,
                ExitCode.USAGE: UsageError,
                ExitCode.ANOMALY: InconsistentData,
            }
            raise kinds.get(ExitCode(answer.code), RuntimeError)(answer.error)
        return answer.value

    def begin(self, process: int, opened: OpenOp) -> None:
        """Let the process carry out an operation, with a deadline for its commit if a fault asks for one."""
        deadline = self._pool.deadlines.take(opened.op, opened.completion)
        self.send(
            messages.Do(process, opened.op, deadline, [each.client_context(process) for each in self._pool.wrappers])
        )

    def send(self, message: messages.Command) -> None:
        """Queue a command for the client process. Raise ``ProcessLost`` if the process has ended."""
        if self.is_lost:
            raise ProcessLost
        super().send(message)

    # Receiving.

    def read_rest(self) -> None:
        """Read everything that the process has sent. It may have ended."""
        with contextlib.suppress(OSError):
            while data := self._sock.recv(1 << 16):
                self.data_received(data)

    def _receive(self, news: messages.News) -> None:
        if isinstance(news, messages.Report):
            self._handle_report(news)
        elif isinstance(news, messages.Hello):
            self.pid = news.pid
            self.ready.set_result(None)
        elif isinstance(news, messages.Committing):
            self._pool.on_committing(self, news)
        elif isinstance(news, messages.ClientClosed):
            if news.process in self.clients:
                self.clients[news.process].on_closed()
        elif (answer := self._answers.get(news.id)) and not answer.done():  # else its caller has given up
            answer.set_result(news)

    def _handle_report(self, report: messages.Report) -> None:
        run_time = self._pool.clock.of_monotonic
        for done in report.done:
            if client := self.clients.get(done.process):
                done.completion.time = run_time(done.completion.time)
                client.on_done(run_time(done.started), done.completion)
        now = run_time(report.now)
        for process, client in self.clients.items():
            started = report.running.get(process)
            client.on_report(now, None if started is None else run_time(started))
        self.complete_until = now

    # Ending.

    def tick(self) -> int:
        """Age each running operation by one watchdog tick; return the age of the oldest in ticks, or 0 if none runs."""
        running = [op for client in self.clients.values() if (op := client.running)]
        for op in running:
            op.ticks += 1
        return max((op.ticks for op in running), default=0)

    def kill(self, error: str) -> None:
        """Send SIGKILL; open operations end with ``error``."""
        self.error = error
        if self.pid and not self.is_lost:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)

    def connection_lost(self, exc: Exception | None) -> None:
        """End all open operations and notify the pool, because the client process has closed its socket."""
        del exc
        self.lose()

    def lose(self) -> None:
        """End all open operations, and notify the pool. The process must not be running any more."""
        if self.is_lost:
            return
        self.read_rest()
        self.is_lost = True
        self.outbox = []
        if self._transport is not None:
            self._transport.abort()
        else:
            self._sock.close()
        for future in (self.ready, *self._answers.values()):
            if not future.done():
                future.set_exception(ProcessLost())
                future.exception()  # prevents a warning if nothing awaits the future
        self.lost_ops = [op for client in self.clients.values() if (op := client.on_lost(self.error))]
        self._pool.on_lost(self)
