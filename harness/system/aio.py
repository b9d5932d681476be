"""Tasks that finish, even if another task fails or their caller is cancelled."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Coroutine, Iterable
from typing import Any, TypeVar

T = TypeVar("T")


async def all_of(work: Iterable[Awaitable[T]]) -> list[T]:
    """Run all awaitables concurrently, wait until all have ended, and return their results in order.

    Raises:
        BaseException: the first error in this order.
    """
    results: list[T] = []
    for result in await asyncio.gather(*work, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        results.append(result)
    return results


def shield(inner: asyncio.Future[T]) -> asyncio.Future[T]:
    """Return a future with the outcome of ``inner``. If it is cancelled, ``inner`` goes on.

    From Python 3.14 on, ``asyncio.shield`` passes the error of an abandoned future to the loop's exception handler,
    also if its owner handles the error. That ends a simulated run.
    """
    if inner.done():
        return inner
    outer: asyncio.Future[T] = inner.get_loop().create_future()

    def pass_on(_: object) -> None:
        if inner.cancelled():
            outer.cancel()
        elif (error := inner.exception()) is not None and not outer.cancelled():
            outer.set_exception(error)
        elif not outer.cancelled():
            outer.set_result(inner.result())

    def abandon(_: object) -> None:
        inner.remove_done_callback(pass_on)

    inner.add_done_callback(pass_on)
    outer.add_done_callback(abandon)
    return outer


def run_in_real_time(main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on a new event loop of the standard library, whatever policy is set. An interrupt cancels it."""
    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
        return runner.run(main)
