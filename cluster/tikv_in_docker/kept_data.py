"""Copies the data of PD and TiKV out of their containers. It uses only the engine's API, so it needs no root."""

import contextlib
from collections.abc import Collection
from functools import partial
from pathlib import Path
from typing import Final

from quorumquake.cluster.hosts.docker.host import DockerHost
from quorumquake.cluster.tikv.data_archive import ArchiveWriter
from quorumquake.cluster.tikv.setup.layout import DATA
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.kept_data import KeptData, KeptNode
from quorumquake.harness.system.aio import all_of

_PLACEHOLDER: Final = f"{DATA}/space_placeholder_file"  # gigabytes of zeros, which TiKV allocates anew at its start


async def save_data(hosts: Collection[DockerHost], options: DockerOptions, folder: Path) -> KeptData:
    """Kill all servers, and write an archive for each into ``folder``, which must exist.

    A kill loses nothing that a server has written, whereas a graceful stop would move leaders and flush.

    Raises:
        EnvironmentFailure: the data is too large, or a part of it cannot be had.
    """
    # A run that ends while a store joins or leaves has a host without a server.
    existing = [host for host in hosts if (await host.state()).status != "gone"]
    await all_of(host.order("kill") for host in existing)
    writer = ArchiveWriter(folder)
    try:
        nodes = [await _save_node(host, writer) for host in existing if ROLES[host.role].has_data]
    finally:
        writer.is_cancelled = True
    return KeptData(size=writer.size, subnet=options.subnet, nodes=tuple(nodes))


async def _save_node(host: DockerHost, writer: ArchiveWriter) -> KeptNode:
    if (await host.state()).status != "dead":
        raise EnvironmentFailure(f"{host.name} could not be stopped")
    image, _, tag = host.image.rpartition(":")
    node = KeptNode(host.name, "pd" if host.role == "pd" else "tikv", host.address, image, tag)
    async with host.disk.unhindered() if host.disk else contextlib.nullcontext():
        if host.disk:
            await host.disk.call(host.disk.files.repair)
        if host.role == "tikv":
            await host.write_file(_PLACEHOLDER, b"")
        await host.export_volume(partial(writer.write, node.archive))
    return node
