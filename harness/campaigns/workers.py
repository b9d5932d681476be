"""Where the trials of a campaign take place: in processes on this machine, or on the workers of a dask scheduler."""

import contextlib
import logging
import math
import secrets
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import BrokenExecutor, CancelledError, Executor, Future, wait
from typing import Any, Final

from quorumquake.harness.campaigns.processes import call_in_process, is_stopping, processes
from quorumquake.harness.config.option_types import MOST_JOBS
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.install_hint import install_hint
from quorumquake.harness.system.slot import InSlot, Slot
from quorumquake.harness.system.tuning import usable_cores

TICK_S: Final = 0.2
MANY: Final = max(50, 2 * usable_cores())  # tasks for an executor that decides itself how many run at a time
_ANSWER_S: Final = 10
_CHECK_EVERY_S: Final = 2.0  # whether a worker still exists
_FIRST_WORKER_S: Final = 30  # workers that start together with their scheduler need a moment

_stops: dict[str, threading.Event] = {}  # in a worker of dask: the event that stops each search's tasks


class ProcessKilled(EnvironmentFailure):
    """The process of a task has disappeared."""


class Worker:
    """Carries out tasks by an executor of this machine.

    Attributes:
        capacity: how many tasks the worker runs at a time.
        address: the address of a dask worker; empty for this machine.
        most_jobs: the largest number of slots that the worker can have.
    """

    address = ""
    most_jobs: float = math.inf

    def __init__(self, executor: Executor, capacity: int = 1) -> None:
        self._executor = executor
        self.capacity = capacity

    @property
    def name(self) -> str:
        """The name of the worker in messages."""
        return self.address

    def has_room(self, running: int) -> bool:
        """Return whether the worker takes a further task now, beside this many."""
        return running < self.capacity

    def submit[R](self, task: Callable[[], R]) -> Future[R]:
        """Begin a task, which must be picklable. Raises EnvironmentFailure if the worker has disappeared."""
        return self._executor.submit(task)

    def poll[R](self, future: Future[R]) -> R | None:
        """Return the result of a task or raise its error; return None while it runs.

        Raises:
            EnvironmentFailure: the worker or the process of the task has disappeared.
            KeyboardInterrupt: the task was stopped.
        """
        try:
            return future.result() if future.done() else None
        except BrokenExecutor:
            raise ProcessKilled("the process of the run was killed, perhaps because the memory was full") from None

    def result[R](self, future: Future[R]) -> R:
        """Wait for the result of a task. Raises like ``poll``."""
        while (result := self.poll(future)) is None:
            wait([future], TICK_S)
        return result


class ThisThread(Worker):
    """Carries out each task at once, in the thread that submits it."""

    def __init__(self) -> None:
        super().__init__(Executor())

    def submit[R](self, task: Callable[[], R]) -> Future[R]:
        """Carry out the task, and return its result in a future. Its errors propagate."""
        future: Future[R] = Future()
        future.set_result(task())
        return future


class SlotWorker(Worker):
    """One of several jobs on a machine. It carries out one task at a time, in its slot."""

    def __init__(self, machine: Worker, slot: Slot) -> None:
        super().__init__(Executor())
        self._machine = machine
        self._slot = slot
        self.address = machine.address

    @property
    def name(self) -> str:
        """The name of the job in messages."""
        return " on ".join(filter(None, (f"the job in {self._slot.subnet}", self.address)))

    def submit[R](self, task: Callable[[], R]) -> Future[R]:
        """Begin a task in the slot."""
        return self._machine.submit(InSlot(self._slot, task))

    def poll[R](self, future: Future[R]) -> R | None:
        """Return the result of a task or raise its error, as the machine does."""
        return self._machine.poll(future)


class _DaskPool(Worker):
    """All workers of a dask scheduler, which gives the task of a dead worker to another one."""

    def __init__(self, executor: Executor, capacity: int, scheduler: str) -> None:
        super().__init__(executor, capacity)
        self._no_scheduler = f"the scheduler {scheduler} has disappeared"

    def submit[R](self, task: Callable[[], R]) -> Future[R]:
        try:
            return self._executor.submit(_call, task)
        except Exception:  # noqa: BLE001 (dask has several errors for a closed connection)
            raise EnvironmentFailure(self._no_scheduler) from None

    def poll[R](self, future: Future[R]) -> R | None:
        if not future.done():
            self._check_running_task()
        try:
            return super().poll(future)
        except _Stopped:
            raise KeyboardInterrupt from None
        except CancelledError:
            raise EnvironmentFailure(self._no_scheduler) from None

    def _check_running_task(self) -> None:
        """Check on a running task. A signal ends the wait at once, because the run is only simulated."""
        if is_stopping():
            raise KeyboardInterrupt


class _DaskMachine(_DaskPool):
    """One worker of a dask scheduler. Its tasks never move to another worker, whose Docker engine may be busy."""

    def __init__(self, client: Any, scheduler: str, address: str) -> None:
        super().__init__(client.get_executor(pure=False, workers=[address], allow_other_workers=False), 1, scheduler)
        self.address = address
        self.most_jobs = client.nthreads().get(address, 1)  # each job waits in a thread
        self._client = client
        self._token = secrets.token_hex(8)
        self._next_check = 0.0

    def submit[R](self, task: Callable[[], R]) -> Future[R]:
        token = self._token
        return super().submit(lambda: _in_new_process(token, task))

    def stop(self) -> None:
        """Ask the worker to stop its task and to remove the cluster. dask itself cannot stop a running task."""
        with contextlib.suppress(Exception):  # without a connection, the task ends at its time limit
            if self._client.status == "running" and self.address in self._client.nthreads():
                self._client.run(_stop, self._token, workers=[self.address])

    def _check_running_task(self) -> None:
        """Pass a signal on, and raise an EnvironmentFailure if the worker has left: its task would wait for ever."""
        if machine_clock.monotonic() < self._next_check:
            return
        try:
            addresses = self._client.nthreads()
        except Exception:  # noqa: BLE001 (dask has several errors for a closed connection)
            raise EnvironmentFailure(self._no_scheduler) from None
        if self.address not in addresses:
            raise EnvironmentFailure(f"the worker {self.address} has disappeared")
        if is_stopping():
            self.stop()
        self._next_check = machine_clock.monotonic() + _CHECK_EVERY_S


class _Stopped(Exception):
    """Replaces a KeyboardInterrupt in a worker of dask, because a KeyboardInterrupt would end the worker."""


def _call[R](task: Callable[[], R]) -> R:
    return task()


def _in_new_process[R](token: str, task: Callable[[], R]) -> R:
    """In a worker of dask, carry out a task in a new process: a real run needs the main thread, for its signals."""
    try:
        return call_in_process(_stops.setdefault(token, threading.Event()), task)
    except KeyboardInterrupt:
        raise _Stopped from None


def _stop(token: str) -> None:
    """In a worker of dask, stop the present task and all later tasks that have this token."""
    _stops.setdefault(token, threading.Event()).set()


@contextlib.contextmanager
def workers(scheduler: str = "", *, simulated: bool) -> Iterator[Sequence[Worker]]:
    """Provide the workers of a scheduler, or this machine if the address is empty.

    Simulated trials go to one pool. Otherwise each machine is a worker, and gets one trial at a time, unless
    ``jobs.py`` divides it. SIGINT, SIGTERM and the end of the block stop the tasks.

    Raises:
        EnvironmentFailure: dask is not installed, or the scheduler does not answer, or has no worker for real trials.
    """
    with contextlib.ExitStack() as stack:
        dask_workers: list[Worker] = []
        if scheduler:
            client = _connect(scheduler)
            stack.callback(client.close, timeout=_FIRST_WORKER_S)
            if simulated:
                dask_workers.append(_DaskPool(client.get_executor(pure=False), MANY, scheduler))
            else:
                for machine in _machines_of(client, scheduler):
                    stack.callback(machine.stop)
                    dask_workers.append(machine)
        # From here on, signals set ``is_stopping``.
        executor = stack.enter_context(processes(simulated=simulated, patience_s=0, jobs=MOST_JOBS))
        yield dask_workers or [Worker(executor, MANY if simulated else 1)]


def _machines_of(client: Any, scheduler: str) -> list[_DaskMachine]:
    with contextlib.suppress(TimeoutError):
        client.wait_for_workers(1, timeout=_FIRST_WORKER_S)
    if machines := [_DaskMachine(client, scheduler, address) for address in sorted(client.nthreads())]:
        return machines
    raise EnvironmentFailure(f"the scheduler {scheduler} has no worker: start one with `dask worker`")


def _connect(address: str) -> Any:
    """Return a ``distributed.Client`` of the scheduler at this address. The caller must close it."""
    try:
        from distributed import Client  # noqa: PLC0415 (an optional package)
    except ImportError:
        raise EnvironmentFailure(f"--scheduler needs dask: {install_hint(extra='dask')}") from None
    logging.disable()  # this command says itself what is wrong
    host, _, port = address.partition("://")[2].rpartition(":")
    try:
        socket.create_connection((host, int(port)), _ANSWER_S).close()  # a Client would print tracebacks
        return Client(address, timeout=_ANSWER_S, set_as_default=False)
    except OSError as error:
        raise EnvironmentFailure(f"the scheduler {address} does not answer: {error}") from None
