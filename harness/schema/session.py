"""A named connection to one TiDB, which records each statement with its answer."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.sql import mysql
from quorumquake.cluster.sql.connection import SqlError
from quorumquake.cluster.sql.mysql import MysqlConnection
from quorumquake.cluster.tidb.table import find_servers
from quorumquake.harness.core.time import Clock
from quorumquake.harness.records.schema.entries import Begin, Entry, Intent, Statement, Value, Where

PATIENCE_S: Final = 20.0  # for a statement of the load
RETRY_S: Final = 0.5
_CONNECT_S: Final = 5.0
# The judge relies on these, whatever the global variables say. The fast check of tables can miss differences.
SETTINGS: Final = (
    "SET transaction_isolation = 'REPEATABLE-READ', autocommit = ON, sql_mode = 'STRICT_TRANS_TABLES', "
    "tidb_guarantee_linearizability = ON, tidb_low_resolution_tso = OFF, tidb_txn_assertion_level = STRICT, "
    "tidb_enable_fast_table_check = OFF, innodb_lock_wait_timeout = 1, allow_auto_random_explicit_insert = ON"
)


type Connectors = Mapping[str, Callable[[], Awaitable[MysqlConnection]]]


@dataclass(frozen=True)
class Servers:
    """The TiDBs of a run by name, each with the function that connects to it; the clock; and the record.

    With ``is_plain``, the sessions send only text, as a plain client does.
    """

    connectors: Connectors
    clock: Clock
    record: Callable[[Entry], None]
    is_plain: bool = False


async def connectors_of(cluster: Cluster) -> Connectors:
    """Return the function that connects to each TiDB of a cluster that we have started."""
    return {name: partial(mysql.connect, to.url, to.proxy, "") for name, to in (await find_servers(cluster)).items()}


def as_text(sql: str, arguments: Sequence[int | None], prepared: list[str]) -> list[str]:
    """Return the statements that run a prepared one in a plain client. ``prepared`` has those of the session."""
    if not arguments:
        return [sql]
    is_new = sql not in prepared
    prepared += [sql] * is_new
    name, variables = f"s{prepared.index(sql) + 1}", [f"@v{at + 1}" for at in range(len(arguments))]
    values = (
        f"{each} = {'NULL' if value is None else value}" for each, value in zip(variables, arguments, strict=True)
    )
    run = [f"SET {', '.join(values)}", f"EXECUTE {name} USING {', '.join(variables)}"]
    return [f"PREPARE {name} FROM '{sql}'"] * is_new + run


class Session:
    """It prefers the server number ``home``, and moves to the next one when it loses its connection."""

    def __init__(self, servers: Servers, name: str, home: int, *, prepares: bool = False) -> None:
        self._servers = servers
        self._name = name
        self._home = home
        self._prepares = prepares
        self._connection: MysqlConnection | None = None
        self._prepared: list[str] = []

    @property
    def _node(self) -> str:
        return list(self._servers.connectors)[self._home % len(self._servers.connectors)]

    async def run(
        self, sql: str, intent: Intent | None = None, *arguments: int | None, limit_s: float | None = PATIENCE_S
    ) -> Statement:
        """Send a statement, and record and return it with its answer. Raises SqlError."""
        await self._connect()
        now = self._servers.clock.now
        sent = Statement(self._name, self._node, now(), 0, sql, intent, arguments, self._prepares and bool(arguments))
        done = replace(sent, error="the session was closed")
        try:
            rows, count, first_id = await self._fetch(sql, arguments, limit_s)
            done = replace(sent, rows=rows, count=0 if rows else count, first_id=first_id)
        except SqlError as error:
            done = replace(sent, error=str(error) or "no text", code=None if error.code is None else int(error.code))
            raise
        finally:
            self._servers.record(replace(done, end=now()))
        return done

    async def look(self, sql: str) -> list[tuple[Value, ...]]:
        """Return the rows of a query of TiDB's own tables, and record nothing. Raises SqlError."""
        await self._connect()
        return (await self._fetch(sql, (), _CONNECT_S))[0]

    @contextlib.asynccontextmanager
    async def transaction(self, locks: str = "OPTIMISTIC") -> AsyncIterator[None]:
        """Begin a transaction, and roll it back unless the block has committed it. Raises SqlError."""
        try:
            await self.run(f"BEGIN {locks}", Begin())
            yield
        except asyncio.CancelledError:
            self.close()
            raise
        finally:
            await self.roll_back()

    async def roll_back(self) -> None:
        """End the transaction if one is open, if need be by closing the connection."""
        if self._connection and self._connection.in_transaction:
            try:
                await self.run("ROLLBACK")
            except SqlError:
                self.close()

    def close(self) -> None:
        """Close the connection at once. The next statement opens another one."""
        if self._connection:
            self._connection.abort()
        self._connection, self._prepared = None, []

    async def _connect(self) -> None:
        if self._connection:
            return
        try:
            async with asyncio.timeout(_CONNECT_S):
                self._connection = await self._servers.connectors[self._node]()
            self._connection.prepares = self._prepares
            await self.run(SETTINGS, limit_s=_CONNECT_S)
        except (SqlError, TimeoutError) as error:
            self._move_on()
            await asyncio.sleep(RETRY_S)
            raise SqlError(f"no connection: {str(error) or 'timeout'}") from None

    def _move_on(self) -> None:
        self._home += 1
        self.close()

    async def _fetch(
        self, sql: str, arguments: tuple[int | None, ...], limit_s: float | None
    ) -> tuple[list[tuple[Value, ...]], int, int]:
        connection = self._connection
        assert connection is not None
        try:
            async with asyncio.timeout(limit_s):
                if self._servers.is_plain:
                    *_, rows = [await connection.fetch(text) for text in as_text(sql, arguments, self._prepared)]
                else:
                    rows = await connection.fetch(sql.replace("?", "%s"), *arguments)
        except TimeoutError:
            self._move_on()
            raise SqlError(f"no answer within {limit_s:g} s") from None
        except SqlError as error:
            if error.code is None:
                self.close()
            raise
        except BaseException:  # the answer is still on its way
            self.close()
            raise
        return [tuple(map(_value, row)) for row in rows], connection.affected_rows, connection.insert_id


def _value(value: Any) -> Value:
    """Undo MODIFY COLUMN, which changes the types of numbers, but not their values."""
    if value is None or isinstance(value, int):
        return value
    text = value.decode(errors="replace") if isinstance(value, bytes | bytearray) else str(value)
    return int(text) if isinstance(value, Decimal | str | bytes) and text.removeprefix("-").isdecimal() else text


def condition(where: Where) -> tuple[str, list[int]]:
    """Return a condition as SQL, and its arguments."""
    terms = (f"{name} = ?" if len(values) == 1 else f"{name} IN {marks(len(values))}" for name, values in where.items())
    return " AND ".join(terms), [value for values in where.values() for value in values]


def marks(count: int) -> str:
    """Return a list of placeholders in brackets."""
    return f"({', '.join('?' * count)})"
