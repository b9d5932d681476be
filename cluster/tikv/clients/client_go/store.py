"""``Store`` of ``cluster.api`` by client-go.

Requests that need no reply are sent together with the next request: the start of a transaction, and the writes of an
optimistic one. So a transaction wakes up the two processes once for each read and once for its commit.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, BinaryIO, Final

import msgspec

from quorumquake.cluster.api import CommitMode, Locks, ReadFrom, errors
from quorumquake.cluster.api.feed import FeedLock
from quorumquake.cluster.api.raw import RAW_CALLS, RAW_READS, RawAnswer, RawPair
from quorumquake.cluster.api.requests import DONE_TO_REQUESTS, Disturbed
from quorumquake.cluster.api.store import ReplicaRead
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.client_go import process
from quorumquake.cluster.tikv.clients.client_go.build import build_program, client_version
from quorumquake.cluster.tikv.clients.client_go.feed import GoSubscription
from quorumquake.cluster.tikv.clients.client_go.process import ClientGoEnded, GoProcess, GoReply, GoRequest
from quorumquake.cluster.tikv.clients.client_go.transactions import (
    CALL_TIMEOUT_S,
    ROLLBACK_TIMEOUT_S,
    GoReplicaSnapshot,
    GoSnapshot,
    GoTxn,
    SafeReplica,
)
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import ATTEMPTS, CLIENT_SAID, COMMIT_DEADLINE_US
from quorumquake.harness.core.replaced import replaces
from quorumquake.harness.core.settling import SweptLock

RESOLVE_TIMEOUT_S: Final = 30.0  # a lock lives for up to 20 s, and an election can take as long

_ERRORS: Final = {
    each.word: each
    for each in (
        errors.Aborted,
        errors.KeyExists,
        errors.LockTimeout,
        errors.LostValue,
        errors.RefusedByServer,
        errors.RolledBack,
        errors.UnavailableBeforeCommit,
        errors.Undetermined,
        errors.WriteConflict,
    )
}
_COMMIT_FLAGS: Final = {
    "two-phase": 0,
    "async": process.ASYNC_COMMIT,
    "one-phase": process.ONE_PHASE,
    "pipelined": process.PIPELINED,
}
_READ_FLAGS: Final = {"leader": 0, "follower": process.FOLLOWER, "stale": process.STALE}


class GoStores:
    """All clients of this process. They share one process of client-go, which starts at the first request.

    Args:
        addresses: PD's addresses.
        txn_timeout_s: the time limit of a transaction; None: each of its requests may take ``CALL_TIMEOUT_S``.
        routes, access: see ``GoProcess``.

    Raises:
        EnvironmentFailure: client-go is not built yet, and cannot be built.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        txn_timeout_s: float | None = None,
        routes: Sequence[str] = (),
        access: Access = PLAIN,
    ) -> None:
        self._routes = routes
        self._access = access
        self.txn_timeout_s = txn_timeout_s
        self.numbers = itertools.count(1)  # of requests, clients and transactions
        self.pd_addresses: Sequence[str] = list(addresses)
        self.log: BinaryIO | None = None  # see ``GoProcess``
        self._program = build_program()
        self._process: GoProcess | None = None

    def open(self, before_commit: Callable[[], None] = lambda: None) -> GoStore:
        """Return a new client. It calls ``before_commit`` right before it sends a commit."""
        return (GoRawStore if self._access.raw else GoStore)(self, before_commit)

    def process(self) -> GoProcess:
        """Return the shared client-go process; start one if none is running."""
        if self._process is None or self._process.has_ended:
            self._process = GoProcess(self._program, self.pd_addresses, self._routes, self._access, self.log)
        return self._process

    async def close(self) -> None:
        """Kill the client-go process, and wait until its socket is closed."""
        while self._process is not None and not self._process.has_ended:
            self._process.close()
            await asyncio.sleep(0.01)  # for the event loop to close the socket


class GoStore:
    """A client with its own connections and region cache. See ``cluster.api.Store``."""

    def __init__(self, stores: GoStores, before_commit: Callable[[], None]) -> None:
        self.stores = stores
        self.before_commit = before_commit
        self.pd_addresses = stores.pd_addresses
        self.number = next(stores.numbers)
        self.active: set[GoTxn] = set()
        self._used: GoProcess | None = None

    def process(self) -> GoProcess:
        """Return the running client-go process, and remember it for ``close``."""
        self._used = self.stores.process()
        return self._used

    @replaces(mode="locks")
    async def begin(
        self, locks: Locks, commit: CommitMode = "two-phase", read_from: ReadFrom = "leader", *, fair: bool = False
    ) -> GoTxn:
        """Start a transaction at a new timestamp, with fair locking if ``fair``. Its first request raises any error."""
        if read_from == "stale":
            raise UsageError("a transaction cannot read stale data: use a snapshot")
        if (locks, commit) == ("pessimistic", "pipelined"):  # client-go would panic
            commit = "two-phase"
        flags = _COMMIT_FLAGS[commit] | _READ_FLAGS[read_from] | (process.FAIR if fair else 0)
        return GoTxn(self, locks == "pessimistic", flags)

    async def snapshot(
        self, ts: int, read_from: ReadFrom = "leader", *, replica: SafeReplica | None = None
    ) -> GoSnapshot:
        """Return a snapshot at ``ts``, without a request. A ``replica`` answers the batch gets of its region."""
        if replica is not None:
            return GoReplicaSnapshot(self, ts, replica)
        return GoSnapshot(self, ts, _READ_FLAGS[read_from])

    async def find_safe_replica(self, start: bytes, end: bytes, oldest_ts: int) -> SafeReplica:
        """Return a random replica with keys of ``start <= key < end`` and a safe timestamp of ``oldest_ts`` or more."""
        reply = await self.ask(process.FIND_SAFE_REPLICA, ts=oldest_ts, keys=[start, end])
        return SafeReplica(reply.commit_ts, *(value or b"" for value in reply.values))

    async def current_timestamp(self) -> int:
        """Get a new timestamp from the TSO."""
        return (await self.ask(process.TIMESTAMP)).commit_ts

    async def collect_garbage(self, safe_point: int) -> int:
        """Forbid older reads, resolve all old locks and raise the safe point, as TiDB does.

        Return the safe point in force.
        """
        return (await self.ask(process.COLLECT_GARBAGE, ts=safe_point)).commit_ts

    async def count_old_versions(self, keys: Sequence[bytes], safe_point: int) -> int:
        """Count the versions of these keys that no snapshot at or after ``safe_point`` shows."""
        return (await self.ask(process.COUNT_OLD_VERSIONS, ts=safe_point, keys=keys)).commit_ts

    async def compact(self) -> int:
        """Let all stores compact their files; return how many did."""
        return (await self.ask(process.COMPACT)).commit_ts

    async def read_replica(self, replica: int, keys: Sequence[bytes], ts: int) -> ReplicaRead:
        """Read keys at ``ts`` from the replica with this number in each region. Fails if another replica answers."""
        reply = await self.ask(process.READ_REPLICA, ts=ts, limit=replica, keys=keys)
        values = {key: value for key, value in zip(keys, reply.values, strict=True) if value is not None}
        return ReplicaRead(values, {key: source.store for key, source in zip(keys, reply.sources, strict=True)})

    # The faults of single requests, for all clients of the process. See ``cluster.api.requests.ClientRequests``.

    async def disturb_requests(self, seed: int) -> None:
        """Make client-go start injecting faults into single requests, drawn from ``seed``."""
        await self.ask(process.DISTURB, ts=seed)

    async def drain_requests(self) -> Disturbed:
        """Stop injecting request faults, wait for delayed requests, and return the counts of the injected faults.

        The result also lists the faults that hit after their operation had ended.
        """
        reply = await self.ask(process.DISTURB)
        words = [each.decode() for each in reply.values if each]
        counts = dict(zip(words[::2], map(int, words[1::2]), strict=True))
        return Disturbed(counts, [[each.start_ts, *each.note()] for each in reply.faults])

    async def hold_requests(self, held: Sequence[str]) -> int:
        """Hold the requests that ``held`` names and release all others; return how many requests were waiting."""
        return (await self.ask(process.HOLD, keys=[each.encode() for each in held])).commit_ts

    async def resolve_locks(self, start: bytes, end: bytes) -> int:
        """Resolve all locks of ``start <= key < end``; return how many there were."""
        return (await self.ask(process.RESOLVE_LOCKS, timeout_s=RESOLVE_TIMEOUT_S, keys=[start, end])).commit_ts

    async def sweep_locks(self, start: bytes = b"\0", end: bytes = b"\xff") -> list[SweptLock]:
        """Try once to resolve each expired lock of ``start <= key < end``; return what became of each lock."""
        reply = await self.ask(process.SWEEP_LOCKS, timeout_s=RESOLVE_TIMEOUT_S, keys=[start, end])
        return [msgspec.json.decode(each or b"", type=SweptLock) for each in reply.values]

    async def close(self) -> None:
        """Roll back all active transactions, and close the connections."""
        for txn in list(self.active):
            txn.end()
        if self._used is not None and not self._used.has_ended:
            with contextlib.suppress(errors.StoreError):
                await self.call(self._used, self.request(process.CLOSE, timeout_s=ROLLBACK_TIMEOUT_S))

    # The change feed. See ``cluster.api.feed.ChangeFeed``.

    async def subscribe(self, start: bytes, end: bytes, checkpoint: int) -> GoSubscription:
        """Ask the region of ``start`` for the commits above ``checkpoint``, with their old values."""
        subscription = GoSubscription(self, next(self.stores.numbers))
        await subscription.open(start, end, checkpoint)
        return subscription

    async def resolve_expired(self, start: bytes, end: bytes) -> list[FeedLock]:
        """Resolve the expired locks of ``start <= key < end``; return the oldest that still hold the feed back."""
        reply = await self.ask(process.RESOLVE_EXPIRED, keys=[start, end])
        return [msgspec.msgpack.decode(each or b"", type=FeedLock) for each in reply.values]

    async def hold_garbage(self, service: str, ts: int, seconds: int) -> int:
        """Set a service safe point, or drop it with 0 seconds; return the lowest. It may be set despite an error."""
        return (await self.ask(process.HOLD_GARBAGE, ts=ts, limit=seconds, keys=[service.encode()])).commit_ts

    async def highest_safe_point(self) -> int:
        """Return the highest safe point that the cluster or our keyspace has, or that TiDB has announced."""
        return (await self.ask(process.HIGHEST_SAFE_POINT)).commit_ts

    # For transactions, snapshots and subscriptions.

    def request(self, operation: int, txn: int = 0, timeout_s: float = CALL_TIMEOUT_S, **fields: Any) -> GoRequest:
        """Build a request of this client with a new id, without sending it."""
        return GoRequest(next(self.stores.numbers), operation, self.number, txn, int(timeout_s * 1000), **fields)

    def ask(self, operation: int, **fields: Any) -> Awaitable[GoReply]:
        """Send a request that belongs to no transaction, and return its reply. Raises as ``call`` does."""
        return self.call(self.process(), self.request(operation, **fields))

    async def call(self, go: GoProcess, request: GoRequest) -> GoReply:
        """Send a request and return the reply.

        Raises:
            StoreError: client-go reported it, or has ended. It says whether the error is definite.
        """
        try:
            reply = await go.call(request)
        except ClientGoEnded as ended:
            # The process may have died because of the request, but after it has sent it.
            may_happen = request.operation in (process.COMMIT, process.COLLECT_GARBAGE, process.RAW)
            error_type = errors.Undetermined if may_happen else errors.UnavailableBeforeCommit
            raise error_type(str(ended)) from None
        if reply.faults:
            DONE_TO_REQUESTS.get([]).extend(reply.faults)
        if reply.word:
            raise _error_of(reply)
        return reply


class GoRawStore(GoStore):
    """A client of RawKV, see ``cluster.api.raw.RawStore``. The program refuses its transactional calls."""

    async def raw(self, call: str, pairs: Sequence[RawPair]) -> RawAnswer:
        """Make the RawKV call named ``call``; return the resulting pairs, and the write attempts for each key."""
        writes = [(process.DELETE if value is None else process.PUT, key, value or b"") for key, value in pairs]
        if call not in RAW_READS:
            self.before_commit()
        reply = await self.ask(process.RAW, limit=RAW_CALLS.index(call), writes=writes)
        keys = (key or b"" for key in reply.values[::2])
        return RawAnswer(list(zip(keys, reply.values[1::2], strict=True)), reply.attempts)


def _error_of(reply: GoReply) -> errors.StoreError:
    """Return the exception for a client-go reply that reports an error.

    Its ``notes`` have client-go's own error, the expired commit deadline and the attempts, if the reply has them.
    """
    error = _ERRORS[reply.word](reply.message)
    notes: dict[str, Any] = {}
    if reply.said:
        notes[CLIENT_SAID] = {"library": f"client-go {client_version()}", "error": reply.said}
    if reply.expired_us:
        notes[COMMIT_DEADLINE_US] = reply.expired_us
    if reply.attempts:
        notes[ATTEMPTS] = reply.attempts
    error.notes = notes
    return error
