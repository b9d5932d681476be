"""A cluster in Docker behind ``cluster.api.Cluster``: created for one run, or kept and used by several."""

from __future__ import annotations

import asyncio
import dataclasses
import socket
import time
from collections.abc import Coroutine, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal, TypeVar

from quorumquake.cluster.api import (
    ABILITIES,
    ASPECTS,
    CUT_CONNECTIONS,
    INJECTIONS,
    KILL_CLIENT,
    PLACE_REPLICAS,
    Capability,
    Node,
    OnStep,
    ignore_step,
)
from quorumquake.cluster.docker.engine import Engine
from quorumquake.cluster.docker.exits import ExitWatch
from quorumquake.cluster.docker.faults import DockerFaults
from quorumquake.cluster.docker.healing import HARMLESS_MS, TRUE_MS, Healing
from quorumquake.cluster.docker.helper import runner_for
from quorumquake.cluster.docker.images import ensure_images, image_id
from quorumquake.cluster.docker.layout import Layout
from quorumquake.cluster.docker.nodes import Nodes
from quorumquake.cluster.docker.objects import create_network, find_cluster, new_name, remove_cluster
from quorumquake.cluster.docker.ownership import lock_cluster, own_identity
from quorumquake.cluster.docker.restarts import Restarts
from quorumquake.cluster.linux.clock.clocks import ProcessClocks
from quorumquake.cluster.linux.netns import HostRunner, is_privileged
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.pd_api import PdApi, PdError
from quorumquake.cluster.tikv.placement import ZONES
from quorumquake.cluster.tikv.readiness import split_at, spread_leaders, wait_for_leader, wait_until_ready
from quorumquake.cluster.tikv.upgrade import NodeUpgrades
from quorumquake.cluster.tikv.versions import check_tags
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.options import DockerOptions
from quorumquake.harness.core.time import RealClock
from quorumquake.harness.history.server_exits import ServerExit

T = TypeVar("T")
Origin = Literal["for a run", "to stay", "existing"]

MEMORY_PER_NODE_MB: Final = 200
_POSSIBLE: Final = Capability(available=True)


class DockerCluster:
    """One cluster. Create it by ``new`` or ``existing``.

    Args:
        engine: the Docker engine.
        layout: the layout of the cluster.
        origin: whether ``start`` creates the cluster, and for how long, or it exists already.
        client: the name of the client library that will use it.
        upgrade_to: the tag of the images to which its nodes can be upgraded; empty: they cannot.

    Attributes:
        upgrades: upgrades the nodes; None if they cannot be upgraded.
    """

    name = "docker"
    deterministic = False

    def __init__(
        self, engine: Engine, layout: Layout, origin: Origin, client: str = library.DEFAULT, upgrade_to: str = ""
    ) -> None:
        self._client = client
        self.clock = RealClock()
        self._engine = engine
        self._origin: Origin = origin
        self._api = PdApi(layout.pd_addresses)
        self._members = Nodes(engine, layout, self._api)
        self._networks = NodeNetworks(
            lambda: [node.network for node in self._members if node.network], runner_for(engine)
        )
        self._clocks = ProcessClocks()
        self._exits = ExitWatch(engine, layout.name, self._members.stops)
        self._restarts = Restarts(self._members, self._exits)
        self.faults = DockerFaults(self._members, self._restarts, self._api, self._networks, self._clocks)
        self.upgrades = (
            NodeUpgrades(self._members, self.faults, self._exits, self._api, upgrade_to) if upgrade_to else None
        )
        self._healing = Healing(self._members, self._restarts, self._networks, self._clocks)
        self._logs_since = time.time()
        self._facts: dict[str, Any] = {}
        self._lock: socket.socket | None = None
        self._created = False  # whether this object created it: another cluster with the same name must not be removed

    @staticmethod
    def new(
        options: DockerOptions, name: str = "", client: str = library.DEFAULT, upgrade_to: str = ""
    ) -> DockerCluster:
        """A cluster that ``start`` creates: with a name it stays, without one it exists for one run.

        Raises:
            EnvironmentFailure: no engine answers.
            UsageError: the name is not allowed, or the upgrade would be a downgrade.
        """
        if upgrade_to:
            check_tags(options.version, upgrade_to)
        layout = Layout.of(name or new_name(), options)
        return DockerCluster(Engine(), layout, "to stay" if name else "for a run", client, upgrade_to)

    @staticmethod
    def existing(name: str, client: str = library.DEFAULT) -> DockerCluster:
        """A cluster that was created before.

        Raises:
            EnvironmentFailure: no engine answers.
            UsageError: there is no such cluster, or only a part of it.
        """
        engine = Engine()
        found = find_cluster(engine, name)
        if found is None:
            raise UsageError(f"there is no cluster {name!r}: create it with `quorumquake cluster up --name {name}`")
        if found.layout is None:
            raise UsageError(f"the cluster {name!r} is incomplete: remove it with `quorumquake cluster down {name}`")
        return DockerCluster(engine, found.layout, "existing", client)

    @property
    def layout(self) -> Layout:
        """The current layout, including stores that have joined."""
        return self._members.layout

    @property
    def nodes(self) -> tuple[Node, ...]:
        """The servers that faults can aim at."""
        return tuple(node.spec.node for node in self._members)

    @property
    def pd_addresses(self) -> tuple[str, ...]:
        """``HOST:PORT`` of each PD member."""
        return self.layout.pd_addresses

    def run(self, main: Coroutine[Any, Any, T]) -> T:
        """Run the coroutine on the event loop of the standard library."""
        try:
            with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
                return runner.run(main)
        finally:
            if self._origin == "for a run" and self._created:
                # After an interruption, a thread may have created objects that ``stop`` did not see. Now it has ended.
                remove_cluster(self._engine, self.layout.name)
                self._engine.close()

    def capabilities(self) -> Mapping[str, Capability]:
        """Which faults work depends on the kernel, on the installed programs and on the rights of this process."""
        found: dict[str, Capability] = dict.fromkeys((*INJECTIONS, *ASPECTS, KILL_CLIENT, *ABILITIES), _POSSIBLE)
        found[CUT_CONNECTIONS] = Capability(False, "it needs --cluster pd://HOST:PORT or an SQL database")
        found |= library.abilities(self._client)
        found |= dict.fromkeys(("skew", "drift", "step_monotonic"), self._clocks.capability())
        found |= self._networks.capabilities()
        if len(self.layout.nodes) - len(self.layout.pds) <= ZONES:
            create = "use `quorumquake cluster up` with" if self._origin == "existing" else "add"
            reason = f"placement needs more than {ZONES} stores; {create} --kv {ZONES + 1}"
            found[PLACE_REPLICAS] = Capability(available=False, reason=reason)
        if len(self.layout.pds) == 1:
            found["transfer_pd_leader"] = Capability(available=False, reason="PD has only one member")
        return found

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Create the cluster unless it exists, wait until it serves, then split its regions and spread their leaders.

        Raises:
            EnvironmentFailure: the cluster does not start. ``stop`` removes what was created.
        """
        self.lock()
        if self._origin == "existing":
            await self._members.find_networks()
            # Faults of a run that was killed would be blamed on the system under test.
            if residue := await self.residue(HARMLESS_MS):
                hint = f"heal the cluster first: `quorumquake cluster heal {self.layout.name}`"
                raise EnvironmentFailure(f"{'; '.join(residue)}; {hint}")
        else:
            await self._create(on_step)
        self._logs_since = time.time()
        self._exits.begin()
        check = partial(self._restarts.check, on_step)
        stores = len(self.layout.nodes) - len(self.layout.pds)
        if self._origin != "existing":
            on_step("starting PD")
            await self._members.start("pd")
            await wait_for_leader(self._api, check)
            await self._members.start("tikv")
        on_step(f"waiting for PD and {stores} stores")
        await wait_until_ready(self._api, stores, check)
        if split_keys:
            on_step("splitting regions and spreading their leaders")
            await split_at(self._api, split_keys)
            await wait_until_ready(self._api, stores, check)
            await spread_leaders(self._api, split_keys)
        self._facts |= await self._ask_facts()
        await self.faults.look()

    async def _create(self, on_step: OnStep) -> None:
        _check_memory(len(self.layout.nodes))
        on_step("looking for the images, and pulling missing ones")
        await ensure_images(self._engine, self.layout.options)
        if self.upgrades is not None:
            await ensure_images(self._engine, dataclasses.replace(self.layout.options, version=self.upgrades.tag))
        on_step(f"creating the containers of {len(self.layout.nodes)} nodes")
        await self._engine.call(self._create_network)
        if self.upgrades is not None:
            self._facts["upgrade"] = await self.upgrades.prepare(self._engine)
        await self._members.create()

    def _create_network(self) -> None:
        create_network(self._engine, self.layout, own_identity(), stays=self._origin == "to stay")
        self._created = True  # set in this thread, because an interrupted caller does not wait for it

    async def stop(self) -> None:
        """Remove the cluster if it was created for this run; otherwise only close the connections."""
        if self._origin == "for a run":
            await self.undo_start()
        await self.close()

    async def undo_start(self) -> None:
        """Remove everything that ``start`` has created."""
        if self._created:
            await self._engine.call(remove_cluster, self._engine, self.layout.name)

    async def close(self) -> None:
        """Close the connections and release the lock. The cluster does not change."""
        await self._api.close()
        await self._networks.close()
        self._engine.close()
        if self._lock is not None:
            self._lock.close()
            self._lock = None

    def lock(self) -> None:
        """Reserve the cluster for this process until ``close``.

        Raises:
            EnvironmentFailure: another process uses it.
        """
        self._lock = lock_cluster(self.layout.name)

    def store(self, client: str) -> Any:
        """Not supported: clients run in processes of their own and connect to ``pd_addresses``."""
        raise NotImplementedError(client)

    # The commands `quorumquake cluster status` and `heal` use these without ``start``.

    async def inspect(self) -> None:
        """Find the nodes' networks and the leaders, so that faults can be found and removed.

        Raises:
            EnvironmentFailure: the network of a node is gone.
        """
        await self._members.find_networks()
        await self.faults.look()

    async def residue(self, least_ms: float = TRUE_MS) -> list[str]:
        """Return one sentence for each fault in force, see ``Healing.residue``."""
        return await self._healing.residue(least_ms)

    async def heal(self) -> list[str]:
        """Remove all faults, including those of other programs; return one sentence for each failure."""
        return await self._healing.heal()

    async def states(self) -> dict[str, str]:
        """The address and the state of each node."""
        return {node.name: f"{node.spec.host_port} {(await node.state()).status}" for node in self._members}

    async def find_exits(self, origin_ns: int) -> list[ServerExit]:
        """Return the servers that have ended since ``start`` although no fault had stopped them.

        Those that gave up while they started are started again.
        """
        await self._restarts.look()
        return self._exits.found(origin_ns)

    async def save_logs(self, folder: Path) -> None:
        """Write the log of each node since ``start``."""
        await self._members.save_logs(folder, self._logs_since)

    async def save_all_logs(self, folder: Path) -> None:
        """Write the complete log of each node."""
        await self._members.save_logs(folder, 0)

    def describe(self) -> dict[str, Any]:
        """Images, versions and addresses, for the report."""
        options = self.layout.options
        return {
            "kind": self.name,
            "cluster": self.layout.name,
            "nodes": {node.name: node.host_port for node in self.layout.nodes},
            "images": {"pd": self.layout.image("pd"), "kv": self.layout.image("tikv")},
            "configuration": {"pd": options.pd_config or "small", "kv": options.kv_config or "small"},
            "client": library.describe_library(self._client),
            "engine": self._engine.version,
            **self._facts,
        }

    async def _ask_facts(self) -> dict[str, Any]:
        facts: dict[str, Any] = {}
        try:
            facts["pd_version"] = await self._api.version()
            stores = await self._api.stores()
            facts["stores"] = {self._members.name_at(store.address): store.version for store in stores}
            facts["cluster_id"] = await self._api.cluster_id()
            facts["regions"] = len(await self._api.regions())
        except PdError:
            pass
        facts["pd_image_id"] = await image_id(self._engine, self.layout.image("pd"))
        facts["kv_image_id"] = await image_id(self._engine, self.layout.image("tikv"))
        return facts


def _check_memory(nodes: int) -> None:
    needed = nodes * MEMORY_PER_NODE_MB
    try:
        lines = Path("/proc/meminfo").read_text().splitlines()
    except OSError:
        return
    free = next((int(line.split()[1]) // 1024 for line in lines if line.startswith("MemAvailable:")), needed)
    if free < needed:
        raise EnvironmentFailure(
            f"{nodes} nodes need about {needed} MB of memory, but only {free} MB are free: "
            "choose fewer with --pd and --kv"
        )


def local_capabilities() -> list[tuple[str, Capability]]:
    """Which faults this machine supports in a cluster in Docker, for ``quorumquake doctor``."""
    try:
        engine = Engine()
    except EnvironmentFailure as failure:
        engine, reason = None, Capability(available=False, reason=str(failure))
    else:
        reason = _POSSIBLE
    if engine or is_privileged():
        found = NodeNetworks(list, runner_for(engine) if engine else HostRunner()).capabilities()
    else:
        found = dict.fromkeys(("partition", "degrade", *ASPECTS), reason)
    found |= {"clock": ProcessClocks().capability(), "kill, stop, pause": reason}
    if engine:
        engine.close()
    return sorted(found.items())
