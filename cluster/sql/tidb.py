"""What TiDB adds to MySQL's dialect. This module follows TiDB's documentation, and is untested on any release."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar, Final

import msgspec

from quorumquake.cluster.api import LOGICAL_BITS, CommitMode
from quorumquake.cluster.api.errors import WriteConflict
from quorumquake.cluster.sql.claims import REPEATABLE_READ
from quorumquake.cluster.sql.connection import Connection
from quorumquake.cluster.sql.dialects import Begin, Mysql

_COMMIT_MODES: Final[Mapping[str, CommitMode]] = {"2pc": "two-phase", "async_commit": "async", "1pc": "one-phase"}


class _LastTxn(msgspec.Struct):
    commit_ts: int = 0
    txn_commit_mode: str = ""


class Tidb(Mysql):
    """TiDB. Its repeatable read is snapshot isolation if the transaction is optimistic."""

    aborts: ClassVar = {**Mysql.aborts, 8002: WriteConflict, 9007: WriteConflict}
    safe_level = REPEATABLE_READ
    has_timestamps = True

    async def prepare(self, connection: Connection) -> None:
        """Also turn off retries, which repeat the writes of a transaction without its reads."""
        await super().prepare(connection)
        await connection.execute("SET tidb_retry_limit = 0")

    async def begin(self, connection: Connection, how: Begin) -> int | None:
        """Begin a transaction. A pessimistic one reads at several timestamps, so none is returned."""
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

    async def describe_commit(self, connection: Connection) -> tuple[int | None, CommitMode | None]:
        """Return the timestamp of the last commit, and the mode that TiDB really used."""
        rows = await connection.fetch("SELECT @@tidb_last_txn_info")
        last = msgspec.json.decode(rows[0][0] or "{}", type=_LastTxn)
        return last.commit_ts or None, _COMMIT_MODES.get(last.txn_commit_mode)

    async def now_ms(self, connection: Connection) -> int:
        """Return the time of PD."""
        ts = await _begin_optimistic(connection)
        await connection.execute("ROLLBACK")
        return ts >> LOGICAL_BITS


async def _begin_optimistic(connection: Connection) -> int:
    await connection.execute("BEGIN OPTIMISTIC")
    return int((await connection.fetch("SELECT @@tidb_current_ts"))[0][0])
