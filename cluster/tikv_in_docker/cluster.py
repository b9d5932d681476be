"""TiKV in Docker, created for one run or kept for several. Only this module knows both."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Coroutine, Iterator, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Literal, TypeVar

import msgspec

from quorumquake.cluster.api import (
    PLACE_REPLICAS,
    READ_TABLES,
    READ_WEAKLY,
    RELAY_RAFT,
    Capability,
    CombinedFaults,
    Node,
    OnStep,
    ignore_step,
)
from quorumquake.cluster.api.facilities import Facilities
from quorumquake.cluster.api.inside_stores import DAMAGE_FILES
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.hosts.clocks import HARMLESS_MS, TRUE_MS, ServerClocks
from quorumquake.cluster.hosts.disks import ServerDisks, disk_capabilities
from quorumquake.cluster.hosts.docker import locality, remote
from quorumquake.cluster.hosts.docker.backups import SharedBackupFolder
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.events import find_events
from quorumquake.cluster.hosts.docker.host import DockerHost, HostSpec
from quorumquake.cluster.hosts.docker.images import ensure_images, image_id, run_once
from quorumquake.cluster.hosts.docker.logs import ContainerLogs
from quorumquake.cluster.hosts.docker.memory_plan import MemoryPlan
from quorumquake.cluster.hosts.docker.network_trial import network_trial
from quorumquake.cluster.hosts.docker.objects import (
    BACKUP_FOLDER,
    create_network,
    find_cluster,
    folder_of,
    new_name,
    remove_cluster,
)
from quorumquake.cluster.hosts.docker.ownership import LOCK_HOLDER, lock_cluster, own_identity
from quorumquake.cluster.hosts.host import STOP_S, Host, MachineLimits
from quorumquake.cluster.hosts.slow_servers import SlowServers
from quorumquake.cluster.hosts.threads import ServerThreads
from quorumquake.cluster.linux.delays import Delays
from quorumquake.cluster.linux.loop_disk import why_no_disks
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.faults.damaged_stores import DamagedStores
from quorumquake.cluster.tikv.faults.failpoints import StoreFailpoints
from quorumquake.cluster.tikv.faults.handovers import Handovers
from quorumquake.cluster.tikv.faults.live_settings import StoreSettings
from quorumquake.cluster.tikv.faults.membership import StoreMembership
from quorumquake.cluster.tikv.faults.outages import TikvOutages
from quorumquake.cluster.tikv.faults.raft_relay import RaftRelay
from quorumquake.cluster.tikv.faults.region_orders import PdOrders
from quorumquake.cluster.tikv.leaks import StoreHoldings
from quorumquake.cluster.tikv.pd.labels import in_zones_of, wait_for_spread
from quorumquake.cluster.tikv.preload import Preloader
from quorumquake.cluster.tikv.settings.disk_size import disk_size
from quorumquake.cluster.tikv.settings.leases import why_no_drift
from quorumquake.cluster.tikv.settings.refused import refusal_in
from quorumquake.cluster.tikv.setup.cluster import ClusterSetup
from quorumquake.cluster.tikv.setup.layout import CONFIG, DATA, FOLDER, PROGRAMS, ClusterLayout, NodeSpec
from quorumquake.cluster.tikv.setup.spare_stores import why_irreplaceable, why_no_placement
from quorumquake.cluster.tikv.setup.stop_timeout import stop_timeout_s
from quorumquake.cluster.tikv.setup.store import RunNeeds
from quorumquake.cluster.tikv.setup.versions import check_tags, version_of_tikv
from quorumquake.cluster.tikv.upgrade import NodeUpgrades
from quorumquake.cluster.tikv.zones import ZonedCluster
from quorumquake.cluster.tikv_in_docker.coverage import StoreCounters
from quorumquake.cluster.tikv_in_docker.existing import layout_of
from quorumquake.cluster.tikv_in_docker.kept_data import save_data
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.library_facts import Library
from quorumquake.harness.config.toml_file import parse_toml
from quorumquake.harness.core.errors import EnvironmentFailure, QuorumquakeError, UsageError
from quorumquake.harness.core.stall_bound import Timers
from quorumquake.harness.system.aio import real_time_runner

T = TypeVar("T")
Origin = Literal["for a run", "to stay", "existing"]


class DockerCluster(TikvCluster):
    """A TiKV cluster in Docker, with clock faults, new stores and upgrades. Create it by ``new`` or ``existing``.

    Args:
        engine: the Docker engine.
        layout: the layout of the cluster. The attribute also has the stores that join later.
        origin: whether ``start`` creates the cluster, and for how long, or it exists already.
        client: the client library that will use it.
        next_release: the tag of the images to which its nodes can be upgraded; empty: they cannot.
        shares_machine: whether its servers are processes of this machine; also an attribute. If not, faults that need
            their processes, sockets or files have the capability ``locality.NEEDS_THIS_MACHINE``.

    Attributes:
        upgrades: upgrades the nodes; None if they cannot be upgraded.
        needs_failpoints: whether ``start`` refuses stores that were built without failpoints.
        needs_relay: whether ``start`` puts ``relay`` between the stores, to disturb or record their messages.
        backups: the folder that new stores share, if it is enabled before ``start``.
        memory: decides whether the stores load their debug information.
        setup: decides the configuration of new servers.
        keeps_drift: whether clocks may drift even if the stores' lease is too long for that, as a scenario demands.
    """

    name = "docker"
    image_advice = "choose others with --pd-image, --kv-image and --version"  # if an image is missing

    def __init__(
        self,
        engine: Engine,
        layout: ClusterLayout,
        origin: Origin,
        client: Library = library.DEFAULT,
        next_release: str = "",
        *,
        shares_machine: bool = True,
    ) -> None:
        self.layout = layout
        self._engine = engine
        self.shares_machine = shares_machine
        self._remote = None if shares_machine else remote.RemoteAccess(engine, layout.name, layout.options.subnet)
        self._origin: Origin = origin
        wish = layout.options.debug_info
        self.memory = MemoryPlan(engine, layout.name, PROGRAMS["tikv"], wish, shares_machine=shares_machine)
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
        self.servers.diagnose = self._diagnose
        self.clocks = ServerClocks(self.servers, self.witness_skew) if shares_machine else None
        if layout.options.disks:
            self.disks = ServerDisks(
                self.servers, lambda: {h.name: h.disk for h in self.hosts.values() if h.disk and h.network}
            )
        why_not_here = "" if shares_machine else locality.NEEDS_THIS_MACHINE.reason
        self._threads = ServerThreads(self.servers, why_not_here)
        self._slow = SlowServers(self.servers, why_not_here)
        if self.clocks:
            self.clocks.traceable = self._traceable
        self.delays = Delays(self.networks, self.reachable)
        self.zoned: ZonedCluster | None = None
        self.failpoints = StoreFailpoints(self.servers, self._logs.read)
        self.needs_failpoints = False
        self.preloader = Preloader(self, self._logs.begin)
        self.relay = RaftRelay()
        self.needs_relay = False
        self.keeps_drift = False
        self.set_up_for(RunNeeds())
        self._outages = TikvOutages(self, self.renew_host)
        # ``delays`` comes first: its ``degrade`` adds to that of ``networks``.
        self.faults = CombinedFaults(self.delays, *self.faults.parts, *self._abilities())
        self.upgrades = NodeUpgrades(self, next_release, self.replace_host) if next_release else None
        self._lock: socket.socket | remote.RemoteLock | None = None
        self._runner: asyncio.Runner | None = None  # within ``postpone_stop``
        self._created = False  # whether this object created it: another cluster with the same name must not be removed

    def _abilities(self) -> list[object]:
        """Return the parts that add faults. A cluster that outlives its run has only those that ``heal`` can undo."""
        handovers = Handovers(self.api, self.servers.name_at)
        parts: list[object] = [self.clocks, self.disks, self.failpoints, handovers, StoreMembership(self), self._slow]
        if self._origin != "for a run":
            return parts
        return [
            *parts,
            self._threads,
            StoreSettings(self.servers, self.layout.options.version),
            self.disks and DamagedStores(self, self.disks.of, self._logs.read, self._furnish),
            self.relay,
            PdOrders(self.api, self.servers.name_at),
            self._outages,
            self.backups,
        ]

    def set_up_for(self, needs: RunNeeds) -> None:
        """Choose the configuration of new stores so that it meets the needs of a run."""
        self._needs = needs
        self.setup = ClusterSetup(self.layout.options, needs, self._find_limits)

    @contextlib.asynccontextmanager
    async def _traceable(self, node: str) -> AsyncIterator[None]:
        async with (
            self._threads.untraced(node),
            self._slow.unstarved(node),
            self.disks.unhindered(node) if self.disks else contextlib.nullcontext(),
        ):
            yield

    async def _diagnose(self, node: str) -> str:
        """Return why a new store refuses its configuration. TiKV often exits before its log has that line."""
        if self.hosts[node].role != "tikv" or self._origin == "existing":
            return ""
        with contextlib.suppress(EnvironmentFailure):
            if refusal := refusal_in(await self.hosts[node].try_server("--config-check")):
                return refusal
        return await asyncio.to_thread(self.setup.why_too_many_files)

    def _find_limits(self) -> MachineLimits:
        return locality.limits_of_containers(self._engine) if self.shares_machine else MachineLimits()

    @cached_property
    def _why_no_drift(self) -> str:
        """Why the clocks of the stores must not drift; empty if they may."""
        if self._origin != "existing":
            return self.setup.why_no_drift()
        store = next(host for host in self.hosts.values() if host.role == "tikv")
        try:
            return why_no_drift(parse_toml(store.read_file(CONFIG), CONFIG))
        except QuorumquakeError as error:
            return f"the lease of the stores is not known: {error}"

    def _disk_folder(self) -> Path:
        return folder_of(self._engine) / self.layout.name

    def _host(self, node: NodeSpec, image: str) -> DockerHost:
        spec = HostSpec(node.name, node.role, node.address, node.port, image, self.layout.command(node), FOLDER)
        spec = msgspec.structs.replace(spec, stop_s=self._stop_s)
        if self.layout.options.disks:
            spec = msgspec.structs.replace(spec, disk=self._disk_folder() / node.name, data=DATA)
        if node.role == "tikv":
            spec = msgspec.structs.replace(spec, image_to_run=self.memory.image_to_run)
            spec = msgspec.structs.replace(spec, mounts=partial(self.backups.mounts_for, node.name))
        return (remote.RemoteHost if self._remote else DockerHost)(self._engine, self.layout.name, spec)

    def _why_no_disks(self) -> str:
        """Return why the nodes have no disks that we can use; empty if they have."""
        if not self.shares_machine:
            return "faults of disks need a Docker engine that shares this machine"
        return why_no_disks() or ("" if self.disks else "its nodes have no disks; create the cluster with --disks")

    @staticmethod
    def on(engine: Engine, *arguments: Any) -> DockerCluster:
        """Construct a ``DockerCluster``, after detecting whether the engine's containers run on this machine."""
        return DockerCluster(engine, *arguments, shares_machine=locality.shares_machine(engine))

    @staticmethod
    def new(
        options: DockerOptions, name: str = "", client: Library = library.DEFAULT, later_releases: Sequence[str] = ()
    ) -> DockerCluster:
        """A cluster that ``start`` creates: with a name it stays, without one it exists for one run.

        ``later_releases`` has the tag of the images to which its nodes can be upgraded, if there is one.

        Raises:
            EnvironmentFailure: no engine answers.
            UsageError: the name is not allowed, or the upgrade would be a downgrade.
        """
        for tag in later_releases:
            check_tags(options.version, tag)
        layout = ClusterLayout.of(name or new_name(), options)
        return DockerCluster.on(Engine(), layout, "to stay" if name else "for a run", client, *later_releases)

    @staticmethod
    def existing(name: str, client: Library = library.DEFAULT) -> DockerCluster:
        """Find the kept cluster with this name in the Docker engine.

        Raises:
            EnvironmentFailure: no engine answers.
            UsageError: there is no such cluster, or only a part of it.
        """
        engine = Engine()
        found = find_cluster(engine, name)
        if found is None:
            raise UsageError(f"there is no cluster {name!r}: create it with `quorumquake cluster up --name {name}`")
        if (layout := layout_of(found)) is None:
            raise UsageError(f"the cluster {name!r} is incomplete: remove it with `quorumquake cluster down {name}`")
        return DockerCluster.on(engine, layout, "existing", client)

    def in_zones(self, zones: Zones | None) -> DockerCluster:
        """Return this cluster, whose ``start`` will put the nodes into these zones. Raises UsageError."""
        if zones and self._origin == "existing" and self.layout.options.labels:
            raise UsageError(f"the stores of {self.layout.name} have labels of their own: omit --zones")
        if zones:
            self.api.location_keys = ()  # placement rules decide
        self.zoned = zones and ZonedCluster(self, self.delays, zones)
        return self

    @property
    def nodes(self) -> tuple[Node, ...]:
        """The servers, with their zones."""
        return (
            self.zoned.locate(super().nodes) if self.zoned else in_zones_of(self.layout.options.labels, super().nodes)
        )

    def reachable(self) -> list[Host]:
        """Return the hosts that have a network; a store whose containers are just being created has none."""
        return [host for host in self.hosts.values() if host.network]

    def run(self, main: Coroutine[Any, Any, T]) -> T:
        """Run the coroutine. Outside ``postpone_stop``, then remove the cluster if it was created for this run."""
        if self._runner is not None:
            return self._runner.run(main)
        try:
            return super().run(main)
        finally:
            self._remove_leftovers()

    @contextlib.contextmanager
    def postpone_stop(self) -> Iterator[None]:
        """Keep the servers, the relay, the tunnel and the event loop until the block ends, even after ``stop``."""
        with contextlib.ExitStack() as stack:
            stack.callback(self._remove_leftovers)
            runner = self._runner = stack.enter_context(real_time_runner())
            try:
                yield
            finally:
                self._runner = None
                runner.run(self._leave())

    def _remove_leftovers(self) -> None:
        """Remove what a thread has created after an interruption. Call it when the loop and its threads have ended."""
        if self._origin == "for a run" and self._created:
            remove_cluster(self._engine, self.layout.name)
            self._engine.close()

    def capabilities(self) -> Mapping[str, Capability]:
        """Return which faults and features this cluster supports, and the reason for each one that it lacks."""
        found = dict(super().capabilities()) | disk_capabilities(self._why_no_disks())
        if self._origin == "for a run":
            found[RELAY_RAFT] = Capability(available=True) if self.shares_machine else locality.NEEDS_THIS_MACHINE
            if self._client == library.CLIENT_GO:
                found[READ_WEAKLY] = found[READ_TABLES] = Capability(available=True)
            found[DAMAGE_FILES] = Capability.unless(self._why_no_damage())
        if self.clocks and found["drift"].available and not self.keeps_drift and self._why_no_drift:
            found["drift"] = Capability(available=False, reason=self._why_no_drift)
        if reason := why_no_placement(self.layout, self.zoned and self.zoned.zones, exists=self._origin == "existing"):
            found[PLACE_REPLICAS] = Capability(available=False, reason=reason)
        return remote.possible_faults(self._engine, found) if self._remote else found

    def _why_no_damage(self) -> str:
        if self.zoned or self.upgrades:
            return "damaged files do not go with zones or an upgrade"
        return why_irreplaceable(self.layout.options) or self._why_no_disks()

    def facilities(self) -> Facilities:
        """Return the cluster's optional parts: metrics reader, proxy, node upgrader and configuration messages."""
        notes = tuple if self._origin == "existing" else self.setup.notes
        save = partial(save_data, self.hosts.values(), self.layout.options)
        holdings = StoreHoldings(
            self.api,
            self.hosts,
            self.servers.name_at,
            self.setup.settings_of_stores,
            shares_machine=self.shares_machine,
        )
        return msgspec.structs.replace(
            super().facilities(),
            upgrades=self.upgrades,
            notes=notes,
            expect_lost_store=lambda: self.set_up_for(self._needs._replace(lost_store=True)),
            timers=Timers if self._origin == "existing" else self.setup.timers,
            failover_timers=None if self._origin == "existing" else self.setup.failover_timers,
            failure=lambda: self.relay.failure,
            message_recorder=self.relay if self.needs_relay else None,
            backup_folder=self.backups.paths,
            postpone_stop=self.postpone_stop,
            holdings=holdings if self._origin == "for a run" else None,
            preload=self.preloader.fill,
            save_data=save if self._origin == "for a run" else None,
        )

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Create the cluster unless it exists, and wait until it serves.

        Raises:
            EnvironmentFailure: the cluster does not start. ``stop`` removes what was created.
        """
        if self.disks and (reason := self._why_no_disks()):
            raise EnvironmentFailure(f"cannot use a cluster with --disks: {reason}")
        if self._remote and self._client != library.CLIENT_GO and self._origin != "to stay":
            name = self._client if isinstance(self._client, str) else self._client.title
            raise UsageError(f"{name} cannot reach a remote Docker engine: use --client {library.CLIENT_GO}")
        self.lock()
        if self._origin == "existing":
            await self.find_networks()
            # Faults of a run that was killed would be blamed on the system under test.
            if residue := await self.residue(HARMLESS_MS):
                hint = f"heal the cluster first: `quorumquake cluster heal {self.layout.name}`"
                raise EnvironmentFailure(f"{'; '.join(residue)}; {hint}")
        else:
            await self._create(on_step)
        self._logs.begin()
        if self._needs.outages:
            split_keys = [*split_keys, *self._outages.idle_keys.values()]
        await self.get_ready(split_keys, on_step, boot=self._origin != "existing", sites=self.layout.options.sites)
        self.facts |= await wait_for_spread(self.api, self.layout.options, on_step)
        if self.needs_failpoints:
            await self.failpoints.require(self.layout.image("tikv"))
        if self.disks:
            await self.disks.sync()
        self.facts |= await self._image_ids()
        self.facts["machine"] = await asyncio.to_thread(locality.describe_machine, self._engine, self.shares_machine)
        if self._origin == "for a run":
            self.facts["settings"] = {role: self.setup.public_settings(role) for role in PROGRAMS}
            self.facts["has_failpoints"] = await self.failpoints.exist()
        if self.zoned:
            self.facts |= await self.zoned.begin(on_step)

    async def _create(self, on_step: OnStep) -> None:
        layout = self.layout
        await self.preloader.require_space(self._disk_folder if self.disks else partial(locality.root_of, self._engine))
        on_step("looking for the images, and pulling missing ones")
        tags = ("", self.upgrades.tag) if self.upgrades else ("",)
        images = [layout.image(role, tag) for tag in tags for role in PROGRAMS]
        await ensure_images(self._engine, [*images, *{host.image for host in self.hosts.values()}], self.image_advice)
        stores = [host.image for host in self.hosts.values() if host.role == "tikv"]
        later = [layout.image("tikv", tag) for tag in tags[1:]]
        self.facts |= await self.memory.prepare(len(self.hosts), stores, later, on_step)
        if self.needs_relay:
            on_step("starting the relay of Raft messages")
            await self.relay.start()
        on_step(f"creating the containers of {len(self.hosts)} nodes")
        await self._engine.call(self._create_network)
        if self._remote:
            await self._remote.connect()
        if self.upgrades is not None:
            facts = await self.upgrades.prepare(layout, partial(run_once, self._engine, layout.name))
            self.facts["upgrade"] = facts | await self._image_ids(self.upgrades.tag)
        # Some settings depend on the version, and a tag can be anything.
        self.setup.version = await version_of_tikv(partial(run_once, self._engine, layout.name), layout.options)
        await asyncio.gather(*(self._create_host(host) for host in self.hosts.values()))

    def _create_network(self) -> None:
        name = self.layout.name
        options = self.layout.options
        stays = self._origin == "to stay"
        owner = LOCK_HOLDER if self._remote else own_identity()
        create_network(self._engine, name, options.subnet, msgspec.json.encode(options), owner, stays=stays)
        self._created = True  # set in this thread, because an interrupted caller does not wait for it

    async def _create_host(self, host: DockerHost) -> None:
        config = self.setup.config_of_node(host.name, host.role)
        size = disk_size(host.role, config, self.preloader.preload.size)
        await host.create(CONFIG, config, size, partial(self._environment, host))
        self._counters.expect(host)
        await self._furnish(host.name)

    async def _environment(self, host: DockerHost) -> Mapping[str, str]:
        variables = self._counters.environment(host)
        if self.needs_relay and host.role == "tikv":
            variables |= await self.relay.add_store_proxy(host, [pd.address for pd in self.layout.pds])
        return variables

    async def _furnish(self, node: str) -> None:
        """Give a server without data the files that its configuration names."""
        host = self.hosts[node]
        for path, content in self.setup.of_node(node).files(host.role).items():
            await host.write_file(path, content)

    async def _image_ids(self, tag: str = "") -> dict[str, str]:
        images = self.layout.images(tag).items()
        return {f"{kind}_image_id": await image_id(self._engine, image) for kind, image in images}

    async def stop(self) -> None:
        """Remove the cluster if it was created for this run; otherwise only close the connections."""
        try:
            await (self.zoned.end() if self.zoned else self.delays.end())
        finally:
            if self._runner is None:
                await self._leave()

    async def _leave(self) -> None:
        if self._origin == "for a run":
            await self.undo_start()
        await self.close()

    async def undo_start(self) -> None:
        """Remove everything that ``start`` has created."""
        await self._disconnect()
        if self._created:
            await self._counters.collect(*self.hosts.values())
            await self._engine.call(remove_cluster, self._engine, self.layout.name)

    async def close(self) -> None:
        """Close the connections and release the lock. The cluster does not change."""
        await super().stop()
        await self.delays.close()
        await self._disconnect()
        if self._lock is not None:
            self._lock.close()
            self._lock = None
        self._engine.close()

    async def _disconnect(self) -> None:
        """Close the connections to the nodes and to a remote engine, which removes their helper containers.

        The helpers and the tunnel would come back if only their containers were removed.
        """
        await self.relay.close()
        self.backups.close()
        await asyncio.gather(*(host.close() for host in self.hosts.values()))
        if self._remote:
            await asyncio.to_thread(self._remote.disconnect)

    def lock(self) -> None:
        """Reserve the cluster for this process until ``close``.

        Raises:
            EnvironmentFailure: another process uses it.
        """
        self._lock = self._remote.lock() if self._remote else lock_cluster(self.layout.name)

    async def find_networks(self) -> None:
        """Find the networks of a cluster that exists, so that faults can be found and removed without ``start``.

        Raises:
            EnvironmentFailure: the network of a node is gone.
        """
        await asyncio.gather(*(host.find_network() for host in self.hosts.values()))
        if self._remote:
            await self._remote.connect()

    async def residue(self, least_ms: float = TRUE_MS) -> list[str]:
        """Describe the faults that are still in force on the nodes, including packet delays and failpoints."""
        found = await super().residue(least_ms) + (await self.delays.residue() if self.shares_machine else [])
        return found + await self._slow.residue() + await self.failpoints.residue()

    async def heal(self) -> list[str]:
        """Undo all faults on the nodes, including packet delays and failpoints; return what could not be undone."""
        failures = await self._slow.clear()
        failures += (await self.delays.clear() if self.shares_machine else []) + await super().heal()
        return failures + await self.failpoints.clear()

    async def add_host(self, node: str) -> None:
        """Create the containers of a new store."""
        spec = self.layout.new_store(node)
        first = self.layout.image("tikv")
        images = [host.image for host in self.hosts.values() if host.role == "tikv"]
        host = self._host(spec, first if first in images else images[0])  # PD refuses one older than all others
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
        await self._furnish(node)

    async def save_logs(self, folder: Path, *, whole: bool = False) -> None:
        """Write ``NODE.log`` for each node since ``start``, and for each store that has left. Skips missing logs.

        With ``whole``, the logs also cover the time before ``start``.

        After an upgrade, a file begins with the log of the old server.
        """
        await self._logs.save(folder, whole=whole)

    def describe(self) -> dict[str, Any]:
        """Images, versions and addresses, for the report."""
        options = self.layout.options
        common = super().describe()
        kv_config = ", ".join((options.files_of("tikv") or "small", *options.kv_layers))
        return {
            "kind": self.name,
            "cluster": self.layout.name,
            "nodes": common["nodes"],
            "images": self.layout.images(),
            "configuration": {"pd": options.files_of("pd") or "small", "kv": kv_config},
            **({} if self._origin == "existing" else self.setup.describe()),
            "client": common["client"],
            "engine": self._engine.version + ("" if self.shares_machine else " (remote)"),
            **self.facts,
        }


def engine_answers() -> bool:
    """Return whether this user can reach a Docker engine."""
    try:
        Engine().close()
    except EnvironmentFailure:
        return False
    return True
