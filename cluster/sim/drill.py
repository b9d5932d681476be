"""The lookout of the simulated cluster. It reads the servers' memory, so it sends no message and takes no time."""

from bisect import bisect_left
from collections.abc import Sequence

from quorumquake.cluster.api.drill import PD_GROUP, SeenRegion, SeenStores
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.pd import PdMember
from quorumquake.cluster.sim.stalls import state_of
from quorumquake.cluster.sim.tikv import TikvServer
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.harness.records.stalls.probes import ReplicaState


class SimLookout:
    """Implements ``cluster.api.drill.Lookout``, which describes the methods."""

    def __init__(
        self, pd: Sequence[PdMember], tikv: Sequence[TikvServer], timers: Timers, keys: Sequence[bytes]
    ) -> None:
        self._pd = {member.name: member for member in pd}
        self.members: Sequence[str] = list(self._pd)
        self._tikv = {server.name: server for server in tikv}
        self._timers = timers
        self._keys = keys
        self._leaders: dict[int, str] = {}

    async def regions(self) -> list[SeenRegion]:
        """Return the regions. Like PD, keep naming a dead leader until a new one is elected."""
        found = []
        for region, leader in sorted(self._newest().values(), key=lambda pair: pair[0].start):
            end = len(self._keys) if region.end == wire.INFINITY else bisect_left(self._keys, region.end)
            keys = range(bisect_left(self._keys, region.start), end)
            self._leaders[region.id] = leader or self._leaders.get(region.id, "")
            if keys:
                found.append(SeenRegion(region.id, keys, self._leaders[region.id], tuple(region.peers)))
        return found

    def _newest(self) -> dict[int, tuple[wire.Region, str]]:
        """Return each region with its leader, which is empty if no running replica leads."""
        peers = [(peer, name) for name, server in self._tikv.items() if server.runs for peer in server.peers()]
        peers.sort(key=lambda pair: (pair[0].raft.is_leader, pair[0].raft.term))
        return {
            peer.region.id: (peer.region, name if peer.raft.is_leader else "") for peer, name in peers if peer.region
        }

    async def count_regions(self) -> int:
        """Count the regions that running servers have."""
        return len(self._newest())

    async def pd_leader(self) -> str:
        """Return the member that serves timestamps."""
        return next((name for name, member in self._pd.items() if member.runs and member.is_leader), "")

    async def stores(self) -> SeenStores:
        """Return which stores run. The simulated PD evicts none."""
        return SeenStores({name: "Up" if server.runs else "Disconnected" for name, server in self._tikv.items()})

    async def sync_state(self) -> tuple[str, int]:
        """Return no state, because the simulated PD has no DR Auto-Sync."""
        return "", 0

    async def replica(self, group: int, node: str) -> ReplicaState | str:
        """Return the state of a replica on a running server."""
        if not (self._pd.get(node) or self._tikv[node]).runs:
            return "it does not run"
        holder = self._pd[node] if group == PD_GROUP else self._tikv[node].peer(group)
        return "the store has no such replica" if holder is None else state_of(holder.raft)

    async def process(self, node: str) -> None:
        """Return nothing, because a simulated server is no process."""

    async def timers(self) -> tuple[Timers, dict[str, str]]:
        """Return the timers of the simulation."""
        raft = next(iter(self._tikv.values())).raft_config
        of_pd = next(iter(self._pd.values())).raft_config
        times = {
            "simulated election timeout": raft.election_ns,
            "simulated heartbeat": raft.heartbeat_ns,
            "simulated lease": raft.lease_ns,
            "pd.lease": of_pd.lease_ns,
            "pd.election-interval": of_pd.election_ns,
        }
        return self._timers, {name: f"{ns / SECOND:g}s" for name, ns in times.items()}

    async def readmit(self) -> None:
        """Do nothing."""

    async def close(self) -> None:
        """Do nothing."""
