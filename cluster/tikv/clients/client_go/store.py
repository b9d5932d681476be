"""``Store`` of ``cluster.api`` by client-go: a driver that can also do the harness's own work."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, cast

import msgspec

from quorumquake.cluster.api import ReadFrom, errors
from quorumquake.cluster.api.feed import FalseStart, FeedLock
from quorumquake.cluster.api.requests import SENDING_PROCESS, Disturbed
from quorumquake.cluster.api.store import ReplicaRead
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.cluster.tikv.clients.client_go.feed import GoSubscription
from quorumquake.cluster.tikv.clients.client_go.protocol import GoReply, GoRequest
from quorumquake.cluster.tikv.clients.client_go.snapshots import GoReplicaSnapshot, GoSnapshot, SafeReplica
from quorumquake.cluster.tikv.clients.driver.process import DriverEnded
from quorumquake.cluster.tikv.clients.driver.protocol import BEGIN, CALL_TIMEOUT_S, CLOSE, ROLLBACK_TIMEOUT_S, Request
from quorumquake.cluster.tikv.clients.driver.store import DriverRawStore, DriverStore, DriverStores
from quorumquake.harness.records.stalls.settling import SweptLock

RESOLVE_TIMEOUT_S: Final = 30.0  # a lock lives for up to 20 s, and an election can take as long


class GoStores(DriverStores):
    """All clients of this process that use client-go.

    Args:
        addresses, txn_timeout_s, access: see ``DriverStores``.
        routes: ``SERVER=PROXY`` for each server that is reached through a proxy.
        command: our program as built against a checkout; empty: with the pinned client-go.
        trace_options: the options of the program that make it trace requests.

    Raises:
        EnvironmentFailure: client-go is not built yet, and cannot be built.
    """

    reply_type = GoReply

    def __init__(
        self,
        addresses: Sequence[str],
        txn_timeout_s: float | None = None,
        routes: Sequence[str] = (),
        access: Access = PLAIN,
        command: Sequence[str] = (),
        *,
        trace_options: Sequence[str] = (),
    ) -> None:
        self._is_pinned = not command
        program = command or [str(build_program())]
        self.end_key = access.end_key
        options = Access(zone=access.zone, names=access.names).words()  # ``hello`` has the others
        super().__init__([*program, *options, *trace_options, *routes], addresses, txn_timeout_s, access)

    def open(self, before_commit: Callable[[], None] = lambda: None) -> GoStore:
        """Return a new client. It calls ``before_commit`` right before it sends a commit."""
        return (GoRawStore if self._access.raw else GoStore)(self, before_commit)

    def error_without_reply(self, request: Request, ended: DriverEnded) -> errors.StoreError:
        """Return the error of a request whose driver has ended. The pinned program commits nothing unasked."""
        if request.op == "collect-garbage":
            return errors.Undetermined(str(ended))
        return super().error_without_reply(request, DriverEnded(str(ended), None) if self._is_pinned else ended)


class GoStore(DriverStore):
    """A client with its own connections and region cache. See ``cluster.api.Store``."""

    @property
    def _end_key(self) -> bytes:
        return cast("GoStores", self.stores).end_key

    def request(
        self, op: str, txn: int = 0, timeout_s: float = CALL_TIMEOUT_S, kind: type[Request] = Request, **fields: Any
    ) -> Request:
        """Build a request. It names its logical process for the trace, unless its transaction has done so."""
        if op == BEGIN or not txn:
            kind, fields["process"] = GoRequest, SENDING_PROCESS.get()
        return super().request(op, txn, timeout_s, kind, **fields)

    def ask(self, op: str, **fields: Any) -> Awaitable[GoReply]:
        """Send a request that belongs to no transaction and may have the fields of ``GoRequest``; return its reply."""
        return cast("Awaitable[GoReply]", super().ask(op, kind=GoRequest, **fields))

    def disconnect(self) -> None:
        """Close the connections and forget the regions. The next request connects again."""
        if self._used is not None and not self._used.has_ended and not self.active:
            request = self.request(CLOSE, timeout_s=ROLLBACK_TIMEOUT_S)
            request.id = 0  # no reply
            self._used.send(request)
            self.number = next(self.stores.numbers)

    async def snapshot(
        self, ts: int, read_from: ReadFrom = "leader", *, replica: SafeReplica | None = None
    ) -> GoSnapshot:
        """Return a snapshot at ``ts``, without a request. A ``replica`` answers the batch gets of its region."""
        if replica is not None:
            return GoReplicaSnapshot(self, ts, replica)
        return GoSnapshot(self, ts, read_from)

    async def find_safe_replica(self, start: bytes, end: bytes, oldest_ts: int) -> SafeReplica:
        """Return a random replica with keys of ``start <= key < end`` and a safe timestamp of ``oldest_ts`` or more."""
        reply = await self.ask("find-safe-replica", ts=oldest_ts, start=start, end=end)
        return SafeReplica(reply.ts, reply.address, reply.route, reply.start, reply.end)

    async def collect_garbage(self, safe_point: int) -> int:
        """Forbid older reads, resolve all old locks and raise the safe point, as TiDB does.

        Return the safe point in force.
        """
        return (await self.ask("collect-garbage", ts=safe_point, end=self._end_key)).safe_point

    async def count_old_versions(self, keys: Sequence[bytes], safe_point: int) -> int:
        """Count the versions of these keys that no snapshot at or after ``safe_point`` shows."""
        return (await self.ask("count-old-versions", ts=safe_point, keys=keys)).count

    async def compact(self) -> int:
        """Let all stores compact their files; return how many did."""
        return (await self.ask("compact", end=self._end_key)).count

    async def read_replica(self, replica: int, keys: Sequence[bytes], ts: int) -> ReplicaRead:
        """Read keys at ``ts`` from the replica with this number in each region. Fails if another replica answers."""
        reply = await self.ask("read-replica", ts=ts, replica=replica, keys=keys)
        values = {key: value for key, value in zip(keys, reply.values, strict=True) if value is not None}
        return ReplicaRead(values, {key: source.store for key, source in zip(keys, reply.sources, strict=True)})

    # The faults of single requests, for all clients of the process. See ``cluster.api.requests.ClientRequests``.

    async def disturb_requests(self, seed: int) -> None:
        """Make client-go start injecting faults into single requests, drawn from ``seed``."""
        await self.ask("disturb", seed=seed)

    async def drain_requests(self) -> Disturbed:
        """Stop injecting request faults, wait for delayed requests, and return the counts of the injected faults.

        The result also lists the faults that hit after their operation had ended.
        """
        reply = await self.ask("disturb")
        return Disturbed(reply.counts or {}, [[each.start_ts, *each.note()] for each in reply.faults])

    async def hold_requests(self, held: Sequence[str]) -> int:
        """Hold the requests that ``held`` names and release all others; return how many requests were waiting."""
        return (await self.ask("hold", held=held)).count

    async def resolve_locks(self, start: bytes, end: bytes) -> int:
        """Resolve all locks of ``start <= key < end``; return how many there were."""
        return (await self.ask("resolve-locks", timeout_s=RESOLVE_TIMEOUT_S, start=start, end=end)).count

    async def resolve_left_locks(self, prefix: str) -> str:
        """Resolve the locks of all keys below a prefix that ends in ``/``. Return a warning if that fails."""
        try:
            await self.resolve_locks(prefix.encode(), prefix[:-1].encode() + b"0")  # "0" follows "/"
        except errors.StoreError as error:
            return f"expired locks may remain below {prefix}: {error}"
        return ""

    async def sweep_locks(self, start: bytes = b"\0", end: bytes = b"\xff") -> list[SweptLock]:
        """Try once to resolve each expired lock of ``start <= key < end``; return what became of each lock."""
        reply = await self.ask("sweep-locks", timeout_s=RESOLVE_TIMEOUT_S, start=start, end=end)
        return [msgspec.json.decode(each, type=SweptLock) for each in reply.records]

    # The change feed. See ``cluster.api.feed.ChangeFeed``.

    async def subscribe(
        self, start: bytes, end: bytes, checkpoint: int, first: FalseStart | None = None
    ) -> GoSubscription:
        """Ask the region of ``start`` for the commits above ``checkpoint``, with their old values."""
        subscription = GoSubscription(self, next(self.stores.numbers))
        await subscription.open(start, end, checkpoint, first)
        return subscription

    async def resolve_expired(self, start: bytes, end: bytes) -> list[FeedLock]:
        """Resolve the expired locks of ``start <= key < end``; return the oldest that still hold the feed back."""
        reply = await self.ask("resolve-expired", start=start, end=end)
        return [msgspec.msgpack.decode(each, type=FeedLock) for each in reply.records]

    async def hold_garbage(self, service: str, ts: int, seconds: int) -> int:
        """Set a service safe point, or drop it with 0 seconds; return the lowest. It may be set despite an error."""
        return (await self.ask("hold-garbage", ts=ts, seconds=seconds, service=service)).safe_point

    async def highest_safe_point(self) -> int:
        """Return the highest safe point that the cluster or our keyspace has, or that TiDB has announced."""
        return (await self.ask("highest-safe-point")).safe_point


class GoRawStore(GoStore, DriverRawStore):
    """A client of RawKV with request faults. The program refuses its transactional calls."""
