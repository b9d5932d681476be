"""Frees the memory of what a long run no longer needs: old versions, and the clients of retired processes.

This is no part of the model, unlike garbage collection. It takes no time, sends no message and flushes nothing, and it
sees all servers at once. ``harness.features.pruning`` decides when it happens.

It works in rounds, and each round removes only what was already old in the round before. The records of a transaction
stay while it has a lock anywhere, because they decide whether that lock is committed. ``Network.pruned_ts`` guards the
rest: clients refuse to read below it, and servers refuse to lock for a transaction below it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client_rpc import Connection
from quorumquake.cluster.sim.faults import SimFaults
from quorumquake.cluster.sim.mvcc import LOCK
from quorumquake.cluster.sim.network import Network
from quorumquake.cluster.sim.pd import PdMember
from quorumquake.cluster.sim.peer import Peer
from quorumquake.cluster.sim.region_machine import WriteEntry
from quorumquake.cluster.sim.tikv import TikvServer


class Pruner:
    """Prunes one cluster. Between two rounds, more time must pass than an operation and its commit can take.

    Attributes:
        connections: the latest client of each name.
    """

    def __init__(self, network: Network, faults: SimFaults, pd: Sequence[PdMember], tikv: Sequence[TikvServer]) -> None:
        self.connections: dict[str, Connection] = {}
        self._network = network
        self._faults = faults
        self._pd = pd
        self._tikv = tikv
        self._ts = 0  # these three as of the round before
        self._locking: set[int] = set()
        self._closed: dict[str, Connection] = {}

    def prune_versions(self, reach_ms: int) -> bool:
        """Remove the versions that were older than ``reach_ms`` in the round before. No history shows this.

        Returns:
            False if the round is not possible now: PD has no leader, or a paused server may hold old requests.
        """
        ts = min((member.last_ts for member in self._pd if member.is_leader), default=None)
        if ts is None or any(server.paused for server in self._tikv):
            return False
        network = self._network
        network.pruned_ts = max(network.pruned_ts, self._ts - wire.compose_ts(reach_ms, 0))
        peers = [peer for server in self._tikv for peer in server.peers()]
        locking = {start_ts for peer in peers for start_ts in _locking(peer)}
        undecided = locking | self._locking  # a client may still ask about a lock that has just gone
        for peer in peers:
            peer.machine.data.prune(network.pruned_ts, undecided)
        self._ts, self._locking = ts, locking
        return True

    def prune_clients(self) -> None:
        """Remove the clients that were closed in the round before.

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
