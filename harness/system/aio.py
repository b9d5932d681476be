"""What asyncio lacks: tasks that finish despite a failure or a cancellation, polling, and messages between loops.

``until`` and ``retry`` are our own code, because they must also run on the virtual clock.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable
from typing import Any, Final, cast

from quorumquake.harness.system.children import Frames, frame

_FIRST_PAUSE_S: Final = 0.1
_LONGEST_PAUSE_S: Final = 0.5  # under churn, several faults wait at once, and their questions take CPU from the servers


async def all_of[T](work: Iterable[Awaitable[T]]) -> list[T]:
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


async def cancel_all(tasks: Collection[asyncio.Task[Any]]) -> list[Exception]:
    """Cancel tasks, wait until all have ended, and return the errors of those that failed."""
    for task in tasks:
        task.cancel()
    return [ended for ended in await asyncio.gather(*tasks, return_exceptions=True) if isinstance(ended, Exception)]


def shield[T](inner: asyncio.Future[T]) -> asyncio.Future[T]:
    """Return a future with the outcome of ``inner``. If it is cancelled, ``inner`` goes on.

    ``asyncio.shield`` passes the error of an abandoned future to the loop's exception handler,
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


async def until[T](
    ask: Callable[[], Awaitable[T]],
    holds: Callable[[T], object],
    limit_s: float,
    pause_s: float | None = None,
    *,
    last_try: bool = True,
) -> T:
    """Ask until ``holds`` accepts the answer or the limit has passed, and return the last answer.

    It asks at least once, never cancels a question, and passes on its errors.

    Args:
        ask: the question.
        holds: whether an answer ends the wait.
        limit_s: on the clock of the event loop, which is virtual in a simulation.
        pause_s: between two questions; None for a pause that grows from 0.1 to 0.5 s.
        last_try: whether to ask once more if the limit passes during a pause.
    """
    now = asyncio.get_running_loop().time
    deadline = now() + limit_s
    growing_s = _FIRST_PAUSE_S
    while not holds(answer := await ask()) and now() < deadline:
        await asyncio.sleep(growing_s if pause_s is None else pause_s)
        growing_s = min(growing_s * 1.2, _LONGEST_PAUSE_S)
        if not last_try and now() >= deadline:
            break
    return answer


async def until_true(condition: Callable[[], bool], limit_s: float, pause_s: float) -> bool:
    """Wait like ``until`` for a condition that needs no ``await``; return whether it holds."""

    async def ask() -> bool:
        return condition()

    return await until(ask, bool, limit_s, pause_s)


async def retry[T, E: Exception](
    call: Callable[[], Awaitable[T]],
    error_type: type[E],
    limit_s: float,
    pause_s: float,
    is_final: Callable[[E], object] = lambda _: False,
) -> T:
    """Repeat a call while it raises ``error_type``. Raise the error if it is final, or if the limit has passed."""
    now = asyncio.get_running_loop().time
    deadline = now() + limit_s
    while True:
        try:
            return await call()
        except error_type as error:
            if is_final(error) or now() >= deadline:
                raise
        await asyncio.sleep(pause_s)


def real_time_runner() -> asyncio.Runner:
    """Return a runner with a new event loop of the standard library, whatever policy is set."""
    return asyncio.Runner(loop_factory=asyncio.SelectorEventLoop)


def run_in_real_time[T](main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on a new event loop of the standard library. An interrupt cancels it."""
    with real_time_runner() as runner:
        return runner.run(main)


class Framed(asyncio.Protocol):
    """Sends and receives messages over a socket in batches, because each wake-up takes CPU time from the cluster."""

    def __init__[T](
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
