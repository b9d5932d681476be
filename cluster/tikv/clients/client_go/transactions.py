"""``Txn`` and ``Snapshot`` of ``cluster.api`` by client-go. Both are made by a ``GoStore``."""

from __future__ import annotations

import asyncio
import contextlib
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from quorumquake.cluster.api import CommitMode, ReadSource, errors
from quorumquake.cluster.api.store import COMMIT_DEADLINE
from quorumquake.cluster.tikv.clients.client_go import process
from quorumquake.cluster.tikv.clients.client_go.process import ClientGoEnded, GoReply, GoRequest
from quorumquake.harness.system.aio import shield

if TYPE_CHECKING:
    from quorumquake.cluster.tikv.clients.client_go.store import GoStore

CALL_TIMEOUT_S: Final = 8.0  # less than the harness gives an operation (10 s), so that the error has a name
ROLLBACK_TIMEOUT_S: Final = 3.0

_COMMITTED_BY: Final[dict[str, CommitMode]] = {
    "2pc": "two-phase",
    "async_commit": "async",
    "1pc": "one-phase",
    "pipelined": "pipelined",
}


class _GoReads(ABC):
    """The read methods that transactions and snapshots share. All of them read at one timestamp."""

    def __init__(self) -> None:
        self._ahead: dict[bytes, bytes | None] = {}  # what ``get`` returns without a request

    async def read_ahead(self, keys: Sequence[bytes]) -> None:
        """Fetch and cache keys for later calls of ``get``: one request to client-go, which asks TiKV key by key."""
        self._ahead |= zip(keys, (await self._call(process.GET, keys)).values, strict=True)

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        if key in self._ahead:
            return self._ahead[key]
        return (await self._call(process.GET, [key])).values[0]

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out."""
        if not keys:
            return {}
        values = (await self._call(process.BATCH_GET, keys)).values
        return {key: value for key, value in zip(keys, values, strict=True) if value is not None}

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read at most ``limit`` keys of ``start <= key < end``, in order."""
        values = (await self._call(process.SCAN, [start, end], limit=limit)).values
        return list(zip(values[::2], values[1::2], strict=True))  # type: ignore[arg-type]

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read the last ``limit`` keys of ``start <= key < end``, the highest first."""
        values = (await self._call(process.SCAN_REVERSE, [start, end], limit=limit)).values
        return list(zip(values[::2], values[1::2], strict=True))  # type: ignore[arg-type]

    @abstractmethod
    async def _call(self, operation: int, keys: Sequence[bytes], limit: int = 0) -> GoReply:
        """Send a request with these keys and return the reply."""


class GoTxn(_GoReads):
    """A transaction. After its first error it is rolled back, unless the error came from ``commit``."""

    def __init__(self, store: GoStore, is_pessimistic: bool, flags: int) -> None:
        super().__init__()
        self._store = store
        self._process = store.process()
        self._number = next(store.stores.numbers)
        self._is_pessimistic = is_pessimistic
        self._until = None if store.stores.txn_timeout_s is None else time.monotonic() + store.stores.txn_timeout_s
        self._writes: list[tuple[int, bytes, bytes]] = []  # client-go gets them with the next request
        self._has_changes = False
        self._ended = False
        self._rolling_back: asyncio.Future[GoReply] | None = None
        self.start_ts: int | None = None  # known after the first request
        self.for_update_ts: int | None = None
        self.committed_by: CommitMode | None = None
        self.read_sources: list[ReadSource] = []
        store.active.add(self)
        begin = self._request(process.BEGIN)
        begin.id = 0
        begin.flags = flags | (process.PESSIMISTIC if is_pessimistic else 0)
        self._process.send(begin)

    async def learn_start_ts(self) -> int:
        """Return the start_ts, and ask client-go if it is not known yet. An error is definite."""
        if self.start_ts is not None:
            return self.start_ts
        writes, self._writes = self._writes, []  # they stay with the request that would have carried them
        reply = await self._call(process.GET, [])  # without keys, it asks no store
        self._writes = writes + self._writes
        return reply.start_ts

    # Locking and writing.

    async def get_for_update(self, key: bytes) -> bytes | None:
        """Lock the key; return the transaction's own write, or else the newest committed value."""
        if not self._is_pessimistic:
            raise TypeError("get_for_update needs a pessimistic transaction")
        return (await self._lock([key])).values[0]

    async def lock_keys(self, keys: Sequence[bytes]) -> None:
        """Lock keys without writing them. An optimistic transaction locks them when it commits."""
        await self._lock(keys)

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a key. A pessimistic transaction locks it now."""
        await self._write(process.PUT, key, value)

    async def insert(self, key: bytes, value: bytes) -> None:
        """Write a key that must not exist. Raises KeyExists: now if pessimistic, at commit if optimistic."""
        await self._write(process.INSERT, key, value)

    async def delete(self, key: bytes) -> None:
        """Delete a key. A pessimistic transaction locks it now."""
        await self._write(process.DELETE, key, b"")

    async def _write(self, kind: int, key: bytes, value: bytes) -> None:
        self._check_active()
        self._has_changes = True
        self._writes.append((kind, key, value))
        if key in self._ahead:
            self._ahead[key] = None if kind == process.DELETE else value
        if self._is_pessimistic:
            await self._lock([key])

    async def _lock(self, keys: Sequence[bytes]) -> GoReply:
        self._has_changes = True
        reply = await self._call(process.LOCK, keys)
        if self._is_pessimistic:
            self.for_update_ts = reply.for_update_ts
        return reply

    # Ending.

    async def commit(self) -> int | None:
        """Commit; return the commit_ts, or None if nothing was written or locked.

        Raises:
            Aborted: the transaction did not happen. client-go releases its locks in the background.
            Undetermined: it may have happened, or may happen later.
        """
        self._check_active()
        if not self._has_changes:
            self.end()
            return None
        request = self._request(process.COMMIT)
        request.limit = COMMIT_DEADLINE.get()
        self._forget()
        self._store.before_commit()
        reply = await self._store.call(self._process, request)
        self.start_ts = reply.start_ts
        self.committed_by = _COMMITTED_BY.get(reply.mode)
        return reply.commit_ts or None

    async def rollback(self) -> None:
        """Release all locks. It gives up after a time limit; the locks then expire. Does nothing after ``commit``."""
        self.end()
        if self._rolling_back is not None:
            with contextlib.suppress(ClientGoEnded):
                await shield(self._rolling_back)

    def end(self) -> None:
        """Start to roll back the transaction if it is active."""
        if self._ended:
            return
        request = self._store.request(process.ROLLBACK, self._number, ROLLBACK_TIMEOUT_S)
        self._forget()
        if self._is_pessimistic and self._has_changes:
            self._rolling_back = self._process.call(request)
        else:  # there is no lock, so it is not urgent
            request.id = 0
            self._process.outbox.append(request)

    def _forget(self) -> None:
        self._ended = True
        self._store.active.discard(self)

    # Requests.

    def _check_active(self) -> None:
        if self._ended:
            raise errors.Aborted("the transaction has ended")

    def _request(self, operation: int) -> GoRequest:
        timeout_s = CALL_TIMEOUT_S
        if self._until is not None:
            timeout_s = min(timeout_s, self._until - time.monotonic())
            if timeout_s <= 0:
                self.end()
                raise errors.UnavailableBeforeCommit("the transaction has reached its time limit")
        request = self._store.request(operation, self._number, timeout_s)
        request.writes, self._writes = self._writes, []
        return request

    async def _call(self, operation: int, keys: Sequence[bytes], limit: int = 0) -> GoReply:
        self._check_active()
        request = self._request(operation)
        request.keys = keys
        request.limit = limit
        try:
            reply = await self._store.call(self._process, request)
        except BaseException:  # including a cancellation
            self.end()
            raise
        self.start_ts = reply.start_ts
        self.read_sources += reply.sources
        return reply


class GoSnapshot(_GoReads):
    """A read-only view of the store at one timestamp."""

    def __init__(self, store: GoStore, ts: int, flags: int) -> None:
        super().__init__()
        self._store = store
        self._flags = flags
        self.ts = ts
        self.read_sources: list[ReadSource] = []

    async def _call(self, operation: int, keys: Sequence[bytes], limit: int = 0) -> GoReply:
        reply = await self._store.ask(operation, flags=self._flags, ts=self.ts, keys=keys, limit=limit)
        self.read_sources += reply.sources
        return reply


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
    address: bytes
    route: bytes
    start: bytes
    end: bytes

    def has(self, key: bytes) -> bool:
        """Return whether the key lies in the replica's region."""
        return self.start <= key and (not self.end or key < self.end)


class GoReplicaSnapshot(GoSnapshot):
    """A snapshot whose batch gets ask only one replica for the keys of its region. Leaders answer all other reads."""

    def __init__(self, store: GoStore, ts: int, replica: SafeReplica) -> None:
        super().__init__(store, ts, flags=0)
        self._replica = replica

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out. The replica is asked first, before it can catch up."""
        replica = self._replica
        found: dict[bytes, bytes] = {}
        if own := [key for key in keys if replica.has(key)]:
            reply = await self._call(process.READ_SAFE_REPLICA, [replica.address, replica.route, *own])
            found = {key: value for key, value in zip(own, reply.values, strict=True) if value is not None}
        found |= await super().batch_get([key for key in keys if not replica.has(key)])
        return {key: found[key] for key in keys if key in found}
