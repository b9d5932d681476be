"""A Go process that takes one request in JSON on each line, and replies likewise."""

import asyncio
import contextlib
import os
import signal
from asyncio.subprocess import PIPE, Process
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import IO, Final

import msgspec

_LINE_BYTES: Final = 2**30  # the records of a replica are one line
_encode: Final = msgspec.json.Encoder().encode


class NoReply(Exception):
    """The process has ended without a reply."""


class Exited(NoReply):
    """The process has exited or was killed. ``code`` is its exit code, or minus the number of the signal."""

    def __init__(self, code: int | None) -> None:
        super().__init__("client-go has ended")
        self.code = code


class LineProcess[R]:
    """Matches replies to requests by a key, and discards a reply that no request awaits. Always call ``close``."""

    def __init__(self, child: Process, decode: Callable[[bytes], R], key_of: Callable[[R], Hashable]) -> None:
        assert child.stdin is not None
        assert child.stdout is not None
        self._child = child
        self._requests = child.stdin
        self._replies = child.stdout
        self._waiting: dict[Hashable, asyncio.Future[R | None]] = {}
        self._malformed = ""
        self._reader = asyncio.create_task(self._read(decode, key_of))
        self._reader.add_done_callback(self._fail_requests)

    @property
    def has_ended(self) -> bool:
        """Whether the process is gone, and all its replies are delivered."""
        return self._reader.done()

    def send(self, message: object) -> None:
        """Write one line, unless the process has ended."""
        if not self._requests.is_closing():
            self._requests.write(_encode(message) + b"\n")

    async def ask(self, request: object, limit_s: float, key: Hashable = None) -> R:
        """Return the reply to a request.

        After a timeout or a cancellation, the process goes on, and its reply may still come. So do not use the key
        again with this process.

        Raises:
            TimeoutError: no reply has come within the limit.
            Exited: the process has ended.
            NoReply: it has sent a malformed or too long line, and was killed for that.
        """
        if not self.has_ended:
            self.send(request)
            waiter = self._waiting[key] = asyncio.get_running_loop().create_future()
            try:
                async with asyncio.timeout(limit_s):
                    if (reply := await waiter) is not None:
                        return reply
            finally:
                del self._waiting[key]
        if self._malformed:
            raise NoReply(f"client-go has sent a malformed reply: {self._malformed}")
        raise Exited(self._child.returncode)

    def kill(self) -> None:
        """Kill the process, which fails the open requests."""
        if self._child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._child.pid, signal.SIGKILL)  # ``Process.kill`` may reap it, and asyncio then warns

    async def close(self) -> None:
        """Kill the process, and wait until it is gone."""
        self.kill()
        await asyncio.wait([self._reader])

    async def _read(self, decode: Callable[[bytes], R], key_of: Callable[[R], Hashable]) -> None:
        try:
            while (line := await self._replies.readline()).endswith(b"\n"):
                reply = decode(line)
                self._deliver(key_of(reply), reply)
        except (msgspec.DecodeError, ValueError) as error:
            self._malformed = str(error)
        finally:
            self.kill()  # a process that is exiting keeps its exit code
            self._requests.close()
            await self._replies.read()  # ``wait`` also waits for the end of the output
            await self._child.wait()

    def _fail_requests(self, _reader: object) -> None:
        for key in self._waiting:
            self._deliver(key, None)

    def _deliver(self, key: Hashable, reply: R | None) -> None:
        if (waiter := self._waiting.get(key)) and not waiter.done():
            waiter.set_result(reply)


async def start_process[R](
    command: Sequence[str],
    environment: Mapping[str, str] | None,
    log: IO[bytes] | None,
    decode: Callable[[bytes], R],
    key_of: Callable[[R], Hashable] = lambda _: None,
) -> LineProcess[R]:
    """Start a program. Ctrl-C does not reach it, so it can finish its work. Raises OSError.

    Args:
        command: the program and its arguments.
        environment: that of the process; None for ours.
        log: the file for its standard error; None for ours.
        decode: converts a line to a reply.
        key_of: returns the key of a reply's request. Without it, only one request may be open.
    """
    child = await asyncio.create_subprocess_exec(
        *command, stdin=PIPE, stdout=PIPE, stderr=log, env=environment, limit=_LINE_BYTES, start_new_session=True
    )
    return LineProcess(child, decode, key_of)
