"""Controls the server of one host: one order at a time, each noted before it is given, and awaited."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeVar

from quorumquake.cluster.hosts.exits import OrderedStops
from quorumquake.cluster.hosts.host import Host, Order, ServerState, Status
from quorumquake.cluster.hosts.profile import ServerProfile
from quorumquake.cluster.hosts.tunnels import knock
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import shield

T = TypeVar("T")

STATE_S: Final = 10.0  # for a server to reach the state that it should have
OTHERS_S: Final = 10.0  # for the other servers to get ready before one starts

# For each order the states in which it is given, and the state that follows.
_ORDERS: Final[dict[Order, tuple[tuple[Status, ...], Status]]] = {
    "start": (("dead",), "running"),
    "stop": (("running", "paused"), "dead"),
    "kill": (("running", "paused"), "dead"),
    "pause": (("running",), "paused"),
    "resume": (("paused",), "running"),
}


class Server:
    """The server of a host."""

    def __init__(self, host: Host, stops: OrderedStops, profile: ServerProfile) -> None:
        self.host = host
        self.name = host.name
        self._stops = stops
        self._profile = profile
        self._one_call = asyncio.Lock()

    @property
    def host_port(self) -> str:
        """Where it listens now."""
        return f"{self.host.address}:{self.host.port}"

    async def order(self, order: Order) -> ServerState:
        """Give an order; return the state that follows, or the last one if that does not come in time.

        It is harmless if the server is in that state already. A start first waits until the others are ready for it.
        """
        await self._profile.before_order(self.name, order)
        deadline = time.monotonic() + OTHERS_S
        while order == "start" and time.monotonic() < deadline:
            if await self._profile.may_start(self.host.role):
                break
            await asyncio.sleep(0.1)
        await self.alone(lambda: self._give(order))
        deadline = time.monotonic() + STATE_S
        while True:
            state = await self.state()
            # A dead server stays dead: it may have given up its start already.
            if state.status in (_ORDERS[order][1], "dead", "gone") or time.monotonic() > deadline:
                return state
            await asyncio.sleep(0.02)

    async def _give(self, order: Order) -> None:
        """Note and give an order in one turn, because an earlier call may still be stopping or starting the server."""
        given_in, follows = _ORDERS[order]
        if order == "start":
            self._stops.end(self.name)
        elif follows == "dead":
            self._stops.begin(self.name)
        if (await self.host.state()).status in given_in:
            await self.host.order(order)

    async def start_again(self) -> None:
        """Start a server that gave up or crashed, unless a fault holds it down or the others are not ready."""

        async def start() -> None:
            if not self._stops.is_down(self.name):
                await self._give("start")

        if await self._profile.may_start(self.host.role):
            with contextlib.suppress(EnvironmentFailure):  # the server stays down, and the run reports that
                await self.alone(start)

    async def state(self) -> ServerState:
        """Ask for the server's state."""
        return await self.alone(self.host.state)

    async def answers(self) -> bool:
        """Whether the server accepts a connection."""
        try:
            async with asyncio.timeout(1.0):
                return await knock(self.host.address, self.host.port)
        except TimeoutError:
            return False

    async def alone(self, work: Callable[[], Awaitable[T]]) -> T:
        """Use the host, one call at a time.

        A node completes an order even if its caller is cancelled. The next call waits for that; otherwise a slow stop
        could end a server that the healing has found running.
        """
        await self._one_call.acquire()
        call = asyncio.ensure_future(work())
        call.add_done_callback(self._call_ended)
        return await shield(call)

    def _call_ended(self, call: asyncio.Future[Any]) -> None:
        self._one_call.release()
        if not call.cancelled():
            call.exception()  # marks the error as seen, because a cancelled caller does not look at it
