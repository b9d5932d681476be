"""The client of the simulated cluster: implements ``Store``, ``Txn`` and ``Snapshot`` of ``cluster.api``."""

from collections.abc import Sequence

from quorumquake.cluster.api import CommitMode, Locks, ReadFrom
from quorumquake.cluster.api.errors import KeyExists
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client_feed import SimChangeFeed
from quorumquake.cluster.sim.client_locks import PessimisticLocks, collect_garbage
from quorumquake.cluster.sim.client_rpc import ClusterConnection
from quorumquake.cluster.sim.commit import Committer
from quorumquake.cluster.sim.snapshot import SimSnapshot
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.time import SECOND


class SimStore(SimChangeFeed):
    """A client. See ``cluster.api.Store``."""

    pd_addresses: Sequence[str] = ()

    async def begin(self, locks: Locks, commit: CommitMode = "two-phase", read_from: ReadFrom = "leader") -> SimTxn:
        """Start a transaction. Raises UnavailableBeforeCommit."""
        if read_from == "stale":
            raise UsageError("a transaction cannot read stale data: use a snapshot")
        return SimTxn(self._connection, locks, commit, read_from, await self.current_timestamp())

    async def snapshot(self, ts: int, read_from: ReadFrom = "leader") -> SimSnapshot:
        """Return a snapshot at ``ts``, without a request."""
        return SimSnapshot(self._connection, ts, read_from)

    async def current_timestamp(self) -> int:
        """Get a timestamp from the TSO. Raises UnavailableBeforeCommit."""
        return await self._connection.pd.timestamp(self._connection.budget())

    async def collect_garbage(self, safe_point: int) -> int:
        """Let the cluster remove the versions that no read at or after ``safe_point`` needs.

        Return the safe point now in force. Raises UnavailableBeforeCommit and LockTimeout.
        """
        return await collect_garbage(self._connection, safe_point)

    def give_up_after(self, seconds: float | None) -> None:
        """Let all calls fail once so many seconds have passed; None ends that."""
        self._connection.deadline = None if seconds is None else self._connection.loop.now() + round(seconds * SECOND)

    async def close(self) -> None:
        """Cancel background work. Other clients resolve the locks that remain."""
        self._connection.close()


class SimTxn:
    """A transaction: it buffers its writes over a snapshot at start_ts. See ``cluster.api.Txn``.

    Reads and locks raise Aborted: nothing can commit the transaction before ``commit`` has begun.
    """

    def __init__(
        self, connection: ClusterConnection, locks: Locks, commit: CommitMode, read_from: ReadFrom, start_ts: int
    ) -> None:
        self._connection = connection
        self.start_ts = start_ts
        self._began = connection.loop.now()
        self._commit_mode: CommitMode = commit
        self._snapshot = SimSnapshot(connection, start_ts, read_from)
        self.read_sources = self._snapshot.read_sources
        self._writes: dict[bytes, wire.Mutation] = {}  # in the order of the first write to each key
        self._locks = PessimisticLocks(connection, start_ts) if locks == "pessimistic" else None
        self._ended = False
        self.for_update_ts: int | None = None
        self.committed_by: CommitMode | None = None

    # Reading.

    async def get(self, key: bytes) -> bytes | None:
        """Read the transaction's own write, or else the value at start_ts."""
        own = self._writes.get(key)
        if own is not None and own.kind != "lock":
            return own.value
        return await self._snapshot.get(key)

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys as ``get`` does; absent keys are left out."""
        own = {key: write.value for key in keys if (write := self._writes.get(key)) and write.kind != "lock"}
        found: dict[bytes, bytes | None] = {**await self._snapshot.batch_get([k for k in keys if k not in own]), **own}
        return {key: value for key in keys if (value := found.get(key)) is not None}

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read a range from its end, including the transaction's own writes."""
        return await self.scan(start, end, limit, reverse=True)

    async def scan(self, start: bytes, end: bytes, limit: int, *, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        """Read a range, including the transaction's own writes."""
        own = {
            key: write.value
            for key, write in self._writes.items()
            if write.kind != "lock" and start <= key and (end == wire.INFINITY or key < end)
        }
        # Each own write can hide at most one key of the snapshot, so this limit is sufficient.
        found = dict(await self._snapshot.scan(start, end, limit + len(own), reverse=reverse)) | own
        return [(key, value) for key, value in sorted(found.items(), reverse=reverse) if value is not None][:limit]

    # Locking and writing.

    async def get_for_update(self, key: bytes) -> bytes | None:
        """Lock the key; return the transaction's own write, or else the newest committed value."""
        if self._locks is None:
            raise TypeError("get_for_update needs a pessimistic transaction")
        value = (await self._locks.lock([key]))[key]
        self.for_update_ts = self._locks.read_at[key]
        own = self._writes.get(key)
        return own.value if own is not None and own.kind != "lock" else value

    async def lock_keys(self, keys: Sequence[bytes]) -> None:
        """Lock keys without writing them. An optimistic transaction locks them when it commits."""
        await self._lock_now(keys)
        for key in keys:
            self._writes.setdefault(key, self._mutation("lock", key))

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a key. A pessimistic transaction locks it now."""
        await self._lock_now([key])
        before = self._writes.get(key)
        # An insert remains an insert: the key must not exist, whatever the last value is.
        kind = "insert" if before is not None and before.kind in {"insert", "check_not_exists"} else "put"
        self._writes[key] = self._mutation(kind, key, value)

    async def insert(self, key: bytes, value: bytes) -> None:
        """Write a key that must not exist. A pessimistic transaction checks that now, an optimistic one at commit."""
        before = self._writes.get(key)
        if before is not None and before.value is not None:
            raise KeyExists(f"this transaction has already written {key!r}")
        locked = await self._lock_now([key])
        if before is None and locked.get(key) is not None:
            raise KeyExists(f"{key!r} exists")
        # If this transaction has deleted the key, it need not be absent in the store.
        kind = "put" if before is not None and before.kind == "delete" else "insert"
        self._writes[key] = self._mutation(kind, key, value)

    async def delete(self, key: bytes) -> None:
        """Delete a key. A pessimistic transaction locks it now."""
        await self._lock_now([key])
        before = self._writes.get(key)
        inserted = before is not None and before.kind in {"insert", "check_not_exists"}
        # After an insert and a delete, an optimistic transaction must still check that the key did not exist.
        kind = "check_not_exists" if inserted and self._locks is None else "delete"
        self._writes[key] = self._mutation(kind, key)

    async def _lock_now(self, keys: Sequence[bytes]) -> dict[bytes, bytes | None]:
        """Lock the keys if the transaction is pessimistic; return their newest committed values."""
        return {} if self._locks is None else await self._locks.lock(keys)

    def _mutation(self, kind: wire.MutationKind, key: bytes, value: bytes | None = None) -> wire.Mutation:
        return wire.Mutation(kind, key, value, pessimistic=self._locks is not None)

    # Ending.

    async def commit(self) -> int | None:
        """Commit; return the commit_ts, or None if nothing was written or locked.

        Raises:
            Aborted: the transaction did not happen.
            Undetermined: it may have happened, or may happen later.
        """
        if self._ended:
            raise RuntimeError("the transaction has ended")
        self._ended = True
        mutations = self._writes
        if self._locks is not None:
            # Commit all locked keys, in the order of locking: that proves that the locks were held until then.
            mutations = {key: self._mutation("lock", key) for key in self._locks.values} | mutations
        if not mutations:
            return None
        committer = Committer(self._connection, mutations, self.start_ts, self._began, self._locks, self._commit_mode)
        commit_ts = await self._connection.to_the_end(self._finish(committer))
        self.committed_by = committer.committed_by
        return commit_ts

    async def _finish(self, committer: Committer) -> int | None:
        try:
            return await committer.run()
        finally:
            if self._locks is not None:
                self._locks.stop_heartbeat()

    async def rollback(self) -> None:
        """Release all locks. Does nothing after ``commit``, which cleans up by itself."""
        if self._ended:
            return
        self._ended = True
        if self._locks is not None:
            await self._connection.to_the_end(self._locks.release())
