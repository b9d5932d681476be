"""Faults of the connections between the clients and the servers, each while a commit is on its way.

The proxy delays all requests a little, until a client announces a commit. That commit is then inside the proxy, which
holds it. The kinds differ in what becomes of it.
"""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from typing import Final

from quorumquake.cluster.api import CUT_CONNECTIONS, Evidence
from quorumquake.cluster.proxy import Direction, Proxy
from quorumquake.nemesis.fault import InstantFault
from quorumquake.nemesis.situation import NotApplicable, Situation
from quorumquake.nemesis.targets import Plan

DELAY_S: Final = 0.02  # longer than an announcement takes
SETTLE_S: Final = 0.1  # for data to reach the proxy
PATIENCE_S: Final = 2.0  # for a commit, or for its reply
LATE_S: Final = 0.5
STALL_S: Final = 1.5


class _ConnectionFault(InstantFault):
    wording = ("broken connection", "broken connections")
    needs = (CUT_CONNECTIONS,)
    real_ms = 1_000

    async def perform(self, plan: Plan, situation: Situation) -> tuple[list[str], Evidence]:  # noqa: ARG002
        """Catch a commit in the proxy, and disturb it."""
        proxy, clients = situation.proxy, situation.clients
        if proxy is None or clients is None:
            raise NotApplicable("the clients do not connect through the proxy")
        async with proxy.turn:
            with proxy.healing():
                proxy.requests.delay_s = DELAY_S
                try:
                    async with asyncio.timeout(PATIENCE_S):
                        await clients.next_commit()
                except TimeoutError:
                    raise NotApplicable(f"no client committed within {PATIENCE_S:g} s") from None
                measured = {"request_bytes": await _catch(proxy.requests), **await self.disturb(proxy)}
        return [], Evidence(verified=all(measured.values()), measured=measured)

    @abstractmethod
    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Act while the proxy holds the commit. Return measurements, which are 0 if the fault had no effect."""


async def _catch(direction: Direction) -> int:
    """Hold the data of one direction until some waits; return the number of bytes."""
    direction.hold()
    for _ in range(round(PATIENCE_S / SETTLE_S)):
        await asyncio.sleep(SETTLE_S)
        if direction.waiting:
            break
    return direction.waiting


class LostCommit(_ConnectionFault):
    """The connections break before the commit reaches the server."""

    kind = "lost-commit"

    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Cut both sides."""
        return {"connections_cut": proxy.cut()}


class LostReply(_ConnectionFault):
    """The server commits, but the connections break before its reply arrives."""

    kind = "lost-reply"

    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Deliver the commit, and cut when the server has answered."""
        proxy.requests.release()
        return {"reply_bytes": await _catch(proxy.replies), "connections_cut": proxy.cut()}


class LateCommit(_ConnectionFault):
    """The commit reaches the server after its client has lost the connection."""

    kind = "late-commit"

    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Cut the side of the clients, and wait."""
        cut = proxy.cut(only_clients=True)
        await asyncio.sleep(LATE_S)
        return {"connections_cut": cut}


class Stall(_ConnectionFault):
    """Nothing flows for a while, and the committing transaction keeps its locks."""

    kind = "stall"
    wording = ("stalled connection", "stalled connections")

    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Hold both directions."""
        proxy.replies.hold()
        await asyncio.sleep(STALL_S)
        return {"stalled_bytes": proxy.requests.waiting + proxy.replies.waiting}
