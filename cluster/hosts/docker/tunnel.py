"""An HTTP proxy on the loopback interface that leads into the network of a cluster on a remote engine.

Its connections leave from a helper container with an address of its own there. So faults treat the clients as they do
on a local engine: partitions spare them, and a dead server refuses them at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import re
import resource
from typing import Final

from quorumquake.cluster.hosts import tunnels
from quorumquake.cluster.hosts.docker.agent_container import AgentContainer
from quorumquake.cluster.hosts.docker.engine import Engine, remove_container
from quorumquake.cluster.hosts.docker.labels import CLUSTER
from quorumquake.harness.core.errors import EnvironmentFailure

_REQUEST: Final = re.compile(rb"(?:(CONNECT) |[A-Z]+ http://)([\d.]+):(\d{1,5})[ /]")
_OPEN_FILES: Final = 10_000  # each client has some 20 connections, and macOS begins with a limit of 256


class Tunnel:
    """The way to the subnet of a cluster. It leads nowhere else. Only the holder of the cluster's lock opens it."""

    def __init__(self, engine: Engine, cluster: str, subnet: str) -> None:
        self._engine = engine
        self._subnet = subnet
        self._name = f"qq.{cluster}.tunnel"
        last = str(ipaddress.IPv4Network(subnet)[-2])  # nodes take the first addresses
        self._helper = AgentContainer(engine, self._name, {CLUSTER: cluster}, f"qq-{cluster}", last)
        self._connections: set[asyncio.Task[None]] = set()
        self._undo = contextlib.ExitStack()
        self._undo.callback(self._helper.close)

    async def open(self) -> None:
        """Start the helper and the proxy, and add the route.

        Raises:
            EnvironmentFailure: the helper does not start.
        """
        _allow_open_files()
        await self._engine.call(remove_container, self._engine, self._name)  # that of a killed run may still be ending
        await asyncio.wrap_future(self._helper.submit(self._helper.ask()))
        server = self._helper.submit(asyncio.start_server(self._accept, tunnels.LOOPBACK, 0)).result()
        self._undo.callback(lambda: self._helper.submit(_stop_listening(server)).result())
        self._undo.enter_context(tunnels.route(self._subnet, server.sockets[0].getsockname()[1]))

    def close(self) -> None:
        """Undo all that. Blocks."""
        self._undo.close()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(reader, writer))
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)
        task.add_done_callback(lambda _: writer.close())

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Lead a connection to the server that its first request names. Close it if that does not accept it."""
        with contextlib.suppress(OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError, EnvironmentFailure):
            head = await reader.readuntil(b"\r\n\r\n")
            request = _REQUEST.match(head)
            if not request or not tunnels.is_in(request[2].decode(), self._subnet):
                return
            channel, answer = await self._helper.open({"connect": [request[2].decode(), int(request[3])]})
            with contextlib.closing(channel):
                if not answer["connected"]:
                    return
                if request[1]:
                    writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
                else:
                    channel.write(head)  # servers accept a whole URL, and httpx has a connection for each server
                await channel.join(reader, writer)


async def _stop_listening(server: asyncio.Server) -> None:
    server.close()


def _allow_open_files() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _OPEN_FILES if hard == resource.RLIM_INFINITY else min(_OPEN_FILES, hard)
    if 0 <= soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
