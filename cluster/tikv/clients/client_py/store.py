"""The client library tikv-client 0.0.4 from PyPI, behind ``Store``, ``Txn`` and ``Snapshot`` of ``cluster.api``.

This module works around these defects:

- The client retries for a long time, and can hang forever if the process of PD is frozen. Every call has a timeout.
- After an error inside a transaction, the client would still commit the rest. The first error ends a transaction here,
  and it is rolled back at once.
- Dropping an active transaction panics in Rust. The store keeps each transaction until it has ended, and rolls back the
  others in ``close``.
- A transaction whose commit failed extends its locks for as long as the object exists. This module drops the object.
- A connection that has lost its stream of timestamps panics from then on, and one that has seen a region without a
  leader never asks again. The store then opens a new connection.

One defect remains: the client can report a commit although it has dropped a part of it. A run detects that by
reading committed transactions back at their commit_ts.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

from quorumquake.cluster.api import CommitMode, Locks, ReadFrom, ReadSource
from quorumquake.cluster.api.errors import Aborted, StoreError, UnavailableBeforeCommit, Undetermined
from quorumquake.cluster.tikv.clients.client_py.errors import connection_is_lost, error_before_commit, error_of_commit
from quorumquake.cluster.tikv.clients.client_py.remote import transaction_client
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.system.aio import shield

RPC_TIMEOUT_S: Final = 2.0  # for each request inside the client, which retries
CONNECT_TIMEOUT_S: Final = 8.0
CALL_TIMEOUT_S: Final = 8.0  # less than the harness gives an operation (20 s), so that the error has a name
# TiKV lets a pessimistic transaction wait for a lock for 1 s, and the client tries 11 times: it gives up after 12.6 s.
LOCK_TIMEOUT_S: Final = 15.0
ROLLBACK_TIMEOUT_S: Final = 3.0


class TikvStore:
    """A connection to the cluster. It is opened at the first use.

    Args:
        addresses: PD's addresses.
        before_commit: called right before a commit is sent.

    Its methods raise ``UnavailableBeforeCommit`` if the cluster does not answer, and ``EnvironmentFailure`` if
    tikv-client cannot be installed.
    """

    def __init__(self, addresses: Sequence[str], before_commit: Callable[[], None] = lambda: None) -> None:
        self.pd_addresses: Sequence[str] = list(addresses)
        self.before_commit = before_commit
        self._connecting = asyncio.Lock()
        self._connection: Any = None
        self._active: set[TikvTxn] = set()
        self._tasks: set[asyncio.Future[Any]] = set()

    async def connect(self) -> Any:
        """Return the client's own connection object; connect first if necessary."""
        async with self._connecting:
            if self._connection is None:
                connecting = transaction_client().connect(self.pd_addresses, RPC_TIMEOUT_S)
                self._connection = await self.call(connecting, CONNECT_TIMEOUT_S)
            return self._connection

    async def begin(self, locks: Locks, commit: CommitMode = "two-phase", read_from: ReadFrom = "leader") -> TikvTxn:
        """Start a transaction at a new timestamp. Raise UsageError unless ``commit`` and ``read_from`` are defaults."""
        if (commit, read_from) != ("two-phase", "leader"):
            raise UsageError(f"tikv-client cannot commit by {commit} or read from a {read_from}: use client-go")
        connection = self._connection or await self.connect()
        beginning: asyncio.Future[Any] = asyncio.ensure_future(connection.begin(locks == "pessimistic"))
        try:
            # Do not cancel it: that could drop a transaction that has just become active.
            inner = await self.call(shield(beginning))
        except BaseException:
            self._keep(beginning)
            beginning.add_done_callback(self._roll_back_late)
            raise
        txn = TikvTxn(self, inner)
        self._active.add(txn)
        return txn

    async def snapshot(self, ts: int, read_from: ReadFrom = "leader") -> TikvSnapshot:
        """Return a snapshot at ``ts``, which only leaders can serve."""
        if read_from != "leader":
            raise UsageError(f"tikv-client cannot read from a {read_from}: use client-go")
        connection = self._connection or await self.connect()
        return TikvSnapshot(self, await self.call(connection.snapshot(ts, False)), ts)

    async def current_timestamp(self) -> int:
        """Get a new timestamp from the TSO."""
        connection = self._connection or await self.connect()
        return await self.call(connection.current_timestamp())

    async def collect_garbage(self, safe_point: int) -> int:
        """Raise a UsageError: this library cannot do it."""
        del safe_point
        raise UsageError("tikv-client has no garbage collection; add --client client-go")

    async def close(self) -> None:
        """Roll back all active transactions, wait for all roll-backs, and drop the connection."""
        for txn in list(self._active):
            txn.end()
        while self._tasks:  # a transaction that begins now adds its roll-back
            _, late = await asyncio.wait(set(self._tasks), timeout=ROLLBACK_TIMEOUT_S)
            for task in late:
                task.cancel()
        self._connection = None

    # For transactions and snapshots.

    async def call[T](self, calling: Awaitable[T], timeout_s: float = CALL_TIMEOUT_S) -> T:
        """Await a call of the client that commits nothing.

        Raises:
            Aborted: it failed or timed out.
        """
        try:
            return await asyncio.wait_for(calling, timeout_s)
        except TimeoutError:
            raise UnavailableBeforeCommit(f"no response within {timeout_s:g} s") from None
        except RuntimeError as error:
            failure = error_before_commit(str(error))
            if connection_is_lost(str(failure)):
                self._connection = None  # active transactions keep it until they have ended
            raise failure from None

    def forget(self, txn: TikvTxn) -> None:
        """Stop tracking a transaction, because it has ended."""
        self._active.discard(txn)

    def roll_back(self, inner: Any) -> asyncio.Future[None]:
        """Start to roll back a transaction; the future completes when that has succeeded, failed or timed out."""
        loop = asyncio.get_running_loop()
        calling: asyncio.Future[Any] = asyncio.ensure_future(inner.rollback())
        ended: asyncio.Future[None] = loop.create_future()
        timer = loop.call_later(ROLLBACK_TIMEOUT_S, calling.cancel)

        def end(_: asyncio.Future[Any], inner: Any = inner) -> None:
            del inner  # the argument has kept the object alive until now
            timer.cancel()
            if not calling.cancelled():
                calling.exception()  # ignore it: locks that were not released will expire
            if not ended.done():
                ended.set_result(None)

        calling.add_done_callback(end)
        self._keep(ended)
        return ended

    def _keep(self, task: asyncio.Future[Any]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _roll_back_late(self, beginning: asyncio.Future[Any]) -> None:
        """Roll back a transaction that began after its caller had given up."""
        if not beginning.cancelled() and beginning.exception() is None:
            self.roll_back(beginning.result())


class _TikvReads:
    """The reads of a snapshot, and those of a transaction: all at its start_ts, even if it is pessimistic."""

    read_sources: Sequence[ReadSource] = ()  # the client does not reveal who answers a read

    def __init__(self, store: TikvStore, inner: Any) -> None:
        self._store = store
        self._inner: Any = inner  # the client's object; None once a transaction has ended

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        return await self._call(self._active().get(key))

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out."""
        return dict(await self._call(self._active().batch_get(list(keys))))

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read at most ``limit`` keys (and 4 MiB for each region) of ``start <= key < end``, in order."""
        return list(await self._call(self._active().scan(start, end, limit, True, False)))

    def _call[T](self, calling: Awaitable[T]) -> Awaitable[T]:
        return self._store.call(calling)

    def _active(self) -> Any:
        if self._inner is None:
            raise Aborted("the transaction has ended")
        return self._inner


class TikvTxn(_TikvReads):
    """A transaction. After its first error it is rolled back, unless the error came from ``commit``."""

    start_ts: int | None = None  # the client reveals neither
    for_update_ts: int | None = None

    def __init__(self, store: TikvStore, inner: Any) -> None:
        super().__init__(store, inner)
        self._rolling_back: asyncio.Future[None] | None = None
        self.committed_by: CommitMode | None = None

    async def get_for_update(self, key: bytes) -> bytes | None:
        """Lock the key and read its newest committed value. Only for pessimistic transactions.

        If it had to wait for a lock whose owner then committed, it raises ``WriteConflict``: the client does not retry.
        """
        return await self._call_locking(self._active().get_for_update(key))

    async def lock_keys(self, keys: Sequence[bytes]) -> None:
        """Lock keys without writing them."""
        await self._call_locking(self._active().lock_keys(list(keys)))

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a key. A pessimistic transaction locks it now."""
        await self._call_locking(self._active().put(key, value))

    async def insert(self, key: bytes, value: bytes) -> None:
        """Write a key that must not exist. Raises KeyExists: now if pessimistic, at commit if optimistic."""
        await self._call_locking(self._active().insert(key, value))

    async def delete(self, key: bytes) -> None:
        """Delete a key. A pessimistic transaction locks it now."""
        await self._call_locking(self._active().delete(key))

    async def commit(self) -> int | None:
        """Commit; return the commit_ts, or None if nothing was written.

        Raises:
            Aborted: the transaction did not happen. It has been rolled back, so that no lock remains.
            Undetermined: it may have happened. It is not rolled back, because that could decide its outcome.
        """
        inner = self._take_inner()
        self._store.before_commit()
        try:
            async with asyncio.timeout(CALL_TIMEOUT_S):
                commit_ts = await inner.commit()
            self.committed_by = None if commit_ts is None else "two-phase"
            return commit_ts  # noqa: TRY300 (an else branch would be far from the call)
        except TimeoutError:
            outcome: StoreError = Undetermined(f"no response to commit within {CALL_TIMEOUT_S:g} s")
        except RuntimeError as error:
            outcome = error_of_commit(str(error))
        if outcome.definite:
            self._rolling_back = self._store.roll_back(inner)
        # The exception keeps this frame alive, and the object would extend its locks as long as it exists.
        del inner
        if self._rolling_back is not None:
            await shield(self._rolling_back)
        raise outcome

    async def rollback(self) -> None:
        """Release all locks. It gives up after a timeout; the locks then expire. Does nothing after ``commit``."""
        self.end()
        if self._rolling_back is not None:
            await shield(self._rolling_back)

    def end(self) -> None:
        """Start to roll back the transaction if it is active. ``rollback`` and ``TikvStore.close`` wait for it."""
        if self._inner is not None:
            self._rolling_back = self._store.roll_back(self._take_inner())

    async def _call_locking[T](self, calling: Awaitable[T]) -> T:
        """Await a call that may wait for another transaction's lock."""
        return await self._call(calling, LOCK_TIMEOUT_S)

    async def _call[T](self, calling: Awaitable[T], timeout_s: float = CALL_TIMEOUT_S) -> T:
        try:
            return await self._store.call(calling, timeout_s)
        except BaseException:  # including a cancellation
            self.end()
            raise

    def _take_inner(self) -> Any:
        inner = self._active()
        self._inner = None
        self._store.forget(self)
        return inner


class TikvSnapshot(_TikvReads):
    """Reads at the timestamp ``ts``."""

    def __init__(self, store: TikvStore, inner: Any, ts: int) -> None:
        super().__init__(store, inner)
        self.ts = ts
