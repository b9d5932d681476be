"""``Txn`` and ``Snapshot`` of ``cluster.api`` by a driver. Both are made by a ``DriverStore``."""

import asyncio
import contextlib
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from quorumquake.cluster.api import CommitMode, Locks, ReadFrom, ReadSource, errors
from quorumquake.cluster.api.store import COMMIT_DEADLINE
from quorumquake.cluster.tikv.clients.driver import protocol
from quorumquake.cluster.tikv.clients.driver.process import DriverEnded
from quorumquake.cluster.tikv.clients.driver.protocol import ROLLBACK_TIMEOUT_S, Reply, Request, Write
from quorumquake.harness.system.aio import shield

if TYPE_CHECKING:
    from quorumquake.cluster.tikv.clients.driver.store import DriverStore


class _Reads(ABC):
    """The read methods that transactions and snapshots share. All of them read at one timestamp."""

    def __init__(self) -> None:
        self._ahead: dict[bytes, bytes | None] = {}  # what ``get`` returns without a request

    async def read_ahead(self, keys: Sequence[bytes]) -> None:
        """Fetch and cache keys for later calls of ``get``: one request to the driver, which asks TiKV key by key."""
        self._ahead |= zip(keys, (await self._call(protocol.GET, keys)).values, strict=True)

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        if key in self._ahead:
            return self._ahead[key]
        return (await self._call(protocol.GET, [key])).values[0]

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out."""
        if not keys:
            return {}
        values = (await self._call(protocol.BATCH_GET, keys)).values
        return {key: value for key, value in zip(keys, values, strict=True) if value is not None}

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read at most ``limit`` keys of ``start <= key < end``, in order."""
        reply = await self._call(protocol.SCAN, start=start, end=end, limit=limit)
        return list(zip(reply.keys, reply.values, strict=True))  # type: ignore[arg-type]

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read the last ``limit`` keys of ``start <= key < end``, the highest first."""
        reply = await self._call(protocol.SCAN_REVERSE, start=start, end=end, limit=limit)
        return list(zip(reply.keys, reply.values, strict=True))  # type: ignore[arg-type]

    @abstractmethod
    async def _call(self, op: str, keys: Sequence[bytes] = (), **fields: Any) -> Reply:
        """Send a request with these keys and return the reply."""


class DriverTxn(_Reads):
    """A transaction. After its first error it is rolled back, unless the error came from ``commit``."""

    def __init__(
        self, store: DriverStore, locks: Locks, commit: CommitMode, read_from: ReadFrom, *, fair: bool
    ) -> None:
        super().__init__()
        self._store = store
        self._process = store.process()
        self._number = next(store.stores.numbers)
        self._is_pessimistic = locks == "pessimistic"
        self._until = None if store.stores.txn_timeout_s is None else time.monotonic() + store.stores.txn_timeout_s
        self._writes: list[Write] = []  # the driver gets them with the next request
        self._has_changes = False
        self._ended = False
        self._rolling_back: asyncio.Future[Reply] | None = None
        self.start_ts: int | None = None  # known after the first request
        self.for_update_ts: int | None = None
        self.committed_by: CommitMode | None = None
        self.read_sources: list[ReadSource] = []
        store.active.add(self)
        begin = self._request(protocol.BEGIN)
        begin.id = 0
        begin.pessimistic = self._is_pessimistic
        begin.commit = commit
        begin.read_from = read_from
        begin.fair = fair
        self._process.send(begin)

    async def learn_start_ts(self) -> int:
        """Return the start_ts, and ask the driver if it is not known yet. An error is definite."""
        if self.start_ts is not None:
            return self.start_ts
        writes, self._writes = self._writes, []  # they stay with the request that would have carried them
        reply = await self._call(protocol.GET, [])  # without keys, it asks no store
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
        await self._write(Write("put", key, value))

    async def insert(self, key: bytes, value: bytes) -> None:
        """Write a key that must not exist. Raises KeyExists: now if pessimistic, at commit if optimistic."""
        await self._write(Write("insert", key, value))

    async def delete(self, key: bytes) -> None:
        """Delete a key. A pessimistic transaction locks it now."""
        await self._write(Write("delete", key))

    async def _write(self, write: Write) -> None:
        self._check_active()
        self._has_changes = True
        self._writes.append(write)
        if write.key in self._ahead:
            self._ahead[write.key] = None if write.op == "delete" else write.value
        if self._is_pessimistic:
            await self._lock([write.key])

    async def _lock(self, keys: Sequence[bytes]) -> Reply:
        self._has_changes = True
        reply = await self._call(protocol.LOCK, keys, pessimistic=self._is_pessimistic)
        if self._is_pessimistic:
            self.for_update_ts = reply.for_update_ts or None
        return reply

    # Ending.

    async def commit(self) -> int | None:
        """Commit; return the commit_ts, or None if nothing was written or locked, or the library gives none.

        Raises:
            Aborted: the transaction did not happen, as the driver says. The driver releases its locks.
            Undetermined: it may have happened, or may happen later.
        """
        self._check_active()
        if not self._has_changes:
            self.end()
            return None
        request = self._request(protocol.COMMIT)
        request.deadline_percent = COMMIT_DEADLINE.get()
        self._forget()
        self._store.before_commit()
        reply = await self._store.call(self._process, request, self)
        self.committed_by = reply.committed_by or None
        return reply.commit_ts or None

    async def rollback(self) -> None:
        """Release all locks. It gives up after a time limit; the locks then expire. Does nothing after ``commit``."""
        self.end()
        if self._rolling_back is not None:
            with contextlib.suppress(DriverEnded):
                await shield(self._rolling_back)

    def end(self) -> None:
        """Start to roll back the transaction if it is active."""
        if self._ended:
            return
        request = self._store.request(protocol.ROLLBACK, self._number, ROLLBACK_TIMEOUT_S)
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

    def _request(self, op: str, **fields: Any) -> Request:
        timeout_s = self._store.call_timeout_s()
        if self._until is not None:
            timeout_s = min(timeout_s, self._until - time.monotonic())
        if timeout_s <= 0:
            self.end()
            raise errors.UnavailableBeforeCommit("the transaction has reached its time limit")
        request = self._store.request(op, self._number, timeout_s, **fields)
        if self._writes:
            request.writes, self._writes = self._writes, []
        return request

    async def _call(self, op: str, keys: Sequence[bytes] = (), **fields: Any) -> Reply:
        self._check_active()
        request = self._request(op, **fields)
        request.keys = keys
        try:
            reply = await self._store.call(self._process, request, self)
        except BaseException:  # including a cancellation
            self.end()
            raise
        self.read_sources += reply.sources
        return reply


class DriverSnapshot(_Reads):
    """A read-only view of the store at one timestamp."""

    def __init__(self, store: DriverStore, ts: int, read_from: ReadFrom) -> None:
        super().__init__()
        self._store = store
        self._read_from: ReadFrom = read_from
        self.ts = ts
        self.read_sources: list[ReadSource] = []

    async def _call(self, op: str, keys: Sequence[bytes] = (), **fields: Any) -> Reply:
        reply = await self._store.ask(op, read_from=self._read_from, ts=self.ts, keys=keys, **fields)
        self.read_sources += reply.sources
        return reply
