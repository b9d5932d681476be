"""The ability ``Files``: damages the files of one store at a time, and then replaces that store by an empty one."""

import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

import msgspec

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.inside_stores import Damage
from quorumquake.cluster.hosts.exit_logs import cut
from quorumquake.cluster.hosts.node_disk import NodeDisk
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.faults.failpoints import ReadLog
from quorumquake.cluster.tikv.faults.file_damage import apply_damage, find_files
from quorumquake.cluster.tikv.pd.operations import drain_store
from quorumquake.cluster.tikv.setup.spare_stores import LEAST_VOTERS
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.damaged_files import FILES, NOTICED, line_on_damage


@dataclass
class _Victim:
    node: str
    since_ns: int
    measured: dict[str, Any] = field(default_factory=dict)


class DamagedStores:
    """Implements ``cluster.api.inside_stores.Files``.

    Args:
        disk_of: returns the disk of a node.
        write_files: gives a store on an empty disk the files that it needs before its first start.
    """

    def __init__(
        self,
        cluster: TikvCluster,
        disk_of: Callable[[str], NodeDisk],
        read_log: ReadLog,
        write_files: Callable[[str], Awaitable[None]],
    ) -> None:
        self._api = cluster.api
        self._servers = cluster.servers
        self._disk_of = disk_of
        self._read_log = read_log
        self._write_files = write_files
        self._victim: _Victim | None = None

    async def damage_files(self, node: str, damage: Damage) -> Evidence:
        """Kill the store, damage its files, and let it try to start; verified by reading the files again.

        Raises:
            EnvironmentFailure: the cluster could not bear the loss of the store, or the store has no such file.
        """
        if reason := await self._why_unrecoverable():
            raise EnvironmentFailure(f"no store may be damaged now: {reason}")
        disk = self._disk_of(node)
        await self._kill(node)
        async with disk.unhindered():
            if damage.files == "table" and not await disk.call(find_files, disk.files, damage.files):
                await self._servers.start(node)  # RocksDB writes its log into tables when it starts
                await self._kill(node)
            victim = self._victim = _Victim(node, time.time_ns())  # first, because an error may leave damage
            files = await self._servers[node].alone(lambda: disk.call(apply_damage, disk.files, damage))
        self._servers.in_doubt.add(node)
        if not files:
            self._victim = None
            what = "write that was not synced" if damage.how == "tear" else f"{damage.files} file"
            raise EnvironmentFailure(f"{node} has no {what}")
        victim.measured = {FILES: msgspec.to_builtins(files)}
        await self._servers[node].order("start")
        return Evidence(verified=True, measured=victim.measured)

    async def _why_unrecoverable(self) -> str:
        """Return why the cluster might not recover from losing one more store for good; empty if it will."""
        if self._victim:
            return f"{self._victim.node} is not replaced yet"
        await self._servers.watch()
        for server in self._servers.of("tikv"):
            if (await server.state()).status != "running" or not self._servers.exits.has_served(server.name):
                return f"{server.name} does not serve"
        stores = await self._api.stores()
        if any(store.zone and not store.location for store in stores):  # set by placement rules
            return "the stores have zones, which limit where a replica can go"
        if sum(store.state == "Up" for store in stores) <= await self._api.replicas():
            return "no spare store is up"
        if any(len(region.voters) < LEAST_VOTERS for region in await self._api.regions()):
            return f"a region has fewer than {LEAST_VOTERS} voters"
        return ""

    async def _kill(self, node: str) -> None:
        if not (await self._servers.kill(node)).verified:
            raise EnvironmentFailure(f"{node} does not end")

    async def discard_store(self, node: str) -> Evidence:
        """Kill a damaged store, wait until PD has replaced its replicas, and delete its files.

        Raises:
            EnvironmentFailure: PD has not finished in time. A further call goes on waiting.
        """
        victim = self._victim
        if victim is None or victim.node != node:
            return Evidence(verified=True)
        await self._kill(node)
        log = (await self._read_log(node, victim.since_ns)).decode(errors="replace")
        noticed = line_on_damage(log.splitlines(), victim.measured)
        if not (await drain_store(self._api, self._servers[node].host_port)).verified:
            raise EnvironmentFailure(f"PD has not replaced all replicas of the damaged store {node}")
        disk = self._disk_of(node)
        async with disk.unhindered():
            await disk.call(disk.files.wipe)
            await self._write_files(node)
        self._servers.exits.note_replacement(node)
        self._victim = None
        self._servers.in_doubt.add(node)
        return Evidence(verified=True, measured={NOTICED: cut(noticed) or False, "store": "replaced"})
