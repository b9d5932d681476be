"""Transactions on TiDB that behave like those of TiKV's clients: with timestamps, real deletions and every mode."""
# ruff: noqa: S608 (the statements contain only constants and numbers)

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, override

import msgspec

from quorumquake.cluster.api import ReadSource
from quorumquake.cluster.sql.connection import Rows, SqlError
from quorumquake.cluster.sql.dialects import TABLE, Begin, Tidb
from quorumquake.cluster.sql.mysql import MysqlConnection
from quorumquake.cluster.sql.transactions import ReservedConnection, SqlTxn

_LAST_KEY: Final = b"\xff" * 8  # after the keys of all workloads
_INSERT: Final = f"INSERT INTO {TABLE} (k, v) VALUES (%s, %s)"
_UPDATE: Final = f"UPDATE {TABLE} SET v = %s WHERE k = %s"
_DELETE: Final = f"DELETE FROM {TABLE} WHERE k = %s"


class _LastQuery(msgspec.Struct):
    for_update_ts: int


class TidbTxn(SqlTxn):
    """A transaction at repeatable read.

    Args:
        lease: its connection.
        variables: what earlier transactions have set in the session of that connection. This one updates it.
        limit_s: returns how long the next statement may take.
    """

    def __init__(self, lease: ReservedConnection, variables: dict[str, str], limit_s: Callable[[], float]) -> None:
        super().__init__(lease, Tidb())
        assert isinstance(lease.connection, MysqlConnection)
        self._connection = lease.connection
        self._variables = variables
        self._limit_s = limit_s
        self._is_pessimistic = False
        self._locked: set[bytes] = set()
        self._present: set[bytes] = set()  # the keys that an UPDATE will find

    @override
    async def begin(self, how: Begin) -> None:
        self._is_pessimistic = how.locks == "pessimistic"
        self.start_ts = await self._call(self._start, how)
        self._source = ReadSource(self._connection.host, how.read_from)  # TiDB does not say which store answers

    async def _start(self, how: Begin) -> int:
        is_stale = how.read_from == "stale"
        wanted = {
            "tidb_replica_read": "follower" if how.read_from == "follower" else "leader",
            "tidb_snapshot": "" if is_stale else str(how.as_of or ""),
        }
        if how.as_of is None:
            wanted["tidb_enable_async_commit"] = "ON" if how.commit == "async" else "OFF"
            wanted["tidb_enable_1pc"] = "ON" if how.commit == "one-phase" else "OFF"
        if self._is_pessimistic:
            wanted["tidb_pessimistic_txn_fair_locking"] = "ON" if how.is_fair else "OFF"
        if changes := [f"{name} = '{value}'" for name, value in wanted.items() if self._variables.get(name) != value]:
            await self._connection.execute(f"SET {', '.join(changes)}")
            self._variables |= wanted
        as_of = f"START TRANSACTION READ ONLY AS OF TIMESTAMP TIDB_PARSE_TSO({how.as_of})"
        await self._connection.execute(as_of if is_stale else f"BEGIN {how.locks.upper()}")
        return how.as_of or int((await self._connection.fetch("SELECT @@tidb_current_ts"))[0][0])

    @override
    async def get(self, key: bytes) -> bytes | None:
        value = await super().get(key)
        if value is not None and not self._is_pessimistic:  # a pessimistic UPDATE sees later deletions
            self._present.add(key)
        return value

    @override
    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys. With any further condition, TiDB would ask the coprocessor instead of for the keys."""
        statement = f"SELECT k, v FROM {TABLE} WHERE k IN ({', '.join(['%s'] * len(keys))})"
        return {row[0]: row[1] for row in await self._fetch(statement, *keys)} if keys else {}

    @override
    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        return await super().scan(start, end or _LAST_KEY, limit)

    @override
    async def get_for_update(self, key: bytes) -> bytes | None:
        value = await self._lock(key)
        [[last]] = await self._fetch("SELECT @@tidb_last_query_info")
        self.for_update_ts = msgspec.json.decode(last, type=_LastQuery).for_update_ts
        return value

    @override
    async def lock_keys(self, keys: Sequence[bytes]) -> None:
        for key in keys:
            await self._lock(key)

    async def _lock(self, key: bytes) -> bytes | None:
        """Lock a key, also an absent one, and return its value. An optimistic transaction locks it at its commit."""
        rows = await self._fetch(self._dialect.get_for_update, key)
        self._locked.add(key)
        if rows:
            self._present.add(key)
        return rows[0][0] if rows else None

    @override
    async def put(self, key: bytes, value: bytes) -> None:
        if key in self._present:
            await self._change(_UPDATE, value, key)
        else:
            await super().put(key, value)

    @override
    async def insert(self, key: bytes, value: bytes) -> None:
        await self._change(_INSERT, key, value)

    @override
    async def delete(self, key: bytes) -> None:
        """Delete a key. TiDB writes nothing for an absent row, so only the lock makes that conflict with an insert."""
        if key not in self._locked:
            await self._lock(key)
        await self._change(_DELETE, key)
        self._present.discard(key)

    @override
    async def _fetch(self, statement: str, *arguments: Any) -> Rows:
        rows = await super()._fetch(statement, *arguments)
        if arguments and statement.startswith("SELECT") and not statement.endswith("FOR UPDATE"):
            self.read_sources = [*self.read_sources, self._source]
        return rows

    async def _change(self, statement: str, *arguments: bytes) -> None:
        self._has_written = True
        await self._fetch(statement, *arguments)

    @override
    async def _request[T](self, request: Callable[..., Awaitable[T]], *arguments: Any) -> T:
        """Give up on a server that is paused or cut off, which closes no connection."""
        limit_s = self._limit_s()
        try:
            async with asyncio.timeout(limit_s):
                return await request(*arguments)
        except TimeoutError:
            raise SqlError(f"{self._connection.host} did not answer within {max(limit_s, 0):.1f} s") from None
