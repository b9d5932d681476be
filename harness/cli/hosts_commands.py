"""The commands for a hosts file: ``hosts`` drafts one, ``doctor`` examines its nodes, ``cluster heal`` heals them."""

import asyncio
import contextlib
import socket
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, Literal

from msgspec.structs import replace

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.inventory.file import DOCKER, SSH_URL, HostsFile, NodeEntry, hosts_text, read_hosts
from quorumquake.cluster.hosts.inventory.nodes import OF_NETWORKS, OF_SERVERS, Inventory
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.access_check import check_access
from quorumquake.cluster.tikv.pd.api import PdError
from quorumquake.cluster.tikv.pd.scoped import ScopedPdApi
from quorumquake.cluster.tikv.pd.url import parse_pd_url
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.reports.terminal.console import say, show

NodeFinding = tuple[str, Literal["ok", "missing", "wrong"], str]

_COMPOSE: Final = "com.docker.compose."


def draft(url: str, ssh: str | None, compose: str | None, typed: dict[str, Any]) -> ExitCode:
    """Print a hosts file for a running cluster.

    Args:
        url: the address of PD, which lists the nodes. If it is empty, the nodes are all containers of ``compose``.
        ssh: the user who logs in to the nodes, if they are hosts.
        compose: the Docker Compose project, if the nodes are containers.
        typed: the options for TLS.

    Raises:
        UsageError: the arguments do not go together.
        EnvironmentFailure: PD or the engine does not answer.
    """
    if bool(ssh) == bool(compose):
        raise UsageError("say how to reach the nodes: either --ssh USER or --compose PROJECT")
    if ssh and not (url and SSH_URL.fullmatch(f"ssh://{ssh}@host")):
        raise UsageError("--ssh takes the name of a user, and needs PD's address: hosts pd://HOST:PORT --ssh tidb")
    hosts = {address.rpartition(":")[0] for address in parse_pd_url(url)} if url else ()
    containers = _containers_of(compose) if compose else []
    names = [(name, at) for each in containers for name, at in _addresses(each) if at and name.lower() in hosts]
    cluster_id, servers = asyncio.run(_ask_pd(url, Access(**typed).knowing(names))) if url else (0, [])
    if compose:
        servers = list(_in_containers(servers, containers) if url else _services(containers))
    else:
        servers = [_by_ssh(server, f"ssh://{ssh}@{server.address}") for server in servers]
    numbers: Counter[str] = Counter()
    nodes = {}
    for server in servers:
        numbers[server.role] += 1
        nodes[f"{'kv' if server.role == 'tikv' else server.role}{numbers[server.role]}"] = server
    show(hosts_text(HostsFile(cluster_id, nodes=nodes)))
    return ExitCode.VALID


async def _ask_pd(url: str, access: Access) -> tuple[int, list[NodeEntry]]:
    await check_access(parse_pd_url(url), access, for_clients=False)
    with EnvironmentFailure.wrapping(PdError, "PD does not answer"):
        async with ScopedPdApi(parse_pd_url(url), access, HostsFile()) as api:
            servers = await api.servers()
            try:
                servers += await api.tidb_servers()
            except PdError as error:
                say(f"left out: any TiDB servers, because {error}")
            return await api.cluster_id(), servers


def _by_ssh(server: NodeEntry, reach: str) -> NodeEntry:
    """Return the entry of ``server`` with the SSH URL ``reach``, and with its host name resolved to an address."""
    try:
        address = socket.gethostbyname(server.address)
    except OSError:
        raise EnvironmentFailure(f"PD lists {server.address}, for which this machine finds no IPv4 address") from None
    advertised = "" if address == server.address else server.address
    return replace(server, reach=reach, address=address, advertised=advertised)


def _containers_of(project: str) -> list[dict[str, Any]]:
    with contextlib.closing(Engine()) as engine:
        labels = [f"{_COMPOSE}project={project}", f"{_COMPOSE}oneoff=False"]
        listed = engine.call_blocking(engine.api.containers, filters={"label": labels})
        found = [engine.call_blocking(engine.api.inspect_container, each["Id"]) for each in listed]
    if not found:
        raise UsageError(
            f"no container of the Compose project {project!r} runs; `docker compose ls` lists the projects"
        )
    return sorted(found, key=lambda container: container["Name"])


def _addresses(container: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield each name and address under which others reach a container, with its address in that network."""
    for network in container["NetworkSettings"]["Networks"].values():
        names = [network["IPAddress"], container["Name"][1:], container["Config"]["Hostname"]]
        yield from ((name, network["IPAddress"]) for name in (*names, *(network.get("Aliases") or ())))


def _in_containers(servers: Sequence[NodeEntry], containers: Sequence[dict[str, Any]]) -> Iterator[NodeEntry]:
    """Yield an entry with the container of each server that PD lists. Name and skip servers without a container."""
    places = {name: (each["Name"][1:], address) for each in containers for name, address in _addresses(each) if address}
    for server in servers:
        if server.address not in places:
            say(f"left out: the {server.role} at {server.address}, which is no container's own address or name")
            continue
        container, address = places[server.address]
        advertised = "" if address == server.address else server.address
        yield NodeEntry(server.role, address, server.ports, DOCKER, container=container, advertised=advertised)


def _services(containers: Sequence[dict[str, Any]]) -> Iterator[NodeEntry]:
    """Yield a node for each Compose container that has an address and exposes a TCP port, and name the others.

    A node's role is the name of its service without the trailing number.
    """
    for each in containers:
        exposed = (port.partition("/") for port in each["Config"].get("ExposedPorts") or ())
        ports = tuple(sorted(int(port) for port, _, protocol in exposed if protocol == "tcp"))
        address = next((address for _, address in _addresses(each) if address), "")
        service = each["Config"]["Labels"][f"{_COMPOSE}service"]
        if ports and address:
            role = service.replace(".", "-").rstrip("0123456789-_") or "node"
            yield NodeEntry(role, address, ports, DOCKER, container=each["Name"][1:])
        else:
            say(f"left out: {service}, which {'has no address of its own' if ports else 'exposes no port'}")


def examine_nodes(path: Path) -> list[NodeFinding]:
    """Return for each node of a hosts file which faults work and what is missing, without injecting a fault.

    Raises:
        UsageError: the file is wrong.
    """
    nodes = Inventory(read_hosts(path), path)

    async def examine() -> list[NodeFinding]:
        try:
            by_node = await asyncio.gather(*(_examine(nodes, name) for name in nodes.hosts))
            return [finding for of_node in by_node for finding in of_node]
        finally:
            await nodes.close()

    findings = asyncio.run(examine())
    for name, fault in nodes.file.faults.items():
        undone = f"a lease on {fault.on} runs stop" if fault.on else "after a crash, `cluster heal --hosts` runs stop"
        findings.append((name, "ok", f"your own fault, not tried; {undone if fault.stop else 'nothing undoes it'}"))
    return findings


async def _examine(nodes: Inventory, name: str) -> list[NodeFinding]:
    file = nodes.file
    entry = file.nodes[name]
    try:
        status = (await nodes.servers[name].state()).status
        residue = await nodes.residue(name)
        nodes.hosts[name].require_usable()
        if status != "running" or residue:
            return [(name, "wrong", f"it has {residue}" if residue else f"{entry.unit or entry.container} is {status}")]
        lacking = await nodes.missing_prerequisites(name, (*OF_SERVERS, *OF_NETWORKS))
    except EnvironmentFailure as failure:
        return [(name, "wrong", str(failure))]
    by_reason: dict[str, list[str]] = {}
    for need, reason in lacking.items():
        hit = file.with_neighbours([name]) if need in OF_NETWORKS else [name]
        shared = "all nodes share one address" if len(hit) == len(file.nodes) > 1 else ""
        by_reason.setdefault(reason or shared or file.why_not(hit), []).append(need.replace("degrade", "network"))
    how = " (by helper containers; to kill, stop or pause, they get the engine's socket)" if entry.container else ""
    findings: list[NodeFinding] = [
        (name, "missing", f"{', '.join(faults)}: {reason}") if reason else (name, "ok", f"{', '.join(faults)}{how}")
        for reason, faults in by_reason.items()
    ]
    if logs := nodes.hosts[name].log_files():
        findings.append((name, "ok", f"logs: {', '.join(logs)}"))
    if not await nodes.servers[name].answers():
        findings.append((name, "missing", f"this machine cannot connect to {nodes.servers[name].host_port}"))
    return findings


def heal(path: Path) -> ExitCode:
    """Remove our faults from the nodes of a hosts file, and run ``stop`` of each user-defined fault without a node.

    Raises:
        UsageError: the file is wrong.
        EnvironmentFailure: a run uses the nodes.
    """
    nodes = Inventory(read_hosts(path), path)

    async def work() -> list[str]:
        try:
            return await nodes.heal()
        finally:
            await nodes.close()

    failures = asyncio.run(work())
    for sentence in dict.fromkeys(failures) or [f"no fault of {path} is in force"]:
        say(sentence)
    return ExitCode.ENVIRONMENT if failures else ExitCode.VALID
