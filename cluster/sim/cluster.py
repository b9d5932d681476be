"""The simulated cluster: three PD members and some TiKV servers in one process, on virtual time.

It starts with one region for each range between the split keys. Each region has replicas on three servers in turn, so
that all servers take part from the beginning.
"""

from collections.abc import Coroutine, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from quorumquake.cluster.api import (
    ABILITIES,
    ASPECTS,
    KEEP_OUTAGES,
    KILL_CLIENT,
    PLACE_REPLICAS,
    Capability,
    Node,
    OnStep,
    ignore_step,
)
from quorumquake.cluster.api.slow_stores import DELAY_SYNCS, LIMIT_CPU
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.facilities import Facilities
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.bugs.bug import planted
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.cluster.sim.client import SimStore
from quorumquake.cluster.sim.client_locks import COMMIT_TTL_MS, PESSIMISTIC_TTL_MS
from quorumquake.cluster.sim.client_rpc import CALL_BUDGET_NS, RPC_TIMEOUT_NS, ClusterConnection
from quorumquake.cluster.sim.drill import SimLookout
from quorumquake.cluster.sim.faults import SimFaults
from quorumquake.cluster.sim.leaders import wait_until
from quorumquake.cluster.sim.meter import SimMeter
from quorumquake.cluster.sim.mvcc import LOCK
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.pd import PdMember
from quorumquake.cluster.sim.peer import Peer
from quorumquake.cluster.sim.region_machine import WriteEntry
from quorumquake.cluster.sim.stalls import SimProbes
from quorumquake.cluster.sim.tikv import TikvServer
from quorumquake.cluster.sim.timers import timers_with
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.records.stalls.bound import Timers

PD_NAMES: Final = ("pd1", "pd2", "pd3")
REPLICAS: Final = 3
_START_LIMIT_S: Final = 60


class SimCluster:
    """A simulated cluster of PD members and TiKV servers, on virtual time. Implements ``cluster.api.Cluster``.

    Args:
        nodes: number of TiKV servers, at least 3.
        bugs: names of planted bugs (``cluster.sim.bugs.catalogue``).
        latency: the multiple of the usual latency of the network.
        deep: whether regions elect their leaders within 2 to 4 s, and keep short logs.
        zones: where servers and clients are.
        settings: the values of ``--set``.
    """

    name = "sim"
    deterministic = True
    pd_addresses: tuple[str, ...] = ()

    def __init__(
        self,
        streams: Streams,
        nodes: int = 5,
        bugs: frozenset[str] = frozenset(),
        latency: int = 1,
        *,
        deep: bool = False,
        zones: Zones | None = None,
        settings: Sequence[str] = (),
    ) -> None:
        if nodes < REPLICAS:
            raise UsageError(f"the simulated cluster needs at least {REPLICAS} nodes, not {nodes}")
        unknown = sorted(bugs.difference(BUGS))
        if unknown:
            raise UsageError(f"unknown planted bug {unknown[0]!r}")
        self._streams = streams
        self._bugs = bugs
        self.clock = self._loop = VirtualLoop()
        self._network = network = SimNetwork(self._loop, streams, latency, zones)
        timers = timers_with(settings, quick_elections=deep)
        self._pd = [PdMember(name, network, PD_NAMES, timers.pd) for name in PD_NAMES]
        names = [f"kv{i + 1}" for i in range(nodes)]
        self._tikv = [TikvServer(name, network, PD_NAMES, timers.regions) for name in names]
        self.nodes = (*(Node(name, "pd") for name in PD_NAMES), *(Node(name, "tikv") for name in names))
        if zones:
            self.nodes = zones.place(self.nodes)
            network.zone_of |= {node.name: node.zone for node in self.nodes}
        self.reached = network.reached
        self.meter = SimMeter(network, REPLICAS)
        self.faults = SimFaults(network, [*self._pd, *self._tikv])
        self.pruner = Pruner(network, self.faults, self._pd, self._tikv)

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
        """Run the coroutine in this cluster's virtual time."""
        with planted(BUGS[name] for name in sorted(self._bugs)):
            return self._loop.run_until_complete(main)

    def capabilities(self) -> Mapping[str, Capability]:
        """Return for each kind of fault whether the simulation models it."""
        unsupported = dict.fromkeys((*ASPECTS, KILL_CLIENT), Capability(available=False, reason=self.faults.reason))
        supported = dict.fromkeys(("loss", "delay", KEEP_OUTAGES, DELAY_SYNCS, *ABILITIES), Capability(available=True))
        no_rules = Capability(available=False, reason="the simulated cluster has no placement rules")
        no_cpu = Capability(available=False, reason="simulated servers take no CPU time: use --cluster docker")
        return self.faults.capabilities() | unsupported | supported | {PLACE_REPLICAS: no_rules, LIMIT_CPU: no_cpu}

    def facilities(self) -> Facilities:
        """Return the simulation's optional components.

        ``meter`` counts server events such as elections, ``pruner`` frees memory in long runs, and ``reached`` counts
        the rare situations that have occurred.
        """
        probes = partial(SimProbes, self._network, self._pd, self._tikv)
        return Facilities(
            meter=self.meter,
            pruner=self.pruner,
            reached=self.reached,
            timers=self._timers,
            probes=probes,
            lookout=partial(SimLookout, self._pd, self._tikv, self._timers()),
        )

    def _timers(self) -> Timers:
        election_ms = 2 * self._tikv[0].raft_config.election_ns // MILLISECOND
        of_pd = self._pd[0].raft_config
        pd_ms = (of_pd.lease_ns + 2 * of_pd.election_ns) // MILLISECOND
        return Timers(
            election_ms, heartbeat_ms=2_000, resolved_ms=1_000, pd_election_ms=pd_ms, lock_ms=PESSIMISTIC_TTL_MS
        )

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Start all servers, with regions split at these keys; wait until PD and every region have a leader."""
        del on_step  # it takes less than a second
        bounds = [b"", *sorted(set(split_keys) - {b""}), wire.INFINITY]
        regions = [self._region(i, bounds[i], bounds[i + 1]) for i in range(len(bounds) - 1)]
        for member in self._pd:
            member.bootstrap(regions)
        for server in self._tikv:
            server.bootstrap([region for region in regions if server.name in region.peers])
        for node in (*self._pd, *self._tikv):
            node.start()
        if not await wait_until(self._loop, lambda: self._serves(regions), _START_LIMIT_S * SECOND):
            raise EnvironmentFailure(f"the simulated cluster did not start within {_START_LIMIT_S} s of virtual time")

    def _region(self, index: int, start: bytes, end: bytes) -> wire.Region:
        names = [server.name for server in self._tikv]
        peers = tuple(names[(index + i) % len(names)] for i in range(REPLICAS))
        if zones := self._network.zones:  # as PD's placement rules would: from each of three zones, its stores in turn
            count = len(zones.names)
            stores = [names[first::count] for first in range(count)]
            zone_of = [(index + i) % count if count >= REPLICAS else i % count for i in range(REPLICAS)]
            peers = tuple(stores[zone][(index + i // count) % len(stores[zone])] for i, zone in enumerate(zone_of))
        return wire.Region(index + 1, start, end, wire.RegionEpoch(1, 1), peers)

    def _serves(self, regions: Sequence[wire.Region]) -> bool:
        faults = self.faults
        return faults.pd_leader() is not None and all(faults.region_leader(region.start) for region in regions)

    async def stop(self) -> None:
        """Kill all servers."""
        for node in (*self._pd, *self._tikv):
            node.kill()

    def store(self, client: str) -> SimStore:
        """Return a new client. It replaces a client of the same name, which should be closed."""
        if self._network.zones:
            self._network.zone_of[client] = self._network.zones.clients
        connection = self.pruner.connections[client] = ClusterConnection(client, self._network, PD_NAMES)
        self.faults.add_client(client)
        return SimStore(connection)

    def disconnect(self, client: str) -> None:
        """Kill the process of a client: what it has sent arrives, and nothing else does."""
        self._network.node(client).kill()
        self._network.break_connections(client)

    async def find_exits(self, origin_ns: int) -> None:
        """Return None: simulated servers end only by faults."""

    async def save_logs(self, folder: Path) -> None:
        """Do nothing: simulated servers write no logs."""

    def describe(self) -> dict[str, Any]:
        """Return the servers and settings, for the report."""
        return {
            "kind": "simulated",
            "seed": self._streams.seed,
            "pd": list(PD_NAMES),
            "stores": [server.name for server in self._tikv],
            "replicas": REPLICAS,
            "planted bugs": sorted(self._bugs),
            "lock TTL (ms)": COMMIT_TTL_MS,
            "lock TTL of a pessimistic transaction (ms)": PESSIMISTIC_TTL_MS,
            "request timeout (ms)": RPC_TIMEOUT_NS // MILLISECOND,
            "client's time for a call, with retries (ms)": CALL_BUDGET_NS // MILLISECOND,
            **({"zones": {node.name: node.zone for node in self.nodes}} if self._network.zones else {}),
        }


class Pruner:
    """Frees the memory of what a long run no longer needs: old versions, and the clients of retired processes.

    This is no part of the model, unlike garbage collection. It takes no time, sends no message and flushes nothing, and
    it sees all servers at once. ``harness.features.pruning`` decides when it happens.

    Each round removes only what was already old in the round before. Between two rounds, more time must pass than an
    operation and its commit can take. The records of a transaction stay while it has a lock anywhere, because they
    decide whether that lock is committed. ``SimNetwork.pruned_ts`` guards the rest: clients refuse to read below
    it, and servers refuse to lock for a transaction below it.

    Attributes:
        connections: the latest client of each name.
    """

    def __init__(
        self, network: SimNetwork, faults: SimFaults, pd: Sequence[PdMember], tikv: Sequence[TikvServer]
    ) -> None:
        self.connections: dict[str, ClusterConnection] = {}
        self._network = network
        self._faults = faults
        self._pd = pd
        self._tikv = tikv
        self._ts = 0  # these three as of the round before
        self._locking: set[int] = set()
        self._closed: dict[str, ClusterConnection] = {}

    def prune_versions(self, reach_ms: int) -> bool:
        """Free memory: remove the obsolete MVCC versions that were older than ``reach_ms`` at the previous call.

        This does not change the recorded history. Return True, or False if pruning is not possible now: PD has no
        leader, or a paused server may hold old requests.
        """
        ts = min((member.last_ts for member in self._pd if member.is_leader), default=None)
        if ts is None or any(server.paused for server in self._tikv):
            return False
        network = self._network
        old_ts = self._ts - wire.compose_ts(reach_ms, 0)
        kept_ts, network.kept_ts = network.kept_ts, None
        network.pruned_ts = max(network.pruned_ts, old_ts if kept_ts is None else min(old_ts, kept_ts))
        peers = [peer for server in self._tikv for peer in server.peers()]
        locking = {start_ts for peer in peers for start_ts in _locking(peer)}
        undecided = locking | self._locking  # a client may still ask about a lock that has just gone
        for peer in peers:
            peer.machine.data.prune(network.pruned_ts, undecided)
        self._ts = ts
        self._locking = locking
        return True

    def prune_clients(self) -> None:
        """Free memory: remove from the simulated network the clients that were already closed at the previous call.

        This changes the history: the fault ``network`` measures the links to all clients, also to closed ones.
        """
        gone = {name for name, connection in self._closed.items() if self.connections[name] is connection}
        self._network.remove(gone)
        self._faults.remove_clients(gone)
        self.connections = {name: connection for name, connection in self.connections.items() if name not in gone}
        self._closed = {name: connection for name, connection in self.connections.items() if connection.closed}


def _locking(peer: Peer) -> Iterator[int]:
    """Yield the start_ts of the locks of a replica. After a kill, some of them are only in its log."""
    yield from (lock.start_ts for lock in peer.machine.data.lock.values())
    log = peer.raft.log
    for entry in log.entries(log.base_index + 1, log.last_index):
        if isinstance(entry.data, WriteEntry):
            yield from (lock.start_ts for family, _, lock in entry.data.batch if family == LOCK and lock is not None)
