"""A pool of worker processes on this machine that always shuts down, however many signals arrive.

A ``ProcessPoolExecutor`` can wait for ever if a process dies after tasks were cancelled, or if a signal interrupts its
shutdown. Here each task has a thread of this program, which starts a process or takes an idle one, and waits for its
answer. A signal interrupts no code: it sets an event, which the threads check ten times a second.

This is our own code, because pebble and loky leave a run going, with its faults, if this program is killed.
"""

import contextlib
import math
import os
import pickle
import queue
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import BrokenExecutor, Executor, Future, ThreadPoolExecutor
from contextlib import contextmanager
from types import FrameType
from typing import Any, Final

from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.children import Child, Frames, frame
from quorumquake.harness.system.signals import STOPPING, handle_signals
from quorumquake.harness.system.slot import InSlot, Slot
from quorumquake.harness.system.tuning import usable_cores
from quorumquake.reports.terminal.console import say

_PATIENCE_S: Final = 7.0
_LIMIT_S: Final = 60  # from a signal until SIGALRM ends the program, which may be blocked on its output
_TICK_S: Final = 0.1
_REPEAT_S: Final = 2.0  # a run does not see a signal that comes between two of its steps
_BLOCK: Final = 1 << 16  # bytes

_stopping = threading.Event()  # a signal has asked this program to stop
_announcing = threading.Lock()  # held until the program has said that it stops
_working = threading.Event()  # this is a worker process whose task has begun


def is_stopping() -> bool:
    """Return whether SIGINT or SIGTERM has come since the first call of ``processes``."""
    return _stopping.is_set()


def _watch_signals(limit_s: int) -> None:
    """Let SIGINT and SIGTERM only set ``_stopping``, and end the program ``limit_s`` later unless that is 0.

    Handlers run in the main thread, which may miss a signal that comes just before it begins to wait. So another thread
    waits for the number of the signal, which Python writes to a pipe.
    """
    reading, writing = os.pipe()
    os.set_blocking(writing, False)

    def watch() -> None:
        while os.read(reading, 1)[0] not in STOPPING:
            pass
        signal.alarm(limit_s)
        with _announcing:
            _stopping.set()
            if not limit_s:
                say("stopping: the run ends when its faults are undone")

    threading.Thread(target=watch, daemon=True).start()
    signal.set_wakeup_fd(writing, warn_on_full_buffer=False)
    handle_signals(_ignore)


def _ignore(number: int, frame: FrameType | None) -> None:
    """Do nothing. Unlike SIG_IGN, this handler is not inherited by child programs."""


@contextmanager
def processes(*, simulated: bool, patience_s: float = _PATIENCE_S, jobs: int = 1) -> Iterator[Executor]:
    """Provide an executor for this machine.

    From now on SIGINT and SIGTERM only stop the tasks, also those that are submitted later: ``Future.result`` then
    raises KeyboardInterrupt. This lasts until the program ends, so that it can print the results. The end of the block
    stops the tasks, too.

    Args:
        simulated: whether the runs are simulated. A run on a real cluster may take any time to remove its faults.
        patience_s: how long a simulated run may take to end when it is stopped.
        jobs: how many real runs the executor runs at a time. With several, each task must be ``InSlot``.
    """
    _watch_signals(_LIMIT_S if simulated else 0)
    workers = usable_cores() if simulated else jobs
    with _ProcessExecutor(workers, patience_s if simulated else math.inf) as executor:
        yield executor
    if _announcing.acquire(timeout=_PATIENCE_S):  # wait until the message "stopping" is printed
        _announcing.release()


def call_in_process[R](stop: threading.Event, fn: Callable[..., R], *args: Any) -> R:
    """Call ``fn(*args)`` in a new process, and wait for its result. Any thread may do this.

    Setting ``stop`` stops a run in that process as a signal would. The run may take any time to remove its faults.
    """
    with _ProcessExecutor(1, math.inf, stop) as executor:
        return executor.submit(fn, *args).result()


class _ProcessExecutor(ThreadPoolExecutor):
    def __init__(self, workers: int, patience_s: float, stop: threading.Event | None = None) -> None:
        super().__init__(workers)
        self._stop = stop or _stopping
        self._patience_s = patience_s
        self._idle: dict[Slot | None, list[Child]] = {}  # a process never leaves its slot
        self._is_closing = False

    def submit[R](self, fn: Callable[..., R], /, *args: Any, **kwargs: Any) -> Future[R]:
        """Let a process call ``fn``. It must be importable, and everything must be picklable."""
        return super().submit(self._carry_out, fn, *args, **kwargs)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = True) -> None:
        """Stop all tasks, and wait until no process is left."""
        del wait, cancel_futures
        self._is_closing = True
        super().shutdown(wait=True, cancel_futures=True)
        for idle in self._idle.values():
            while idle:
                idle.pop().kill()

    def _must_stop(self) -> bool:
        return self._is_closing or self._stop.is_set()

    def _carry_out[R](self, fn: Callable[..., R], *args: Any, **kwargs: Any) -> R:
        if self._must_stop():
            raise KeyboardInterrupt
        task = pickle.dumps((fn, args, kwargs))
        idle = self._idle.setdefault(fn.slot if isinstance(fn, InSlot) else None, [])
        try:
            worker = idle.pop()
        except IndexError:
            # In a group of its own: Ctrl-C in the terminal reaches only the program, which stops its workers once.
            worker = Child.spawn(serve, self._patience_s, process_group=0)
        answer = None
        try:
            answer = self._ask(worker, task)
        finally:
            if answer is None or self._must_stop():
                worker.kill()
            else:
                idle.append(worker)
        if answer is None:
            raise KeyboardInterrupt if self._must_stop() else BrokenExecutor("a worker process was killed")
        result, error = pickle.loads(answer)  # noqa: S301 (from this program)
        if error is not None:
            raise error
        return result

    def _ask(self, worker: Child, task: bytes) -> bytearray | None:
        """Send a task and return the answer. Return None if the worker ends, or misses its deadline to stop."""
        kill_at = None
        with contextlib.suppress(EOFError, OSError):
            worker.connection.settimeout(_LIMIT_S)
            worker.connection.sendall(frame(task))
            while kill_at is None or machine_clock.monotonic() < kill_at:
                if kill_at is None and self._must_stop():
                    worker.connection.shutdown(socket.SHUT_WR)  # the worker can still answer
                    kill_at = machine_clock.monotonic() + self._patience_s
                if answers := worker.receive(_TICK_S):
                    return answers[0]
        return None


def serve(connection: socket.socket, patience_s: float) -> None:
    """Carry out the tasks that come through a socket. This is the program of a worker process."""
    handle_signals(_ignore)  # a run handles them itself
    signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # a terminal may stop processes in the background that write to it
    tasks: queue.SimpleQueue[bytearray] = queue.SimpleQueue()
    threading.Thread(target=_listen, args=(connection, tasks, patience_s), daemon=True).start()
    with contextlib.suppress(OSError):  # the program has ended
        while True:
            answer = _answer(tasks.get())
            sys.stdout.flush()
            connection.sendall(frame(answer))
            _working.clear()


def _answer(task: bytearray) -> bytes:
    """Run a pickled task; return the pickled pair of its result and its error, one of which is None."""
    try:
        fn, args, kwargs = pickle.loads(task)  # noqa: S301 (from the program that started this process)
        _working.set()
        if _stopping.is_set():
            return pickle.dumps((None, KeyboardInterrupt()))
        return pickle.dumps((fn(*args, **kwargs), None))
    except BaseException as error:  # noqa: BLE001 (the program raises it)
        error.add_note(f"in a worker process:\n{traceback.format_exc()}")
        try:
            return pickle.dumps((None, error))
        except Exception:  # noqa: BLE001
            return pickle.dumps((None, RuntimeError(f"{type(error).__name__}: {error}")))


def _listen(connection: socket.socket, tasks: queue.SimpleQueue[bytearray], patience_s: float) -> None:
    """Pass tasks on until the program shuts the socket down or ends. Then stop the task, and then this process."""
    frames = Frames()
    with contextlib.suppress(OSError):
        while block := connection.recv(_BLOCK):
            for task in frames.feed(block):
                tasks.put(task)
    _stopping.set()
    end = machine_clock.monotonic() + patience_s
    while _working.is_set() and machine_clock.monotonic() < end:
        os.kill(os.getpid(), signal.SIGTERM)
        machine_clock.sleep(min(_REPEAT_S, patience_s))
    os._exit(1)
