"""What works beside the operations of a run: the contexts and tasks of its features, and errors that nothing awaits."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from typing import Any

from quorumquake.harness.core.errors import EnvironmentFailure, QuorumquakeError, describe
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feature import Feature


@contextlib.asynccontextmanager
async def during_run(features: Sequence[Feature], start_clock: Callable[[], tuple[Clock, int]]) -> AsyncIterator[Clock]:
    """Enter the contexts of the features, start the clock and their background tasks, and yield the clock.

    ``start_clock`` returns the arguments of ``Feature.background_task``. It is called after the contexts have begun,
    because they may wait for servers.
    """
    async with contextlib.AsyncExitStack() as stack:
        for feature in features:
            await stack.enter_async_context(feature.during_run())
        clock, origin_ns = start_clock()
        for feature in features:
            if task := feature.background_task(clock, origin_ns):
                stack.push_async_callback(_cancel, asyncio.create_task(task))
        yield clock


async def _cancel(task: asyncio.Task[None]) -> None:
    """Cancel a task and wait for it. If the task had failed, raise its error."""
    task.cancel()
    await asyncio.wait([task])
    if not task.cancelled():
        task.result()


async def unless_stopped[T](work: Coroutine[Any, Any, T], why_stop: Callable[[], str], tick: Callable[[], None]) -> T:
    """Await ``work``, and call ``tick`` ten times a second meanwhile.

    Raises:
        EnvironmentFailure: ``why_stop`` has returned a reason, so the work was cancelled.
    """
    task = asyncio.create_task(work)
    try:
        while not (await asyncio.wait([task], timeout=0.1))[0]:
            tick()
            if reason := why_stop():
                raise EnvironmentFailure(reason)
    finally:
        task.cancel()
        await asyncio.wait([task])
    return await task


def report_lost_errors(fail: Callable[[Exception], None], warn: Callable[[str], None]) -> None:
    """Make the running event loop call ``fail`` with the error of a callback, or of a task that nothing awaits.

    The run may lack what that task would have recorded. Other complaints of the loop, such as an answer that nothing
    read, go to ``warn``, each once.
    """
    warned: set[str] = set()

    def on_lost_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        loop.default_exception_handler(context)  # prints the traceback
        error = context.get("exception")
        reason = describe(error)[0] if isinstance(error, Exception) else str(context.get("message"))
        if error and ("handle" in context or isinstance(context.get("future"), asyncio.Task)):
            fail(QuorumquakeError(f"a background task of the harness failed: {reason}"))
        elif reason not in warned:
            warned.add(reason)
            warn(f"the event loop of the harness reported: {reason}")

    asyncio.get_running_loop().set_exception_handler(on_lost_error)
