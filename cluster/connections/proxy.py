"""A TCP proxy on the loopback interface that delays, holds and cuts the connections of the harness's own clients.

It does not look at the bytes, so it works with every protocol, also under TLS. ``nemesis.client_faults`` learns
from the clients when a commit is on its way.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from functools import partial
from typing import Final

from quorumquake.cluster.connections.tunnels import open_connection

Address = tuple[str, int]

LOOPBACK: Final = "127.0.0.1"
_CHUNK: Final = 1 << 16  # bytes


class Direction:
    """What happens to the data that flows in one direction, on all connections.

    Attributes:
        delay_s: how long each piece of data waits.
        waiting: the number of bytes that wait now.
    """

    def __init__(self) -> None:
        self.delay_s = 0.0
        self.waiting = 0
        self._flowing = asyncio.Event()
        self._flowing.set()

    def hold(self) -> None:
        """Let all data wait until ``release``."""
        self._flowing.clear()

    def release(self) -> None:
        """Let the data flow without delay."""
        self.delay_s = 0.0
        self._flowing.set()

    async def admit(self, size: int) -> None:
        """Wait until a chunk of data of this size may pass."""
        self.waiting += size
        try:
            if self.delay_s:
                await asyncio.sleep(self.delay_s)
            await self._flowing.wait()
        finally:
            self.waiting -= size


class Route:
    """The path through the proxy to one server.

    Attributes:
        server: its address.
        carries_commits: whether the proxy's two directions and ``cut`` act on it.
        link: both directions of this route alone.
        connections: the number of its connections.
    """

    def __init__(self, server: Address, *, carries_commits: bool) -> None:
        self.server = server
        self.carries_commits = carries_commits
        self.link = Direction()
        self.connections = 0

    async def forward(self, source: asyncio.StreamReader, target: asyncio.StreamWriter, direction: Direction) -> None:
        """Copy data until one side ends, and then close the target."""
        with contextlib.closing(target), contextlib.suppress(OSError):
            while data := await source.read(_CHUNK):
                await self.link.admit(len(data))
                if self.carries_commits:
                    await direction.admit(len(data))
                if target.is_closing():
                    return
                target.write(data)
                await target.drain()
            await self.link.admit(0)  # the end does not cross a partition either


class Proxy:
    """Forwards connections to any number of servers.

    Attributes:
        requests: the direction from the clients to the servers.
        replies: the direction from the servers to the clients.
        routes: the routes that have a name, by that name.
        turn: the lock held by the fault that controls the proxy.
    """

    def __init__(self) -> None:
        self.requests, self.replies = Direction(), Direction()
        self.routes: dict[str, Route] = {}
        self.turn = asyncio.Lock()
        self._listeners: list[asyncio.Server] = []
        self._servers: dict[asyncio.StreamWriter, asyncio.StreamWriter] = {}  # the server's side of each connection
        self._tasks: set[asyncio.Task[None]] = set()

    async def route(self, server: Address, name: str = "", *, carries_commits: bool = True) -> Address:
        """Listen at a new local address that forwards connections to ``server``, and return that address.

        A ``name`` registers the route in ``routes``. ``cut`` affects it only if it ``carries_commits``.
        """
        route = Route(server, carries_commits=carries_commits)
        if name:
            self.routes[name] = route
        listener = await asyncio.start_server(partial(self._accept, route), LOOPBACK, 0)
        self._listeners.append(listener)
        return listener.sockets[0].getsockname()

    def cut(self, *, only_clients: bool = False) -> int:
        """Abort the proxied connections to servers that receive commits, so not those to PD; return their number.

        ``only_clients`` closes only the client's side, so requests that the proxy holds still reach the server.
        """
        for client, server in self._servers.items():
            client.transport.abort()
            if not only_clients:
                server.transport.abort()
        return len(self._servers)

    @contextlib.contextmanager
    def healing(self) -> Iterator[None]:
        """Let all data flow again when the block ends."""
        try:
            yield
        finally:
            self.requests.release()
            self.replies.release()

    async def close(self) -> None:
        """Stop listening, and close all connections."""
        for listener in self._listeners:
            listener.close()
        self.cut()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _accept(self, route: Route, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(route, requests, client))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: client.close())

    async def _serve(self, route: Route, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        try:
            replies, server = await open_connection(*route.server)
        except OSError:
            return
        route.connections += 1
        if route.carries_commits:
            self._servers[client] = server
        try:
            await asyncio.gather(
                route.forward(requests, server, self.requests), route.forward(replies, client, self.replies)
            )
        finally:
            route.connections -= 1
            self._servers.pop(client, None)
            server.close()
