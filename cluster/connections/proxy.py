"""A TCP proxy on the loopback interface that delays, holds and cuts the connections of the harness's own clients.

It does not look at the bytes, so it works with every protocol, also under TLS. ``nemesis.client_faults`` learns
from the clients when a commit is on its way.
"""

import asyncio
import contextlib
import math
import socket
import time
from collections.abc import Iterator
from functools import partial
from typing import Final

from quorumquake.cluster.connections.packet_loss import lose_packets
from quorumquake.cluster.connections.tunnels import LOOPBACK, open_connection
from quorumquake.harness.system.aio import cancel_all

Address = tuple[str, int]

_CHUNK: Final = 1 << 16  # bytes
_MOST_CHUNKS: Final = 1_000  # under way in one direction of a connection
_CHANGE_S: Final = 0.1  # how soon waiting data notices that its link has changed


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


class RouteLink(Direction):
    """One direction of the path to one server, as a link of a network.

    Attributes:
        latency_s: how long the data is under way. Unlike ``delay_s``, it does not hold up the data behind it.
        kbit: the most kilobits a second; 0 for no limit.
        loss_ppm: how many of a million packets are lost.
        receivers: the proxy's sockets at which the data of this link arrives.
        passed: the bytes that have passed since the last ``change``.
        fastest_s: the shortest time that one of them was under way.
    """

    def __init__(self) -> None:
        super().__init__()
        self.receivers: set[socket.socket] = set()
        self.loss_ppm = 0
        self.change(is_cut=False)

    @contextlib.contextmanager
    def receiving(self, connection: asyncio.StreamWriter) -> Iterator[None]:
        """Let the loss of this link act on what arrives over a connection."""
        receiver = connection.get_extra_info("socket")
        self.receivers.add(receiver)
        if self.loss_ppm:
            lose_packets(receiver, self.loss_ppm)
        try:
            yield
        finally:
            self.receivers.discard(receiver)

    def change(self, *, is_cut: bool, latency_s: float = 0.0, kbit: int = 0, loss_ppm: int = 0) -> None:
        """Set the state of the link, and begin to count anew."""
        (self.hold if is_cut else self.release)()
        self.latency_s = latency_s
        self.kbit = kbit
        if loss_ppm != self.loss_ppm:
            for receiver in self.receivers:
                lose_packets(receiver, loss_ppm)
        self.loss_ppm = loss_ppm
        self.passed = 0
        self.fastest_s = math.inf
        self._changed_at = self._free_at = time.monotonic()

    async def carry(self, size: int, sent_at: float) -> None:
        """Wait until a chunk of data of this size has crossed the link."""
        if self.kbit:
            self._free_at = max(self._free_at, sent_at) + size * 8 / (1000 * self.kbit)
        due = (self._free_at if self.kbit else sent_at) + self.latency_s
        began = time.monotonic()
        while self._changed_at <= began and (left_s := due - time.monotonic()) > 0:  # noqa: ASYNC110
            await asyncio.sleep(min(left_s, _CHANGE_S))
        await self.admit(size)
        if sent_at >= self._changed_at:
            self.passed += size
            self.fastest_s = min(self.fastest_s, time.monotonic() - sent_at)


class Route:
    """The path through the proxy to one server.

    Attributes:
        server: its address.
        carries_commits: whether the proxy's two directions and ``cut`` act on it.
        requests: the link from the clients to this server.
        replies: the link back.
        connections: the number of its connections.
    """

    def __init__(self, server: Address, *, carries_commits: bool) -> None:
        self.server = server
        self.carries_commits = carries_commits
        self.requests, self.replies = RouteLink(), RouteLink()
        self.connections = 0

    async def forward(
        self, source: asyncio.StreamReader, target: asyncio.StreamWriter, link: RouteLink, direction: Direction
    ) -> None:
        """Copy data until one side ends, and then close the target."""
        under_way: asyncio.Queue[tuple[bytes, float]] = asyncio.Queue(_MOST_CHUNKS)

        async def read() -> None:
            with contextlib.suppress(OSError):
                while data := await source.read(_CHUNK):
                    await under_way.put((data, time.monotonic()))
                    if not link.latency_s:  # leave further data with the sender, as long as this waits
                        await under_way.join()
            await under_way.put((b"", time.monotonic()))  # the end does not cross a partition either

        reading = asyncio.create_task(read())
        try:
            with contextlib.closing(target), contextlib.suppress(OSError):
                while True:
                    data, sent_at = await under_way.get()
                    await link.carry(len(data), sent_at)
                    if data and self.carries_commits:
                        await direction.admit(len(data))
                    if not data or target.is_closing():
                        return
                    target.write(data)
                    await target.drain()
                    under_way.task_done()
        finally:
            reading.cancel()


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
        await cancel_all(self._tasks)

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
            with route.requests.receiving(client), route.replies.receiving(server):
                await asyncio.gather(
                    route.forward(requests, server, route.requests, self.requests),
                    route.forward(replies, client, route.replies, self.replies),
                )
        finally:
            route.connections -= 1
            self._servers.pop(client, None)
            server.close()
