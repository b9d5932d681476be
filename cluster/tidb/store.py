"""``cluster.api.Store`` over several TiDB servers. Each client has its own, and avoids a failed one for a while."""

import asyncio
import contextlib
import functools
import itertools
import math
import os
import random
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import LOGICAL_BITS, CommitMode, Locks, ReadFrom, ReadSource
from quorumquake.cluster.api.errors import RefusedByServer, Unavailable, UnavailableBeforeCommit
from quorumquake.cluster.api.store import note_on_operation
from quorumquake.cluster.facilities import StoreRecipe
from quorumquake.cluster.sql import mysql
from quorumquake.cluster.sql.claims import REPEATABLE_READ
from quorumquake.cluster.sql.connection import SqlError
from quorumquake.cluster.sql.dialects import Begin, Tidb
from quorumquake.cluster.sql.store import CLOSE_S, RECONNECT_S
from quorumquake.cluster.sql.transactions import ReservedConnection
from quorumquake.cluster.tidb.transactions import TidbTxn
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.table_rows import keep_in_table, stored
from quorumquake.harness.core.op import FAIR_LOCKS, PREPARED, TIDB

STATEMENT_S: Final = 10.0
BEGIN_S: Final = 2.0  # to connect and begin, if another server is left to try
AVOID_S: Final = 5.0  # after a server has failed
_OLDEST_OPEN: Final = "SELECT MIN(id) FROM information_schema.tidb_trx"


class TidbServer(msgspec.Struct, frozen=True):
    """A server: its URL, and the address of the proxy if there is one. Only the user's own has a password."""

    url: str
    proxy: tuple[str, int] | None = None
    is_ours: bool = False


class TidbSession(msgspec.Struct, frozen=True):
    """How the clients of a run use TiDB.

    Attributes:
        servers: by name.
        prefix: that of the workload's keys.
        table_id: TiDB's id of the table.
        mixes_fair_locks: whether half of the pessimistic transactions lock fairly.
        has_followers: whether regions have several replicas. TiDB falls back to the leader without a word.
        pd_addresses, access: for client-go, which collects garbage.
    """

    servers: dict[str, TidbServer]
    prefix: bytes = b""
    table_id: int = 0
    mixes_fair_locks: bool = False
    has_followers: bool = True
    pd_addresses: tuple[str, ...] = ()
    access: Access = Access()

    def recipe(self) -> StoreRecipe:
        """Return how a client process opens the stores."""
        return StoreRecipe(f"{__name__}:{TidbStores.__name__}", msgspec.to_builtins(self))


async def connect(name: str, server: TidbServer, limit_s: float = STATEMENT_S) -> mysql.MysqlConnection:
    """Return a new session at repeatable read, or raise an SqlError."""
    with contextlib.suppress(TimeoutError), contextlib.ExitStack() as on_failure:
        async with asyncio.timeout(limit_s):
            connection = await mysql.connect(server.url, server.proxy, "" if server.is_ours else None)
            on_failure.callback(connection.abort)
            await Tidb().prepare(connection)
            await connection.execute("SET transaction_isolation = 'REPEATABLE-READ'")
        on_failure.pop_all()
        connection.host = name
        return connection
    raise SqlError(f"{name} did not answer within {max(limit_s, 0):.1f} s")


class TidbStores:
    """Opens the clients of one process, which share what they learn of failed servers."""

    def __init__(self, settings: Any) -> None:
        self.session = msgspec.convert(settings, TidbSession)
        keep_in_table(self.session.prefix, self.session.table_id)
        self.failed_at: dict[str, float] = {}
        self._numbers = itertools.count(os.getpid())  # the first clients of all processes must not share a server

    def __call__(self, before_commit: Callable[[], None] = lambda: None) -> TidbStore:
        """Return a client whose own server is the next one."""
        names = list(self.session.servers)
        first = next(self._numbers) % len(names)
        return TidbStore(self, names[first:] + names[:first], before_commit)

    @functools.cached_property
    def below(self) -> Any:
        """A client of client-go, for what SQL cannot do."""
        return library.store_opener(library.CLIENT_GO, self.session.pd_addresses, access=self.session.access)()


class TidbStore:
    """A client. It notes on each operation which server it asked last. Half of its transactions prepare statements.

    Attributes:
        session: the servers and the table.
        stale_step: TiDB's stale reads have only whole milliseconds.
    """

    stale_step: Final = 1 << LOGICAL_BITS

    def __init__(self, stores: TidbStores, names: Sequence[str], before_commit: Callable[[], None]) -> None:
        self.session = stores.session
        self.pd_addresses = stores.session.pd_addresses
        self._stores = stores
        self._names = names
        self._before_commit = before_commit
        self._idle: dict[str, list[mysql.MysqlConnection]] = {name: [] for name in names}
        self._variables: dict[mysql.MysqlConnection, dict[str, str]] = {}  # of each open connection
        self._deadline = math.inf

    async def begin(
        self, locks: Locks, commit: CommitMode = "two-phase", read_from: ReadFrom = "leader", *, fair: bool = False
    ) -> TidbTxn:
        """Start a transaction."""
        is_fair = locks == "pessimistic" and (fair or (self.session.mixes_fair_locks and _toss()))
        if is_fair:
            note_on_operation(FAIR_LOCKS, value=True)
        return await self.start(Begin(REPEATABLE_READ, locks, commit, read_from, is_fair=is_fair))

    async def snapshot(self, ts: int, read_from: ReadFrom = "leader") -> TidbSnapshot:
        """Return the snapshot at ``ts``. Between whole milliseconds, a follower read takes the place of a stale one."""
        read_from = "follower" if read_from == "stale" and ts % self.stale_step else read_from
        return TidbSnapshot(self, Begin(REPEATABLE_READ, read_from=read_from, as_of=ts))

    async def current_timestamp(self) -> int:
        """Return the start_ts of a new transaction."""
        txn = await self.begin("optimistic")
        await txn.rollback()
        assert txn.start_ts is not None
        return txn.start_ts

    def give_up_after(self, seconds: float | None) -> None:
        """Let all statements fail once so many seconds have passed; None ends that."""
        self._deadline = math.inf if seconds is None else _now() + seconds

    async def collect_garbage(self, safe_point: int) -> int:
        """Raise the safe point, but not past an open transaction: TiDB goes on with a commit whose client has left."""
        for name, server in self.session.servers.items():
            try:
                async with asyncio.timeout(BEGIN_S), await connect(name, server) as connection:
                    [[oldest]] = await connection.fetch(_OLDEST_OPEN)
            except SqlError, TimeoutError:
                raise RefusedByServer(f"{name} does not say which transactions it has open") from None
            safe_point = min(safe_point, oldest - 1) if oldest else safe_point
        return await self._stores.below.collect_garbage(safe_point)

    async def count_old_versions(self, keys: Sequence[bytes], safe_point: int) -> int:
        """Count the versions of these rows that no snapshot at or after ``safe_point`` shows."""
        return await self._stores.below.count_old_versions([stored(key) for key in keys], safe_point)

    async def compact(self) -> int:
        """Let all stores compact their files; return how many did."""
        return await self._stores.below.compact()

    async def close(self) -> None:
        """Close all connections. TiDB rolls back what is still open."""
        try:
            with contextlib.suppress(SqlError, TimeoutError):
                async with asyncio.timeout(CLOSE_S):
                    for idle in self._idle.values():
                        while idle:
                            await idle.pop().close()
        finally:
            while self._variables:
                self._variables.popitem()[0].abort()

    async def start(self, how: Begin) -> TidbTxn:
        """Begin a transaction on the first server that answers. Those that have just failed come last."""
        if self._limit_s() <= 0:
            raise UnavailableBeforeCommit("the deadline has passed")
        if how.read_from == "follower" and not self.session.has_followers:
            how = how._replace(read_from="leader")
        recent = _now() - AVOID_S
        *others, last = sorted(self._names, key=lambda name: max(self._stores.failed_at.get(name, recent), recent))
        for name in others:
            with contextlib.suppress(Unavailable, TimeoutError):
                return await asyncio.wait_for(self._start_on(name, how), BEGIN_S)
        try:
            return await self._start_on(last, how)
        except Unavailable:
            await asyncio.sleep(RECONNECT_S)
            raise

    async def _start_on(self, name: str, how: Begin) -> TidbTxn:
        note_on_operation(TIDB, name)
        idle = self._idle[name]
        try:
            connection = idle.pop() if idle else await connect(name, self.session.servers[name], self._limit_s())
        except BaseException as error:
            self._stores.failed_at[name] = _now()
            if isinstance(error, SqlError):
                raise UnavailableBeforeCommit(str(error)) from None
            raise
        connection.prepares = _toss()
        note_on_operation(PREPARED, connection.prepares)
        lease = ReservedConnection(connection, partial(self._release, connection), self._before_commit)
        txn = TidbTxn(lease, self._variables.setdefault(connection, {}), self._limit_s)
        await txn.begin(how)
        return txn

    def _limit_s(self) -> float:
        return min(STATEMENT_S, self._deadline - _now())

    def _release(self, connection: mysql.MysqlConnection, reuse: bool) -> None:
        if reuse:
            self._idle[connection.host].append(connection)
        else:
            self._stores.failed_at[connection.host] = _now()
            self._variables.pop(connection, None)
            connection.abort()


def _now() -> float:
    return asyncio.get_running_loop().time()


def _toss() -> bool:
    return bool(random.getrandbits(1))


class TidbSnapshot:
    """Reads at one timestamp, each in a transaction of its own."""

    def __init__(self, store: TidbStore, how: Begin) -> None:
        self._store = store
        self._how = how
        self.ts = how.as_of
        self.read_sources: list[ReadSource] = []

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        return await self._read(lambda txn: txn.get(key))

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys."""
        return await self._read(lambda txn: txn.batch_get(keys))

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read a range."""
        return await self._read(lambda txn: txn.scan(start, end, limit))

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read a range from its end."""
        return await self._read(lambda txn: txn.scan_reverse(start, end, limit))

    async def _read[T](self, body: Callable[[TidbTxn], Awaitable[T]]) -> T:
        txn = await self._store.start(self._how)
        try:
            result = await body(txn)
            self.read_sources += txn.read_sources
            return result
        finally:
            await txn.rollback()
