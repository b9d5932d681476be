"""``cluster.api.Txn`` over SQL. This module decides which errors are definite.

The first error ends a transaction, whatever the server makes of it. After a lock wait timeout MySQL rolls back only the
statement, so a COMMIT would apply the rest. After a deadlock it rolls back everything, so the next statement would
commit by itself.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple

from quorumquake.cluster.api import CommitMode, ReadSource
from quorumquake.cluster.api.errors import Aborted, KeyExists, Undetermined
from quorumquake.cluster.sql.connection import Rows, SqlConnection, SqlError
from quorumquake.cluster.sql.dialects import Begin, LastCommit, SqlDialect


class ReservedConnection(NamedTuple):
    """A connection that a transaction has for itself.

    Attributes:
        connection: the connection.
        release: hands it back, or closes it if the argument says that it cannot be reused.
        before_commit: is called right before the COMMIT of a transaction that has written.
    """

    connection: SqlConnection
    release: Callable[[bool], None]
    before_commit: Callable[[], None]


def sources_of(how: Begin) -> Sequence[ReadSource]:
    """Return the replicas that a transaction has asked for. TiDB does not reveal which one answers."""
    return [ReadSource("unknown", how.read_from)]


class SqlTxn:
    """A transaction. Each read and each write goes to the server at once."""

    for_update_ts: int | None = None

    def __init__(self, lease: ReservedConnection, dialect: SqlDialect) -> None:
        self._lease = lease
        self._dialect = dialect
        self._is_open = True
        self._has_written = False
        self.start_ts: int | None = None
        self.committed_by: CommitMode | None = None
        self.read_sources: Sequence[ReadSource] = ()

    async def begin(self, how: Begin) -> None:
        """Begin the transaction on the server."""
        self.start_ts = await self._call(self._dialect.begin, self._lease.connection, how)
        if how.on_replica:
            self.read_sources = [ReadSource(self._lease.connection.host, how.read_from)]
        elif self._dialect.has_timestamps:
            self.read_sources = sources_of(how)

    async def get(self, key: bytes) -> bytes | None:
        """Read a key with a plain SELECT."""
        rows = await self._fetch(self._dialect.get, key)
        return rows[0][0] if rows else None

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys in one statement."""
        rows = await self._fetch(self._dialect.batch_get(len(keys)), *keys) if keys else ()
        return {row[0]: row[1] for row in rows}

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read a range in one statement."""
        return [(key, value) for key, value in await self._fetch(self._dialect.scan, start, end, limit)]

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read a range from its end, in one statement."""
        return [(key, value) for key, value in await self._fetch(self._dialect.scan_reverse, start, end, limit)]

    async def get_for_update(self, key: bytes) -> bytes | None:
        """Lock a key, also an absent one, and read it."""
        await self._fetch(self._dialect.ensure_row, key)
        rows = await self._fetch(self._dialect.get_for_update, key)
        return rows[0][0] if rows else None

    async def lock_keys(self, keys: Sequence[bytes]) -> None:
        """Lock keys."""
        for key in keys:
            await self.get_for_update(key)

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a key."""
        await self._write(self._dialect.put, key, value)

    async def append(self, key: bytes, suffix: bytes) -> None:
        """Extend a value in one statement. A read and a write could lose an update, which weak levels permit."""
        await self._write(self._dialect.append, key, suffix)

    async def insert(self, key: bytes, value: bytes) -> None:
        """Write a key that must be absent."""
        if await self.get_for_update(key) is not None:
            await self.rollback()
            raise KeyExists
        await self.put(key, value)

    async def delete(self, key: bytes) -> None:
        """Delete a key."""
        await self._write(self._dialect.put, key, None)

    async def commit(self) -> int | None:
        """Commit; return the commit_ts if the database has one."""
        connection = self._lease.connection
        if self._has_written and self._is_open:
            self._lease.before_commit()
        if await self._call(connection.execute, "COMMIT", may_commit=self._has_written) == "ROLLBACK":
            self._end(reuse=True)  # PostgreSQL reports no error if it cannot commit a failed transaction
            raise Aborted("the server answered COMMIT with ROLLBACK")
        try:
            last = await self._request(self._dialect.describe_commit, connection) if self._has_written else LastCommit()
            self._end(reuse=True)
        except SqlError:  # it is committed all the same
            return None
        finally:
            self._end(reuse=False)
        if self.start_ts not in (None, last.start_ts):
            return None
        self.committed_by = last.mode
        return last.commit_ts or None

    async def rollback(self) -> None:
        """Roll back, if need be by closing the connection."""
        if not self._is_open:
            return
        try:
            await self._request(self._lease.connection.execute, "ROLLBACK")
            self._end(reuse=True)
        except SqlError:
            pass
        finally:
            self._end(reuse=False)

    async def _write(self, statement: str, key: bytes, value: bytes | None) -> None:
        self._has_written = True
        await self._fetch(statement, key, value, value)

    async def _fetch(self, statement: str, *arguments: Any) -> Rows:
        connection = self._lease.connection
        rows = await self._call(connection.fetch, statement, *arguments)
        if not connection.in_transaction:  # a pooler has reconnected, and the statement has committed by itself
            self._end(reuse=False)
            raise Undetermined("the transaction was lost without an error")
        return rows

    async def _call[T](self, request: Callable[..., Awaitable[T]], *arguments: Any, may_commit: bool = False) -> T:
        """Return the result of ``request(*arguments)``. If it fails, end the transaction and raise a StoreError.

        With ``may_commit``, an SQL error that does not prove an abort becomes ``Undetermined``.
        """
        if not self._is_open:
            raise Aborted("the transaction has ended")
        try:
            return await self._request(request, *arguments)
        except SqlError as error:
            if known := self._dialect.abort_of(error):
                await self.rollback()
                raise known(str(error)) from None
            self._end(reuse=False)
            raise self._dialect.explain(error, may_commit=may_commit) from None
        except BaseException:  # after a cancellation, the answer is still on its way
            self._end(reuse=False)
            raise

    async def _request[T](self, request: Callable[..., Awaitable[T]], *arguments: Any) -> T:
        return await request(*arguments)

    def _end(self, *, reuse: bool) -> None:
        if self._is_open:
            self._is_open = False
            self._lease.release(reuse)


class SeveralStatements(Exception):
    """A read needs a second statement, which would see another snapshot."""


class OneStatement(SqlTxn):
    """A transaction at read committed that reads one snapshot, or else raises ``SeveralStatements``."""

    def __init__(self, lease: ReservedConnection, dialect: SqlDialect) -> None:
        super().__init__(lease, dialect)
        self._has_read = False
        self._ahead: dict[bytes, bytes | None] = {}

    async def read_ahead(self, keys: Sequence[bytes]) -> None:
        """Read all keys that ``get`` will be asked for."""
        self._ahead = {**dict.fromkeys(keys), **await self.batch_get(keys)}

    async def get(self, key: bytes) -> bytes | None:
        """Return a key's value from ``read_ahead``, or else read it with a SELECT; None if it is absent."""
        return self._ahead[key] if key in self._ahead else await super().get(key)

    async def _fetch(self, statement: str, *arguments: Any) -> Rows:
        if self._has_read:
            raise SeveralStatements
        self._has_read = True
        return await super()._fetch(statement, *arguments)
