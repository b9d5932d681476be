"""The ability ``Membership``: lets stores join a running cluster, and leave it."""

from collections.abc import Mapping
from typing import Protocol

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.hosts.host import Host
from quorumquake.cluster.hosts.servers import Servers
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv.pd.operations import drain_store, wait_for_store
from quorumquake.cluster.tikv.zones import ZonedCluster


class ResizableCluster(Protocol):
    """A cluster that can create and remove the hosts of stores."""

    api: PdApi
    servers: Servers
    zoned: ZonedCluster | None

    @property
    def hosts(self) -> Mapping[str, Host]:
        """The hosts by the names of their nodes."""
        ...

    async def add_host(self, node: str) -> None:
        """Create the host of a new store, and add its server to ``servers``."""

    async def remove_host(self, node: str) -> None:
        """Kill a server, and remove it and its host."""


class StoreMembership:
    """Implements ``cluster.api.Membership``."""

    def __init__(self, cluster: ResizableCluster) -> None:
        self._cluster = cluster

    async def add_store(self, node: str) -> Evidence:
        """Create and start a store, and wait until it has a replica; return whether it got one in time."""
        cluster = self._cluster
        if node not in cluster.hosts:
            await cluster.add_host(node)
        await cluster.servers[node].order("start")
        evidence = await wait_for_store(cluster.api, cluster.servers[node].host_port)
        if cluster.zoned:
            await cluster.zoned.admit(node)
        return evidence

    async def remove_store(self, node: str) -> Evidence:
        """Move all replicas off a store and remove it, if it exists; return whether it is gone."""
        cluster = self._cluster
        if node not in cluster.hosts:
            return Evidence(verified=True, measured={"state": "gone"})
        evidence = await drain_store(cluster.api, cluster.servers[node].host_port)
        if evidence.verified:
            await cluster.remove_host(node)
        return evidence
