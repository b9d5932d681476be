"""Our objects in Docker. They are found by their labels, because the process that created them may have ended."""

import contextlib
import functools
import hashlib
import ipaddress
import os
import secrets
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import docker.errors
import docker.types
import msgspec

from quorumquake.cluster.hosts.docker.engine import (
    CLUSTER,
    NETWORK_PART,
    NODE,
    OPTIONS,
    OWNER,
    PART,
    ROLE,
    SERVER_PART,
    STAYS,
    Engine,
    remove_container,
)
from quorumquake.cluster.hosts.docker.ownership import owner_runs
from quorumquake.cluster.linux.loop_disk import LoopDisk, why_no_disks
from quorumquake.harness.core.errors import EnvironmentFailure

# The disks of nodes are in ROOT/ENGINE/CLUSTER/NODE, where they are found after a crash of the harness. That is outside
# Docker's own folders, so that the engine never waits for a frozen disk when it removes a container.
ROOT: Final = Path("/var/lib/quorumquake/disks")
BACKUP_FOLDER: Final = "backups"  # beside the disks of a cluster


class SubnetInUse(EnvironmentFailure):
    """Another network of the engine overlaps the subnet of a new cluster."""


class FoundCluster(msgspec.Struct, frozen=True):
    """A cluster that exists, completely or in parts. Without its network it has only a name.

    Attributes:
        options: those with which it was created, as JSON.
        nodes: the name, the role and the address of each node, ordered by role and address.
        started: how many servers were ever started.
        stays: whether it was created to outlive its creator.
    """

    name: str
    options: str = ""
    nodes: tuple[tuple[str, str, str], ...] = ()
    started: int = 0
    stays: bool = False
    creator_runs: bool = False


def new_name() -> str:
    """A name for the cluster of one run."""
    return f"run-{secrets.token_hex(3)}"


def find_clusters(engine: Engine) -> list[FoundCluster]:
    """All clusters, ordered by name. Blocks."""
    # List the containers first: a cluster that is being created must not appear without its network.
    containers = engine.call_blocking(engine.api.containers, all=True, filters={"label": CLUSTER})
    networks = engine.call_blocking(engine.api.networks, filters={"label": CLUSTER})
    network_of = {network["Labels"][CLUSTER]: network for network in networks}
    names = sorted({*network_of, *(container["Labels"][CLUSTER] for container in containers)})
    return [_describe(engine, name, network_of.get(name), containers) for name in names]


def find_cluster(engine: Engine, name: str) -> FoundCluster | None:
    """The cluster with this name. Blocks."""
    return next((found for found in find_clusters(engine) if found.name == name), None)


def _describe(
    engine: Engine, name: str, network: dict[str, Any] | None, containers: list[dict[str, Any]]
) -> FoundCluster:
    if network is None:
        return FoundCluster(name)
    labels = network["Labels"]
    return FoundCluster(
        name,
        labels.get(OPTIONS, ""),
        _nodes(network, _parts(name, NETWORK_PART, containers)),
        sum(server["State"] != "created" for server in _parts(name, SERVER_PART, containers)),
        stays=bool(labels.get(STAYS)),
        creator_runs=owner_runs(engine, name, labels.get(OWNER, "")),
    )


def _parts(cluster: str, part: str, containers: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Select the containers whose labels name this cluster and this part of a node, such as its server."""
    return [each for each in containers if (each["Labels"][CLUSTER], each["Labels"].get(PART)) == (cluster, part)]


def _nodes(network: dict[str, Any], pause_containers: list[dict[str, Any]]) -> tuple[tuple[str, str, str], ...]:
    nodes = []
    for container in pause_containers:
        labels = container["Labels"]
        endpoint = container["NetworkSettings"]["Networks"].get(network["Name"], {})
        address = endpoint.get("IPAddress") or (endpoint.get("IPAMConfig") or {}).get("IPv4Address", "")
        nodes.append((labels[NODE], labels[ROLE], address))
    return tuple(sorted(nodes, key=lambda node: (node[1], ipaddress.IPv4Address(node[2] or "0.0.0.0"))))  # noqa: S104


def create_network(engine: Engine, name: str, subnet: str, options: bytes, owner: str, *, stays: bool = False) -> None:
    """Create the network of a cluster for the process ``owner``, with its options as a label. Blocks.

    ``stays`` labels the cluster as one that outlives its owner.

    Raises:
        EnvironmentFailure: the name or the subnet is in use.
    """
    if find_cluster(engine, name) is not None:
        raise EnvironmentFailure(
            f"the cluster {name!r} exists already: remove it with `quorumquake cluster down {name}`"
        )
    pool = docker.types.IPAMPool(subnet=subnet)
    labels = {CLUSTER: name, PART: NETWORK_PART, OPTIONS: options.decode(), OWNER: owner, STAYS: "yes" if stays else ""}
    try:
        engine.call_blocking(
            engine.api.create_network,
            f"qq-{name}",
            driver="bridge",
            ipam=docker.types.IPAMConfig(pool_configs=[pool]),
            labels=labels,
            check_duplicate=True,
        )
    except EnvironmentFailure as failure:
        if "overlap" not in str(failure):
            raise
        names = ", ".join(found.name for found in find_clusters(engine))
        hint = f", or remove an old cluster ({names}) with `quorumquake cluster clean` or `down`" if names else ""
        raise SubnetInUse(f"the subnet {subnet} is in use: choose another one with --subnet{hint}") from None


def remove_cluster(engine: Engine, name: str) -> list[str]:
    """Remove all objects of a cluster; return their names. Blocks.

    Raises:
        EnvironmentFailure: the first object that cannot be removed, after all others were.
    """
    ours = {"label": f"{CLUSTER}={name}"}
    with removing_disks(engine, name) as disks:  # after a failure the network stays, whose labels describe the cluster
        removed = _remove_containers(engine, ours) + disks
    for network in engine.call_blocking(engine.api.networks, filters=ours):
        with contextlib.suppress(docker.errors.NotFound):
            engine.call_blocking(engine.api.remove_network, network["Id"])
        removed.append(network["Name"])
    return removed


def _remove_containers(engine: Engine, ours: dict[str, Any]) -> list[str]:
    removed = []
    failures = []
    # Remove the servers first, because they use the network of the pause containers.
    containers = engine.call_blocking(engine.api.containers, all=True, filters=ours)
    for container in sorted(containers, key=lambda container: container["Labels"].get(PART) == NETWORK_PART):
        try:
            engine.call_blocking(remove_container, engine, container["Id"])
        except EnvironmentFailure as failure:
            failures.append(failure)
        else:
            removed.append(container["Names"][0].lstrip("/"))
    if failures:
        raise failures[0]
    return removed


@functools.lru_cache(maxsize=8)
def folder_of(engine: Engine) -> Path:
    """The folder for an engine's clusters. Another engine of this machine may have clusters of the same names."""
    about = engine.call_blocking(engine.api.info)
    return ROOT / hashlib.sha256(f"{about.get('ID')} {about.get('DockerRootDir')}".encode()).hexdigest()[:12]


def clusters_with_disks(engine: Engine) -> list[str]:
    """The names of the clusters that have disks, whether or not their containers exist. Blocks."""
    return sorted(each.name for each in folder_of(engine).glob("*")) if any(ROOT.glob("*/*")) else []


@contextlib.contextmanager
def removing_disks(engine: Engine, cluster: str) -> Iterator[list[str]]:
    """Thaw the disks of a cluster, let the block remove its containers, then remove the disks and backups. Blocks.

    Yields the folders of the disks.

    Raises:
        EnvironmentFailure: a disk cannot be removed.
    """
    if not any(ROOT.glob(f"*/{cluster}")) or not (folder := folder_of(engine) / cluster).exists():
        yield []
        return
    if os.geteuid() != 0:
        raise EnvironmentFailure(f"the cluster {cluster!r} has disks, and {why_no_disks()}: remove it as root")
    disks = [LoopDisk(each) for each in sorted(folder.glob("*")) if each.name != BACKUP_FOLDER]
    with EnvironmentFailure.wrapping(OSError, f"cannot remove the disks in {folder}"):
        for disk in disks:
            disk.thaw()
        yield [str(disk.folder) for disk in disks]
        for disk in disks:
            disk.remove()
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(folder / BACKUP_FOLDER)
        with contextlib.suppress(FileNotFoundError):
            folder.rmdir()
