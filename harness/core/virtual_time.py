"""An asyncio event loop with virtual time: its clock jumps to the next event. The simulated cluster runs on it.

Clients run as ordinary tasks. Servers use plain callbacks (``at``), which are ten times as fast. Events at the same
nanosecond run in the order in which they were scheduled. The loop reads no real clock and no file descriptor, so a run
depends only on its seed.
"""

import asyncio
import contextlib
import heapq
import weakref
from collections import deque
from collections.abc import Callable, Coroutine
from contextvars import Context, copy_context
from typing import Any

from quorumquake.harness.core.time import SECOND


class Timer:
    """A scheduled event."""

    __slots__ = ("args", "fn")

    def __init__(self, fn: Callable[..., object], args: tuple[Any, ...]) -> None:
        self.fn: Callable[..., object] | None = fn
        self.args = args

    def cancel(self) -> None:
        """Cancel the event."""
        self.fn = None
        self.args = ()


class _Handle(asyncio.Handle):
    """A callback that is ready. Cheaper to create than asyncio's handle, which asks the loop for its debug mode."""

    def __init__(
        self, callback: Callable[..., object], args: tuple[Any, ...], loop: VirtualLoop, context: Context | None
    ) -> None:
        self._callback = callback
        self._args = args
        self._context = context or copy_context()
        self._loop = loop
        self._cancelled = False
        self._repr = None
        self._source_traceback = None


class _TimerHandle(asyncio.TimerHandle):
    """A handle that does not notify the loop when it is cancelled."""

    def cancel(self) -> None:
        asyncio.Handle.cancel(self)


class VirtualLoop(asyncio.AbstractEventLoop):
    """Runs tasks and callbacks in virtual time. It is also the ``Clock`` of the run.

    Attributes:
        instant: what ``now`` returns, for code that reads the time very often.
    """

    def __init__(self) -> None:
        self.instant = 0
        self._sequence = 0
        # When, the order of scheduling, and what to call with which arguments, or None and a timer.
        self._heap: list[tuple[int, int, Callable[..., object] | None, Any]] = []
        self._ready: deque[asyncio.Handle] = deque()
        # In the order of creation. The order of asyncio's own set depends on memory addresses.
        self._tasks: weakref.WeakValueDictionary[int, asyncio.Task[Any]] = weakref.WeakValueDictionary()
        self._tasks_begun = 0
        self._make_task: Callable[..., asyncio.Task[Any]] = asyncio.Task
        self._failure: BaseException | None = None
        self._running = False
        self._closed = False

    # The clock.

    def now(self) -> int:
        """Return the virtual nanoseconds since the start."""
        return self.instant

    async def sleep_until(self, when: int) -> None:
        """Sleep until ``when``."""
        if when <= self.instant:
            return
        future = self.create_future()
        timer = self.at(when, _wake, future)
        try:
            await future
        finally:
            timer.cancel()

    # Events of the servers.

    def at(self, when: int, fn: Callable[..., object], *args: Any) -> Timer:
        """Call ``fn(*args)`` at ``when``, or now if that is past."""
        timer = Timer(fn, args)
        self._sequence += 1
        heapq.heappush(self._heap, (max(when, self.instant), self._sequence, None, timer))
        return timer

    def post(self, when: int, fn: Callable[..., object], args: tuple[Any, ...]) -> None:
        """Call ``fn(*args)`` at ``when``, which must not be past. Faster than ``at``, but it cannot be cancelled."""
        self._sequence += 1
        heapq.heappush(self._heap, (when, self._sequence, fn, args))

    def after(self, delay: int, fn: Callable[..., object], *args: Any) -> Timer:
        """Call ``fn(*args)`` in ``delay`` nanoseconds."""
        return self.at(self.instant + delay, fn, *args)

    # Running.

    def run_until_complete[T](self, future: Coroutine[Any, Any, T] | asyncio.Future[T]) -> T:  # pyright: ignore[reportIncompatibleMethodOverride]
        """Run until ``future`` is done, then cancel all other tasks and wait for them.

        Raises:
            RuntimeError: no event is left, but the future is not done.
        """
        main = self.create_task(future) if asyncio.iscoroutine(future) else future
        assert isinstance(main, asyncio.Future)
        previous = asyncio._get_running_loop()
        asyncio._set_running_loop(self)
        self._running = True
        try:
            try:
                self._run_until(main)
            except BaseException:
                with contextlib.suppress(Exception):  # the first error is more important
                    self._cancel_the_rest()
                raise
            self._cancel_the_rest()
            return main.result()
        finally:
            self._running = False
            asyncio._set_running_loop(previous)

    def _run_until(self, main: asyncio.Future[Any]) -> None:
        ready = self._ready
        heap = self._heap
        pop = heapq.heappop
        while not main.done():
            while ready:
                handle = ready.popleft()
                if not handle._cancelled:
                    handle._run()
            if self._failure is not None:
                failure = self._failure
                self._failure = None
                raise failure
            if main.done():
                return
            if not heap:
                raise RuntimeError("no event is left, but the run is not done")
            self.instant, _, fn, args = pop(heap)
            if fn is not None:
                fn(*args)
            elif args.fn is not None:
                args.fn(*args.args)

    def _cancel_the_rest(self) -> None:
        tasks = [task for task in list(self._tasks.values()) if not task.done()]
        for task in tasks:
            task.cancel()
        if tasks:
            self._run_until(asyncio.gather(*tasks, return_exceptions=True))

    # What asyncio asks of a loop.

    def time(self) -> float:
        """Return the virtual seconds, which asyncio needs for timeouts."""
        return self.instant / SECOND

    def call_soon(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> asyncio.Handle:
        """Schedule a callback for the current virtual instant."""
        handle = _Handle(callback, args, self, context)
        self._ready.append(handle)
        return handle

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        """Schedule a callback in ``delay`` virtual seconds."""
        return self._call_at_ns(self.instant + round(delay * SECOND), callback, args, context)

    def call_at(
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        """Schedule a callback at the virtual time ``when``, in seconds."""
        return self._call_at_ns(round(when * SECOND), callback, args, context)

    def _call_at_ns(
        self, when: int, callback: Callable[..., object], args: tuple[Any, ...], context: Context | None
    ) -> asyncio.TimerHandle:
        handle = _TimerHandle(when / SECOND, callback, args, self, context)
        self.at(when, self._run_handle, handle)
        return handle

    def _run_handle(self, handle: asyncio.Handle) -> None:
        if not handle.cancelled():
            handle._run()

    def create_future(self) -> asyncio.Future[Any]:
        """Create a future that belongs to this loop."""
        return asyncio.Future(loop=self)

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        """Start a task for a coroutine. ``options`` go to ``asyncio.Task``, and depend on the version of Python."""
        task = self._make_task(coro, loop=self, **options)
        self._tasks_begun += 1
        self._tasks[self._tasks_begun] = task
        return task

    def set_task_factory(self, factory: Any) -> None:
        """Make tasks by ``factory``, which takes the arguments of ``asyncio.Task``; None: by that class."""
        self._make_task = factory or asyncio.Task

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # pyright: ignore[reportIncompatibleMethodOverride]
        """Call the function at once: a thread would need real time."""
        del executor
        future: asyncio.Future[T] = self.create_future()
        try:
            future.set_result(func(*args))
        except Exception as error:  # noqa: BLE001 (the caller receives it)
            future.set_exception(error)
        return future

    def is_running(self) -> bool:
        """Whether ``run_until_complete`` is running."""
        return self._running

    def is_closed(self) -> bool:
        """Whether ``close`` was called."""
        return self._closed

    def close(self) -> None:
        """Discard all scheduled events."""
        self._closed = True
        self._heap.clear()
        self._ready.clear()

    def get_debug(self) -> bool:
        """Return False: the debug mode reads the real clock."""
        return False

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """End the run with the exception of a callback or of a task that no other task awaits."""
        if context.get("message", "").endswith("exception in shielded future"):
            return  # asyncio says so about a user's task also if its owner handles the error
        if self._failure is None:
            self._failure = context.get("exception") or RuntimeError(context["message"])

    async def shutdown_asyncgens(self) -> None:
        """Do nothing: this loop does not track asynchronous generators."""


def _wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)
