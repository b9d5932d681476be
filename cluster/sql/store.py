"""``cluster.api.Store`` over SQL: the connections of one client, and the level at which each transaction runs."""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import LOGICAL_BITS, CommitMode, Locks, ReadFrom, Txn
from quorumquake.cluster.api.errors import RefusedByServer, UnavailableBeforeCommit
from quorumquake.cluster.connections.proxy import Address
from quorumquake.cluster.facilities import StoreRecipe
from quorumquake.cluster.sql import claims, mysql, postgresql
from quorumquake.cluster.sql.connection import SqlConnection, SqlError
from quorumquake.cluster.sql.dialects import Begin, Mysql, Postgresql, SqlDialect, Tidb
from quorumquake.cluster.sql.parameters import parameters_of
from quorumquake.cluster.sql.transactions import OneStatement, ReservedConnection, SeveralStatements, SqlTxn, sources_of
from quorumquake.harness.config.database_url import POSTGRESQL, DatabaseUrl
from quorumquake.harness.core.user_errors import OperationError

NO_TIMESTAMPS: Final = "it needs the timestamps of TiKV, which SQL does not offer"
RECONNECT_S: Final = 0.1  # after a failed attempt, so that clients do not flood a server that restarts
CLOSE_S: Final = 1.0
_DIALECTS: Final[Mapping[str, type[SqlDialect]]] = frozendict({claims.POSTGRESQL: Postgresql, claims.TIDB: Tidb})


class Session(msgspec.Struct, frozen=True):
    """How the clients of a run use an SQL database.

    Attributes:
        url: without the password.
        server: product and version.
        level: the isolation level.
        compensates: the level permits lost updates, and the run makes up for it, as an application should. Writers
            lock; a transaction that no row lock can protect gets a level that does.
        reader: the URL for transactions that only read and may be behind; empty: there is none.
        proxies: by URL, where to connect instead of each of its servers.
    """

    url: str
    server: str
    level: str
    compensates: bool = False
    reader: str = ""
    proxies: dict[str, list[tuple[str, int]]] = {}


def recipe_of(session: Session) -> StoreRecipe:
    """Return how a client process opens the stores of a session."""
    return StoreRecipe(f"{__name__}:{store_opener.__name__}", msgspec.to_builtins(session))


def store_opener(settings: Any) -> Callable[..., SqlStore]:
    """Return the function that opens stores with the settings of ``recipe_of``."""
    return partial(SqlStore, msgspec.convert(settings, Session))


def dialect_of(server: str) -> type[SqlDialect]:
    """Return the dialect of a server such as ``MariaDB 10.11.6``."""
    return _DIALECTS.get(claims.product_of(server), Mysql)


class SqlStore:
    """A client. It has a connection for each open transaction, and replaces a broken one when the next begins."""

    pd_addresses: Sequence[str] = ()
    waits_for_connections = True

    def __init__(self, session: Session, before_commit: Callable[[], None] = lambda: None) -> None:
        self._session = session
        self._dialect = dialect_of(session.server)()
        self._before_commit = before_commit
        self._idle: dict[bool, list[SqlConnection]] = {False: [], True: []}  # True: those to a replica
        self._busy: set[SqlConnection] = set()

    async def begin(self, locks: Locks, commit: CommitMode = "two-phase", read_from: ReadFrom = "leader") -> SqlTxn:
        """Start a transaction."""
        is_unprotected = self._session.compensates and locks == "optimistic"  # it scans, or writes the initial values
        level = self._dialect.safe_level if is_unprotected else self._session.level
        return await self._begin(Begin(level, locks, commit, read_from))

    async def read_latest[T](self, body: Callable[[Txn], Awaitable[T]], read_from: ReadFrom = "leader") -> T:
        """Run ``body`` in a transaction that only reads. This takes the place of ``snapshot(current_timestamp())``.

        At read committed, one statement is one snapshot, and several are not. So if the session compensates for such a
        level, a read with several statements begins again at repeatable read. Read uncommitted has no snapshots at all.
        """
        how = Begin(
            self._session.level, read_from=read_from, on_replica=read_from == "follower" and bool(self._session.reader)
        )
        if how.on_replica and how.level == claims.SERIALIZABLE:  # a standby of PostgreSQL refuses that level
            how = how._replace(level=claims.REPEATABLE_READ)
        if self._session.compensates and how.level != claims.REPEATABLE_READ:
            with contextlib.suppress(SeveralStatements):
                return await self.read(body, how._replace(level=claims.READ_COMMITTED), OneStatement)
            how = how._replace(level=claims.REPEATABLE_READ)
        return await self.read(body, how)

    async def read[T](self, body: Callable[[SqlTxn], Awaitable[T]], how: Begin, kind: type[SqlTxn] = SqlTxn) -> T:
        """Run ``body`` in a new transaction of the class ``kind``, commit, and return the body's result.

        PostgreSQL's serializable promises nothing about reads that are rolled back.
        """
        txn = await self._begin(how, kind)
        try:
            result = await body(txn)
            await txn.commit()
        finally:
            await txn.rollback()
        return result

    async def snapshot(self, ts: int, read_from: ReadFrom = "leader") -> StaleSnapshot:
        """Return a snapshot for stale reads, which only TiDB has, and only at whole milliseconds."""
        if not self._dialect.has_timestamps or read_from != "stale" or ts % (1 << LOGICAL_BITS):
            raise OperationError(f"the workload reads at a timestamp: {NO_TIMESTAMPS}")
        return StaleSnapshot(self, ts)

    async def current_timestamp(self) -> int:
        """Return the clock of the server in the form of a timestamp. It serves for time limits, and orders nothing."""
        lease = await self._lease()
        now_ms = None
        try:
            now_ms = await self._dialect.now_ms(lease.connection)
            return now_ms << LOGICAL_BITS
        except SqlError as error:
            raise UnavailableBeforeCommit(str(error)) from None
        finally:
            lease.release(now_ms is not None)

    async def collect_garbage(self, safe_point: int) -> int:  # noqa: ARG002
        """Raise RefusedByServer, because an SQL database collects its garbage by itself."""
        raise RefusedByServer("an SQL database collects its garbage by itself")

    async def close(self) -> None:
        """Close all connections. The server rolls back what is still open."""
        idle = [*self._idle[False], *self._idle[True]]
        self._idle = {False: [], True: []}
        try:
            with contextlib.suppress(SqlError, TimeoutError):
                async with asyncio.timeout(CLOSE_S):
                    for connection in idle:
                        await connection.close()
        finally:
            for connection in (*idle, *self._busy):
                connection.abort()

    async def _begin(self, how: Begin, kind: type[SqlTxn] = SqlTxn) -> SqlTxn:
        txn = kind(await self._lease(how.on_replica), self._dialect)
        await txn.begin(how)
        return txn

    async def _lease(self, on_replica: bool = False) -> ReservedConnection:
        try:
            connection = self._idle[on_replica].pop() if self._idle[on_replica] else await self._connect(on_replica)
        except SqlError as error:
            await asyncio.sleep(RECONNECT_S)
            raise UnavailableBeforeCommit(str(error)) from None
        self._busy.add(connection)
        return ReservedConnection(connection, partial(self._release, connection, on_replica), self._before_commit)

    async def _connect(self, on_replica: bool) -> SqlConnection:
        url = self._session.reader if on_replica else self._session.url
        connection = await connect(url, self._session.proxies.get(url, ()), to_read=on_replica)
        try:
            await self._dialect.prepare(connection)
        except BaseException:
            connection.abort()
            raise
        return connection

    def _release(self, connection: SqlConnection, on_replica: bool, reuse: bool) -> None:
        self._busy.discard(connection)
        if reuse:
            self._idle[on_replica].append(connection)
        else:
            connection.abort()


class StaleSnapshot:
    """Reads at an old timestamp, each in a transaction of its own."""

    def __init__(self, store: SqlStore, ts: int) -> None:
        self._store = store
        self._how = Begin(claims.REPEATABLE_READ, read_from="stale", as_of=ts)
        self.ts = ts
        self.read_sources = sources_of(self._how)

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        return await self._store.read(lambda txn: txn.get(key), self._how)

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys."""
        return await self._store.read(lambda txn: txn.batch_get(keys), self._how)

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read a range."""
        return await self._store.read(lambda txn: txn.scan(start, end, limit), self._how)

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read a range from its end."""
        return await self._store.read(lambda txn: txn.scan_reverse(start, end, limit), self._how)


def tcp_addresses(url: str) -> list[Address]:
    """Return where the servers listen; none if the URL names no host, or a Unix socket."""
    parts = DatabaseUrl.parse(url)
    if "socket" in parameters_of(url).of_driver or any(not host or host.startswith("/") for host, _ in parts.hosts):
        return []
    usual = os.environ.get("PGPORT", "5432") if parts.protocol == POSTGRESQL else "3306"
    return [(host, port or int(usual)) for host, port in parts.hosts]


async def connect(url: str, proxies: Sequence[Address] = (), *, to_read: bool = False) -> SqlConnection:
    """Connect to a database. Passwords and certificates are those of its own address, also through a proxy.

    Args:
        url: without the password.
        proxies: where to connect instead of each of its ``tcp_addresses``.
        to_read: a replica is welcome. Otherwise PostgreSQL must be a primary.

    Raises:
        SqlError: no server answers, or they refuse the connection.
        UsageError: a parameter of the URL is wrong.
    """
    limit_s = parameters_of(url).connect_s
    try:
        if DatabaseUrl.parse(url).protocol == POSTGRESQL:
            return await postgresql.connect(url, proxies, to_read=to_read)
        async with asyncio.timeout(limit_s):
            return await mysql.connect(url, next(iter(proxies), None))
    except TimeoutError:
        raise SqlError(f"no answer within {limit_s:g} s") from None
