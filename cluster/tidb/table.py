"""Prepares the one table in which runs through TiDB keep their keys."""

from typing import Final

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.sql.cluster import require_table, step
from quorumquake.cluster.sql.dialects import TABLE, Tidb
from quorumquake.cluster.tidb.start import add_facts
from quorumquake.cluster.tidb.store import TidbServer, TidbSession, connect
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.table_rows import keep_in_table
from quorumquake.harness.core.errors import EnvironmentFailure

_DESCRIBE: Final = (
    "SELECT tidb_table_id, tidb_pk_type = 'CLUSTERED' AND create_options NOT LIKE '%%partitioned%%' "
    "FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = %s"
)
# TiDB refuses every ``tidb_snapshot`` until its own garbage collection has written this row.
_FIRST_SAFE_POINT: Final = (
    "INSERT IGNORE INTO mysql.tidb VALUES ('tikv_gc_safe_point', '20000101-00:00:00.000 +0000', 'Set by quorumquake.')"
)
_ANSWER_S: Final = 30.0


async def find_servers(cluster: Cluster) -> dict[str, TidbServer]:
    """Return how clients reach each TiDB of a cluster that has started. With a proxy, faults can cut them off."""
    facilities = facilities_of(cluster)
    routes = dict(route.split("=") for route in facilities.routes)
    file = facilities.hosts.hosts_file if facilities.hosts else None
    user, database = (file.tidb_user, file.tidb_database) if file else ("root", "test")
    servers = {}
    for name, address in facilities.tidb_addresses.items():
        host, _, port = routes.get(address, address).rpartition(":")
        detour = host, int(port)
        if facilities.proxy and address not in routes:
            detour = await facilities.proxy.route(detour, name)
        servers[name] = TidbServer(
            f"mysql://{user}@{address}/{database}", detour if facilities.proxy else None, not file
        )
    return servers


async def open_session(cluster: Cluster, access: Access, prefix: bytes, *, mixes_fair_locks: bool) -> TidbSession:
    """Create the table if it is missing, and declare that the keys with this prefix are its rows.

    Raises:
        EnvironmentFailure: a server does not answer, or the table is not one that this function creates.
    """
    servers = await find_servers(cluster)
    table_id = 0
    for name, server in servers.items():
        async with step(f"use the table {TABLE} on {name}"), await connect(name, server, _ANSWER_S) as connection:
            await require_table(connection, Tidb, server.url)
            [[found_id, is_plain]] = await connection.fetch(_DESCRIBE, TABLE)
            if server.is_ours and not table_id:
                await connection.execute(_FIRST_SAFE_POINT)
            if hosts := facilities_of(cluster).hosts:
                await add_facts(hosts.facts, name, connection)
        if not is_plain:
            raise EnvironmentFailure(f"the table {TABLE} in {server.url} is partitioned or not clustered: drop it")
        if table_id not in (0, found_id):
            raise EnvironmentFailure(f"{name} has another table {TABLE} than the others: is it of the same cluster?")
        table_id = found_id
    keep_in_table(prefix, table_id)
    described = cluster.describe()
    has_followers = described.get("max_replicas") != 1 and len(described.get("stores", ())) != 1
    return TidbSession(servers, prefix, table_id, mixes_fair_locks, has_followers, cluster.pd_addresses, access)
