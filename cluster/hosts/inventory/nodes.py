"""All nodes of a hosts file: reserves them for one run, says what works on them, and heals them."""

import asyncio
import functools
import time
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from quorumquake.cluster.hosts.host import ServerProfile
from quorumquake.cluster.hosts.inventory.file import DOCKER, HostsFile
from quorumquake.cluster.hosts.inventory.lease import LEASE_S, JobExists, Lease, LeasedJob
from quorumquake.cluster.hosts.inventory.network import PortNetworks, has_rules, remove_rules, why_no_network_faults
from quorumquake.cluster.hosts.inventory.node import InventoryHost
from quorumquake.cluster.hosts.inventory.servers import InventoryServers
from quorumquake.cluster.hosts.inventory.ssh import Ssh
from quorumquake.cluster.hosts.inventory.systemd import SystemdHost
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import all_of
lazy from quorumquake.cluster.hosts.inventory.container import ContainerHost

OF_SERVERS: Final = ("kill", "stop", "pause")
OF_NETWORKS: Final = ("partition", "degrade")
_RUN: Final = "run"  # the job that reserves a node


class Inventory:
    """The nodes of ``file``, which is at ``path``. Nothing connects before it is needed.

    ``hosts`` and ``servers`` are for nodes that are reached in another way than a file can say.
    """

    def __init__(
        self,
        file: HostsFile,
        path: Path,
        profile: ServerProfile | None = None,
        hosts: Mapping[str, InventoryHost] | None = None,
        servers: type[InventoryServers] = InventoryServers,
    ) -> None:
        self.file = file
        self.path = path
        connection = functools.cache(Ssh)
        self.hosts = hosts or {
            name: ContainerHost(name, node) if node.reach == DOCKER else SystemdHost(name, node, connection(node.reach))
            for name, node in file.nodes.items()
        }
        self.servers = servers(self.hosts, profile or ServerProfile(), file, path.resolve().parent)
        self.networks = PortNetworks(self.hosts)
        self._reserved: dict[str, Lease] = {}

    async def reserve(self) -> None:
        """Reserve the nodes until ``close``, by a job on each. Reserves those again whose lease has ended.

        Raises:
            JobExists: another run has one of them.
            EnvironmentFailure: a node cannot be reached.
        """
        lacking = [name for name in self.hosts if name not in self._reserved or self._reserved[name].lapse]
        await all_of(map(self._reserve, lacking))

    async def _reserve(self, name: str) -> None:
        lease = Lease(self.hosts[name], LeasedJob(self.hosts[name].job_prefix + _RUN))
        try:
            await lease.begin()
        except JobExists:
            raise JobExists(
                f"another run uses {name}: wait until it ends; if it was killed, wait {LEASE_S} s or run "
                f"`{command_text('cluster', 'heal', '--hosts', self.path)}`"
            ) from None
        self._reserved[name] = lease

    async def require_running(self) -> None:
        """Raise an EnvironmentFailure if a server does not run, or its node cannot be reached."""
        for server, state in zip(self.servers, await all_of(each.state() for each in self.servers), strict=True):
            if state.status != "running":
                raise EnvironmentFailure(f"the cluster is degraded: {server.name} is {state.status}")

    async def prepare(self, needs: Collection[str]) -> None:
        """Reserve the nodes for a run whose faults need these methods of ``Faults``.

        Raises:
            EnvironmentFailure: the cluster is in use or degraded, or a node lacks something.
        """
        await all_of(server.state() for server in self.servers)
        for host in self.hosts.values():
            host.require_usable()
        await self.reserve()
        await self.require_running()
        for name, residue in zip(self.hosts, await all_of(map(self.residue, self.hosts)), strict=True):
            if residue:
                raise EnvironmentFailure(
                    f"{name} has {residue}: run `{command_text('cluster', 'heal', '--hosts', self.path)}`"
                )
        for name, found in zip(
            self.hosts, await all_of(self.missing_prerequisites(each, needs) for each in self.hosts), strict=True
        ):
            for need in needs:
                if found.get(need):
                    raise EnvironmentFailure(f"{need} does not work on {name}: {found[need]}")
        self.servers.exits.begin()
        await self.servers.watch()

    async def missing_prerequisites(self, name: str, needs: Collection[str]) -> dict[str, str]:
        """Return by fault, such as ``kill``, why it cannot work on the node ``name``; an empty text if it can.

        This checks the process faults, or the network faults, only if ``needs`` names one of them.
        """
        host = self.hosts[name]
        found = await host.missing_prerequisites() if set(OF_SERVERS) & set(needs) else {}
        return found | (
            dict.fromkeys(OF_NETWORKS, await why_no_network_faults(host)) if set(OF_NETWORKS) & set(needs) else {}
        )

    async def residue(self, name: str) -> str:
        """Return which fault is in force on a node; empty if none is."""
        if jobs := await self._fault_jobs(name):
            return f"the job {jobs[0]}"
        return "rules of an earlier run" if await self._has_rules(name) else ""

    async def _fault_jobs(self, name: str) -> list[str]:
        return [job for job in await self.hosts[name].jobs() if job != self.hosts[name].job_prefix + _RUN]

    async def _has_rules(self, name: str) -> bool:
        return (await self.servers[name].state()).status != "dead" and await has_rules(self.hosts[name])

    async def heal(self) -> list[str]:
        """Undo all faults on all nodes, and return an error message for each failure.

        This ends the jobs that keep faults in force, removes our iptables rules, and runs the ``stop`` command of each
        user-defined fault that names no node.

        Raises:
            JobExists: a run still uses the nodes.
        """
        deadline = time.monotonic() + 2 * LEASE_S
        results = await asyncio.gather(*(self._heal(name, deadline) for name in self.hosts), return_exceptions=True)
        for result in results:
            if isinstance(result, JobExists):
                raise result
        own = [name for name, fault in self.file.faults.items() if fault.stop and not fault.on]
        for name in own:
            results += await asyncio.gather(self.servers.run_own(name, "stop"), return_exceptions=True)
        return [str(result) for result in results if result is not None]

    async def _heal(self, name: str, deadline: float) -> None:
        while name not in self._reserved:
            try:
                await self._reserve(name)
            except JobExists:  # that of a run which was killed ends soon
                host = self.hosts[name]
                if time.monotonic() > deadline:
                    if await host.renew_job(host.job_prefix + _RUN):
                        raise
                    await host.end_job(host.job_prefix + _RUN)  # it was created, but never ran
                await asyncio.sleep(1)
        for job in await self._fault_jobs(name):
            await self.hosts[name].end_job(job)
        if await self._has_rules(name):
            await remove_rules(self.hosts[name])

    async def save_logs(self, folder: Path) -> None:
        """Write ``NODE.log`` for each node that answers."""
        if self.hosts:
            await asyncio.to_thread(folder.mkdir, parents=True, exist_ok=True)
        saves = [functools.partial(host.save_log, folder / f"{name}.log") for name, host in self.hosts.items()]
        await asyncio.gather(
            *(each.alone(save) for each, save in zip(self.servers, saves, strict=True)), return_exceptions=True
        )

    async def close(self) -> None:
        """Release the nodes. Faults that could not be undone end with their leases."""
        self.networks.abandon()
        self.servers.abandon()
        reserved, self._reserved = self._reserved, {}
        await asyncio.gather(*(lease.end() for lease in reserved.values()), return_exceptions=True)
        await asyncio.gather(*(host.close() for host in self.hosts.values()), return_exceptions=True)
