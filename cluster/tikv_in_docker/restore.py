"""A cluster in Docker that starts from a copy of the data that a run has kept.

The nodes get their old addresses, because PD's members find each other by those in their data. The relay of Raft
messages leaves no trace there: the stores knew it only as a proxy in their environment.
"""

import contextlib
import ipaddress
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec
import tomlkit

from quorumquake.cluster.api import OnStep
from quorumquake.cluster.hosts.docker import locality
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.host import DockerHost
from quorumquake.cluster.hosts.docker.objects import SubnetInUse
from quorumquake.cluster.tikv.data_archive import data_stream, verify_archives
from quorumquake.cluster.tikv.pd.api import until_pd
from quorumquake.cluster.tikv.pd.readiness import wait_for_leader
from quorumquake.cluster.tikv.settings.values import laid_over
from quorumquake.cluster.tikv.setup.layout import CONFIG, ClusterLayout, NodeSpec, layer_named
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.config.given_options import docker_options
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.history.kept_data import IMAGE_OPTIONS, KeptData

SERVE_S: Final = 60.0  # for the stores to start, and to elect leaders


class RestoredCluster(DockerCluster):
    """A cluster that stays, and that neither collects garbage nor moves replicas. ``folder`` has the archives.

    ``typed`` may have ``debug-info``, and the options of new TiDB servers.

    Attributes:
        problems: after ``start``, a sentence for each part that does not serve. The data may be what crashes a server.

    Raises:
        UsageError: the name is not allowed, or the data is damaged.
        EnvironmentFailure: no engine answers.
    """

    image_advice = "build it again, because the data needs the images of its run"

    def __init__(self, name: str, kept: KeptData, folder: Path, typed: Mapping[str, Any] = frozendict()) -> None:
        layout = _layout(name, kept, typed)
        self._archives = {node.name: folder / node.archive for node in kept.nodes}
        self._settings = dict(zip(self._archives, verify_archives(self._archives.values()), strict=True))
        engine = Engine()
        super().__init__(engine, layout, "to stay", shares_machine=locality.shares_machine(engine))
        for node in kept.nodes:
            self.hosts[node.name].image = layout.image(node.role, node.tag)
        self.problems: list[str] = []

    def _create_network(self) -> None:
        try:
            super()._create_network()
        except SubnetInUse:
            raise EnvironmentFailure(
                f"the data needs the subnet {self.layout.options.subnet}, which is in use: wait for the run that has "
                "it, or remove its cluster (`quorumquake cluster status` lists ours)"
            ) from None

    async def _create_host(self, host: DockerHost) -> None:
        if host.role == "tidb":
            await super()._create_host(host)
            return
        settings = self._settings[host.name]
        if host.role == "tikv":
            settings = laid_over(settings, layer_named("restored"))
        await host.create(CONFIG, tomlkit.dumps(settings).encode())
        await host.import_files(data_stream(self._archives[host.name]))

    async def get_ready(self, split_keys: Sequence[bytes], on_step: OnStep, *, boot: bool) -> None:
        """Start PD, stop its scheduling, and start the stores. Raise an EnvironmentFailure only if PD fails."""
        del split_keys, boot
        on_step("starting PD")
        await self.servers.start_all("pd")
        await wait_for_leader(self.api, self.pd_addresses, self._require_pd_majority)
        if not await until_pd(self._stop_scheduling, bool, SERVE_S):
            self.problems.append("PD did not stop its scheduling, so it may move replicas")
        on_step("waiting for the stores and the leaders of their regions")
        await self.servers.start_all("tikv")
        if not await until_pd(self._serves, bool, SERVE_S):
            self.problems.append(f"after {SERVE_S:g} s, a store does not answer or a region has no leader")
        for name in await self._ended("pd") + await self._ended("tikv"):
            self.problems.append(f"{name} has ended; `quorumquake cluster logs {self.layout.name}` saves its log")

    async def _stop_scheduling(self) -> bool:
        await self.api.stop_moving_replicas()
        return True

    async def _ended(self, role: str) -> list[str]:
        return [server.name for server in self.servers.of(role) if (await server.state()).status != "running"]

    async def _require_pd_majority(self) -> None:
        ended = await self._ended("pd")
        if 2 * len(ended) >= len(self.pd_addresses):
            log = await self.hosts[ended[0]].read_log(1)
            lines = "\n".join(log.decode(errors="replace").splitlines()[-5:])
            raise EnvironmentFailure(f"{ended[0]} does not start from its data; its last lines:\n{lines}")

    async def _serves(self) -> bool:
        """Return whether each store answers or has ended, and each region has a leader. Raises PdError."""
        ended = await self._ended("tikv")
        answers = [await server.answers() for server in self.servers.of("tikv") if server.name not in ended]
        if not answers:
            return True  # no store is left to wait for
        regions = await self.api.regions()
        return all(answers) and bool(regions) and all(region.leader for region in regions)


def _layout(name: str, kept: KeptData, typed: Mapping[str, Any]) -> ClusterLayout:
    """Return the layout that the cluster had at the end of its run. Raise a UsageError if there can be none such."""
    roles = [node.role for node in kept.nodes]
    if set(roles) != set(IMAGE_OPTIONS) or not _has_distinct_nodes(kept):
        raise UsageError("the kept data must have PD and stores, each with its own name and address in the subnet")
    chosen = {"pd": roles.count("pd"), "kv": roles.count("tikv"), "subnet": kept.subnet, "version": kept.nodes[0].tag}
    images = {IMAGE_OPTIONS[node.role]: node.image for node in kept.nodes}
    nodes = tuple(NodeSpec(node.name, node.role, node.address) for node in kept.nodes)
    options = docker_options({**typed, **chosen, **images})
    layout = msgspec.structs.replace(ClusterLayout.of(name, options), nodes=nodes)
    for number in range(1, options.tidb + 1):
        tidb = msgspec.structs.replace(layout.new_store(f"tidb{number}"), role="tidb")  # at the first unused address
        layout = msgspec.structs.replace(layout, nodes=(*layout.nodes, tidb))
    return layout


def _has_distinct_nodes(kept: KeptData) -> bool:
    """Return whether each node has its own name, and its own address in the subnet."""
    with contextlib.suppress(ValueError):
        subnet = ipaddress.IPv4Network(kept.subnet)
        addresses = {node.address for node in kept.nodes if ipaddress.IPv4Address(node.address) in subnet}
        return len(addresses) == len({node.name for node in kept.nodes}) == len(kept.nodes)
    return False
