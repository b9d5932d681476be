"""What works beside the operations of a run: the contexts and tasks of its features, and errors that nothing awaits."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

from quorumquake.harness.core.errors import describe
from quorumquake.harness.feature import Feature, Run


@contextlib.asynccontextmanager
async def beside(run: Run, features: Sequence[Feature], start_clock: Callable[[], None]) -> AsyncIterator[None]:
    """Enter the contexts of the features, which may wait for servers. Then start the clock, and their tasks."""
    async with contextlib.AsyncExitStack() as stack:
        for feature in features:
            await stack.enter_async_context(feature.beside())
        start_clock()
        for work in run.tasks:
            stack.push_async_callback(_cancel, asyncio.create_task(work()))
        yield


async def _cancel(task: asyncio.Task[None]) -> None:
    """End a task. If it has failed, the run fails."""
    task.cancel()
    await asyncio.wait([task])
    if not task.cancelled():
        task.result()


def warn_of_lost_errors(warn: Callable[[str], None]) -> None:
    """Pass a sentence about each kind of error in a task or callback that nothing waits for to ``warn``.

    Without a warning, a run could hide them.
    """
    warned: set[str] = set()

    def on_lost_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        loop.default_exception_handler(context)  # prints the traceback
        error = context.get("exception")
        reason = describe(error)[0] if isinstance(error, Exception) else str(context.get("message"))
        if reason not in warned:
            warned.add(reason)
            warn(f"a background task of the harness failed: {reason}")

    asyncio.get_running_loop().set_exception_handler(on_lost_error)
