"""Tasks that finish, even if another task fails or their caller is cancelled; and messages between event loops."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any, TypeVar, cast

from quorumquake.harness.system.children import Frames, frame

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


def real_time_runner() -> asyncio.Runner:
    """Return a runner with a new event loop of the standard library, whatever policy is set."""
    return asyncio.Runner(loop_factory=asyncio.SelectorEventLoop)


def run_in_real_time(main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on a new event loop of the standard library. An interrupt cancels it."""
    with real_time_runner() as runner:
        return runner.run(main)


class Framed(asyncio.Protocol):
    """Sends and receives messages over a socket in batches, because each wake-up takes CPU time from the cluster."""

    def __init__(
        self, encode: Callable[[list[Any]], bytes], decode: Callable[[Any], list[T]], handle: Callable[[T], object]
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._encode = encode
        self._decode = decode
        self._handle = handle
        self._frames = Frames()
        self._flush_is_planned = False
        self._transport: asyncio.Transport | None = None
        self.outbox: list[Any] = []  # goes out with the next message

    def send(self, message: Any) -> None:
        """Queue a message; the next turn of the event loop sends all queued messages in one frame."""
        self.outbox.append(message)
        if not self._flush_is_planned:
            self._flush_is_planned = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flush_is_planned = False
        if self._transport is not None and self.outbox:
            self._transport.write(frame(self._encode(self.outbox)))
            self.outbox = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Keep the transport, and send the messages that were queued before."""
        self._transport = cast("asyncio.Transport", transport)
        self._flush()

    def data_received(self, data: bytes) -> None:
        """Decode the frames that ``data`` completes, and pass each message to the handler."""
        for batch in self._frames.feed(data):
            for message in self._decode(batch):
                self._handle(message)
