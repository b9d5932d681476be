"""The nodes of a cluster in Docker, including stores that join and leave."""

from __future__ import annotations

import asyncio
import importlib.resources
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.cluster.api import Evidence, Role
from quorumquake.cluster.docker.engine import Engine
from quorumquake.cluster.docker.exits import OrderedStops
from quorumquake.cluster.docker.layout import Layout
from quorumquake.cluster.docker.node import DockerNode
from quorumquake.cluster.docker.ownership import temporary_folder
from quorumquake.cluster.tikv.membership import drain_store, wait_for_store
from quorumquake.cluster.tikv.pd_api import PdApi
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.input_limits import TOML_SIZE, read_limited
from quorumquake.harness.core.options import DockerOptions

REPLICAS: Final = 3


class Nodes:
    """The nodes by name. An unknown name raises a KeyError.

    Attributes:
        layout: the current layout of the cluster.
        stops: when the harness has stopped servers.
    """

    def __init__(self, engine: Engine, layout: Layout, api: PdApi) -> None:
        self.layout = layout
        self._engine = engine
        self._api = api
        self.stops = OrderedStops()
        self._nodes = {spec.name: DockerNode(engine, layout, spec, self.stops, api) for spec in layout.nodes}
        self._old_logs: tempfile.TemporaryDirectory[str] | None = None  # of containers that are gone

    def __getitem__(self, name: str) -> DockerNode:
        return self._nodes[name]

    def __iter__(self) -> Iterator[DockerNode]:
        return iter(list(self._nodes.values()))

    def name_at(self, address: str) -> str:
        """The name of the node at ``HOST:PORT``, or the address itself if there is none."""
        host = address.rpartition(":")[0]
        return next((node.name for node in self if node.spec.address == host), address)

    async def create(self) -> None:
        """Create all containers, and start the pause containers."""
        await asyncio.gather(*(node.create(config_of(self.layout.options, node.spec.role)) for node in self))
        await self.find_networks()

    async def find_networks(self) -> None:
        """Find the processes that hold the nodes' networks.

        Raises:
            EnvironmentFailure: one is missing.
        """
        await asyncio.gather(*(node.find_network() for node in self))

    async def start(self, role: Role) -> None:
        """Start all members of PD, or all stores."""
        await asyncio.gather(*(node.start() for node in self if node.spec.role == role))

    async def save_logs(self, folder: Path, since: float) -> None:
        """Write ``NODE.log`` for each node, and for each store that has left. Missing logs are skipped.

        After an upgrade, it begins with the log of the old server.
        """
        await asyncio.to_thread(self._prepare_logs, folder)
        jobs = (node.save_log(folder / f"{node.name}.log", since) for node in self)
        await asyncio.gather(*jobs, return_exceptions=True)

    def _prepare_logs(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        for node in self:
            (folder / f"{node.name}.log").unlink(missing_ok=True)
        if self._old_logs is not None:
            shutil.copytree(self._old_logs.name, folder, dirs_exist_ok=True)

    async def add_store(self, name: str) -> Evidence:
        """Create and start a store, and wait until it serves a region."""
        if name not in self._nodes:
            spec = self.layout.new_store(name)
            node = self._nodes[name] = DockerNode(self._engine, self.layout, spec, self.stops, self._api)
            node.tag = self._oldest_tag()
            self.layout = msgspec.structs.replace(self.layout, nodes=(*self.layout.nodes, spec))
            await node.create(config_of(self.layout.options, "tikv"))
            await node.find_network()
        await self._nodes[name].start()
        return await wait_for_store(self._api, self._nodes[name].spec.host_port)

    def _oldest_tag(self) -> str:
        """The tag for a new store: PD refuses one that is older than all others."""
        tags = [node.tag for node in self if node.spec.role == "tikv" and node.spec in self.layout.nodes]
        return self.layout.options.version if self.layout.options.version in tags else tags[0]

    async def replace(self, name: str, tag: str) -> None:
        """Replace the container of a stopped server by one of the image with this tag; keep its log and its files."""
        await self._keep_log(self._nodes[name])
        await self._nodes[name].replace(tag)

    async def _keep_log(self, node: DockerNode) -> None:
        """Keep the log of a container that is about to be removed."""
        self._old_logs = self._old_logs or temporary_folder()
        await node.save_log(Path(self._old_logs.name) / f"{node.name}.log", 0)

    async def remove_store(self, name: str) -> Evidence:
        """Drain a store and remove it, if it exists."""
        node = self._nodes.get(name)
        if node is None:
            return Evidence(verified=True, measured={"state": "gone"})
        evidence = await drain_store(self._api, node.spec.host_port)
        if evidence.verified:
            await node.kill()
            await self._keep_log(node)
            await node.remove()
            del self._nodes[name]
            rest = tuple(spec for spec in self.layout.nodes if spec.name != name)
            self.layout = msgspec.structs.replace(self.layout, nodes=rest)
        return evidence


def config_of(options: DockerOptions, role: Role) -> bytes:
    """The configuration file of a server: the user's, or else ours for small machines.

    Raises:
        EnvironmentFailure: the user's file cannot be read.
        UsageError: it is too large.
    """
    if own := options.pd_config if role == "pd" else options.kv_config:
        try:
            with Path(own).open("rb") as file:
                return read_limited(file, Path(own), TOML_SIZE)
        except OSError as error:
            raise EnvironmentFailure(f"cannot read {own}: {error.strerror}") from None
    content = importlib.resources.files("quorumquake.cluster.tikv").joinpath("config", f"{role}.toml").read_bytes()
    if role == "pd":
        replicas = REPLICAS if options.kv >= REPLICAS else 1
        content += f"\n[replication]\nmax-replicas = {replicas}\n".encode()
    return content
