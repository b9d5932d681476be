"""``doctor --cluster pd://...``: connects to a cluster as a run would, and reads one key."""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from quorumquake.cluster.hosts.inventory.file import HostsFile, read_hosts
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.access_check import check_access, probe
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.pd.scoped import ScopedPdApi
from quorumquake.cluster.tikv.pd.url import parse_pd_url
from quorumquake.harness.config.options import ACCESS
from quorumquake.harness.core.errors import EnvironmentFailure


def try_cluster(typed: Mapping[str, Any]) -> tuple[bool, str]:
    """Read one key from the cluster that the options name. Return whether that worked, and a sentence about it.

    Raises:
        UsageError: the URL or a file is wrong.
    """
    addresses, access = parse_pd_url(typed["cluster"]), _access_of(typed)

    async def read_one_key() -> None:
        await check_access(addresses, access)
        stores = GoStores(addresses, access=access)
        try:
            await probe(stores.open(), addresses)
        finally:
            await stores.close()

    try:
        asyncio.run(read_one_key())
    except EnvironmentFailure as failure:
        return False, str(failure)
    keyspace = f", in the keyspace {access.keyspace}" if access.keyspace else ""
    return True, f"client-go has read a key {'by TLS' if access.cacert else 'without TLS'}{keyspace}"


def cluster_facts(typed: Mapping[str, Any]) -> dict[str, Any]:
    """Return the versions and commits that PD reports for the cluster of the options, as a run records them."""

    async def ask() -> dict[str, Any]:
        async with ScopedPdApi(parse_pd_url(typed["cluster"]), _access_of(typed), HostsFile()) as api:
            return await api.facts()

    return asyncio.run(ask())


def _access_of(typed: Mapping[str, Any]) -> Access:
    access = Access(**{name: typed[name] for name in ACCESS if name in typed})
    return access.knowing(read_hosts(Path(typed["hosts"])).names()) if typed.get("hosts") else access
