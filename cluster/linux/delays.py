"""Distance between real nodes: the round trips between zones, and the delay of a fault where netem is missing.

Each node delays what arrives (``delay_queue.py``). The network of the clients is this machine's, which gets no rule. So
a request of a client waits at the node for its whole round trip, and the answer returns at once.
"""

import asyncio
import socket
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, cast

import msgspec

from quorumquake.cluster.api import CLIENTS, QUEUED_DELAY, Cut, Degradation, Evidence, Link, LinkFaults
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.linux.delay_queue import OTHERS, DelayProcess, read_table, write_table
from quorumquake.cluster.linux.links import ANSWERED, try_connection
from quorumquake.cluster.linux.machine import Machine, SharesSockets
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.cluster.linux.network_state import PEERS
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.system.aio import all_of

ATTEMPTS: Final = 3  # to measure a round trip; the fastest counts
_CLOSE_MS: Final = 3  # a result that is so close to the plan needs no further attempt
_LONG_MS: Final = 2_000  # nor does a longer round trip
_LATE_S: Final = 0.3  # how much longer than planned the first attempt may take; each further one gets twice as much


class Delays:
    """Adds delay by queues to ``degrade`` of ``networks``, and keeps zones apart.

    Args:
        networks: carries out everything else.
        nodes: returns the current nodes.
        client_socket: makes a socket in the network of the clients.
        on_change: receives each node whose degradation changes, and the new one.
    """

    def __init__(
        self,
        networks: NodeNetworks,
        nodes: Callable[[], Sequence[Machine]],
        client_socket: Callable[[], socket.socket] = socket.socket,
        on_change: Callable[[str, Degradation], None] = lambda _node, _how: None,
    ) -> None:
        self._on_change = on_change
        self._networks = networks
        self._nodes = nodes
        self._client_socket = client_socket
        self._zones: Zones | None = None
        self._zone_of: Mapping[str, str] = {}
        self._slow_ms: dict[str, int] = {}  # what a fault adds to the messages from a node
        self._otherwise: frozenset[str] = frozenset()  # the nodes that ``networks`` degrades
        self._processes: dict[str, DelayProcess] = {}
        self._lock = asyncio.Lock()

    async def place(self, zones: Zones, zone_of: Mapping[str, str]) -> None:
        """Delay the packets between nodes in different zones. Raises EnvironmentFailure."""
        async with self._lock:
            self._zones = zones
            self._zone_of = {**zone_of, CLIENTS: zones.clients}
            await self._apply()

    async def degrade(self, nodes: Sequence[str], how: Degradation) -> Evidence:
        """Replace the degradation of these nodes, and verify it. Without netem, queues provide the delay.

        With queues, the evidence also has the round trips that ``measure`` returns.

        Raises:
            EnvironmentFailure: this machine does not support it.
        """
        for name in nodes:
            self._on_change(name, how)
        capabilities = self._networks.capabilities()
        queued = capabilities[QUEUED_DELAY].available and not capabilities["delay"].available
        rest = msgspec.structs.replace(how, delay_ns=0)
        has_rest = rest != Degradation()
        had_rest = not self._otherwise.isdisjoint(nodes)
        self._otherwise = self._otherwise.union(nodes) if has_rest else self._otherwise.difference(nodes)
        if not queued or not (how.delay_ns or self._slow_ms.keys() & set(nodes)):
            return await self._degrade_otherwise(nodes, how)
        if had_rest:
            await self._degrade_otherwise(nodes, Degradation())
        async with self._lock:
            self._slow_ms |= dict.fromkeys(nodes, -(-how.delay_ns // MILLISECOND))
            await self._apply()
            self._slow_ms = {name: ms for name, ms in self._slow_ms.items() if ms}
            present = [node.name for node in self._nodes()]
            others = [CLIENTS, *[name for name in present if name not in nodes][:PEERS]]
            links = [(other, name) for name in nodes if name in present for other in others]
            delayed = await self.measure([link for link in links if not self._networks.state.is_cut(link)])
        if not has_rest:
            return delayed
        evidence = await self._degrade_otherwise(nodes, rest)
        return Evidence(evidence.verified and delayed.verified, evidence.measured | delayed.measured)

    async def _degrade_otherwise(self, nodes: Sequence[str], how: Degradation) -> Evidence:
        """Degrade the nodes' networks by iptables and tc alone, and return the measured evidence.

        Calls that change a link's delay wait meanwhile. The queues of such links then add only what netem lacks.
        """
        async with self._lock:
            links = [(name, node.name) for name in nodes for node in self._nodes()]
            before = {link: self._late_ms(*link) for link in links}
            try:
                return await self._networks.degrade(nodes, how)
            finally:
                if changed := {link[1] for link in links if self._late_ms(*link) != before[link]}:
                    await self._apply(only=changed)

    async def degrade_links(self, cut: Cut, how: Degradation, *, on: bool, measures: bool = True) -> Evidence:
        """Add a degradation to single links, or remove it. Queues provide its delay, also on a kernel with netem.

        Raises:
            EnvironmentFailure: a node does not take the rules.
        """
        async with self._lock:
            await self._networks.change_links(cut, how, on=on)
            if how.delay_ns:
                await self._apply(only={target for _, target in cut.links})
            if not measures:
                return Evidence(True, {"links": len(cut.links), "delay_ms": how.delay_ns // MILLISECOND if on else 0})
            return await self._networks.verify_links(cut, how, lambda link: self._one_way_ms(*link) * MILLISECOND)

    def _late_ms(self, source: str, target: str) -> int:
        """Return how long a queue must hold the packets of a link, so that they have the worst delay of all faults."""
        state = self._networks.state
        own = state.link_faults.of((source, target)).beyond(state.degraded.get(source, Degradation()))
        return max(-(-own.delay_ns // MILLISECOND), self._slow_ms.get(source, 0))

    def _one_way_ms(self, source: str, target: str) -> int:
        """Return how long the packets of a link between two nodes wait: for the distance, and for all faults."""
        zones = self._zones
        distance = zones.one_way_ms(self._zone_of.get(source, ""), self._zone_of.get(target, "")) if zones else 0
        return distance + self._late_ms(source, target)

    def _planned_ms(self, source: str, target: str) -> int:
        """Return the intended round trip of a link in ms: the distance of its zones plus all injected delays."""
        zones = self._zones
        zone_of = self._zone_of
        distance = zones.round_trip_ms(zone_of.get(source, ""), zone_of.get(target, "")) if zones else 0
        return distance + self._late_ms(source, target) + self._late_ms(target, source)

    def _table(self, target: str, nodes: Sequence[Machine]) -> dict[str, int]:
        """Return the delays of packets that arrive at ``target``, in ms by source address; empty if all are 0."""
        table = {OTHERS: self._planned_ms(CLIENTS, target)}
        table |= {node.address: self._one_way_ms(node.name, target) for node in nodes if node.name != target}
        return table if any(table.values()) else {}

    async def _apply(self, only: Collection[str] | None = None) -> None:
        nodes = self._nodes()
        for name in self._processes.keys() - {node.name for node in nodes}:
            await self._processes.pop(name).close()

        async def apply(node: Machine) -> None:
            table = self._table(node.name, nodes)
            if node.name not in self._processes:
                self._processes[node.name] = DelayProcess(cast("SharesSockets", node))
            await self._processes[node.name].serve(table)  # it stays without a table: packets may still wait
            await write_table(node, table)

        await all_of(apply(node) for node in nodes if only is None or node.name in only)

    async def measure(self, links: Sequence[Link]) -> Evidence:
        """Measure round trips by connection attempts, which the kernel answers also for a dead or frozen server.

        The evidence has ``round_trip_ms`` and ``planned_ms`` for each link that answered, and ``silent`` for the
        others. It is verified if some answered, and none too early.
        """
        nodes = {node.name: node for node in self._nodes()}
        found = await all_of(self._round_trip_ms(nodes.get(a), nodes[b], self._planned_ms(a, b)) for a, b in links)
        answered = {link: ms for link, ms in zip(links, found, strict=True) if ms is not None}
        measured: dict[str, object] = {
            f"{a}>{b}": {"round_trip_ms": round(ms, 1), "planned_ms": self._planned_ms(a, b)}
            for (a, b), ms in answered.items()
        }
        if silent := [f"{a}>{b}" for a, b in links if (a, b) not in answered]:
            measured["silent"] = silent
        early = any(ms < self._planned_ms(*link) for link, ms in answered.items())
        return Evidence(bool(answered) and not early, measured)

    async def _round_trip_ms(self, source: Machine | None, target: Machine, planned_ms: int) -> float | None:
        """Return the fastest round trip from a node, or from the clients; None if there is no answer."""
        if source is None:
            sockets = [self._client_socket() for _ in range(ATTEMPTS)]
        else:
            sockets = await cast("SharesSockets", source).open_sockets(ATTEMPTS)
        times = []
        try:
            for attempt, stream in enumerate(sockets[-ATTEMPTS:]):
                stream.setblocking(False)
                began = time.monotonic()
                if await try_connection(stream, target, planned_ms / 1000 + _LATE_S * 2**attempt) in ANSWERED:
                    times.append(1000 * (time.monotonic() - began))
                if times and (times[-1] < planned_ms + _CLOSE_MS or planned_ms > _LONG_MS):
                    break
        finally:
            for each in sockets:
                each.close()
        return min(times, default=None)

    def failures(self) -> list[str]:
        """Return an error message for each node whose packet-delaying process exited and could not be restarted."""
        return [process.failure for process in self._processes.values() if process.failure]

    async def end(self) -> None:
        """Remove the delays that this object has made.

        Raises:
            EnvironmentFailure: one had ended by itself, so the latencies of the run are too good; or a rule stays.
        """
        failures = self.failures()
        failures += await self.clear() if self._processes else []
        if failures:
            raise EnvironmentFailure(failures[0])

    async def clear(self) -> list[str]:
        """Remove all delays, also the rules of another harness; return a sentence if that fails."""
        async with self._lock:
            self._zones = None
            self._slow_ms = {}
            self._networks.state.link_faults = LinkFaults()
            try:
                await all_of(write_table(node, {}) for node in self._nodes())
            except EnvironmentFailure as failure:
                return [str(failure)]
            finally:
                await self.close()
        return []

    async def close(self) -> None:
        """End the processes that delay packets on the nodes, which ends the delays. The iptables rules stay."""
        while self._processes:
            await self._processes.popitem()[1].close()

    async def residue(self) -> list[str]:
        """Return a sentence for each node that has our iptables rules for packet delays. Raises EnvironmentFailure."""
        nodes = self._nodes()
        tables = await all_of(map(read_table, nodes))
        return [
            f"{node.name} has rules that delay packets by up to {max(table.values(), default=0)} ms"
            for node, table in zip(nodes, tables, strict=True)
            if table is not None
        ]
