"""Starts and stops a TiKV in Docker, which is created for one run or kept for several."""

import asyncio
import contextlib
import socket
from collections.abc import Coroutine, Iterator, Sequence
from functools import partial
from typing import Any

import msgspec

from quorumquake.cluster.api import OnStep, ignore_step
from quorumquake.cluster.facilities import Facilities
from quorumquake.cluster.hosts.clocks import HARMLESS_MS
from quorumquake.cluster.hosts.docker import locality, remote
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.images import ensure_images, image_id, run_once
from quorumquake.cluster.hosts.docker.objects import create_network, find_cluster, new_name, remove_cluster
from quorumquake.cluster.hosts.docker.ownership import LOCK_HOLDER, lock_cluster, own_identity
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.leaks import StoreHoldings
from quorumquake.cluster.tikv.pd.labels import wait_for_spread
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv.setup.placement_rules import preferred_members
from quorumquake.cluster.tikv.setup.versions import check_tags, version_of_tikv
from quorumquake.cluster.tikv_in_docker.abilities import ClusterWithAbilities
from quorumquake.cluster.tikv_in_docker.existing import layout_of
from quorumquake.cluster.tikv_in_docker.kept_data import save_data
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.library_facts import Library
from quorumquake.harness.config.server_settings import GLOBAL, settings_of_role
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.harness.system.aio import real_time_runner
from quorumquake.harness.system.probes import probed
lazy from quorumquake.cluster.tidb.start import start_tidb


class DockerCluster(ClusterWithAbilities):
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
        needs_failpoints: whether ``start`` refuses stores that were built without failpoints.
        needs_clocks: whether ``start`` gets ready for clock faults, and refuses servers that cannot have them.
    """

    name = "docker"
    image_advice = "choose others with --pd-image, --kv-image and --version"  # the hint if an image is missing
    needs_failpoints = False
    needs_clocks = False
    _lock: socket.socket | remote.RemoteLock | None = None
    _runner: asyncio.Runner | None = None  # within ``postpone_stop``
    _created = False  # whether this object created it: another cluster with the same name must not be removed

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
        engine = probed("engine", Engine)
        return DockerCluster.on(engine, layout, "to stay" if name else "for a run", client, *later_releases)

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

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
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
                runner.run(self._stop_now())

    def _remove_leftovers(self) -> None:
        """Remove what a thread has created after an interruption. Call it when the loop and its threads have ended."""
        if self._origin == "for a run" and self._created:
            remove_cluster(self._engine, self.layout.name)
            self._engine.close()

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
            preferred_members=tuple(preferred_members(self.layout.options)),
            sites=self.layout.options.sites,
            notes=notes,
            expect_lost_store=lambda: self.set_up_for(self._needs._replace(lost_store=True)),
            timers=Timers if self._origin == "existing" else self.setup.timers,
            failover_timers=None if self._origin == "existing" else self.setup.failover_timers,
            failure=lambda: self.relay.failure,
            message_recorder=self.relay if self.needs_relay else None,
            backup_folder=self.backups.paths,
            postpone_stop=self.postpone_stop,
            lacks_auto_sync=self._origin != "existing" and not self.layout.options.sites,
            holdings=holdings if self._origin == "for a run" else None,
            pid_of=holdings.pid_of if self.shares_machine else None,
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
        self._logs.begin()
        if self._origin == "existing":
            await self.find_networks()
            # Faults of a run that was killed would be blamed on the system under test.
            if residue := await self.residue(HARMLESS_MS):
                hint = f"heal the cluster first: `quorumquake cluster heal {self.layout.name}`"
                raise EnvironmentFailure(f"{'; '.join(residue)}; {hint}")
        else:
            await self._create(on_step)
        if self._needs.outages:
            split_keys = [*split_keys, *self._outages.idle_keys.values()]
        await self.get_ready(split_keys, on_step, boot=self._origin != "existing")
        if self.layout.options.tidb:
            variables = settings_of_role(self.layout.options.set, GLOBAL)
            self.facts |= await start_tidb(self.servers, variables, on_step, boot=self._origin != "existing")
            await self.pd.look()  # its system tables have regions of their own
        await self._verify_set()
        self.facts |= await wait_for_spread(self.api, self.layout.options, on_step)
        await self._prepare_faults()
        self.facts |= await self._image_ids()
        self.facts["machine"] = await asyncio.to_thread(locality.describe_machine, self._engine, self.shares_machine)
        if self._origin == "for a run":
            self.facts["settings"] = {role: self.setup.public_settings(role) for role in self.layout.options.counts}
            self.facts["has_failpoints"] = await self.failpoints.exist()
        if self.zoned:
            self.facts |= await self.zoned.begin(on_step)

    async def _prepare_faults(self) -> None:
        if self.needs_failpoints:
            await self.failpoints.require(self.layout.image("tikv"))
        if self.needs_clocks and self.clocks:
            await self.clocks.prepare()
        if self.disks:
            await self.disks.sync()

    async def _create(self, on_step: OnStep) -> None:
        layout = self.layout
        await self.preloader.require_space(self._disk_folder if self.disks else partial(locality.root_of, self._engine))
        on_step("looking for the images, and pulling missing ones")
        tags = ("", self.upgrades.tag) if self.upgrades else ("",)
        images = [image for tag in tags for image in layout.images(tag).values()]
        advice = self.image_advice + (", or --tidb-image and --tidb-version" if layout.options.tidb else "")
        await ensure_images(self._engine, [*images, *{host.image for host in self.hosts.values()}], advice)
        stores = [host.image for host in self.hosts.values() if host.role == "tikv"]
        later = [layout.image("tikv", tag) for tag in tags[1:]]
        self.facts |= await self.memory.prepare(len(self.hosts), stores, later, on_step)
        if self.needs_relay:
            on_step("starting the Raft proxy")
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
        await self._create_hosts("pd")
        await self.servers.start_all("pd")  # PD elects its leader meanwhile
        await asyncio.gather(self._create_hosts("tikv"), self._create_hosts("tidb"))

    async def _create_hosts(self, role: str) -> None:
        await asyncio.gather(*(self._create_host(host) for host in self.hosts.values() if host.role == role))

    def _create_network(self) -> None:
        name = self.layout.name
        options = self.layout.options
        stays = self._origin == "to stay"
        owner = LOCK_HOLDER if self._remote else own_identity()
        create_network(self._engine, name, options.subnet, msgspec.json.encode(options), owner, stays=stays)
        self._created = True  # set in this thread, because an interrupted caller does not wait for it

    async def _image_ids(self, tag: str = "") -> dict[str, str]:
        images = self.layout.images(tag).items()
        return {f"{kind}_image_id": await image_id(self._engine, image) for kind, image in images}

    async def stop(self) -> None:
        """Remove the cluster if it was created for this run; otherwise only close the connections."""
        try:
            await (self.zoned.end() if self.zoned else self.delays.end())
        finally:
            if self._runner is None:
                await self._stop_now()

    async def _stop_now(self) -> None:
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
        if self.clocks:
            await self.clocks.close()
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
