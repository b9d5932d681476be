"""Turns what real servers show into the lines of ``series.jsonl``."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NoReturn

from msgspec.structs import replace

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.api.drill import Lookout, SeenProcess, SeenRegion
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.series import PD_LEADER, UP, Sample, Server
from quorumquake.harness.watch.machine import LocalServers, StrainMeter
from quorumquake.harness.watch.watch import ClusterWatch

_SAMPLE_NS: Final = 2 * SECOND
_SAMPLES: Final = 1000  # the pause grows to this share of the run so far, so a week has fewer than 7,000 samples
_ALL_PAGES_NS: Final = 30 * SECOND  # between two pages of metrics of one server, except at the start of a run
_LAG_REGIONS: Final = 12  # the most regions whose replicas one sample compares


class Sampler:
    """Samples the cluster and the machine, and passes each sample to ``add``."""

    def __init__(self, watch: ClusterWatch, cluster: Cluster, add: Callable[[Sample], None]) -> None:
        self._watch = watch
        self._clock = watch.clock
        self._cluster = cluster
        self._add = add
        pid_of = facilities_of(cluster).pid_of
        self._local = LocalServers(pid_of) if pid_of else None
        self._readings: dict[str, tuple[int, SeenProcess | None]] = {}  # the last one of each server, with its time

    async def follow(self) -> NoReturn:
        """Sample until the task is cancelled. A sample stands for at most two pauses, so a delay leaves a gap."""
        since = self._clock.now()
        while True:
            began = self._clock.now()
            servers = await self._look()
            now, pause = self._clock.now(), self._pause(_SAMPLE_NS)
            sync_state = self._watch.sync_state if self._watch.stores else ""
            self._add(Sample(max(since, began - 2 * pause), now, servers, sync_state=sync_state))
            since = now
            await self._clock.sleep_until(max(began + pause, now + _SAMPLE_NS // 4))

    async def follow_machine(self) -> NoReturn:
        """Sample the machine's load, whether or not PD answers. A drill gets each reading."""
        meter, since = StrainMeter(), self._clock.now()
        idle: list[float] = []
        while True:
            await self._clock.sleep_until(self._clock.now() + _SAMPLE_NS)
            if (strain := meter.read(self._clock.now())) is None:
                continue
            self._watch.on_change(strain)
            idle.append(strain.idle)
            if strain.time - since >= self._pause(0):
                self._add(Sample(since, strain.time, idle=round(sum(idle) / len(idle), 3)))
                since, idle = strain.time, []

    async def follow_remote_servers(self) -> None:
        """Read CPU and memory from the metrics of one server after the other, unless they are in ``/proc``."""
        lookout = self._watch.lookout
        while self._local is None:
            await self._clock.sleep_until(self._clock.now() + _SAMPLE_NS)
            nodes = [*(self._watch.stores.states if self._watch.stores else ()), *lookout.members]
            for node in nodes:
                since = self._readings[node][0] if node in self._readings else 0
                if (used := self._used(node, await lookout.process(node))) != Server():
                    self._add(Sample(since, self._clock.now(), {node: used}))
                pause = self._pause(max(min(self._clock.now(), _ALL_PAGES_NS) // len(nodes), _SAMPLE_NS))
                await self._clock.sleep_until(self._clock.now() + pause)

    def _pause(self, least_ns: int) -> int:
        return max(least_ns, self._clock.now() // _SAMPLES)

    async def _look(self) -> dict[str, Server]:
        watch = self._watch
        await watch.refresh()
        servers: dict[str, Server] = {}
        dead: set[str] = set()
        if self._local:
            for node in self._cluster.nodes:
                reading = await self._local.read(node.name)
                servers[node.name] = self._used(node.name, reading)
                dead |= set() if reading else {node.name}
        if stores := watch.stores:
            for store, state in stores.states.items():
                server = replace(servers.get(store, Server()), state=state, evicted=store in watch.evicted)
                if state == UP and store not in dead:  # PD keeps the last figures of a silent store
                    server = replace(server, leaders=stores.leaders.get(store), slow=stores.slow_scores.get(store))
                servers[store] = server
        if watch.pd_leader:
            servers[watch.pd_leader] = replace(servers.get(watch.pd_leader, Server()), state=PD_LEADER)
        for node, lag in (await _measure_lags(watch.lookout, _covering(watch.regions))).items():
            servers[node] = replace(servers.get(node, Server()), lag=lag)
        return {node: server for node, server in servers.items() if server != Server()}

    def _used(self, node: str, reading: SeenProcess | None) -> Server:
        """Return CPU and memory since the previous reading; nothing unless both readings are of the same process."""
        now = self._clock.now()
        then, before = self._readings.get(node, (now, None))
        self._readings[node] = now, reading
        if not reading or not before or reading.started != before.started or now <= then:
            return Server()
        return Server(cpu=round(max(reading.cpu_s - before.cpu_s, 0) * SECOND / (now - then), 3), memory=reading.memory)


def _covering(regions: Sequence[SeenRegion]) -> dict[int, Sequence[str]]:
    """Choose a few regions that have a voter on each store. Those with a replica that PD calls behind come first."""
    chosen: dict[int, Sequence[str]] = {}
    covered: set[str] = set()
    for region in sorted(regions, key=lambda region: not region.lagging):
        if len(chosen) < _LAG_REGIONS and not covered.issuperset(region.voters):
            chosen[region.id] = region.voters
            covered.update(region.voters)
    return chosen


async def _measure_lags(lookout: Lookout, groups: Mapping[int, Sequence[str]]) -> dict[str, int]:
    """Return how far each store is behind its leaders in these regions. The queries wake no region."""

    async def compare(group: int) -> list[tuple[int, str]]:
        answers = await asyncio.gather(*(lookout.replica(group, node) for node in groups[group]))
        states = {node: state for node, state in zip(groups[group], answers, strict=True) if not isinstance(state, str)}
        committed = [state.committed for state in states.values() if state.role == "leader"]
        return [(max(*committed, state.applied) - state.applied, node) for node, state in states.items() if committed]

    found = await asyncio.gather(*map(compare, groups))
    return {node: lag for lag, node in sorted(pair for pairs in found for pair in pairs)}  # the largest comes last
