"""A Go process that takes one request in JSON on each line, carries them out at the same time, and replies likewise."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, BinaryIO, Final, Generic, Protocol, TypeVar

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure

_GRACE_S: Final = 60.0  # the program keeps each limit itself, unless it gets no processor
_LINE_BYTES: Final = 2**30  # the records of a replica are one line


class Numbered(Protocol):
    """A reply."""

    @property
    def id(self) -> int:
        """The number of its request."""
        ...


R = TypeVar("R", bound=Numbered)


class LineProcess(Generic[R]):
    """Matches replies to requests. A request that is cancelled still runs to its end, so it releases its lock."""

    def __init__(self, name: str, reply_type: type[R], process: Process) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._name = name
        self._reply_type = reply_type
        self._requests = process.stdin
        self._replies = process.stdout
        self._numbers = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[R | None]] = {}
        self._failure = ""

    def send(self, **fields: Any) -> None:
        """Write one line."""
        self._requests.write(msgspec.json.encode(fields) + b"\n")

    async def ask(self, op: str, limit_s: float, **fields: Any) -> R:
        """Return the reply to a request. Raise an EnvironmentFailure if the program gives none."""
        if self._failure:
            raise EnvironmentFailure(self._failure)
        number = next(self._numbers)
        self._waiting[number] = asyncio.get_running_loop().create_future()
        try:
            self.send(id=number, op=op, limit_ms=max(1, round(limit_s * 1000)), **fields)
            async with asyncio.timeout(limit_s + _GRACE_S):
                reply = await self._waiting[number]
        except TimeoutError:
            raise EnvironmentFailure(f"{self._name} has not answered for {_GRACE_S:g} s") from None
        finally:
            del self._waiting[number]
        if reply is None:
            raise EnvironmentFailure(self._failure)
        return reply

    async def read_replies(self) -> None:
        """Deliver replies until the program ends. Then fail all requests."""
        decoder = msgspec.json.Decoder(self._reply_type)
        try:
            async for line in self._replies:
                reply = decoder.decode(line)
                self._deliver(reply.id, reply)
        except (msgspec.DecodeError, ValueError) as error:
            self._failure = f"{self._name} has sent a malformed reply: {error}"
        finally:
            self._failure = self._failure or f"{self._name} has ended: see the log of the clients"
            for number in self._waiting:
                self._deliver(number, None)

    def _deliver(self, number: int, reply: R | None) -> None:
        if (waiter := self._waiting.get(number)) and not waiter.done():
            waiter.set_result(reply)


@contextlib.asynccontextmanager
async def line_process(
    name: str, reply_type: type[R], command: Sequence[str], environment: Mapping[str, str] | None, log: BinaryIO | None
) -> AsyncIterator[LineProcess[R]]:
    """Run a program until the block ends. Ctrl-C does not reach it, so it can go on during the healing."""
    try:
        child = await asyncio.create_subprocess_exec(
            *command, stdin=PIPE, stdout=PIPE, stderr=log, env=environment, limit=_LINE_BYTES, start_new_session=True
        )
    except OSError as error:
        raise EnvironmentFailure(f"{name} cannot start: {error}") from None
    process = LineProcess(name, reply_type, child)
    reader = asyncio.create_task(process.read_replies())
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            child.kill()
        await reader
        await child.wait()
