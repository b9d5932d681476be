"""The machines that carry out rounds: this one, or the workers of a dask scheduler."""

from __future__ import annotations

import contextlib
import secrets
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import BrokenExecutor, CancelledError, Executor, Future, wait
from typing import Any, Final, TypeVar

from quorumquake.harness.campaigns.processes import call_in_process, is_stopping, processes
from quorumquake.harness.campaigns.scheduler import connect
from quorumquake.harness.core.errors import EnvironmentFailure

T = TypeVar("T")
R = TypeVar("R")

TICK_S: Final = 0.2
_LOOK_EVERY_S: Final = 2.0  # whether a worker still exists
_FIRST_WORKER_S: Final = 30  # workers that start together with their scheduler need a moment

_stops: dict[str, threading.Event] = {}  # in a worker of dask: the event that stops each search's tasks


class Machine:
    """This machine. It carries out one task at a time, in a process that a signal stops.

    Attributes:
        address: the address of a dask worker; empty for this machine.
    """

    address = ""

    def __init__(self, executor: Executor) -> None:
        self._executor = executor

    def submit(self, work: Callable[[T], R], task: T) -> Future[R]:
        """Begin ``work(task)``. Raises EnvironmentFailure if the machine has disappeared."""
        return self._executor.submit(work, task)

    def poll(self, future: Future[R]) -> R | None:
        """Return the result of a task or raise its error; return None while it runs.

        Raises:
            EnvironmentFailure: the machine or the process of the task has disappeared.
            KeyboardInterrupt: the task was stopped.
        """
        try:
            return future.result() if future.done() else None
        except BrokenExecutor:
            raise EnvironmentFailure(
                "the process of a round was killed, perhaps because the memory was full; "
                "`quorumquake cluster clean` removes its cluster"
            ) from None

    def result(self, future: Future[R]) -> R:
        """Wait for the result of a task. Raises like ``poll``."""
        while (result := self.poll(future)) is None:
            wait([future], TICK_S)
        return result


class _DaskWorker(Machine):
    """One worker of a dask scheduler. Its tasks never move to another worker, whose engine may be busy."""

    def __init__(self, client: Any, scheduler: str, address: str) -> None:
        super().__init__(client.get_executor(pure=False, workers=[address], allow_other_workers=False))
        self.address = address
        self._client = client
        self._no_scheduler = f"the scheduler {scheduler} has disappeared"
        self._token = secrets.token_hex(8)
        self._next_look = 0.0

    def submit(self, work: Callable[[T], R], task: T) -> Future[R]:
        try:
            return self._executor.submit(_carry_out, self._token, work, task)
        except Exception:  # noqa: BLE001 (dask has several errors for a closed connection)
            raise EnvironmentFailure(self._no_scheduler) from None

    def poll(self, future: Future[R]) -> R | None:
        if not future.done() and time.monotonic() >= self._next_look:
            self._require_worker()
            if is_stopping():
                self.stop()
            self._next_look = time.monotonic() + _LOOK_EVERY_S
        try:
            return super().poll(future)
        except _Stopped:
            raise KeyboardInterrupt from None
        except CancelledError:
            raise EnvironmentFailure(self._no_scheduler) from None

    def stop(self) -> None:
        """Ask the worker to stop its round and to remove the cluster. dask itself cannot stop a running task."""
        with contextlib.suppress(Exception):  # without a connection, the round ends at its time limit
            if self._client.status == "running" and self.address in self._client.nthreads():
                self._client.run(_stop, self._token, workers=[self.address])

    def _require_worker(self) -> None:
        """Raise an EnvironmentFailure if the worker has left. Its task would wait for its return for ever."""
        try:
            workers = self._client.nthreads()
        except Exception:  # noqa: BLE001 (dask has several errors for a closed connection)
            raise EnvironmentFailure(self._no_scheduler) from None
        if self.address not in workers:
            raise EnvironmentFailure(f"the worker {self.address} has disappeared")


class _Stopped(Exception):
    """Stands for a KeyboardInterrupt in a worker of dask, which that exception would end."""


def _carry_out(token: str, work: Callable[[T], R], task: T) -> R:
    """In a worker of dask, call ``work(task)`` in a new process: a run needs the main thread, for its signals."""
    try:
        return call_in_process(_stops.setdefault(token, threading.Event()), work, task)
    except KeyboardInterrupt:
        raise _Stopped from None


def _stop(token: str) -> None:
    """In a worker of dask, stop the present task and all later tasks that have this token."""
    _stops.setdefault(token, threading.Event()).set()


@contextlib.contextmanager
def machines(scheduler: str) -> Iterator[Sequence[Machine]]:
    """Provide the workers that a scheduler has now, or this machine if the address is empty.

    SIGINT, SIGTERM and the end of the block stop their tasks.

    Raises:
        EnvironmentFailure: the scheduler does not answer, or has no worker.
    """
    with contextlib.ExitStack() as stack:
        workers = []
        if scheduler:
            client = connect(scheduler)
            stack.callback(client.close, timeout=_FIRST_WORKER_S)
            with contextlib.suppress(TimeoutError):
                client.wait_for_workers(1, timeout=_FIRST_WORKER_S)
            workers = [_DaskWorker(client, scheduler, address) for address in sorted(client.nthreads())]
            if not workers:
                raise EnvironmentFailure(f"the scheduler {scheduler} has no worker: start one with `dask worker`")
            for worker in workers:
                stack.callback(worker.stop)
        executor = stack.enter_context(processes(simulated=False))  # from here on, signals set ``is_stopping``
        yield workers or [Machine(executor)]
