"""What differs between PostgreSQL, MySQL and TiDB: statements, error codes, and how a transaction gets its level."""
# ruff: noqa: S608 (the statements contain only constants)

import time
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import ClassVar, Final, NamedTuple

import msgspec

from quorumquake.cluster.api import LOGICAL_BITS, CommitMode, Locks, ReadFrom
from quorumquake.cluster.api.errors import (
    Aborted,
    BelowSafePoint,
    Deadlock,
    KeyExists,
    LockTimeout,
    LostValue,
    RolledBack,
    StoreError,
    UnavailableBeforeCommit,
    Undetermined,
    WriteConflict,
)
from quorumquake.cluster.api.store import note_on_operation
from quorumquake.cluster.sql.claims import REPEATABLE_READ, SERIALIZABLE
from quorumquake.cluster.sql.connection import SqlConnection, SqlError
from quorumquake.harness.core.op import INCONSISTENT_DATA

TABLE: Final = "quorumquake_kv"
LOCK_WAIT_S: Final = 2
_ROUND_TRIPS: Final = 20  # that a transaction waits for a lock if the server detects deadlocks too slowly
_LEAST_WAIT_MS: Final = 30

# TiDB's errors.
INCONSISTENT: Final = frozenset({8003, 8133, 8134, 8138, 8139, 8140, 8141, 8223})  # rows and indexes disagree
_UNREACHABLE: Final = frozenset({1105, 8027, 9001, 9002, 9003, 9005})  # it may have lost PD or the stores
_COLLECTED: Final = frozenset({8055, 9006})  # the snapshot is below the safe point

_COMMIT_MODES: Final[Mapping[str, CommitMode]] = frozendict({
    "2pc": "two-phase",
    "async_commit": "async",
    "1pc": "one-phase",
})


class Begin(NamedTuple):
    """How a transaction begins. ``as_of`` is the timestamp of an old snapshot; ``on_replica``: it uses ``--reader``."""

    level: str
    locks: Locks = "optimistic"
    commit: CommitMode = "two-phase"
    read_from: ReadFrom = "leader"
    as_of: int | None = None
    on_replica: bool = False
    is_fair: bool = False


class LastCommit(msgspec.Struct):
    """TiDB's ``tidb_last_txn_info``. After a transaction that changed nothing, it still describes an earlier one."""

    start_ts: int | None = None
    commit_ts: int | None = None
    txn_commit_mode: str = ""

    @property
    def mode(self) -> CommitMode | None:
        """The way in which it has really committed."""
        return _COMMIT_MODES.get(self.txn_commit_mode)


def _in_sql(level: str) -> str:
    return level.replace("-", " ").upper()


class SqlDialect(ABC):
    """The SQL of a database.

    A key is absent if it has no row, or if its value is NULL. Rows are never deleted: PostgreSQL sees no conflict
    between an insert and a concurrent transaction that deleted the row.

    Attributes:
        put: writes a value. Its arguments are the key and twice the value: for a new row, and for an existing one.
        append: extends a value, with the same arguments.
        ensure_row: inserts an empty row unless the key has one, because ``FOR UPDATE`` locks no absent row.
        create: creates the table.
        describe: returns a text for each column of the table; no rows if there is no table.
        columns: what ``describe`` returns for the table that ``create`` makes.
        default_level: returns the level of a new session in its last column.
        aborts: the errors that prove, also in the answer to COMMIT, that the transaction has not committed.
        safe_level: a level at which plain reads lose no update.
        has_timestamps: whether the database reveals TiKV's timestamps, and its ways to commit and to read.
    """

    get: Final = f"SELECT v FROM {TABLE} WHERE k = %s"
    get_for_update: Final = f"{get} FOR UPDATE"
    scan: Final = f"SELECT k, v FROM {TABLE} WHERE k >= %s AND k < %s AND v IS NOT NULL ORDER BY k LIMIT %s"
    scan_reverse: Final = scan.replace("ORDER BY k", "ORDER BY k DESC")
    put: ClassVar[str]
    append: ClassVar[str]
    ensure_row: ClassVar[str]
    create: ClassVar[str]
    describe: ClassVar[str]
    columns: ClassVar[tuple[str, ...]]
    default_level: ClassVar[str]
    aborts: ClassVar[Mapping[str | int | None, type[Aborted]]]
    safe_level: ClassVar[str] = SERIALIZABLE
    has_timestamps: ClassVar[bool] = False
    _now_ms: ClassVar[str]

    @staticmethod
    def batch_get(keys: int) -> str:
        """Return the statement that reads so many keys."""
        return f"SELECT k, v FROM {TABLE} WHERE k IN ({', '.join(['%s'] * keys)}) AND v IS NOT NULL"

    @abstractmethod
    async def prepare(self, connection: SqlConnection) -> None:
        """Get ready to use a new connection."""

    @abstractmethod
    async def begin(self, connection: SqlConnection, how: Begin) -> int | None:
        """Begin a transaction; return the timestamp of all its reads if there is one."""

    async def describe_commit(self, connection: SqlConnection) -> LastCommit:  # noqa: ARG002
        """Return what the database reveals of the session's last commit."""
        return LastCommit()

    def abort_of(self, error: SqlError) -> type[Aborted] | None:
        """Return the class of an error that is among the ``aborts``."""
        return self.aborts.get(error.code)

    def explain(self, error: SqlError, *, may_commit: bool) -> StoreError:
        """Return what an error means that is not among the ``aborts``. Its connection has been closed."""
        if may_commit:
            return Undetermined(str(error))
        return (UnavailableBeforeCommit if error.code is None else Aborted)(str(error))

    async def now_ms(self, connection: SqlConnection) -> int:
        """Return the time of the server in milliseconds since 1970."""
        return int((await connection.fetch(self._now_ms))[0][0])


class Postgresql(SqlDialect):
    """The SQL dialect of PostgreSQL."""

    _upsert = f"INSERT INTO {TABLE} AS t (k, v) VALUES (%s, %s) ON CONFLICT (k) DO UPDATE SET v ="
    put = f"{_upsert} %s"
    append = f"{_upsert} COALESCE(t.v, '') || %s"
    ensure_row = f"INSERT INTO {TABLE} (k) VALUES (%s) ON CONFLICT (k) DO NOTHING"
    create = f"CREATE TABLE {TABLE} (k bytea PRIMARY KEY, v bytea)"
    describe = f"""
        SELECT concat_ws(' ', attname, format_type(atttypid, atttypmod),
            CASE WHEN attnum = ANY(conkey) THEN 'primary key' WHEN attnotnull THEN 'not null' END)
        FROM pg_attribute LEFT JOIN pg_constraint ON conrelid = attrelid AND contype = 'p'
        WHERE attrelid = to_regclass('{TABLE}') AND attnum > 0 AND NOT attisdropped ORDER BY attnum"""
    columns = ("k bytea primary key", "v bytea")
    default_level = "SHOW default_transaction_isolation"
    aborts: ClassVar = {"40001": WriteConflict, "40P01": Deadlock, "55P03": LockTimeout}
    _now_ms = "SELECT extract(epoch FROM clock_timestamp()) * 1000"

    _settings = ""

    async def prepare(self, connection: SqlConnection) -> None:
        """Choose the settings of later transactions: no sequential scans, and timeouts that end deadlocks soon.

        By default each deadlock takes a second, in which nearly all clients wait.
        """
        began = time.monotonic()
        is_superuser = await connection.execute("SELECT 1 WHERE current_setting('is_superuser') = 'on'") == "SELECT 1"
        wait_ms = max(_LEAST_WAIT_MS, round((time.monotonic() - began) * 1000 * _ROUND_TRIPS))
        settings = {"enable_seqscan": "off"}  # at serializable, such a scan would conflict with all writers
        if is_superuser:
            settings |= {"deadlock_timeout": "10ms", "lock_timeout": f"{LOCK_WAIT_S}s"}
        else:
            settings["lock_timeout"] = f"{min(wait_ms, LOCK_WAIT_S * 1000)}ms"  # a pooler may have let us wait
        self._settings = "".join(f"; SET LOCAL {name} = '{value}'" for name, value in settings.items())

    async def begin(self, connection: SqlConnection, how: Begin) -> int | None:
        """Begin a transaction at ``how.level``; always return None, because PostgreSQL has no read timestamp.

        The settings apply to this transaction alone: behind a pooler, the session is not ours.
        """
        await connection.execute(f"BEGIN ISOLATION LEVEL {_in_sql(how.level)}{self._settings}")


class Mysql(SqlDialect):
    """MySQL and MariaDB, with InnoDB."""

    _upsert = f"INSERT INTO {TABLE} (k, v) VALUES (%s, %s) ON DUPLICATE KEY UPDATE v ="
    put = f"{_upsert} %s"
    append = f"{_upsert} CONCAT(COALESCE(v, ''), %s)"
    ensure_row = f"INSERT INTO {TABLE} (k) VALUES (%s) ON DUPLICATE KEY UPDATE k = k"
    create = f"CREATE TABLE {TABLE} (k varbinary(767) PRIMARY KEY, v longblob) ENGINE = InnoDB"
    describe = f"""
        SELECT CONCAT_WS(' ', column_name, column_type,
            CASE WHEN column_key = 'PRI' THEN 'primary key' WHEN is_nullable = 'NO' THEN 'not null' END,
            CONCAT('in ', NULLIF(engine, 'InnoDB')))
        FROM information_schema.columns JOIN information_schema.tables USING (table_schema, table_name)
        WHERE table_schema = DATABASE() AND table_name = '{TABLE}' ORDER BY ordinal_position"""
    columns = ("k varbinary(767) primary key", "v longblob")
    default_level = "SHOW VARIABLES WHERE variable_name IN ('transaction_isolation', 'tx_isolation')"
    aborts: ClassVar = {1020: WriteConflict, 1205: LockTimeout, 1213: Deadlock}
    _now_ms = "SELECT UNIX_TIMESTAMP(NOW(3)) * 1000"

    async def prepare(self, connection: SqlConnection) -> None:
        """Override the settings of the server that change what the statements mean.

        MySQL cannot set them for one transaction. So its poolers restore them for each client, or keep its session.
        """
        await connection.execute(
            f"SET innodb_lock_wait_timeout = {LOCK_WAIT_S}, completion_type = 'NO_CHAIN', time_zone = '+00:00', "
            "sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'"
        )

    async def begin(self, connection: SqlConnection, how: Begin) -> int | None:
        """Begin a transaction at ``how.level``; always return None, because MySQL has no read timestamp."""
        await self._set_next_level(connection, how.level)
        await connection.execute("START TRANSACTION")

    async def _set_next_level(self, connection: SqlConnection, level: str) -> None:
        await connection.execute(f"SET TRANSACTION ISOLATION LEVEL {_in_sql(level)}")


class Tidb(Mysql):
    """TiDB. Its repeatable read is snapshot isolation if the transaction is optimistic."""

    create = Mysql.create.replace("PRIMARY KEY", "PRIMARY KEY /*T![clustered_index] CLUSTERED */")
    aborts: ClassVar = {
        **Mysql.aborts,
        **dict.fromkeys((8002, 8005, 9007), WriteConflict),
        **dict.fromkeys((8022, 8229), RolledBack),
        1062: KeyExists,
        8028: Aborted,  # the schema has changed
    }
    safe_level = REPEATABLE_READ
    has_timestamps = True

    async def prepare(self, connection: SqlConnection) -> None:
        """Set up a new connection as for MySQL, and turn off TiDB's retries, which repeat writes without the reads."""
        await super().prepare(connection)
        await connection.execute("SET tidb_retry_limit = 0")

    async def begin(self, connection: SqlConnection, how: Begin) -> int | None:
        """Begin a transaction and return its read timestamp; None for a pessimistic one, which reads at several."""
        await connection.execute(
            f"SET tidb_enable_async_commit = {how.commit == 'async':d}, "
            f"tidb_enable_1pc = {how.commit == 'one-phase':d}, "
            f"tidb_replica_read = '{'follower' if how.read_from == 'follower' else 'leader'}'"
        )
        if how.as_of is not None:
            await connection.execute(f"START TRANSACTION READ ONLY AS OF TIMESTAMP TIDB_PARSE_TSO({how.as_of})")
            return how.as_of
        await self._set_next_level(connection, how.level)
        if how.locks == "pessimistic" or how.level != REPEATABLE_READ:  # an optimistic one ignores read committed
            await connection.execute("BEGIN PESSIMISTIC")
            return None
        return await _begin_optimistic(connection)

    async def describe_commit(self, connection: SqlConnection) -> LastCommit:
        """Return the timestamps of the last commit, and the mode that TiDB really used."""
        rows = await connection.fetch("SELECT @@tidb_last_txn_info")
        return msgspec.json.decode(rows[0][0] or "{}", type=LastCommit)

    def abort_of(self, error: SqlError) -> type[Aborted] | None:
        """Return the class of an abort. The timeout of a fair lock has no number of its own."""
        return LockTimeout if (error.code, str(error)) == (1105, "lock wait timeout") else super().abort_of(error)

    def explain(self, error: SqlError, *, may_commit: bool) -> StoreError:
        """Return what an error means. One on inconsistent data stays in the history even if the workload retries."""
        text = f"{error.code}: {error}" if error.code else str(error)
        if error.code in INCONSISTENT:
            note_on_operation(INCONSISTENT_DATA, text)
        if may_commit:
            return Undetermined(text)
        if "DefaultNotFound" in text:
            return LostValue(text)
        if error.code is None or error.code in _UNREACHABLE:
            return UnavailableBeforeCommit(text)
        return (BelowSafePoint if error.code in _COLLECTED else Aborted)(text)

    async def now_ms(self, connection: SqlConnection) -> int:
        """Return the time of PD."""
        ts = await _begin_optimistic(connection)
        await connection.execute("ROLLBACK")
        return ts >> LOGICAL_BITS


async def _begin_optimistic(connection: SqlConnection) -> int:
    await connection.execute("BEGIN OPTIMISTIC")
    return int((await connection.fetch("SELECT @@tidb_current_ts"))[0][0])
