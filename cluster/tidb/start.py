"""Starts the TiDB servers of a cluster whose stores serve, and sets their global variables."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final

from quorumquake.cluster.api import OnStep
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.hosts.servers import Server, Servers
from quorumquake.cluster.sql import mysql
from quorumquake.cluster.sql.connection import SqlConnection, SqlError
from quorumquake.harness.config.server_settings import GC_VARIABLE
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.system.aio import until

# With these, TiDB detects more inconsistent data.
CHECKING: Final = frozendict({
    "tidb_txn_assertion_level": "STRICT",
    "tidb_enable_mutation_checker": "ON",
    "tidb_enable_fast_table_check": "OFF",
})
# A run records these besides the ones that it sets. New clusters differ from the defaults in TiDB's manual.
_RECORDED: Final = (
    "transaction_isolation",
    "innodb_lock_wait_timeout",
    "tidb_txn_mode",
    "tidb_enable_async_commit",
    "tidb_enable_1pc",
    "tidb_guarantee_linearizability",
    "tidb_pessimistic_txn_fair_locking",
    "tidb_constraint_check_in_place_pessimistic",
    "tidb_retry_limit",
    "tidb_replica_read",
    "tidb_enable_prepared_plan_cache",
    "tidb_enable_metadata_lock",
    "tidb_ddl_enable_fast_reorg",
    "tidb_enable_dist_task",
    "tidb_gc_life_time",
    GC_VARIABLE,
    *CHECKING,
)
_SWITCHES: Final = frozendict({"1": "ON", "TRUE": "ON", "0": "OFF", "FALSE": "OFF"})
_PROBE: Final = "SELECT COUNT(*) FROM mysql.tidb"  # ``SELECT 1`` would pass without the stores
READY_S: Final = 300.0  # the system tables take 10 s on an idle machine, and minutes on a crowded one
_ANSWER_S: Final = 30.0


async def start_tidb(servers: Servers, variables: Mapping[str, Any], on_step: OnStep, *, boot: bool) -> dict[str, Any]:
    """Wait until each TiDB reads a table; return their versions and the variables in force, for the report.

    With ``boot``, start them and set the user's ``variables``. The first server creates the system tables alone, and
    the others load the variables when they start. TiDB's garbage collection is always turned off: it would move the
    safe point that the harness owns.

    Raises:
        EnvironmentFailure: a server does not serve in time.
        UsageError: TiDB refuses a variable.
    """
    first, *others = servers.of("tidb")
    on_step("starting TiDB" if boot else "waiting for TiDB")

    async def start(server: Server) -> str:
        if boot:
            await server.order("start")
        return await _wait_for_service(servers, server, on_step)

    versions = [await start(first)]
    with EnvironmentFailure.wrapping((SqlError, TimeoutError), f"cannot set the global variables on {first.name}"):
        async with _session(first) as sql:
            known = await _read_variables(sql)
            defaults = {name: value for name, value in CHECKING.items() if name in known}  # an old release lacks some
            for name, value in ({**defaults, **variables} if boot else {}).items():
                await _set_variable(sql, name, value)
            await sql.execute(f"SET GLOBAL {GC_VARIABLE} = OFF")
            in_force = await _read_variables(sql)
    versions += await asyncio.gather(*map(start, others))
    return {
        "tidb": {server.name: version for server, version in zip((first, *others), versions, strict=True)},
        "tidb_variables": {name: in_force[name] for name in (*_RECORDED, *variables) if name in in_force},
    }


async def read_version(server: Server) -> str:
    """Return the release of a TiDB, such as ``8.5.8``, once it has read a table. Raises SqlError and TimeoutError."""
    async with _session(server) as sql:
        await sql.fetch(_PROBE)
        return await _ask_version(sql)


async def add_facts(facts: dict[str, Any], name: str, sql: SqlConnection) -> None:
    """Add the version and the variables of a user's TiDB to ``facts``, as ``start_tidb`` returns them."""
    facts.setdefault("tidb", {})[name] = await _ask_version(sql)
    facts["tidb_variables"] = {key: value for key, value in (await _read_variables(sql)).items() if key in _RECORDED}


async def _ask_version(sql: SqlConnection) -> str:
    [[about]] = await sql.fetch("SELECT tidb_version()")  # a setting can change VERSION()
    return about.partition("\n")[0].removeprefix("Release Version: ").removeprefix("v")


async def _wait_for_service(servers: Servers, server: Server, on_step: OnStep) -> str:
    problem = "its port is closed"

    async def probe() -> str:
        nonlocal problem
        await servers.check(on_step)
        try:
            return await read_version(server) if await server.answers() else ""
        except (SqlError, TimeoutError) as error:
            problem = str(error) or "it does not answer a query"
        return ""

    if version := await until(probe, bool, READY_S, 0.1):
        return version
    raise EnvironmentFailure(f"{server.name} did not serve within {READY_S:g} s: {problem}")


async def _read_variables(sql: SqlConnection) -> dict[str, str]:
    return {row[0]: row[1] for row in await sql.fetch("SHOW GLOBAL VARIABLES")}


async def _set_variable(sql: SqlConnection, name: str, value: Any) -> None:
    """Set a global variable. TiDB only warns if it replaces a value that is out of range, or ignores the variable."""
    try:
        await sql.fetch(f"SET GLOBAL `{name}` = %s", value)
    except SqlError as error:
        if error.code is None:
            raise
        raise UsageError(f"--set global.{name}: TiDB refuses it: {error}") from None
    for _, _, warning in await sql.fetch("SHOW WARNINGS"):
        wanted = str(value).upper()
        is_in_force = (await _read_variables(sql)).get(name, "").upper() in (wanted, _SWITCHES.get(wanted))
        if not is_in_force or "deprecated" not in warning:
            raise UsageError(f"--set global.{name}: TiDB does not take the value as it is: {warning}")


@contextlib.asynccontextmanager
async def _session(server: Server) -> AsyncIterator[SqlConnection]:
    """Connect as root, through a proxy: unlike the driver, that follows the tunnel to a remote engine."""
    async with asyncio.timeout(_ANSWER_S), contextlib.AsyncExitStack() as stack:
        proxy = Proxy()
        stack.push_async_callback(proxy.close)
        detour = await proxy.route((server.host.address, server.host.port), server.name)
        sql = await mysql.connect(f"mysql://root@{server.host_port}/test?ssl-mode=disabled", detour, password="")
        stack.callback(sql.abort)
        yield sql
        await sql.close()
