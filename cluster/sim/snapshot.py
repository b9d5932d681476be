"""Reads of the simulated client at one timestamp: implements ``Snapshot`` of ``cluster.api``."""

from collections.abc import Sequence
from typing import Any, Final

from quorumquake.cluster.api import ReadFrom, ReadSource
from quorumquake.cluster.api.errors import TooOld
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client_locks import require_value, resolve_locks
from quorumquake.cluster.sim.client_rpc import Budget, ClusterConnection, RegionRoute
from quorumquake.cluster.sim.network import RpcError
from quorumquake.harness.core.time import SECOND

_AVOID_NS: Final = 5 * SECOND  # a replica that gave no answer


class SimSnapshot:
    """Reads at one timestamp. See ``cluster.api.Snapshot``.

    A read that meets the lock of a transaction which may have committed before ``ts`` resolves that lock first. All
    reads raise UnavailableBeforeCommit, LockTimeout or TooOld.

    A follower read or a stale read asks one replica. If that does not serve it, the client asks the leader. As in
    client-go, only ``get`` and ``batch_get`` read stale data: a scan, and whatever has met a lock, asks the leader.
    """

    def __init__(self, connection: ClusterConnection, ts: int, read_from: ReadFrom = "leader") -> None:
        self._connection = connection
        self.ts = ts
        self._read_from: ReadFrom = read_from
        self.read_sources: list[ReadSource] = []

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        connection = self._connection
        budget = connection.budget()
        command = wire.Get(key, self.ts)
        read_from = self._read_from
        while True:
            answer = await self._read(await connection.cache.locate(key, budget), command, budget, read_from)
            if isinstance(answer, wire.Locked):
                await resolve_locks(connection, (answer,), budget)
                read_from = _not_stale(read_from)
            elif answer is not None:
                return answer.value

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out."""
        connection = self._connection
        budget = connection.budget()
        found: dict[bytes, bytes] = {}
        left: Sequence[bytes] = keys
        read_from = self._read_from
        while left:
            again: list[bytes] = []
            locks: list[wire.Locked] = []
            for share, answer in await self._read_by_region(left, budget, read_from):
                if isinstance(answer, wire.Locked):
                    again += share
                    locks.append(answer)
                else:
                    found.update(answer.pairs)
            if locks:
                await resolve_locks(connection, locks, budget)
                read_from = _not_stale(read_from)
            left = again
        return {key: found[key] for key in keys if key in found}

    async def scan(self, start: bytes, end: bytes, limit: int, *, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        """Read at most ``limit`` keys of ``start <= key < end``, in order or from the end, one region after another."""
        connection = self._connection
        cache = connection.cache
        budget = connection.budget()
        pairs: list[tuple[bytes, bytes]] = []
        while len(pairs) < limit and (start < end or (end == wire.INFINITY and not reverse)):
            route = await (cache.locate_before(end, budget) if reverse else cache.locate(start, budget))
            # The server answers only if its region has exactly these bounds, so the scan skips no key.
            first, stop = max(route.region.start, start), route.region.end_within(end)
            command = wire.Scan(first, stop, limit - len(pairs), self.ts, reverse)
            answer = await self._read(route, command, budget, _not_stale(self._read_from))
            if isinstance(answer, wire.Locked):
                await resolve_locks(connection, (answer,), budget)
            elif answer is not None:
                pairs += answer.pairs
                if stop == wire.INFINITY:
                    break
                start, end = (start, first) if reverse else (stop, end)
        return pairs

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read the last ``limit`` keys of ``start <= key < end``, the highest first."""
        return await self.scan(start, end, limit, reverse=True)

    # Who answers.

    async def _read(self, route: RegionRoute, command: wire.ReadCommand, budget: Budget, read_from: ReadFrom) -> Any:
        """Send a read to one region, and return the answer; None if the leader reports a region error.

        Unless ``read_from`` is ``leader``, another replica may be asked first.
        """
        if read_from != "leader" and (replica := self._choose_replica(route, read_from)) is not None:
            request = wire.StoreRequest(route.context, command, read_from)
            answer = self._take(replica, await self._connection.call(replica, request, budget))
            if answer is not None:
                return answer
        leader = route.leader
        answer = await self._connection.try_once(route, command, budget)
        if answer is not None:
            self._record(leader, "leader", answer)
        return answer

    async def _read_by_region(
        self, keys: Sequence[bytes], budget: Budget, read_from: ReadFrom
    ) -> list[tuple[list[bytes], Any]]:
        """Read the keys from all their regions concurrently; return each region's keys with its answer."""
        connection = self._connection
        answers: list[tuple[list[bytes], Any]] = []
        if read_from != "leader":
            asked = []
            for route, share in await connection.cache.group(keys, budget):
                replica = self._choose_replica(route, read_from)
                if replica is not None:
                    request = wire.StoreRequest(route.context, self._batch(share), read_from)
                    asked.append((replica, share, connection.call(replica, request, budget)))
            for replica, share, future in asked:
                answer = self._take(replica, await future)
                if answer is not None:
                    answers.append((share, answer))
            served = {key for share, _ in answers for key in share}
            keys = [key for key in keys if key not in served]
        leaders: list[str] = []
        by_leaders = await connection.send_by_region(keys, self._batch, budget, leaders)
        for leader, (_, answer) in zip(leaders, by_leaders, strict=True):
            self._record(leader, "leader", answer)
        return answers + by_leaders

    def _batch(self, share: list[bytes]) -> wire.BatchGet:
        return wire.BatchGet(tuple(share), self.ts)

    def _choose_replica(self, route: RegionRoute, read_from: ReadFrom) -> str | None:
        """Draw the replica for a read that need not ask the leader. As in client-go, its zone counts first."""
        connection = self._connection
        now = connection.loop.now()
        avoid = connection.silent_replicas
        peers = [peer for peer in route.region.peers if avoid.get(peer, 0) <= now]
        peers = [peer for peer in peers if peer in connection.near] or peers
        if read_from == "follower":
            peers = [peer for peer in peers if peer != route.leader]
        return connection.stream.choice(peers) if peers else None

    def _take(self, replica: str, response: Any) -> Any:
        """Return what a replica has answered, or None if the leader must be asked."""
        if isinstance(response, wire.ReplicaAnswer):
            self._record(replica, response.served_as, response.answer)
            return response.answer
        if isinstance(response, RpcError | wire.ServerIsBusy):
            self._connection.silent_replicas[replica] = self._connection.loop.now() + _AVOID_NS
        return None

    def _record(self, store: str, served_as: ReadFrom, answer: Any) -> None:
        if self.ts < self._connection.network.pruned_ts:
            raise TooOld(f"the simulated cluster has pruned the versions at the timestamp {self.ts}")
        require_value(answer)
        if not isinstance(answer, wire.Locked):
            self.read_sources.append(ReadSource(store, served_as))


def _not_stale(read_from: ReadFrom) -> ReadFrom:
    return "leader" if read_from == "stale" else read_from
