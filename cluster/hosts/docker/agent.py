"""The program in a helper container on a remote engine. It runs commands and opens connections for the harness.

The harness passes this file to ``python3 -c``, so it imports only the standard library. Its standard input and output
carry any number of channels. A channel begins with a request and its answer, each one line of JSON. The program ends
with its input, so also when the harness is killed.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import struct
import sys
import time
from collections.abc import Callable
from typing import Any

_FRAME = struct.Struct("!II")  # the number of the channel, and the length of the data; no data closes the channel
_CHUNK = 1 << 16  # bytes
_LONGEST_LINE = 1 << 26


class Channel:
    """One conversation among those on a stream."""

    def __init__(self, channels: Channels, number: int) -> None:
        self.reader = asyncio.StreamReader(_LONGEST_LINE)
        self._channels = channels
        self._number = number

    def write(self, data: bytes) -> None:
        """Send data, unless the channel is closed."""
        if self._number in self._channels.open:
            self._channels.write(_FRAME.pack(self._number, len(data)) + data)

    def close(self) -> None:
        """End both directions."""
        self.write(b"")
        self._channels.forget(self._number)

    def send(self, message: dict[str, Any]) -> None:
        """Send a request or an answer as one line of JSON."""
        self.write(json.dumps(message).encode() + b"\n")

    async def receive(self) -> dict[str, Any] | None:
        """Read and decode the next line of JSON; return None if the channel ends first."""
        line = await self.reader.readline()
        return json.loads(line) if line.endswith(b"\n") else None

    async def join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Copy data from and to a connection until either ends."""

        async def send() -> None:
            with contextlib.closing(self), contextlib.suppress(OSError):
                while data := await reader.read(_CHUNK):
                    self.write(data)

        async def deliver() -> None:
            with contextlib.closing(writer), contextlib.suppress(OSError):
                while (data := await self.reader.read(_CHUNK)) and not writer.is_closing():
                    writer.write(data)
                    await writer.drain()

        await asyncio.gather(send(), deliver())


class Channels:
    """The channels on one stream. One that is not read never holds up the others: its data waits in memory."""

    def __init__(self, write: Callable[[bytes], object]) -> None:
        self.write = write
        self.open: dict[int, Channel] = {}
        self._last = 0

    def add(self) -> Channel:
        """Open and return a channel with the next number, on the connection that all channels share.

        Only the harness opens channels, and it sends its request at once.
        """
        self._last += 1
        self.open[self._last] = Channel(self, self._last)
        return self.open[self._last]

    def forget(self, number: int) -> None:
        """End a channel on this side."""
        if channel := self.open.pop(number, None):
            channel.reader.feed_eof()

    async def read(self, stream: asyncio.StreamReader, on_new: Callable[[Channel], object] = lambda _: None) -> None:
        """Pass each frame of the stream to its channel until the stream ends. ``on_new`` receives each new channel."""
        with contextlib.suppress(asyncio.IncompleteReadError):
            while True:
                number, length = _FRAME.unpack(await stream.readexactly(_FRAME.size))
                data = await stream.readexactly(length)
                if number > self._last:
                    on_new(self.add())
                if not data:
                    self.forget(number)
                elif number in self.open:
                    self.open[number].reader.feed_data(data)
        for number in list(self.open):
            self.forget(number)


async def _serve(channel: Channel) -> None:
    with contextlib.closing(channel):
        request = await channel.receive() or {}
        if "run" in request:
            channel.send(await _run(request["run"], request["stdin"], request["limit_s"]))
        elif "connect" in request:
            try:
                reader, writer = await asyncio.open_connection(*request["connect"])
            except OSError:
                channel.send({"connected": False})
            else:
                channel.send({"connected": True})
                await channel.join(reader, writer)
        else:
            channel.send({"time_ns": time.time_ns()})


async def _run(command: list[str], stdin: str, limit_s: float) -> dict[str, Any]:
    pipe = asyncio.subprocess.PIPE
    try:
        process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe)
    except OSError:
        return {"missing": True}
    try:
        out, err = await asyncio.wait_for(process.communicate(stdin.encode()), limit_s)
    except asyncio.TimeoutError:  # the image of a user may have Python 3.9
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        return {"hangs": True}
    return {"status": process.returncode, "out": out.decode(errors="replace"), "err": err.decode(errors="replace")}


async def _main() -> None:
    loop = asyncio.get_running_loop()
    stream = asyncio.StreamReader()
    tasks = set()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(stream), sys.stdin)
    output, _ = await loop.connect_write_pipe(asyncio.Protocol, sys.stdout)

    def serve(channel: Channel) -> None:
        tasks.add(task := loop.create_task(_serve(channel)))
        task.add_done_callback(tasks.discard)

    await Channels(output.write).read(stream, serve)


if __name__ == "__main__":
    asyncio.run(_main())
