"""One process of a driver under supervision: its requests, their replies, and how it fails."""

import asyncio
import os
import shlex
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import GenericAlias
from typing import BinaryIO, Final, Literal, NamedTuple

import msgspec

from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.connections.tunnels import go_environment
from quorumquake.cluster.tikv.clients.driver import protocol
from quorumquake.cluster.tikv.clients.driver.group import ProcessGroup, describe_exit
from quorumquake.cluster.tikv.clients.driver.protocol import Hello, HelloRequest, Reply, Request
from quorumquake.harness.core.credentials import public_command
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import Framed, run_in_real_time
from quorumquake.harness.system.children import frame

GRACE_MS: Final = 5000  # by which a reply may be late
TICK_MS: Final = 250

FailureKind = Literal["crash", "hang", "nonsense"]

_encode: Final = msgspec.msgpack.Encoder().encode


class Failure(NamedTuple):
    """Why a driver has ended: a word, a sentence without its full stop, and the end of its standard error."""

    kind: FailureKind
    how: str
    last_lines: tuple[str, ...] = ()


class DriverEnded(ConnectionError):
    """The driver ended before it replied. ``failure`` is None if the driver is not to blame."""

    def __init__(self, reason: str, failure: Failure | None) -> None:
        super().__init__(reason)
        self.failure = failure


class _Nonsense(Exception):
    """The driver has broken the protocol. The text follows the words "the driver"."""


class DriverProcess(Framed):
    """A driver, which is killed if it hangs or breaks the protocol. Requests wait until it has replied to ``hello``.

    Args:
        command: the program and its arguments.
        prepare: returns the first request; the program starts after that. A StoreError ends all requests.
        log: a file that gets the driver's standard error; None: our own standard error does.
        on_failure: is called if the driver fails, also if no request is open.
        replies: the type of its replies.
    """

    def __init__(
        self,
        command: Sequence[str],
        prepare: Callable[[], Awaitable[HelloRequest]],
        log: BinaryIO | None = None,
        on_failure: Callable[[Failure], object] = lambda _: None,
        replies: type[Reply] = Reply,
    ) -> None:
        super().__init__(_encode, msgspec.msgpack.Decoder(GenericAlias(list, replies)).decode, self._pass_on)
        self._on_failure = on_failure
        self._group: ProcessGroup | None = None
        self._waiting: dict[int, tuple[Request, asyncio.Future[Reply], int]] = {}  # with ``_clock_ms`` at the call
        self._greeting: HelloRequest | None = None  # while it waits for its reply
        self._is_greeted_or_ended = asyncio.Event()
        self._clock_ms = 0  # counts ticks, so it stands still while this process is paused or starved
        self._greeted_ms = 0
        self._end_reason = ""
        self.hello: Hello | None = None
        self.failure: Failure | None = None
        self.has_ended = False
        self._supervising = self._loop.create_task(self._supervise(command, prepare, log))
        self._supervising.add_done_callback(lambda _: self.close())  # the end of ``asyncio.run`` cancels it

    @property
    def pid(self) -> int:
        """Its process id, once it has started."""
        assert self._group is not None
        return self._group.pid

    async def greeted(self) -> Hello:
        """Wait for the reply to ``hello``. Raise DriverEnded if there will be none."""
        await self._is_greeted_or_ended.wait()
        if self.hello is None:
            raise DriverEnded(self._end_reason, self.failure)
        return self.hello

    def call(self, request: Request) -> asyncio.Future[Reply]:
        """Send a request. The future raises DriverEnded if there will be no valid reply."""
        reply: asyncio.Future[Reply] = self._loop.create_future()
        if self.has_ended:
            self._refuse(reply)
        else:
            self._waiting[request.id] = (request, reply, self._clock_ms)
            self.send(request)
        return reply

    def close(self) -> None:
        """Kill the driver and its children, and end all requests. That is no failure."""
        if not self.has_ended:
            if self._group is not None:
                self._group.kill()
            self._end("the driver was closed")

    async def _supervise(
        self, command: Sequence[str], prepare: Callable[[], Awaitable[HelloRequest]], log: BinaryIO | None
    ) -> None:
        try:
            self._greeting = await prepare()
        except StoreError as error:
            self._end(f"the driver was not started: {error}")
            return
        environment = go_environment(next(iter(self._greeting.pd), ""))
        try:
            self._group = ProcessGroup(command, environment, self.data_received, log)
        except OSError as error:
            self._report(Failure("crash", f"the driver cannot be started: {error.strerror}"))
            return
        self._group.write(frame(_encode([self._greeting])))
        while not self.has_ended:
            await asyncio.sleep(TICK_MS / 1000)
            self._tick(self._group)

    # Replies.

    def data_received(self, data: bytes) -> None:
        """Pass on the replies that ``data`` completes. No bytes are the end of the driver's output."""
        if not data:
            self._fail("crash")
            return
        try:
            super().data_received(data)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            self._fail("nonsense", f"wrote a frame that is no array of replies: {str(error)[:200]}")
        except _Nonsense as error:
            self._fail("nonsense", str(error))
        else:
            if self._frames.awaited_length() > protocol.MAX_FRAME:  # so is any text, read as a length
                text = self._frames.peek(80)
                self._fail("nonsense", f"wrote text or a frame above 64 MiB to its standard output: {text!r}")

    def _pass_on(self, reply: Reply) -> None:
        if self._greeting is not None:
            self._accept_hello(self._greeting, reply)
            return
        if (waiting := self._waiting.get(reply.id)) is None:
            raise _Nonsense(f"replied with the `id` {reply.id}, which no open request has")
        request, future, _ = waiting
        self._check(request, reply)
        del self._waiting[reply.id]
        if not future.done():  # its caller was not cancelled
            future.set_result(reply)

    def _accept_hello(self, request: HelloRequest, reply: Reply) -> None:
        assert self._group is not None
        if reply.id != request.id:
            raise _Nonsense(f"replied to `hello` with the `id` {reply.id} instead of {request.id}")
        self._check(request, reply)
        self.hello = Hello(reply.library, reply.library_version, frozenset(reply.can))
        self._greeting = None
        self._greeted_ms = self._clock_ms
        self._is_greeted_or_ended.set()
        self.connection_made(self._group)

    def _check(self, request: Request, reply: Reply) -> None:
        if defect := protocol.find_defect(request, reply, self.hello.can if self.hello else ()):
            raise _Nonsense(f"replied to `{request.op}` with {defect}")

    # Failures.

    def _tick(self, group: ProcessGroup) -> None:
        """Detect a driver that has exited, or is late with a reply."""
        self._clock_ms += TICK_MS
        has_exited = group.has_exited()
        group.read_output()  # a reply that we have not read yet is neither late nor lost
        if has_exited:
            self._fail("crash")
        elif late := self._find_overdue():
            limits = f"its `timeout_ms` of {late.timeout_ms} and {GRACE_MS / 1000:g} s more"
            self._fail("hang", f"did not reply to `{late.op}` within {limits}")

    def _find_overdue(self) -> Request | None:
        if self._greeting is not None:
            sent = [(self._greeting, 0)]
        else:
            sent = [(request, max(at_ms, self._greeted_ms)) for request, _, at_ms in self._waiting.values()]
        due_ms = self._clock_ms - GRACE_MS - TICK_MS  # a request may have come just before a tick
        return next((request for request, at_ms in sent if at_ms + request.timeout_ms <= due_ms), None)

    def _fail(self, kind: FailureKind, what: str = "") -> None:
        """Kill the driver, and report ``what`` it did, or else how it exited."""
        if self.has_ended or self._group is None:
            return
        code = self._group.kill()
        how = f"the driver {what or describe_exit(code)}"
        self._group.write_log(f"quorumquake: {how}\n".encode())
        self._report(Failure(kind, how, self._group.last_lines()))

    def _report(self, failure: Failure) -> None:
        self.failure = failure
        self._end(failure.how)
        self._on_failure(failure)

    def _end(self, reason: str) -> None:
        self.has_ended = True
        self._end_reason = reason
        self._transport = None
        if not self._supervising.done():  # otherwise asyncio would not log its error
            self._supervising.cancel()
        self._is_greeted_or_ended.set()
        waiting, self._waiting = self._waiting, {}
        for _, future, _ in waiting.values():
            if not future.done():
                self._refuse(future)

    def _refuse(self, future: asyncio.Future[Reply]) -> None:
        future.set_exception(DriverEnded(self._end_reason, self.failure))
        future.exception()  # prevents a warning if nothing awaits the future


def ask_hello(command: Sequence[str]) -> Hello:
    """Start a driver without a cluster, and return what it says about itself. It blocks, also in an event loop.

    Raises:
        EnvironmentFailure: the driver gives no valid reply. The message ends with its last lines.
    """
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return run_in_real_time(_greet(command))
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(ask_hello, command).result()


async def _greet(command: Sequence[str]) -> Hello:
    async def prepare() -> HelloRequest:
        return protocol.hello_request([])

    with Path(os.devnull).open("wb") as no_log:  # noqa: ASYNC230 (it cannot block)
        driver = DriverProcess(command, prepare, no_log)
        try:
            return await driver.greeted()
        except DriverEnded as ended:
            lines = ended.failure.last_lines if ended.failure else ()
            raise EnvironmentFailure("\n  ".join([f"{public_command(shlex.join(command))}: {ended}", *lines])) from None
        finally:
            driver.close()
