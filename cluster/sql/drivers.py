"""Connects to a database by the driver for its URL."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence

from quorumquake.cluster.proxy import Address
from quorumquake.cluster.sql import mysql, postgresql
from quorumquake.cluster.sql.connection import Connection, SqlError
from quorumquake.cluster.sql.parameters import parameters_of
from quorumquake.harness.config.database_url import POSTGRESQL, DatabaseUrl


def tcp_addresses(url: str) -> list[Address]:
    """Return where the servers listen; none if the URL names no host, or a Unix socket."""
    parts = DatabaseUrl.parse(url)
    if "socket" in parameters_of(url).of_driver or any(not host or host.startswith("/") for host, _ in parts.hosts):
        return []
    usual = os.environ.get("PGPORT", "5432") if parts.protocol == POSTGRESQL else "3306"
    return [(host, port or int(usual)) for host, port in parts.hosts]


async def connect(url: str, proxies: Sequence[Address] = (), *, to_read: bool = False) -> Connection:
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
