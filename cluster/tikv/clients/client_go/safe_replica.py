"""Reads from one replica at its own safe timestamp. ``program/reads/safe_ts.go`` is the other side."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from quorumquake.cluster.tikv.clients.driver.store import DriverStore
from quorumquake.cluster.tikv.clients.driver.transactions import DriverSnapshot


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


class GoReplicaSnapshot(DriverSnapshot):
    """A snapshot whose batch gets ask only one replica for the keys of its region. Leaders answer all other reads."""

    def __init__(self, store: DriverStore, ts: int, replica: SafeReplica) -> None:
        super().__init__(store, ts, "leader")
        self._replica = replica

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out. The replica is asked first, before it can catch up."""
        replica = self._replica
        found: dict[bytes, bytes] = {}
        if own := [key for key in keys if replica.has(key)]:
            reply = await self._call("read-safe-replica", own, address=replica.address, route=replica.route)
            found = {key: value for key, value in zip(own, reply.values, strict=True) if value is not None}
        found |= await super().batch_get([key for key in keys if not replica.has(key)])
        return {key: found[key] for key in keys if key in found}
