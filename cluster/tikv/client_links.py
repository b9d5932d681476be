"""The links from the harness's clients to the nodes of a cluster, which lead through ``cluster.connections.proxy``.

Only the clients use the proxy. So the harness still reaches a node that they have lost, and a fault ends with it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import Final

from quorumquake.cluster.api import (
    CUT_CONNECTIONS,
    CUT_OFF_CLIENTS,
    DISTURB_REQUESTS,
    HURRY_COMMITS,
    Capability,
    Evidence,
)
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.hosts.host import Host
from quorumquake.cluster.tikv.clients.library import CLIENT_GO
from quorumquake.harness.config.library_facts import Library, LibraryFacts
from quorumquake.harness.core.errors import EnvironmentFailure

TRAFFIC_S: Final = 2.0  # for a client to send something to the nodes
RELEASE_S: Final = 10.0  # for a busy harness to pass on what it has held
POLL_S: Final = 0.02
_NO_TAP: Final = Capability(False, "with this client library it needs the client proxy of --cluster docker")


def cut_capability(client: Library, proxy: Proxy | None) -> Capability:
    """Return whether the connections of this library can be cut, and which options the run lacks for that."""
    lacking = []
    if isinstance(client, LibraryFacts):
        if not client.has_relay:
            return _NO_TAP
    elif client != CLIENT_GO:
        lacking.append(f"--client {CLIENT_GO}")
    if proxy is None:
        lacking.append("--nemesis connection-cut")
    return Capability(False, f"it needs {' and '.join(lacking)}") if lacking else Capability(available=True)


def driver_capabilities(client: Library) -> dict[str, Capability]:
    """Return which faults of requests and commits a driver can get; empty for tikv-client and the pinned client-go."""
    if not isinstance(client, LibraryFacts):
        return {}
    if client.has_own_faults:
        return dict.fromkeys((DISTURB_REQUESTS, HURRY_COMMITS), Capability(available=True))
    return {
        DISTURB_REQUESTS: Capability(available=True) if client.has_relay else _NO_TAP,
        HURRY_COMMITS: Capability(False, f"it needs {CLIENT_GO}"),
    }


class ClientLinks:
    """Cuts the harness's clients off from nodes, by a proxy. Implements ``cluster.api.faults.ClientNetwork``.

    Attributes:
        proxy: None if the clients connect directly.
        routes: ``SERVER=PROXY`` for each node that they reach through it.
    """

    def __init__(self) -> None:
        self.proxy: Proxy | None = None
        self.routes: list[str] = []
        self._cut_off: set[tuple[str, ...]] = set()

    def capabilities(self, client: Library) -> dict[str, Capability]:
        """Return which faults of the clients are possible with this library."""
        cuts = cut_capability(client, self.proxy)
        others = [HURRY_COMMITS, DISTURB_REQUESTS] if client == CLIENT_GO else []
        if cuts.available:
            others.append(CUT_OFF_CLIENTS)
        return {
            CUT_CONNECTIONS: cuts,
            **dict.fromkeys(others, Capability(available=True)),
            **driver_capabilities(client),
        }

    async def open(self, hosts: Iterable[Host]) -> None:
        """Open a proxy route to each node and add it to ``routes``; do nothing without a proxy.

        Commits go to the stores, so the fault ``connection-cut`` hits only their routes.
        """
        if self.proxy is not None:
            for host in hosts:
                detour = await self.proxy.route((host.address, host.port), host.name, carries_commits=host.role != "pd")
                self.routes.append(f"{host.address}:{host.port}={detour[0]}:{detour[1]}")

    async def close(self) -> None:
        """Close all routes."""
        if self.proxy is not None:
            await self.proxy.close()

    async def cut_off_clients(self, nodes: Sequence[str], *, on: bool) -> Evidence:
        """Hold all data between the clients and these nodes, or let it flow again.

        The evidence has the clients' ``connections`` to the nodes, and the ``held_bytes``: at the start those so far,
        at the end all.

        Raises:
            EnvironmentFailure: no client has a connection to them, so the fault would have no effect.
        """
        if self.proxy is None:  # the proxy of a harness that has died is gone
            return Evidence(verified=not on, measured={"connections": 0})
        (self._cut_off.add if on else self._cut_off.discard)(tuple(nodes))
        lost = {node for each in self._cut_off for node in each}
        routes = [self.proxy.routes[node] for node in nodes]
        held = sum(route.link.waiting for route in routes)
        for node, route in zip(nodes, routes, strict=True):
            (route.link.hold if node in lost else route.link.release)()
        watched = [route.link for node, route in zip(nodes, routes, strict=True) if on or node not in lost]
        for _ in range(round((TRAFFIC_S if on else RELEASE_S) / POLL_S)):
            if any(link.waiting for link in watched) == on:
                break
            await asyncio.sleep(POLL_S)
        waiting = sum(link.waiting for link in watched)
        connections = sum(route.connections for route in routes)
        if on and not connections:
            raise EnvironmentFailure(f"no client is connected to {', '.join(nodes)}")
        return Evidence(on or not waiting, {"connections": connections, "held_bytes": waiting if on else held})
