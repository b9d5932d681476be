"""The links from the harness's clients to the nodes of a cluster, which lead through ``cluster.connections.proxy``.

Only the clients use the proxy. So the harness still reaches a node that they have lost, and a fault ends with it.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from quorumquake.cluster.api import (
    CLIENTS,
    CUT_CONNECTIONS,
    CUT_OFF_CLIENTS,
    DISTURB_REQUESTS,
    HURRY_COMMITS,
    READ_TABLES,
    READ_WEAKLY,
    SILENCE,
    Capability,
    Cut,
    Degradation,
    Evidence,
    Link,
    LinkFaults,
)
from quorumquake.cluster.api.raw import RAW_KEYS
from quorumquake.cluster.connections.packet_loss import dropped_packets, has_filter
from quorumquake.cluster.connections.proxy import Proxy, RouteLink
from quorumquake.cluster.hosts.host import Host
from quorumquake.cluster.tikv.clients.library import CLIENT_GO
from quorumquake.harness.config.library_facts import Library, LibraryFacts
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.system.aio import until_true

TRAFFIC_S: Final = 2.0  # for a client to send something to the nodes
RELEASE_S: Final = 10.0  # for a busy harness to pass on what it has held
POLL_S: Final = 0.02
_NO_TAP: Final = Capability(False, "with this client library it needs the client proxy of --cluster docker")

# What a cluster loses if its clients send SQL.
THROUGH_TIDB: Final = frozendict({
    **dict.fromkeys(
        (DISTURB_REQUESTS, HURRY_COMMITS),
        Capability(False, "it acts on the requests of client-go, and with TiDB the clients send SQL"),
    ),
    CUT_OFF_CLIENTS: Capability(False, "with TiDB, the clients have no links to PD and the stores"),
    **dict.fromkeys(
        (RAW_KEYS, READ_TABLES, READ_WEAKLY),
        Capability(False, "it sends requests that SQL lacks; use a cluster without TiDB"),
    ),
})


def _cut_capability(client: Library, proxy: Proxy | None) -> Capability:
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


def client_capabilities(client: Library, proxy: Proxy | None) -> dict[str, Capability]:
    """Return which faults of connections, requests and commits this library can get on any cluster."""
    found = {CUT_CONNECTIONS: _cut_capability(client, proxy)}
    if client == CLIENT_GO or (isinstance(client, LibraryFacts) and client.has_own_faults):
        found[HURRY_COMMITS] = found[DISTURB_REQUESTS] = Capability(available=True)
    elif isinstance(client, LibraryFacts):
        found[DISTURB_REQUESTS] = Capability(available=True) if client.has_relay else _NO_TAP
        found[HURRY_COMMITS] = Capability(False, f"it needs {CLIENT_GO}")
    return found


class ClientLinks:
    """Cuts and degrades the links of the harness's clients, by a proxy; see ``cluster.api.faults.Links``.

    Attributes:
        proxy: None if the clients connect directly.
        routes: ``SERVER=PROXY`` for each node that they reach through it.
    """

    def __init__(self) -> None:
        self.proxy: Proxy | None = None
        self.routes: list[str] = []
        self._faults = LinkFaults()
        self._of_nodes: dict[str, Degradation] = {}

    def capabilities(self, client: Library) -> dict[str, Capability]:
        """Return which faults of the clients are possible with this library."""
        found = client_capabilities(client, self.proxy)
        return found | {CUT_OFF_CLIENTS: Capability(available=True)} if found[CUT_CONNECTIONS].available else found

    def use_proxy(self) -> None:
        """Let the clients connect through a proxy. Call this before ``open``."""
        self.proxy = self.proxy or Proxy()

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

    def allow_for(self, node: str, how: Degradation) -> None:
        """Take note of the degradation of a node's whole network, so that the proxy adds only what is worse."""
        links = self._links_of([(CLIENTS, node), (node, CLIENTS)])
        before = {name: self._share(name) for name in links}
        self._of_nodes[node] = how
        self._set({name: link for name, link in links.items() if self._share(name) != before[name]})

    def _links_of(self, names: Iterable[Link]) -> dict[Link, RouteLink]:
        routes = self.proxy.routes if self.proxy else {}
        return {
            name: routes[node].requests if name[0] == CLIENTS else routes[node].replies
            for name in names
            if (node := _node_of(name)) in routes
        }

    def _share(self, name: Link) -> Degradation:
        """Return what the proxy must do to a link. A node loses packets in both directions, but delays only its own."""
        of_node = self._of_nodes.get(_node_of(name), Degradation())
        return self._faults.of(name).beyond(Degradation(of_node.loss_ppm) if name[0] == CLIENTS else of_node)

    def _set(self, links: Mapping[Link, RouteLink]) -> None:
        for name, link in links.items():
            how, is_cut = self._share(name), self._faults.of(name).loss_ppm == SILENCE.loss_ppm
            loss_ppm = 0 if is_cut else how.loss_ppm
            link.change(is_cut=is_cut, latency_s=how.delay_ns / SECOND, kbit=how.kbit, loss_ppm=loss_ppm)

    async def degrade_clients(self, cut: Cut, how: Degradation, *, on: bool) -> Evidence:
        """Add a degradation to links of the clients, or remove it. ``SILENCE`` holds their data until its end.

        The evidence has the clients' ``connections`` to the nodes. For a cut it has the ``held_bytes``: at the start
        those so far, at the end all. Otherwise it has the ``passed_bytes``, and ``fastest_ns`` of these. For a loss,
        it has the packets that were ``dropped``.

        Raises:
            EnvironmentFailure: no client has a connection to the nodes, so the fault would have no effect.
        """
        if self.proxy is None:  # the proxy of a harness that has died is gone
            return Evidence(verified=not on, measured={"connections": 0})
        self._faults.switch(cut, how, on=on)
        nodes = dict.fromkeys(map(_node_of, cut.links))
        links = self._links_of(cut.links)
        held = sum(link.waiting for link in links.values())
        self._set(links)
        uncut = [link for name, link in links.items() if self._faults.of(name).loss_ppm < SILENCE.loss_ppm]
        if how.loss_ppm == SILENCE.loss_ppm:
            evidence = await _verify_hold(list(links.values())) if on else await _verify_release(uncut, held)
        else:
            evidence = await _verify_latency(uncut, how.delay_ns / SECOND if on else 0.0)
            if how.loss_ppm:
                loss = await _verify_loss(uncut, on=on)
                evidence = Evidence(evidence.verified and loss.verified, evidence.measured | loss.measured)
        connections = sum(route.connections for node, route in self.proxy.routes.items() if node in nodes)
        if on and not connections:
            raise EnvironmentFailure(f"no client is connected to {', '.join(nodes)}")
        return Evidence(evidence.verified, {"connections": connections, **evidence.measured})


def _node_of(link: Link) -> str:
    return link[1] if link[0] == CLIENTS else link[0]


async def _verify_hold(links: Sequence[RouteLink]) -> Evidence:
    await until_true(lambda: any(link.waiting for link in links), TRAFFIC_S, POLL_S)
    return Evidence(not any(link.passed for link in links), {"held_bytes": sum(link.waiting for link in links)})


async def _verify_release(links: Sequence[RouteLink], held: int) -> Evidence:
    is_free = await until_true(lambda: not any(link.waiting for link in links), RELEASE_S, POLL_S)
    return Evidence(is_free, {"held_bytes": held})


async def _verify_loss(links: Sequence[RouteLink], *, on: bool) -> Evidence:
    """Wait for a lost packet; verified if just the sockets of lossy links have a filter, since few may be lost."""

    def count() -> int:
        return sum(dropped_packets(receiver) for link in links for receiver in link.receivers)

    before = count() if on else 0
    if on:
        await until_true(lambda: count() > before, TRAFFIC_S, POLL_S)
    sockets = [(receiver, link) for link in links for receiver in link.receivers if receiver.fileno() >= 0]
    verified = all(has_filter(receiver) == bool(link.loss_ppm) for receiver, link in sockets)
    return Evidence(verified, {"dropped": max(0, count() - before)})


async def _verify_latency(links: Sequence[RouteLink], least_s: float) -> Evidence:
    """Wait for some data of the clients; verified unless it passed sooner than ``least_s`` and its link ask."""
    if not await until_true(lambda: any(link.passed for link in links), TRAFFIC_S + least_s, POLL_S):
        return Evidence(verified=True, measured={"passed_bytes": 0})
    fastest_s = min(link.fastest_s for link in links)
    passed = sum(link.passed for link in links)
    verified = all(link.fastest_s >= min(least_s, link.latency_s) for link in links)
    return Evidence(verified, {"passed_bytes": passed, "fastest_ns": round(fastest_s * SECOND)})
