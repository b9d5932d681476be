"""The client processes of a run: starts them, replaces those that die or hang, and kills one on purpose.

Each client process carries out the operations of several logical processes. When it is lost, its open
operations become ``info`` and a new client process takes its place.
"""

import asyncio
import contextlib
import dataclasses
import itertools
import os
import time
from collections.abc import Coroutine, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.errors import Unavailable
from quorumquake.cluster.api.requests import ClientRequests
from quorumquake.cluster.facilities import StoreRecipe
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.library import DEFAULT, Driver
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.time import MICROSECOND, SECOND, RealClock
from quorumquake.harness.feature import Feature, names_of
from quorumquake.harness.system.aio import all_of, shield, until_true
from quorumquake.harness.system.slot import current_slot
from quorumquake.harness.system.tuning import usable_cores
from quorumquake.harness.workers.connection import (
    CLIENT_KILLED,
    HUNG,
    OpenOp,
    ProcessLost,
    RemoteClient,
    WorkerConnection,
)
from quorumquake.harness.workers.deadlines import CommitDeadlines
from quorumquake.harness.workers.fork_server import ForkServer
from quorumquake.harness.workers.messages import AnnounceCommits, Committing, Job, Shutdown
from quorumquake.workloads.parts.client import Keyspace
from quorumquake.workloads.parts.registry import traits_of

PER_WORKER: Final = 3  # logical processes of a client process, at least
MARGIN_S: Final = 2.0  # a client process hangs if an operation exceeds its deadline by this much
TICK_S: Final = 0.25
SLOW_S: Final = 5.0  # for a busy harness to notice that a client process hangs
START_S: Final = 60.0  # for the first client processes to be ready
CALL_S: Final = 120.0  # for a probe or the set-up; each of their calls has a shorter time limit of its own
ASK_S: Final = 12.0  # for a call such as a step of garbage collection, which client-go gives up after 8 s
STARTS: Final = 3  # failed starts in a row before the pool gives up
STOP_S: Final = 4.0  # for clients to close at the end of the run
COMMIT_S: Final = 2.0  # for a commit to begin when a client process is to be killed
INTO_COMMIT_S: Final = (0.0, 0.001, 0.002, 0.004, 0.008)  # delays of the kill, to hit each step of a commit
GONE_S: Final = 1.0  # for a killed process to disappear


def client_processes(client: str, concurrency: int) -> int:
    """How many client processes a run has.

    tikv-client can hang or panic, so few logical processes share the risk. Other clients do not, and each process more
    takes time from a cluster on the same machine: there is one for two processors at most.
    """
    most = -(-concurrency // PER_WORKER)
    slot = current_slot()
    sharing = 1 if slot.is_local and slot.cores else slot.jobs  # with cores of its own, a job can use no others
    return most if client == DEFAULT else min(most, max(1, usable_cores() // sharing // 2))


class WorkerPool:
    """The client processes of a run.

    Args:
        workload: the workload; its class must be importable.
        run_id: the id that the workload was created with.
        concurrency: the number of logical processes at a time.
        deadline_ns: the time limit of an operation.
        log: the file for the standard error of the client processes. None: the harness's standard error.
        client: the name of the client library.
        driver: the driver to use instead.
        wrappers: the features that wrap the stores.
        guards_old_reads: whether other programs may collect garbage.
        busy_clients: for how many logical processes to start client processes, if the others are mostly idle.
    """

    def __init__(
        self,
        workload: Workload,
        run_id: str,
        concurrency: int,
        deadline_ns: int,
        log: Path | None = None,
        *,
        client: str = DEFAULT,
        driver: Driver | None = None,
        wrappers: Sequence[Feature] = (),
        guards_old_reads: bool = False,
        busy_clients: int = 0,
    ) -> None:
        class_ = type(workload)
        options = {option.name: traits_of(workload).options[option.name] for option in class_.OPTIONS}
        job = Job(f"{class_.__module__}:{class_.__qualname__}", options, run_id, (), deadline_ns, client)
        spec = dataclasses.replace(wrappers[0].spec, faults=None, operations=None, accepted=()) if wrappers else None
        names = names_of([type(wrapper) for wrapper in wrappers])
        self._job = msgspec.structs.replace(
            job, guards_old_reads=guards_old_reads, wrappers=names, spec=spec, driver=driver
        )
        self.wrappers = wrappers
        self._log = log
        self._forker: ForkServer | None = None
        self._connections: list[WorkerConnection] = []
        self._concurrency = concurrency
        self._busy_clients = min(concurrency, busy_clients or concurrency)
        self._patience = round((deadline_ns / SECOND + MARGIN_S) / TICK_S)  # in ticks
        self._tasks: set[asyncio.Task[Any]] = set()
        self._commits: set[asyncio.Future[tuple[WorkerConnection, Committing, OpenOp]]] = set()  # that faults wait for
        self._delays = itertools.cycle(INTO_COMMIT_S)
        self._closing = False
        self.deadlines = CommitDeadlines()
        self.hurry = self.deadlines.hurry  # for the nemesis
        keys = Keyspace(workload.name, run_id) if traits_of(workload).has_transactions else None
        self.requests = ClientRequests(self.ask_all, self.ask, keys and (keys.start, keys.end))  # for the nemesis
        self.clock = RealClock()

    @property
    def patience_ns(self) -> int:
        """The time after which an operation has a completion even if its client process hangs."""
        return round((self._patience * TICK_S + SLOW_S) * SECOND)

    # Starting and ending.

    def trace_requests(self, path: Path) -> None:
        """Let the clients append their requests to this file. Call it before ``start``."""
        self._job = msgspec.structs.replace(self._job, trace=str(path.absolute()))

    @property
    def traces_requests(self) -> bool:
        """Whether ``trace_requests`` was called."""
        return bool(self._job.trace)

    def warm_up(self, addresses: tuple[str, ...], routes: Sequence[str], access: Access) -> None:
        """Let the fork server import its modules while the cluster starts. ``start`` keeps it if nothing changes.

        That includes the environment, in which the tunnel to a remote engine announces itself.
        """
        self._use_job(addresses=addresses, routes=tuple(routes), access=access)

    def _use_job(self, **changes: Any) -> None:
        job = msgspec.structs.replace(self._job, **changes)
        if self._forker is None or (job, os.environ) != (self._job, self._forker.environment):
            if self._forker is not None:
                self._forker.close()
            self._job, self._forker = job, ForkServer(job, self._log)

    async def start(
        self,
        addresses: tuple[str, ...],
        *,
        routes: Sequence[str] = (),
        recipe: StoreRecipe | None = None,
        access: Access = PLAIN,
    ) -> None:
        """Start the client processes for a cluster that is running now; ``Job`` describes the arguments.

        Raises:
            EnvironmentFailure: they do not start.
        """
        self._use_job(addresses=addresses, routes=tuple(routes), recipe=recipe, access=access)
        processes = client_processes("" if recipe else self._job.client, self._busy_clients)
        self._connections = [self._connect({}, 0) for _ in range(processes)]
        try:
            async with asyncio.timeout(START_S):
                for place in range(len(self._connections)):
                    await self._ready(place)
        except TimeoutError:
            raise EnvironmentFailure(f"the client processes were not ready within {START_S:g} s") from None
        self._start_task(self._watch())

    async def restart(self, addresses: tuple[str, ...]) -> None:
        """Kill all client processes, and wait until they are gone. Their successors connect to these addresses."""
        assert self._forker is not None
        self._job = msgspec.structs.replace(self._job, addresses=addresses)
        old, self._forker = self._forker, ForkServer(self._job, self._log)
        connections = self._alive()
        for connection in connections:
            connection.kill(CLIENT_KILLED)
        try:
            await all_of(map(_is_gone, connections))
        finally:
            old.close()

    async def _ready(self, place: int) -> None:
        while not self._connections[place].is_lost:
            with contextlib.suppress(ProcessLost):
                return await shield(self._connections[place].ready)
        where = f"; see {self._log}" if self._log else ""
        raise EnvironmentFailure(f"client processes exit right after their start{where}")

    def _connect(self, clients: dict[int, RemoteClient], failed_starts: int) -> WorkerConnection:
        assert self._forker is not None
        sock = self._forker.start_process()
        connection = WorkerConnection(self, sock, clients, failed_starts)
        self._start_task(asyncio.get_running_loop().create_unix_connection(lambda: connection, sock=sock))
        return connection

    def _start_task(self, work: Coroutine[Any, Any, Any]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def on_lost(self, connection: WorkerConnection) -> None:
        """Replace a client process that has ended, unless several in a row ended before they were ready."""
        failed_starts = 0 if connection.pid else connection.failed_starts + 1
        if not self._closing and failed_starts < STARTS:
            place = self._connections.index(connection)
            self._connections[place] = self._connect(connection.clients, failed_starts)

    async def _watch(self) -> None:
        """Kill client processes that hang. Ticks are counted, not time, in case the harness itself was suspended."""
        while True:
            await asyncio.sleep(TICK_S)
            for connection in self._alive():
                if connection.error == HUNG:
                    connection.lose()  # killed at the last tick, but the socket is still open
                elif connection.tick() > self._patience:
                    connection.kill(HUNG)

    def _alive(self) -> list[WorkerConnection]:
        return [connection for connection in self._connections if not connection.is_lost]

    async def close(self) -> None:
        """Let the clients close, then end all client processes."""
        self._closing = True
        for task in self._tasks:
            task.cancel()
        for connection in self._alive():
            connection.send(Shutdown())
        try:
            await until_true(lambda: not any(connection.pid for connection in self._alive()), STOP_S, 0.005)
        finally:
            for connection in self._alive():
                connection.kill(connection.error)
                connection.lose()
            if self._forker is not None:
                self._forker.close()
                self._forker = None
                if self._log is not None and not self._log.stat().st_size:
                    self._log.unlink()

    # For the run.

    def start_clock(self) -> RealClock:
        """Start the time of the run, and return its clock."""
        self.clock = RealClock()
        return self.clock

    async def call(self, what: str) -> None:
        """Let a client process ``probe`` the cluster, or call ``setup`` or ``reopen`` of the workload.

        Raises:
            EnvironmentFailure: that failed.
        """
        try:
            async with asyncio.timeout(CALL_S):
                await self._connections[0].call(what)
        except TimeoutError:
            raise EnvironmentFailure(f"a client process did not finish {what} within {CALL_S:g} s") from None

    async def current_timestamp(self) -> int:
        """Get a timestamp from PD, through a client process. Raises Unavailable."""
        return await self.ask("current_timestamp")

    async def collect_garbage(self, safe_point: int) -> int:
        """Let a client process raise the safe point; return the one in force. Raises Unavailable."""
        return await self.ask("collect_garbage", safe_point)

    async def ask(self, method: str, *arguments: Any, limit_s: float = ASK_S) -> Any:
        """Let a client process call ``method`` on its spare database client; return the result. Raises Unavailable."""
        return await _ask(self._connections[0], method, arguments, limit_s)

    async def ask_all(self, method: str, *arguments: Any) -> list[Any]:
        """Let each live client process call ``method`` on its spare database client, and return the results.

        No operation of the workload uses these clients. Raises Unavailable.
        """
        return await all_of(_ask(connection, method, arguments, ASK_S) for connection in self._alive())

    async def open_client(self, process: int) -> RemoteClient:
        """Return the client of a logical process. It connects to the cluster when its first operation comes."""
        connection = self._connections[process % self._concurrency % len(self._connections)]
        client = connection.clients[process] = RemoteClient(process, connection)
        return client

    def complete_until(self) -> int:
        """Return the time before which everything that happened in client processes is recorded."""
        clients = (client for connection in self._connections for client in connection.clients.values())
        times = [until for client in clients if (until := client.complete_until) is not None]
        return min(times, default=self.clock.now())

    # Faults during a commit.

    def on_committing(self, connection: WorkerConnection, news: Committing) -> None:
        """Wake up the callers of ``next_commit``, because a client has announced that it is about to commit."""
        client = connection.clients.get(news.process)
        for commit in self._commits:
            if client is not None and client.running is not None and not commit.done():
                commit.set_result((connection, news, client.running))

    async def next_commit(self) -> tuple[WorkerConnection, Committing, OpenOp]:
        """Wait until a client is about to commit; return its connection, announcement and open operation."""
        commit = asyncio.get_running_loop().create_future()
        self._commits.add(commit)
        self._announce_commits(on=True)
        try:
            return await commit
        finally:
            self._commits.remove(commit)
            self._announce_commits(on=bool(self._commits))

    async def kill(self) -> Evidence:
        """Kill a client process (SIGKILL) during one of its commits. The pool replaces it.

        The delay between the start of the commit and the kill differs from one kill to the next.

        Returns:
            The evidence, which is verified if the process is gone and the commit had no result. It has the ``pid``,
            whether the process is ``gone``, the logical ``process`` that committed, ``into_commit_us`` (microseconds
            from the start of the commit to the kill) and ``open``, the logical processes whose operations were lost.
        """
        deadline = time.monotonic() + COMMIT_S
        commits = 0
        try:
            while True:
                async with asyncio.timeout(deadline - time.monotonic()):
                    connection, news, op = await self.next_commit()
                commits += 1
                await asyncio.sleep(next(self._delays))
                if not op.completion.done():
                    return await self._kill(connection, news)
        except TimeoutError:
            return Evidence(verified=False, measured={"commits": commits})

    async def _kill(self, connection: WorkerConnection, news: Committing) -> Evidence:
        connection.kill(CLIENT_KILLED)
        killed = time.monotonic_ns()
        gone = await _is_gone(connection)
        lost = [op.process for op in connection.lost_ops]
        measured = {
            "pid": connection.pid,
            "gone": gone,
            "process": news.process,
            "into_commit_us": (killed - news.time) // MICROSECOND,
            "open": lost,
        }
        return Evidence(verified=gone and news.process in lost, measured=measured)

    def _announce_commits(self, *, on: bool) -> None:
        for connection in self._alive():
            connection.send(AnnounceCommits(on))


async def _ask(connection: WorkerConnection, method: str, arguments: Sequence[Any], limit_s: float) -> Any:
    try:
        async with asyncio.timeout(limit_s):
            return await connection.call(method, *arguments)
    except EnvironmentFailure as error:
        raise Unavailable(str(error)) from None
    except TimeoutError:
        raise Unavailable("a client process does not answer") from None


async def _is_gone(connection: WorkerConnection) -> bool:
    """Whether a killed process disappears within ``GONE_S``."""

    def is_gone() -> bool:
        with contextlib.suppress(PermissionError):  # a process of another user has this pid now
            try:
                os.kill(connection.pid, 0)
            except ProcessLookupError:
                return connection.is_lost
        return False

    return await until_true(is_gone, GONE_S, 0.005)
