"""Clusters of idle servers with the faults of the simulated cluster: fast, and tests can inspect all state."""

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

import pytest

from quorumquake.cluster.api import Evidence, Node
from quorumquake.cluster.api.raft import RaftRule
from quorumquake.cluster.sim.faults import SimFaults
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.node import NodeClocks, SimNode
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.history.raft_tally import RaftTally
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.schedule import Schedule

PDS = ("pd1", "pd2", "pd3")
STORES = ("kv1", "kv2", "kv3", "kv4", "kv5")
KEYS = tuple(b"key%d" % i for i in range(8))
SPLIT_KEYS = (KEYS[2], KEYS[4], KEYS[6])


class DockerLikeFaults(SimFaults):
    """Faults as on a cluster in Docker: clocks belong to processes, stores join, PD shuffles."""

    restart_resets_clocks = True

    def __init__(self, *args) -> None:
        super().__init__(*args)
        self.joined: set[str] = set()
        self.shuffled: set[str] = set()
        self.disks: set[str] = set()  # a sentence for each fault in force
        self.failpoints: set[str] = set()  # the same
        self.rules: set[RaftRule] = set()
        self.stopped: list[str] = []  # by SIGTERM, in order

    async def stop(self, node: str) -> Evidence:
        assert not self._nodes[node].paused, "a frozen process cannot react to SIGTERM"
        self.stopped.append(node)
        return await self.kill(node)

    async def start(self, node: str) -> Evidence:
        if not self._nodes[node].alive:
            self._nodes[node].clocks = NodeClocks()
        return await super().start(node)

    def _runs(self, node: str) -> None:
        if not self._nodes[node].alive or self._nodes[node].paused:
            raise OSError(f"{node} has no process that runs")

    async def skew(self, node: str, offset_ns: int) -> Evidence:
        self._runs(node)
        return await super().skew(node, offset_ns)

    async def drift(self, node: str, ppm: int) -> Evidence:
        self._runs(node)
        return await super().drift(node, ppm)

    async def step_monotonic(self, node: str, offset_ns: int) -> Evidence:
        self._runs(node)
        return await super().step_monotonic(node, offset_ns)

    async def add_store(self, node: str) -> Evidence:
        self.joined.add(node)
        return Evidence(verified=True, measured={"regions": 1})

    async def remove_store(self, node: str) -> Evidence:
        self.joined.discard(node)
        return Evidence(verified=True, measured={"state": "gone"})

    async def retire(self, node: str) -> Evidence:
        assert not self._nodes[node].alive
        return self._disk(f"{node} is retired", on=True)

    async def readmit(self, node: str) -> Evidence:
        return self._disk(f"{node} is retired", on=False)

    async def resign(self, member):
        return Evidence(verified=True, measured={"before": member})

    async def evict_leaders(self, store, *, on):
        assert self._nodes[store].alive
        self._disk(f"{store} is evicted", on)
        return Evidence(verified=True, measured={"leaders_before": 3} if on else {})

    async def await_eviction(self, store):
        await asyncio.sleep(500)
        return 1

    async def await_leaders(self, store, before):
        return 0 if f"{store} is evicted" in self.disks else before

    async def shuffle(self, what: str, on: bool) -> Evidence:
        (self.shuffled.add if on else self.shuffled.discard)(what)
        return Evidence(verified=True, measured={"scheduler": on})

    async def cut_power(self, node: str, after_start_ms: int = 0) -> Evidence:
        return await self.kill(node)

    async def stall_disk(self, node: str, on: bool) -> Evidence:
        return self._disk(f"the disk of {node} is stalled", on)

    async def slow_disk(self, node: str, iops: int) -> Evidence:
        return self._disk(f"the disk of {node} is slow", bool(iops))

    async def fill_disk(self, node: str, on: bool, reserve_ms: int = 0) -> Evidence:
        return self._disk(f"the disk of {node} is full", on)

    async def set_failpoints(self, nodes, points, *, on: bool) -> Evidence:
        sentences = {f"{node} has {point}" for node in nodes for point in points}
        self.failpoints = self.failpoints | sentences if on else self.failpoints - sentences
        return Evidence(verified=True)

    async def slow_threads(self, node, pools, stall_ms, stalls):
        return self._disk(f"{node} has slow threads", bool(pools))

    async def delay_syncs(self, node, delay_ms):
        return self._disk(f"{node} has slow syncs", bool(delay_ms))

    async def limit_cpu(self, node, percent):
        return self._disk(f"{node} is starved", bool(percent))

    async def change_settings(self, node, settings):
        return self._disk(f"{node} has changed settings", bool(settings))

    async def block_storage(self, node, how):
        return self._disk(f"{node} cannot write backups", bool(how))

    async def slow_storage(self, node, delay_ms):
        return self._disk(f"{node} writes backups slowly", bool(delay_ms))

    async def damage_files(self, node, damage):
        await self.kill(node)
        return self._disk(f"{node} is damaged", on=True)

    async def discard_store(self, node):
        return self._disk(f"{node} is damaged", on=False)

    async def add_raft_rule(self, rule):
        self.rules.add(rule)

    async def remove_raft_rule(self, rule):
        self.rules.discard(rule)
        return RaftTally()

    def _disk(self, fault: str, on: bool) -> Evidence:
        (self.disks.add if on else self.disks.discard)(fault)
        return Evidence(verified=True)


class Nemesis(NemesisClient):
    """The client under test, with a short form of ``invoke``."""

    async def do(self, f: str, value: Mapping[str, Any] = {}, /, **more) -> Op:
        """Carry out the operation ``f`` with this value."""
        return await self.invoke(Op(-1, 0, NEMESIS, INFO, f, {**value, **more}))


class IdleCluster:
    """A cluster whose servers do nothing."""

    deterministic = True

    def __init__(self, faults: type[SimFaults] = SimFaults) -> None:
        self.loop = VirtualLoop()
        self.network = SimNetwork(self.loop, Streams(0))
        self.servers = {name: SimNode(name, self.loop) for name in (*PDS, *STORES)}
        for node in self.servers.values():
            self.network.add(node)
            node.start()
        self.nodes = tuple(Node(name, "pd" if name in PDS else "tikv") for name in self.servers)
        self.faults = faults(self.network, list(self.servers.values()))
        self.network.add(client := SimNode("client-0", self.loop))
        client.start()
        self.faults.add_client(client.name)

    def nemesis(self, journal=None, **options) -> Nemesis:
        return Nemesis(self, Schedule(()), KEYS, SPLIT_KEYS, journal, **options)

    def run(self, main):
        return self.loop.run_until_complete(main)

    def state(self, name: str) -> str:
        node = self.servers[name]
        return "dead" if not node.alive else "paused" if node.paused else "running"

    def cut_links(self) -> set[tuple[str, str]]:
        return {(a, b) for a in self.servers for b in self.servers if a != b and self.network.is_cut(a, b)}

    def abnormal(self) -> list[str]:
        """Everything that differs from the start, except the readings of the monotonic clocks."""
        now = self.loop.now()
        found = [f"{name} is {self.state(name)}" for name in self.servers if self.state(name) != "running"]
        found += [f"{a}>{b} is cut" for a, b in sorted(self.cut_links())]
        found += [f"{a}>{b} is degraded" for a in self.servers for b in self.servers if a != b and self.degraded(a, b)]
        for name, node in self.servers.items():
            if node.clocks.ppm:
                found.append(f"{name} drifts")
            elif node.clocks.wall_offset(now):
                found.append(f"{name} is off by {node.clocks.wall_offset(now)}")
        found += sorted(getattr(self.faults, "disks", ()))
        found += sorted(getattr(self.faults, "failpoints", ()))
        found += sorted(map(str, getattr(self.faults, "rules", ())))
        found += [f"{store} is there" for store in sorted(getattr(self.faults, "joined", ()))]
        return found + [f"{what} is shuffled" for what in sorted(getattr(self.faults, "shuffled", ()))]

    def degraded(self, a: str, b: str) -> bool:
        return any(self.network.degradation(a, b))


@pytest.fixture
def cluster() -> IdleCluster:
    return IdleCluster()


@pytest.fixture
def docker_like() -> IdleCluster:
    """A cluster on which clocks belong to processes."""
    return IdleCluster(DockerLikeFaults)


@pytest.fixture(scope="session")
def make_cluster() -> type[IdleCluster]:
    return IdleCluster


@pytest.fixture(scope="session")
def make_docker_like() -> Callable[[], IdleCluster]:
    return lambda: IdleCluster(DockerLikeFaults)
