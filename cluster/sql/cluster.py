"""An SQL database that is already running. The harness uses one table in it, and disturbs only its own clients."""

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from importlib.metadata import version
from typing import Any, Final

import msgspec

from quorumquake.cluster import api
from quorumquake.cluster.api import Capability, OnStep, ignore_step
from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.raw import RAW_KEYS
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.facilities import Facilities
from quorumquake.cluster.sql.claims import claims_of, name_server
from quorumquake.cluster.sql.connection import DRIVERS, SqlConnection, SqlError
from quorumquake.cluster.sql.dialects import INCONSISTENT, TABLE, SqlDialect
from quorumquake.cluster.sql.parameters import parameters_of
from quorumquake.cluster.sql.store import (
    NO_TIMESTAMPS,
    Session,
    SqlStore,
    connect,
    dialect_of,
    recipe_of,
    tcp_addresses,
)
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.harness.config.database_url import MYSQL, DatabaseUrl
from quorumquake.harness.core.errors import EnvironmentFailure, InconsistentData, UsageError
from quorumquake.harness.system.aio import run_in_real_time

ANSWER_S: Final = 30.0  # for each step before a run
LAG_S: Final = 60.0  # for a write to reach the replica
_TELLING: Final = (
    "SHOW VARIABLES WHERE variable_name IN ('version_comment', 'wsrep_on', 'group_replication_single_primary_mode')"
)
_REPLICAS: Final = "it needs the replicas of TiKV, which SQL does not show"
_LACKING: Final = frozendict({
    RAW_KEYS: "it needs a real TiKV, such as --cluster docker",
    **dict.fromkeys((api.TIMESTAMPS, api.COLLECT_GARBAGE), NO_TIMESTAMPS),
    **dict.fromkeys((api.READ_REPLICAS, api.CHOOSE_LEADERS, api.PLACE_REPLICAS), _REPLICAS),
})


@contextlib.asynccontextmanager
async def step(what: str) -> AsyncIterator[None]:
    """Turn the failure of a step before the run into one sentence."""
    try:
        async with asyncio.timeout(ANSWER_S):
            yield
    except (SqlError, StoreError, TimeoutError) as error:
        if isinstance(error, SqlError) and error.code in INCONSISTENT:
            raise InconsistentData(f"{error.code}: {error}") from None
        raise EnvironmentFailure(f"cannot {what}: {str(error) or f'no answer within {ANSWER_S:g} s'}") from None


def identify(url: str) -> tuple[str, str]:
    """Ask a database for its product and version, and for its default isolation level.

    Raises:
        EnvironmentFailure: it does not answer, or refuses the connection.
        UsageError: the URL is wrong, or the table of claims does not have the product.
    """
    if parameters_of(url).target in ("read-only", "standby"):
        raise UsageError("the database must take writes: give a URL that asks for a standby as --reader")

    async def ask() -> tuple[str, str]:
        async with step(f"connect to {url}"), await connect(url) as connection:
            version = (await connection.fetch("SELECT version()"))[0][0]
            if DatabaseUrl.parse(url).protocol == MYSQL:
                version += "".join(f" {name}={value}" for name, value in await connection.fetch(_TELLING))
            server = name_server(version)
            claims_of(server)
            level = (await connection.fetch(dialect_of(server).default_level))[0][-1]
        return server, level.lower().replace(" ", "-")

    return run_in_real_time(ask())


async def require_table(connection: SqlConnection, dialect: type[SqlDialect], where: str) -> None:
    """Create the table if it is missing. Raise an EnvironmentFailure if it has other columns."""
    if not await connection.fetch(dialect.describe):
        try:
            await connection.execute(dialect.create)
        except SqlError:
            if not await connection.fetch(dialect.describe):  # else another run has just created it
                raise
    found = tuple(row[0] for row in await connection.fetch(dialect.describe))
    if found != dialect.columns:
        raise EnvironmentFailure(
            f"the table {TABLE} in {where} has the columns ({', '.join(found)}), not "
            f"({', '.join(dialect.columns)}): rename it, or use another database"
        )


class SqlCluster(ExternalCluster):
    """The database of a session. Implements ``cluster.api.Cluster``.

    Attributes:
        session: how clients connect; after ``start`` it has the addresses of the proxy.
    """

    name = "sql"

    def __init__(self, session: Session, proxy: Proxy | None = None) -> None:
        super().__init__("", proxy=proxy)
        self.session = session

    def capabilities(self) -> Mapping[str, Capability]:
        """Return which faults are possible: the harness can only kill its clients and cut their connections."""
        lacking = {name: Capability(False, reason) for name, reason in _LACKING.items()}
        cuts = Capability(bool(tcp_addresses(self.session.url)), "the proxy needs a URL with a host")
        return {**super().capabilities(), **lacking, api.CUT_CONNECTIONS: cuts}

    def facilities(self) -> Facilities:
        """Return the cluster's optional parts: the clients' proxy, and their SQL session settings."""
        return Facilities(proxy=self.proxy, recipe=recipe_of(self.session))

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Create the table if it is missing, start the proxy, and try a write.

        Raises:
            EnvironmentFailure: the table has other columns, or the user may not create or write it.
        """
        del split_keys
        url = self.session.url
        on_step("preparing the table")
        async with step(f"create the table {TABLE} in {url}"), await connect(url) as connection:
            await require_table(connection, dialect_of(self.session.server), url)
        if self.proxy is not None:
            urls = filter(None, (url, self.session.reader))
            proxies = {each: [await self.proxy.route(address) for address in tcp_addresses(each)] for each in urls}
            self.session = msgspec.structs.replace(self.session, proxies=proxies)
        if self.session.reader:
            on_step("waiting for the replica")
            await self._require_replica()
        store = self.store("probe")
        async with step(f"write to the table {TABLE} in {url}"):
            txn = await store.begin("pessimistic")
            await txn.insert(f"qq/probe/{secrets.token_hex(6)}".encode(), b"")
            await txn.rollback()
        await store.close()

    async def _require_replica(self) -> None:
        """Wait until a write reaches the reader. Another database would pass as a replica that is far behind."""
        key = f"qq/probe/{secrets.token_hex(6)}".encode()
        reader = self.session.reader
        store = self.store("probe")
        async with step(f"connect to {reader}"):
            await (await connect(reader, to_read=True)).close()
        async with step(f"write to the table {TABLE} in {self.session.url}"):
            txn = await store.begin("pessimistic")
            await txn.put(key, b"1")
            await txn.commit()
        deadline = time.monotonic() + LAG_S
        why = "is it a replica of --cluster?"
        while time.monotonic() < deadline:
            try:
                async with asyncio.timeout(ANSWER_S):
                    if await store.read_latest(lambda txn: txn.get(key), "follower"):
                        return await store.close()
            except (StoreError, TimeoutError) as error:  # the table may not have arrived
                why = str(error) or why
            await asyncio.sleep(0.1)
        raise EnvironmentFailure(f"a write has not reached {reader} within {LAG_S:g} s: {why}")

    def store(self, client: str) -> SqlStore:
        """Return a new client. It connects at its first use."""
        del client
        store = SqlStore(self.session)
        self._stores.append(store)
        return store

    def describe(self) -> dict[str, Any]:
        """Return the server, the level and the driver."""
        session = self.session
        driver = DRIVERS[DatabaseUrl.parse(session.url).protocol]
        return {
            "kind": self.name,
            "url": session.url,
            **({"reader": session.reader} if session.reader else {}),
            "server": session.server,
            "isolation": session.level,
            "table": TABLE,
            "client": f"{driver} {version(driver)}",
        }
