"""Faults of the simulated cluster. Each fault, and its removal, is verified by a measurement."""

from collections.abc import Collection, Sequence
from itertools import product
from typing import Any, Final

from quorumquake.cluster.api import CLIENTS, SILENCE, Cut, Degradation, Evidence, Link, LinkFaults
from quorumquake.cluster.sim.leaders import CONTROL, SimLeaders
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.node import FSYNC_NS, SimNode
from quorumquake.cluster.sim.raft import RaftNode
from quorumquake.harness.core.time import MILLISECOND

_MAX_LATENCY_NS: Final = 3 * MILLISECOND  # more than any message takes on a link without faults and of latency 1
_TRIES: Final = 20  # of messages that may be lost
_PROBES_PER_NODE: Final = 100
_NEARLY_ALL_PPM: Final = 900_000


class Probes:
    """Measures links by sending messages, and processes by asking them."""

    def __init__(self, network: SimNetwork) -> None:
        self._loop = network.loop
        self._network = network
        self._longest_ns = _MAX_LATENCY_NS * network.latency

    async def times(self, links: Sequence[Link], each: int = 1) -> dict[Link, list[int]]:
        """Send ``each`` messages over each link; return by link the latencies of those that arrived.

        They are in nanoseconds, without the normal latency between the zones.
        """
        took: dict[Link, list[int]] = {link: [] for link in links}
        began = self._loop.now()

        def arrived(link: Link) -> None:
            took[link].append(self._loop.now() - began - self._network.distance(*link))

        for link in took:
            for _ in range(each):
                self._network.probe(*link, arrived, link)
        network = self._network
        slowest = max((network.degradation(*link)[1] + network.distance(*link) for link in took), default=0)
        queued = max((network.busy_until(*link) + 1 for link in took), default=0)  # behind those of an ended delay
        await self._loop.sleep_until(max(began + self._longest_ns + slowest, queued))
        return took

    async def working(self, links: Sequence[Link], *, expected: bool) -> list[Link]:
        """Return the links that carry messages. If all are ``expected`` to, retry: some messages may be lost."""
        found: dict[Link, None] = {}
        for _ in range(_TRIES if expected else 1):
            rest = [link for link in links if link not in found]
            if not rest:
                break
            took = await self.times(rest, each=1 if expected else 3)
            found.update({link: None for link, times in took.items() if times})
        return list(found)

    async def answers(self, node: str) -> bool:
        """Return whether the process of a node answers a message."""
        answered: list[bool] = []

        def process() -> None:
            self._network.send(node, CONTROL, answered.append, True)

        self._network.send(CONTROL, node, process)
        await self._loop.sleep_until(self._loop.now() + 2 * self._longest_ns)
        return bool(answered)


class SimFaults(SimLeaders):
    """Injects faults into the simulated cluster, and verifies them. Implements ``cluster.api.Faults``."""

    restart_resets_clocks = False

    def __init__(self, network: SimNetwork, nodes: Sequence[SimNode]) -> None:
        super().__init__(network, nodes)
        self._nodes = {node.name: node for node in nodes}
        self._probes = Probes(network)
        self._clients: dict[str, None] = {}
        self._cuts: dict[Cut, None] = {}  # in force
        self._degraded: dict[str, tuple[int, int]] = {}  # node -> loss (ppm), delay (ns)
        self._link_faults = LinkFaults()

    def add_client(self, name: str) -> None:
        """Register a new client, and give its links the packet loss and delay of the faults in force."""
        self._clients[name] = None
        if self._degraded or self._link_faults:
            self._apply_degradation([name], list(self._nodes))

    def remove_clients(self, names: Collection[str]) -> None:
        """Neither degrade nor measure the links of these clients any more."""
        self._clients = {name: None for name in self._clients if name not in names}

    # Partitions.

    async def partition(self, cut: Cut) -> Evidence:
        """Drop all messages on these links; verified when no message arrives."""
        if cut not in self._cuts:
            self._cuts[cut] = None
            for link in cut.links:
                self._network.cut(*link)
        working = await self._probes.working(cut.links, expected=False)
        return Evidence(bool(cut.links) and not working, _links_measured(cut.links, working))

    async def heal(self, cut: Cut) -> Evidence:
        """Remove this cut; verified when messages arrive on all links that no other cut holds."""
        if cut in self._cuts:
            del self._cuts[cut]
            for link in cut.links:
                self._network.mend(*link)
        held = [link for link in cut.links if any(link in other.links for other in self._cuts)]
        held += [link for link in cut.links if link not in held and self._own_degradation(link).loss_ppm]
        expected = [link for link in cut.links if link not in held]
        working = await self._probes.working(expected, expected=True)
        measured = _links_measured(cut.links, working)
        if held:
            measured["held_by_others"] = len(held)
        return Evidence(len(working) == len(expected), measured)

    # Processes.

    async def kill(self, node: str) -> Evidence:
        """Kill the process; verified when it does not answer."""
        target = self._nodes[node]
        if target.alive:
            target.kill()
            self._network.break_connections(node)
        return await self._check_process(target, "dead")

    async def start(self, node: str) -> Evidence:
        """Start the process from its disk; verified when it answers."""
        self._nodes[node].start()
        return await self._check_process(self._nodes[node], "running")

    async def pause(self, node: str) -> Evidence:
        """Freeze the process; verified when it does not answer."""
        self._nodes[node].pause()
        return await self._check_process(self._nodes[node], "paused")

    async def resume(self, node: str) -> Evidence:
        """Let the process continue; verified when it answers."""
        self._nodes[node].resume()
        return await self._check_process(self._nodes[node], "running")

    async def _check_process(self, node: SimNode, expected: str) -> Evidence:
        answers = await self._probes.answers(node.name)
        state = "dead" if not node.alive else "paused" if node.paused else "running"
        verified = state == expected and answers == (expected == "running")
        return Evidence(verified, {"state": state, "answers": answers})

    # Disks.

    async def delay_syncs(self, node: str, delay_ms: int) -> Evidence:
        """Add this time to each fsync; verified by timing one. If the process is dead, only a relief is verified."""
        target = self._nodes[node]
        assert isinstance(target, RaftNode)
        before_ns, target.disk.delay_ns = target.disk.delay_ns, delay_ms * MILLISECOND
        began = self._loop.now()
        ends: list[int] = []
        if target.alive:
            target.disk.sync(lambda: ends.append(self._loop.now()), lambda: None)
            await self._loop.sleep_until(began + before_ns + target.disk.delay_ns + 2 * max(FSYNC_NS) + MILLISECOND)
        if not ends:
            return Evidence(not delay_ms or target.disk.delay_ns < before_ns, {"delay_ms": delay_ms, "state": "dead"})
        return Evidence(ends[0] - began >= delay_ms * MILLISECOND, {"delay_ms": delay_ms, "sync_ns": ends[0] - began})

    # Clocks.

    async def skew(self, node: str, offset_ns: int) -> Evidence:
        """Set the wall clock; verified by reading it before and after."""
        clocks = self._nodes[node].clocks
        now = self._loop.now()
        before = clocks.wall_offset(now)
        clocks.set_wall_offset(now, offset_ns)
        after = clocks.wall_offset(now)
        return Evidence(after == offset_ns, {"offset_ns": after, "before_ns": before})

    async def drift(self, node: str, ppm: int) -> Evidence:
        """Set the rate of both clocks; verified by reading them 100 ms apart."""
        target = self._nodes[node]
        target.clocks.set_rate(self._loop.now(), ppm)
        began = self._loop.now()
        monotonic = target.monotonic()
        wall = target.wall()
        await self._loop.sleep_until(began + 100 * MILLISECOND)
        passed = self._loop.now() - began
        monotonic_ppm = _ppm(target.monotonic() - monotonic, passed)
        wall_ppm = _ppm(target.wall() - wall, passed)
        verified = abs(monotonic_ppm - ppm) <= 1 and abs(wall_ppm - ppm) <= 1
        return Evidence(verified, {"monotonic_ppm": monotonic_ppm, "wall_ppm": wall_ppm})

    async def step_monotonic(self, node: str, offset_ns: int) -> Evidence:
        """Step the monotonic clock; verified by reading it before and after."""
        target = self._nodes[node]
        before = target.monotonic()
        target.clocks.step_monotonic(self._loop.now(), offset_ns)
        stepped = target.monotonic() - before
        return Evidence(stepped == offset_ns, {"stepped_ns": stepped})

    # The network.

    async def degrade(self, nodes: Sequence[str], how: Degradation) -> Evidence:
        """Lose and delay the messages from and to these nodes; verified by counting and timing messages.

        A link between two degraded nodes gets the higher loss and the longer delay. Links that a partition cuts cannot
        be measured.
        """
        before = max((self._degraded.get(node, (0, 0))[1] for node in nodes), default=0)
        for node in nodes:
            self._degraded.pop(node, None)
            if how != Degradation():
                self._degraded[node] = (how.loss_ppm, how.delay_ns)
        self._apply_degradation(nodes, [*self._machines(), CLIENTS])
        unaffected = [name for name in self._machines() if name not in nodes and name not in self._degraded]
        others = unaffected or self._machines()
        # Links keep the order of messages, so wait for those that were sent with the previous delay.
        await self._loop.sleep_until(self._loop.now() + before)
        links = [(a, b) for a, b in product(nodes, others) if a != b and self._has_no_fault((a, b))]
        each = -(-_PROBES_PER_NODE * len(nodes) // len(links)) if links else 0
        times = await self._probes.times(links, each)
        uncut = {link: took for link, took in times.items() if self._has_no_fault(link)}  # also meanwhile
        return _degradation_evidence(uncut, each, how)

    def _has_no_fault(self, link: Link) -> bool:
        return not self._network.is_cut(*link) and self._own_degradation(link) == Degradation()

    def _own_degradation(self, link: Link) -> Degradation:
        source, target = (CLIENTS if name in self._clients else name for name in link)
        return self._link_faults.of((source, target))

    def _apply_degradation(self, machines: Sequence[str], others: Sequence[str]) -> None:
        """Set the loss and the delay of the links between ``machines`` and ``others``, in both directions."""
        for one, other in product(machines, others):
            if one != other:
                self._set_degradation((one, other))
                self._set_degradation((other, one))

    def _set_degradation(self, link: Link) -> None:
        """Give a link the worst loss and the worst delay of its ends and its own faults."""
        (loss, delay), (loss_too, delay_too) = (self._degraded.get(name, (0, 0)) for name in link)
        own = self._own_degradation(link)
        self._network.degrade(*link, max(loss, loss_too, own.loss_ppm), max(delay, delay_too, own.delay_ns))

    async def degrade_links(self, cut: Cut, how: Degradation, *, on: bool, measures: bool = True) -> Evidence:  # noqa: ARG002
        """Add loss and delay to these links, or take them away; verified by counting and timing messages.

        ``CLIENTS`` stands for all clients, also later ones. A machine with this name is one more, for the measurement.
        """
        self._link_faults.switch(cut, how, on=on)
        for link in cut.links:
            for machines in product(*([name, *self._clients] if name == CLIENTS else [name] for name in link)):
                self._set_degradation((machines[0], machines[1]))
        each = -(-_PROBES_PER_NODE // len(cut.links))
        if not on:  # links keep the order of messages
            await self._loop.sleep_until(self._loop.now() + how.delay_ns)
        # Links that other faults change meanwhile, or have made worse, prove nothing about this one.
        planned = (how.loss_ppm, how.delay_ns) if on else (0, 0)
        network = self._network
        shared = {link for link in cut.links if network.is_cut(*link) or network.degradation(*link) != planned}
        times = await self._probes.times(cut.links, each)
        uncut = {link: took for link, took in times.items() if not network.is_cut(*link)}
        alone = {link: uncut[link] for link in uncut if link not in shared and network.degradation(*link) == planned}
        if not alone:
            early = any(time < planned[1] for took in uncut.values() for time in took)
            return Evidence(not early, {"held_by_others": len(cut.links)})
        return _degradation_evidence(alone, each, how if on else Degradation())

    degrade_clients = degrade_links

    def _machines(self) -> list[str]:
        return [*self._nodes, *self._clients]


def _ppm(local: int, true: int) -> int:
    """Return how much faster a clock ran than true time, rounded to the nearest part per million."""
    return (2_000_000 * (local - true) + true) // (2 * true)


def _links_measured(links: Sequence[Link], working: Sequence[Link]) -> dict[str, Any]:
    return {"links": len(links), "carrying": [f"{src}>{dst}" for src, dst in working]}


def _degradation_evidence(times: dict[Link, list[int]], each: int, how: Degradation) -> Evidence:
    """Compare what ``each`` messages on each link took with the requested degradation.

    Loss is random. If no message is lost, that proves something only if at least ten should have been.
    """
    sent = each * len(times)
    took = [time for link in times.values() for time in link]
    lost = sent - len(took)
    fastest = min(took, default=0)
    loss_fits = (lost > 0) == (how.loss_ppm > 0) or 0 < sent * how.loss_ppm < 10_000_000
    may_lose_all = sent > 0 and how.loss_ppm > _NEARLY_ALL_PPM
    verified = (fastest >= how.delay_ns if took else may_lose_all) and loss_fits and not (took and how == SILENCE)
    return Evidence(verified, {"sent": sent, "lost": lost, "fastest_ns": fastest})
