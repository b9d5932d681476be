"""The snapshots of client-go: they also read through the coprocessor, or from one replica at its safe timestamp.

``cluster/go/table`` and ``cluster/go/reads/safe_ts.go`` are the other side.
"""

from collections.abc import Sequence
from typing import NamedTuple, cast

import msgspec

from quorumquake.cluster.api import ReadFrom
from quorumquake.cluster.tikv.clients.client_go.protocol import GoReply
from quorumquake.cluster.tikv.clients.driver.store import DriverStore
from quorumquake.cluster.tikv.clients.driver.transactions import DriverSnapshot
from quorumquake.harness.records.table.selects import Part, Query


class SafeReplica(NamedTuple):
    """A replica that has reported its safe timestamp.

    Attributes:
        ts: the newest timestamp at which it answers stale reads.
        address: the address of its store.
        route: the region, its epoch and the peer, as client-go encodes them.
        start: the first key of the region.
        end: the first key after the region; empty for the last region.
    """

    ts: int
    address: str
    route: bytes
    start: bytes
    end: bytes

    def has(self, key: bytes) -> bool:
        """Return whether the key lies in the replica's region."""
        return self.start <= key and (not self.end or key < self.end)


class GoSnapshot(DriverSnapshot):
    """A snapshot that implements ``cluster.api.store.Selects``."""

    async def select(self, query: Query) -> list[Part]:
        """Return the answers of the stores to a query."""
        return await self._select(query, self._read_from)

    async def _select(self, query: Query, read_from: ReadFrom, route: bytes = b"") -> list[Part]:
        encoded = msgspec.json.encode(query)
        reply = await self._store.ask("select", read_from=read_from, ts=self.ts, query=encoded, route=route)
        self.read_sources += reply.sources
        return [msgspec.json.decode(each, type=Part) for each in cast("GoReply", reply).records]


class GoReplicaSnapshot(GoSnapshot):
    """A snapshot whose batch gets ask only one replica for the keys of its region. Leaders answer other gets."""

    def __init__(self, store: DriverStore, ts: int, replica: SafeReplica) -> None:
        super().__init__(store, ts, "leader")
        self._replica = replica

    async def select(self, query: Query) -> list[Part]:
        """Return the answers to a stale read that prefers the replica's store."""
        return await self._select(query, "stale", self._replica.route)

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out. The replica is asked first, before it can catch up."""
        replica = self._replica
        found: dict[bytes, bytes] = {}
        if own := [key for key in keys if replica.has(key)]:
            reply = await self._call("read-safe-replica", own, address=replica.address, route=replica.route)
            found = {key: value for key, value in zip(own, reply.values, strict=True) if value is not None}
        found |= await super().batch_get([key for key in keys if not replica.has(key)])
        return {key: found[key] for key in keys if key in found}
