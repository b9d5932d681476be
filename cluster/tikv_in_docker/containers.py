"""Creates, replaces and removes the containers of the nodes, each with its configuration."""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.cluster.hosts.docker import locality, remote
from quorumquake.cluster.hosts.docker.backups import SharedBackupFolder
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.events import find_events
from quorumquake.cluster.hosts.docker.host import DockerHost, HostSpec
from quorumquake.cluster.hosts.docker.logs import ContainerLogs
from quorumquake.cluster.hosts.docker.memory_plan import MemoryPlan
from quorumquake.cluster.hosts.docker.objects import BACKUP_FOLDER, folder_of
from quorumquake.cluster.hosts.docker.trials import network_trial
from quorumquake.cluster.hosts.host import STOP_S, Host, MachineLimits
from quorumquake.cluster.tikv.arrangement import Arrangement
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.faults.raft_relay import RaftRelay
from quorumquake.cluster.tikv.preload import Preloader
from quorumquake.cluster.tikv.settings.disk_size import disk_size
from quorumquake.cluster.tikv.settings.refused import refusal_in
from quorumquake.cluster.tikv.setup.cluster import ClusterSetup
from quorumquake.cluster.tikv.setup.given_settings import require_in_force, require_known_to_pd
from quorumquake.cluster.tikv.setup.layout import (
    CONFIG,
    DATA,
    FOLDER,
    PROGRAMS,
    ClusterLayout,
    NodeSpec,
    stop_timeout_s,
)
from quorumquake.cluster.tikv.setup.store import RunNeeds
from quorumquake.cluster.tikv.status.configuration import read_configuration
from quorumquake.cluster.tikv_in_docker.coverage import StoreCounters
from quorumquake.harness.config.library_facts import Library
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.config.server_settings import settings_of_role
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import until

Origin = Literal["for a run", "to stay", "existing"]
_CONFIG_S: Final = 20.0  # a new store opens its status port last


class ContainerCluster(TikvCluster):
    """A TiKV cluster whose nodes are containers. The arguments are those of ``DockerCluster``.

    Attributes:
        needs_relay: whether ``start`` puts ``relay`` between the stores, to disturb or record their messages.
        backups: the folder that new stores share, if it is enabled before ``start``.
        memory: decides whether the stores load their debug information.
        setup: decides the configuration of new servers.
    """

    def __init__(
        self,
        engine: Engine,
        layout: ClusterLayout,
        origin: Origin,
        client: Library,
        next_release: str,
        *,
        shares_machine: bool,
    ) -> None:
        self.layout = layout
        self._engine = engine
        self.shares_machine = shares_machine
        self._remote = None if shares_machine else remote.RemoteAccess(engine, layout.name, layout.options.subnet)
        self._origin: Origin = origin
        debug_info = layout.options.debug_info
        self.memory = MemoryPlan(engine, layout.name, PROGRAMS["tikv"], debug_info, shares_machine=shares_machine)
        self.memory.tidb = layout.options.tidb
        self._stop_s = STOP_S if next_release else stop_timeout_s(layout.options)
        self.backups = SharedBackupFolder(
            lambda node: self.hosts[node].state(), lambda: self._disk_folder() / BACKUP_FOLDER
        )
        self.hosts = {node.name: self._host(node, layout.image(node.role)) for node in layout.nodes}
        self._counters = StoreCounters(layout.image("tikv") if origin == "for a run" else "")
        self._logs = ContainerLogs(self.hosts, self._remote)
        events = self._remote.find_events if self._remote else partial(find_events, engine, layout.name)
        super().__init__(list(self.hosts.values()), client, events, network_trial(engine, is_local=shares_machine))
        self.meter.shared = False
        self.api.location_keys = layout.options.labels.keys if layout.options.labels else ()
        self.arrangement = Arrangement(layout.options, self.api, self.servers.name_at)
        self.servers.diagnose = self._diagnose
        self.preloader = Preloader(self, self._logs.begin)
        self.relay = RaftRelay()
        self.needs_relay = False
        self.set_up_for(RunNeeds())

    def set_up_for(self, needs: RunNeeds) -> None:
        """Choose the configuration of new stores so that it meets the needs of a run. Raises UsageError."""
        self._needs = needs
        self.setup = ClusterSetup(self.layout.options, needs, self._find_limits)
        if self._origin != "existing":
            self.setup.require_set_in_force()

    async def _verify_set(self) -> None:
        """Raise a UsageError if the running servers do not know a key of ``--set``."""
        settings = () if self._origin == "existing" else self.layout.options.set
        if keys := settings_of_role(settings, "pd"):
            require_known_to_pd(keys, await self.hosts["pd1"].try_server("--config-check"))
        for role in ("tikv", "tidb"):
            if (keys := settings_of_role(settings, role)) and (servers := self.servers.of(role)):
                async with self.access.http_client(_CONFIG_S) as http:
                    url = self.access.url(f"{servers[0].host.address}:{ROLES[role].status_port}")
                    in_force = await until(partial(read_configuration, http, url), bool, _CONFIG_S)
                require_in_force(role, keys, in_force)

    def _find_limits(self) -> MachineLimits:
        return locality.limits_of_containers(self._engine) if self.shares_machine else MachineLimits()

    async def _diagnose(self, node: str) -> str:
        """Return why a new store refuses its configuration. TiKV often exits before its log has that line."""
        if self.hosts[node].role != "tikv" or self._origin == "existing":
            return ""
        with contextlib.suppress(EnvironmentFailure):
            if refusal := refusal_in(await self.hosts[node].try_server("--config-check")):
                return refusal
        return await asyncio.to_thread(self.setup.why_too_many_files)

    def _disk_folder(self) -> Path:
        return folder_of(self._engine) / self.layout.name

    def _host(self, node: NodeSpec, image: str) -> DockerHost:
        spec = HostSpec(node.name, node.role, node.address, node.port, image, self.layout.command(node), FOLDER)
        spec = msgspec.structs.replace(spec, stop_s=STOP_S if node.role == "tidb" else self._stop_s)  # it drains
        if self.layout.options.disks and ROLES[node.role].has_data:
            spec = msgspec.structs.replace(spec, disk=self._disk_folder() / node.name, data=DATA)
        if node.role == "tikv":
            spec = msgspec.structs.replace(spec, image_to_run=self.memory.image_to_run)
            spec = msgspec.structs.replace(spec, mounts=partial(self.backups.mounts_for, node.name))
        return (remote.RemoteHost if self._remote else DockerHost)(self._engine, self.layout.name, spec)

    def reachable(self) -> list[Host]:
        """Return the hosts that have a network; a store whose containers are just being created has none."""
        return [host for host in self.hosts.values() if host.network]

    async def _create_host(self, host: DockerHost) -> None:
        config = self.setup.config_of_node(host.name, host.role)
        size = disk_size(host.role, config, self.preloader.preload.size)
        await host.create(CONFIG, config, size, partial(self._environment, host))
        self._counters.expect(host)
        await self._write_files(host.name)

    async def _environment(self, host: DockerHost) -> Mapping[str, str]:
        variables = self._counters.environment(host)
        if self.needs_relay and host.role == "tikv":
            variables |= await self.relay.add_store_proxy(host, [pd.address for pd in self.layout.pds])
        return variables

    async def _write_files(self, node: str) -> None:
        """Give a server without data the files that its configuration names."""
        host = self.hosts[node]
        for path, content in self.setup.of_node(node).files(host.role).items():
            await host.write_file(path, content)

    async def add_host(self, node: str) -> None:
        """Create the containers of a new store."""
        spec = self.layout.new_store(node)
        first = self.layout.image("tikv")
        images = [host.image for host in self.hosts.values() if host.role == "tikv"]
        host = self._host(spec, first if first in images else images[0])  # PD refuses a store older than all others
        self.hosts[node] = host
        self.servers.add(host)
        self.layout = msgspec.structs.replace(self.layout, nodes=(*self.layout.nodes, spec))
        await self._create_host(host)

    async def remove_host(self, node: str) -> None:
        """Kill a server and remove its containers; keep its log."""
        await self.servers[node].order("kill")
        self.relay.forget_store(node)
        await self._logs.keep(node)
        await self._counters.collect(self.hosts[node])
        await self.hosts[node].remove()
        del self.hosts[node], self.servers[node]
        rest = tuple(spec for spec in self.layout.nodes if spec.name != node)
        self.layout = msgspec.structs.replace(self.layout, nodes=rest)

    async def replace_host(self, node: str, image: str, command: Sequence[str] = ()) -> None:
        """Give a stopped server a container of this image, and perhaps another command; keep its log and its files."""
        await self._logs.keep(node)
        await self.servers[node].alone(partial(self.hosts[node].replace, image, command))

    async def renew_host(self, node: str, command: Sequence[str] = ()) -> None:
        """Give a dead server a new container without data; keep its log. By default, it joins the members of PD."""
        host = self.hosts[node]
        await self.servers.exits.look()  # an exit can be explained only while its container exists
        await self._logs.keep(node)
        await self._counters.collect(host)
        await self.servers[node].alone(partial(host.renew, command or self.layout.joining_command(node)))
        self._counters.expect(host)
        self.servers.exits.note_replacement(node)
        await host.write_file(CONFIG, self.setup.config_of_node(node, host.role))
        await self._write_files(node)

    async def save_logs(self, folder: Path, *, whole: bool = False) -> None:
        """Write ``NODE.log`` for each node since ``start``, and for each store that has left. Skips missing logs.

        With ``whole``, the logs also cover the time before ``start``.

        After an upgrade, a file begins with the log of the old server.
        """
        await self._logs.save(folder, whole=whole)
