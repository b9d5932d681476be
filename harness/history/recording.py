"""Records what users' own test code does, from threads, asyncio tasks and processes, as a history that can be checked.

    with qq.record("history.jsonl") as history:
        with history.operation("read") as op:
            op.value = my_service.read()

A worker is a thread or an asyncio task. Each runs as a process of the history, whose number is the index of its first
operation. Operations of one worker that overlap run as different processes.
"""

import asyncio
import functools
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, Self
from weakref import WeakKeyDictionary

from quorumquake.harness.core.errors import QuorumquakeError
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op, OpType
from quorumquake.harness.history.shared_history import NEW_PROCESS, SharedHistory, remove_recording

_Failures = tuple[type[BaseException], ...]

_DETAILS: Final = 500  # characters of an exception that are recorded


def record(path: str | os.PathLike[str], *, join: bool = False, failures: _Failures = ()) -> Recording:
    """Record the operations of your own test code as a history for ``quorumquake check`` and ``assert_valid``.

    Pass the recording to the processes that ``multiprocessing`` starts. Others call ``record`` with ``join=True``.

    Args:
        path: the file, for example ``history.jsonl``. A new recording replaces an older one.
        join: add to the recording at ``path``, or begin it. All processes must run on one machine.
        failures: exceptions that prove that an operation did not happen.

    Raises:
        UsageError: the file exists and is not a recording.
        EnvironmentFailure: it cannot be written.
    """
    if not join:
        remove_recording(Path(path))
    return Recording(SharedHistory(Path(path)), failures)


class Operation:
    """An operation that is being recorded.

    Attributes:
        value: the result. At first it is the value of the invocation; a read must set it.
        outcome: ``ok``, unless ``fail`` or ``info`` was called.
        error: why the outcome is not ``ok``.
    """

    def __init__(self, value: Any) -> None:
        self.value = value
        self.outcome: OpType = OK
        self.error: str | list[Any] | None = None

    def fail(self, reason: str = "failed") -> None:
        """Record that the operation certainly did not happen."""
        self.outcome = FAIL
        self.error = reason

    def info(self, reason: str = "unknown") -> None:
        """Record that the operation may have happened or not, for example after a timeout."""
        self.outcome = INFO
        self.error = reason


class Recording:
    """A history that is being recorded, see ``record``. All threads and tasks can use it."""

    def __init__(self, file: SharedHistory, failures: _Failures) -> None:
        self._file = file
        self._failures = failures
        self._workers = _IdleProcesses()

    @contextmanager
    def operation(self, f: str, value: Any = None) -> Iterator[Operation]:
        """Record the operation ``f`` with the arguments ``value`` while the block runs.

        The invocation is in the file before the block starts. At its end the operation is ``ok``, unless the block
        called ``fail`` or ``info``. If an exception leaves the block, the operation is ``info``, or ``fail`` if the
        exception is one of ``failures``.

        Raises:
            UsageError: the value cannot be converted to JSON, or the recording is closed.
            EnvironmentFailure: writing failed, or the file was replaced or deleted.
        """
        idle = self._workers.idle()
        owner = os.getpid()
        process = self._file.append(Op(0, 0, idle.pop() if idle else NEW_PROCESS, INVOKE, f, value)).process
        op = Operation(value)

        def complete() -> None:
            if os.getpid() != owner:
                return  # a fork inside the block: the other process completes the operation
            self._file.append(Op(0, 0, process, op.outcome, f, op.value, op.error))
            if op.outcome != INFO:
                idle.append(process)

        try:
            yield op
        except BaseException as error:
            if op.outcome != FAIL:
                op.outcome = FAIL if isinstance(error, self._failures) else INFO
                op.error = [type(error).__name__, str(error)[:_DETAILS].encode(errors="replace").decode()]
            with suppress(QuorumquakeError):  # without a completion the outcome is unknown, too
                complete()
            raise
        complete()

    def close(self) -> None:
        """Close the file. The outcome of operations that are still open is unknown.

        Raises:
            EnvironmentFailure: the file was replaced or deleted.
        """
        self._file.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __reduce__(self) -> tuple[Any, ...]:
        return _open_again, (self._file.path, self._file.identity, self._failures)


@functools.cache  # a process pool passes the recording with each task
def _open_again(path: Path, identity: tuple[int, int], failures: _Failures) -> Recording:
    """Reopen a recording that another process has pickled; each process opens it only once."""
    return Recording(SharedHistory(path, identity), failures)


class _IdleProcesses(threading.local):
    """The process numbers of each worker that have no open operation. Each thread has its own attributes."""

    def __init__(self) -> None:
        self._of_thread: dict[int, list[int | str]] = {}  # by operating system process, because threads survive a fork
        self._of_tasks: WeakKeyDictionary[asyncio.Task[Any], list[int | str]] = WeakKeyDictionary()

    def idle(self) -> list[int | str]:
        """Return the mutable list of the current thread's or task's process numbers that have no open operation."""
        try:
            task = asyncio.current_task()
        except RuntimeError:  # no event loop runs in this thread
            task = None
        return self._of_thread.setdefault(os.getpid(), []) if task is None else self._of_tasks.setdefault(task, [])
