"""The pipes to a driver under test. Unlike in a run, a test can send any bytes, and the driver never restarts."""

import asyncio
import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from quorumquake.cluster.connections.tunnels import go_environment
from quorumquake.cluster.tikv.clients.driver.group import ProcessGroup, describe_exit
from quorumquake.cluster.tikv.clients.driver.process import GRACE_MS
from quorumquake.cluster.tikv.clients.driver.protocol import MAX_FRAME
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import until_true
from quorumquake.harness.system.children import Frames, frame
from quorumquake.harness.test_driver.messages import ContractError, Message, check_format, notation

GRACE_S: Final = GRACE_MS / 1000
_FRAMES: Final = (
    "The standard output has only frames: a length of 4 bytes, big-endian, and then one MessagePack array of maps "
    "with string keys."
)
_ONE_REPLY: Final = "A request with an `id` gets exactly one reply with that `id`. Other requests get none."
IN_TIME: Final = "A reply comes within `timeout_ms`, and its frame is flushed."


class _OpenRequest(NamedTuple):
    request: Message
    deadline_s: float


class DriverLink:
    """One process of a driver, started as in a run. Its methods raise a ContractError if the driver breaks a rule.

    Raises:
        EnvironmentFailure: the command cannot be started.
    """

    def __init__(self, command: Sequence[str]) -> None:
        self._output = asyncio.StreamReader()
        self._frames = Frames()
        self._open: dict[int, _OpenRequest] = {}
        self._replies: dict[int, Message] = {}
        self._exit_code: int | None = None
        self._no_log = Path(os.devnull).open("wb")  # noqa: SIM115 (``kill`` closes it)
        try:
            self._group = ProcessGroup(command, go_environment(""), self._keep_output, self._no_log)
        except OSError as error:
            self._no_log.close()
            raise EnvironmentFailure(f"cannot start the driver {command[0]}: {error.strerror}") from None

    def frame_of(self, *requests: Message) -> bytes:
        """Return one frame with these requests, and expect their replies from now on."""
        for request in requests:
            if "id" in request:
                deadline_s = time.monotonic() + request["timeout_ms"] / 1000 + GRACE_S
                self._open[request["id"]] = _OpenRequest(request, deadline_s)
        return frame(msgspec.msgpack.encode(requests))

    def write(self, data: bytes) -> None:
        """Write to the driver's input without waiting."""
        self._group.write(data)

    def send(self, *requests: Message) -> None:
        """Send requests in one frame."""
        self.write(self.frame_of(*requests))

    async def reply_to(self, request: Message, if_late: str = IN_TIME) -> Message:
        """Wait for the reply to a request that was sent. A late reply breaks the rule ``if_late``."""
        while waiting := self._open.get(request["id"]):
            try:
                async with asyncio.timeout(waiting.deadline_s - time.monotonic()):
                    has_more = await self._receive(request)
            except TimeoutError:
                self._refuse_unread(request)
                if not self._group.has_exited():
                    raise ContractError(if_late, request, f"no reply, {GRACE_S:g} s after the time limit") from None
                has_more = False
            if not has_more:
                raise ContractError("A driver runs until its input ends.", request, await self._how_ended())
        return self._replies.pop(request["id"])

    async def end_input(self) -> None:
        """Close the driver's input, and wait for its exit."""
        self._group.write_eof()
        if not await self._exits_within(2 * GRACE_S):
            raise ContractError("A driver exits when its input ends.", None, f"it still runs after {2 * GRACE_S:g} s")
        self._group.read_output()  # a buffered print appears only now
        self.kill()
        self._output.feed_eof()
        while await self._receive(None):
            pass

    def kill(self) -> list[str]:
        """End the driver's process group, and return the last lines of its standard error."""
        if self._exit_code is None:
            self._exit_code = self._group.kill()
            self._no_log.close()
        return list(self._group.last_lines())

    async def _exits_within(self, seconds: float) -> bool:
        return await until_true(self._group.has_exited, seconds, 0.01)

    async def _how_ended(self) -> str:
        if not await self._exits_within(GRACE_S):
            return "it closed its standard output"
        self.kill()
        return f"it {describe_exit(self._exit_code or 0)}"

    def _keep_output(self, data: bytes) -> None:
        if data:
            self._output.feed_data(data)
        else:
            self._output.feed_eof()

    async def _receive(self, awaited: Message | None) -> bool:
        """Read some output, and keep the replies in it. Return False at the end of the output."""
        data = await self._output.read(MAX_FRAME)
        for body in self._frames.feed(data):
            for reply in _replies_in(bytes(body), awaited):
                self._accept(reply)
        if not data or self._frames.awaited_length() > MAX_FRAME:
            self._refuse_unread(awaited)
        return bool(data)

    def _refuse_unread(self, awaited: Message | None) -> None:
        if unread := self._frames.peek(40):
            raise ContractError(_FRAMES, awaited, f"output that is no whole frame, and begins with {notation(unread)}")

    def _accept(self, reply: Message) -> None:
        number = reply.get("id")
        waiting = self._open.pop(number, None) if isinstance(number, int) else None
        check_format(reply, waiting.request if waiting else None)
        if waiting is None:
            raise ContractError(_ONE_REPLY, None, reply)
        self._replies[reply["id"]] = reply


def _replies_in(body: bytes, awaited: Message | None) -> list[Message]:
    content = body
    try:
        content = msgspec.msgpack.decode(body)
        return msgspec.convert(content, list[Message])
    except msgspec.DecodeError, ValueError, TypeError, RecursionError:
        raise ContractError(_FRAMES, awaited, f"a frame with {notation(content)}") from None
