"""A helper container that runs ``agent.py``, and the connection to it through the API of the engine."""

import asyncio
import concurrent.futures
import contextlib
import inspect
import socket
import ssl
import struct
import threading
from collections.abc import Coroutine, Sequence
from typing import Any, Final

import docker.errors
import docker.types

from quorumquake.cluster.hosts.docker import agent
from quorumquake.cluster.hosts.docker.engine import HELPER_PART, PART, Engine, fixed_address, remove_container
from quorumquake.cluster.hosts.docker.images import ensure_helper_image
from quorumquake.cluster.linux.machine import COMMAND_S, NOT_INSTALLED, CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure

ANSWER_S: Final = 60  # also on a busy machine, and for the first request, which waits for Python to start
OUTPUT_FRAME: Final = struct.Struct("!B3xI")  # precedes a container's output: 1 or 2 for the stream, the length
_NOT_NOW: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
_CHUNK: Final = 1 << 16  # bytes


class AgentContainer:
    """A helper that is created at the first request, and again if it has gone. It ends with this process.

    It has an event loop in a thread of its own, so it serves blocking callers and any other loop. Call its coroutines
    through ``submit``, and ``close`` in the end.

    Args:
        engine: the Docker engine.
        name: the name of the container.
        labels: its labels.
        network: ``none``; ``container:ID``, whose network it may change; or the name of a network.
        address: its address in the network with that name.
    """

    def __init__(self, engine: Engine, name: str, labels: dict[str, str], network: str, address: str = "") -> None:
        self._engine = engine
        self._name = name
        self._labels = labels
        self._network = network
        self._address = address
        self._id = ""
        self._attached: _Attached | None = None
        self._creating = threading.Lock()  # the thread of a cancelled call goes on
        self._closed = False
        self._turn = asyncio.Lock()
        self._end = asyncio.Event()
        self._runner = asyncio.Runner(loop_factory=asyncio.SelectorEventLoop)
        self._loop = self._runner.get_loop()
        self._thread = threading.Thread(target=self._serve, name=name, daemon=True)
        self._thread.start()

    def _serve(self) -> None:
        with self._runner:
            self._runner.run(self._end.wait())
            if self._attached is not None:
                self._attached.close()

    def submit[T](self, work: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        """Schedule a coroutine on the event loop that talks to the container; return its future. Thread-safe."""
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def close(self) -> None:
        """Remove the container. One that cannot be removed ends by itself. Blocks."""
        with self._creating:
            was_closed, self._closed = self._closed, True
            with contextlib.suppress(EnvironmentFailure):
                self._remove()
        if not was_closed:
            self._loop.call_soon_threadsafe(self._end.set)
        self._thread.join()

    async def open(self, request: dict[str, Any]) -> tuple[agent.Channel, dict[str, Any]]:
        """Send a request to the program in the container on a new channel; return the channel and the answer.

        The caller closes the channel. This creates the container if it does not run.

        Raises:
            EnvironmentFailure: the container cannot be created, or does not answer.
        """
        async with self._turn:
            if self._attached is None or self._attached.has_ended:
                self._attached = _Attached(await self._engine.call(self._create))
            attached = self._attached
        channel = attached.channels.add()
        channel.send(request)
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(channel.close)
            with contextlib.suppress(TimeoutError):
                if (answer := await asyncio.wait_for(channel.receive(), ANSWER_S)) is not None:
                    on_failure.pop_all()
                    return channel, answer
        reason = f": {attached.complaint}" if attached.complaint else ""
        raise EnvironmentFailure(f"the helper container {self._name} does not answer{reason}")

    async def ask(self, **request: Any) -> dict[str, Any]:
        """Send one request to the agent, and return its answer. Raises like ``open``.

        The answer to an empty request has the agent's ``time_ns``.
        """
        channel, answer = await self.open(request)
        channel.close()
        return answer

    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a program of the image. Raises like ``open``, and if the program hangs."""
        answer = await self.ask(run=list(command), stdin=stdin, limit_s=COMMAND_S)
        if "hangs" in answer:
            raise EnvironmentFailure(f"{command[0]} did not end within {COMMAND_S:g} s in {self._name}")
        if "missing" in answer:
            return CommandResult(NOT_INSTALLED, "", f"the image of the helper containers has no {command[0]}")
        return CommandResult(**answer)

    def _create(self) -> Any:
        """Create and start the container; return the connection to its input and output."""
        with self._creating:
            if self._closed:
                raise EnvironmentFailure(f"the helper container {self._name} was removed")
            self._remove()
            try:
                self._id = self._engine.api.create_container(**self._description())["Id"]
                streams = dict.fromkeys(("stdin", "stdout", "stderr", "stream"), 1)
                connection = self._engine.api.attach_socket(self._id, streams)
                self._engine.api.start(self._id)
            except docker.errors.NotFound:
                raise EnvironmentFailure(f"the network of the helper container {self._name} is gone") from None
            return connection

    def _description(self) -> dict[str, Any]:
        return {
            "image": ensure_helper_image(self._engine),
            "name": self._name,
            "entrypoint": ["python3", "-I", "-S", "-c", inspect.getsource(agent)],
            "labels": {**self._labels, PART: HELPER_PART},
            "stdin_open": True,  # without ``detach``, the engine closes it with our connection
            "networking_config": fixed_address(self._engine, self._network, self._address) if self._address else None,
            "host_config": self._engine.api.create_host_config(
                network_mode=self._network,
                auto_remove=True,
                tmpfs={"/run": ""},  # for the lock of iptables
                cap_drop=["ALL"],
                cap_add=[] if self._address else ["NET_ADMIN", "NET_RAW"],
                security_opt=["no-new-privileges"],
                log_config=docker.types.LogConfig(type="none"),  # its output is all the traffic of the clients
            ),
        }

    def _remove(self) -> None:
        if self._id:
            self._engine.call_blocking(remove_container, self._engine, self._id)
            self._id = ""


class _Attached:
    """The input and output of a container. It uses the socket directly, because asyncio takes none with TLS.

    Attributes:
        complaint: the last line of the container's standard error.
    """

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._socket = getattr(connection, "_sock", connection)  # without TLS, the SDK returns a file
        if not isinstance(self._socket, socket.socket):
            raise EnvironmentFailure("DOCKER_HOST must be unix:// or tcp://: forward the engine's socket by `ssh -L`")
        self._socket.setblocking(False)
        self._loop = asyncio.get_running_loop()
        self._unsent = bytearray()
        self._received = bytearray()
        self._output = asyncio.StreamReader()
        self.has_ended = False
        self.complaint = ""
        self.channels = agent.Channels(self._write)
        self._reading = self._loop.create_task(self.channels.read(self._output))
        self._loop.add_reader(self._socket, self._read)

    def close(self) -> None:
        """Close the connection, and so all channels."""
        if not self.has_ended:
            self.has_ended = True
            self._loop.remove_reader(self._socket)
            self._loop.remove_writer(self._socket)
            self._output.feed_eof()
            self._connection._response.close()  # noqa: SLF001 (the SDK has no other way)
            self._socket.close()

    def _write(self, data: bytes) -> None:
        if not self.has_ended:
            if not self._unsent:
                self._loop.add_writer(self._socket, self._send)
            self._unsent += data

    def _send(self) -> None:
        try:
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent[:_CHUNK])]
        except _NOT_NOW:
            return
        except OSError:
            self._unsent.clear()  # ``_read`` sees the end, after the last output
        self._loop.remove_writer(self._socket)

    def _read(self) -> None:
        try:
            while data := self._socket.recv(_CHUNK):
                self._unwrap(data)
        except _NOT_NOW:
            return
        except OSError:
            pass
        self.close()

    def _unwrap(self, data: bytes) -> None:
        self._received += data
        while len(self._received) >= OUTPUT_FRAME.size:
            stream, length = OUTPUT_FRAME.unpack_from(self._received)
            if len(self._received) < (end := OUTPUT_FRAME.size + length):
                return
            piece = bytes(self._received[OUTPUT_FRAME.size : end])
            del self._received[:end]
            if stream == 1:
                self._output.feed_data(piece)
            elif piece.strip():
                self.complaint = piece.decode(errors="replace").strip().splitlines()[-1]
