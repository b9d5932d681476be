"""What a cluster needs on a remote engine (``locality.py``): its nodes, its lock, its tunnel and the engine's time.

All of it goes through the API of the engine, and needs nothing of Linux on this machine.
"""

import asyncio
import contextlib
import ipaddress
import re
import resource
import secrets
import time
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

import docker.errors
import msgspec

from quorumquake.cluster.api import ASPECTS, LINK_RATE, QUEUED_DELAY, Capability
from quorumquake.cluster.connections import tunnels
from quorumquake.cluster.hosts.docker.agent_container import AgentContainer
from quorumquake.cluster.hosts.docker.engine import CLUSTER, Engine, remove_container
from quorumquake.cluster.hosts.docker.events import find_events
from quorumquake.cluster.hosts.docker.host import DockerHost
from quorumquake.cluster.hosts.docker.images import architecture_of, helper_image
from quorumquake.cluster.hosts.docker.locality import NEEDS_THIS_MACHINE
from quorumquake.cluster.hosts.docker.ownership import in_use, lock_name, lock_state
from quorumquake.cluster.hosts.exits import ServerEvent
from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import shield

_RELEASE_S: Final = 5.0  # for the lock of a process that was just killed to end
_CLOCK_READINGS: Final = 10
# The engine keeps this file of each container in its own folder.
_MEASURE: Final = "import shutil; disk = shutil.disk_usage('/etc/hostname'); print(disk.free, disk.total)"
_NO_FREEZER: Final = Capability(False, "rootless Docker freezes containers only with cgroup v2 and systemd")
_NEED_THIS_MACHINE: Final = frozenset({"skew", "drift", "step_monotonic", "degrade", QUEUED_DELAY, LINK_RATE, *ASPECTS})

_REQUEST: Final = re.compile(rb"(?:(CONNECT) |[A-Z]+ http://)([\d.]+):(\d{1,5})[ /]")
_OPEN_FILES: Final = 10_000  # each client has some 20 connections, and macOS begins with a limit of 256


class NoHelpers(EnvironmentFailure):
    """Helper containers do not work on a remote engine."""


class RemoteHost(DockerHost):
    """A node whose commands run in a helper container. It shares no sockets and no process ids with this machine."""

    open_sockets = None  # type: ignore[assignment]  # so it is no ``SharesSockets``

    async def state(self) -> ServerState:
        """Return the server's state without its process id, which would name another process on this machine."""
        return msgspec.structs.replace(await super().state(), pid=0)

    async def _enter_network(self, pause_container: dict[str, Any]) -> None:
        if self.network is None:
            name = f"{self.container}-helper-{secrets.token_hex(3)}"
            labels = pause_container["Config"]["Labels"]
            network = f"container:{pause_container['Id']}"
            self.network = _Helper(AgentContainer(self._engine, name, labels, network))  # type: ignore[assignment]
            await self.run(["env"])  # creates the helper now, so that the first fault need not wait for it

    async def close(self) -> None:
        """Remove the helper."""
        helper, self.network = self.network, None
        if isinstance(helper, _Helper):
            await asyncio.to_thread(helper.container.close)


class _Helper:
    def __init__(self, container: AgentContainer) -> None:
        self.container = container

    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a command. A cancelled call waits for it, so that it cannot overlap with the next call."""
        running = asyncio.wrap_future(self.container.submit(self.container.run(command, stdin)))
        try:
            return await shield(running)
        except asyncio.CancelledError:
            await asyncio.gather(running, return_exceptions=True)
            raise


class RemoteLock:
    """Reserves a cluster for this process, against those of all machines. Blocks.

    The lock is a container with a fixed name, which ends with its connection to this process.

    Attributes:
        ahead_ns: how far the clock of the engine's machine is ahead of ours.

    Raises:
        EnvironmentFailure: another process uses the cluster.
    """

    def __init__(self, engine: Engine, cluster: str) -> None:
        require_unlocked(engine, cluster)
        self._container = AgentContainer(engine, lock_name(cluster), {}, "none")
        try:
            self.ahead_ns = min(self._read_clock() for _ in range(_CLOCK_READINGS))[1]
        except BaseException as error:
            self.close()
            if isinstance(error, EnvironmentFailure) and "already in use" in str(error):
                raise in_use(cluster) from None
            raise

    def _read_clock(self) -> tuple[int, int]:
        """Read the engine's clock; return how long that took, and how far that clock is ahead of ours, in ns."""
        before = time.time_ns()
        there = self._container.submit(self._container.ask()).result()["time_ns"]
        after = time.time_ns()
        return after - before, there - (before + after) // 2

    def close(self) -> None:
        """Release the lock."""
        self._container.close()


def require_unlocked(engine: Engine, cluster: str) -> None:
    """Raise an EnvironmentFailure if a process has a ``RemoteLock`` of the cluster. Blocks."""
    deadline = time.monotonic() + _RELEASE_S
    while (state := lock_state(engine, cluster)) and time.monotonic() < deadline:
        time.sleep(0.2)
    if state == "running":
        raise in_use(cluster)
    if state:  # its owner was killed before it had started it
        with contextlib.suppress(docker.errors.NotFound, EnvironmentFailure):
            engine.call_blocking(engine.api.remove_container, lock_name(cluster))  # refused if it runs by now


class RemoteAccess:
    """How this process uses one cluster on a remote engine.

    Attributes:
        ahead_ns: how far the clock of the engine's machine is ahead of ours; known after ``lock``.
    """

    def __init__(self, engine: Engine, cluster: str, subnet: str) -> None:
        self._engine = engine
        self._cluster = cluster
        self._subnet = subnet
        self._locked = False
        self._tunnel: Tunnel | None = None
        self.ahead_ns = 0

    def lock(self) -> RemoteLock:
        """Reserve the cluster until the result is closed."""
        lock = RemoteLock(self._engine, self._cluster)
        self._locked = True
        self.ahead_ns = lock.ahead_ns
        return lock

    async def connect(self) -> None:
        """Open a tunnel to the network of the remote containers, if this process has reserved the cluster.

        Otherwise do nothing: such a process only inspects the containers.
        """
        if self._locked and self._tunnel is None:
            self._tunnel = Tunnel(self._engine, self._cluster, self._subnet)
            await self._tunnel.open()

    def disconnect(self) -> None:
        """Close the tunnel. Blocks."""
        tunnel, self._tunnel = self._tunnel, None
        if tunnel is not None:
            tunnel.close()

    def find_events(self, since: int, until: int) -> list[ServerEvent]:
        """Return the starts and exits of the servers, with the engine's times converted to our clock.

        Thus an exit falls into the time for which it was ordered.
        """
        ahead = self.ahead_ns

        def read_log(event: ServerEvent, since: int, until: int, lines: int) -> bytes:
            return event.read_log(since + ahead, until + ahead, lines)

        events = find_events(self._engine, self._cluster, since + ahead, until + ahead)
        return [event._replace(at=event.at - ahead, read_log=partial(read_log, event)) for event in events]


def try_commands(engine: Engine, commands: Sequence[Sequence[str]]) -> list[CommandResult]:
    """Try commands in a helper container that belongs to no node, and return their results.

    Raises:
        EnvironmentFailure: helper containers do not work on this engine.
    """
    with contextlib.closing(AgentContainer(engine, f"qq.trial-{secrets.token_hex(3)}", {}, "none")) as helper:
        return [helper.submit(helper.run(command)).result() for command in commands]


def disk_space(engine: Engine) -> tuple[int, int]:
    """The free bytes and the size of the disk with the engine's containers. Raises like ``try_commands``."""
    (result,) = try_commands(engine, [["python3", "-c", _MEASURE]])
    if result.status:
        raise EnvironmentFailure(result.complaint)
    free, size = map(int, result.out.split())
    return free, size


def possible_faults(engine: Engine, found: Mapping[str, Capability]) -> dict[str, Capability]:
    """Return the capabilities ``found``, with the faults that a remote engine cannot have marked as unavailable.

    These faults need the processes or the sockets of the nodes, or cgroups that the engine lacks.
    """
    left = {name: NEEDS_THIS_MACHINE if name in _NEED_THIS_MACHINE else each for name, each in found.items()}
    return left | ({"pause": _NO_FREEZER} if engine.info.get("CgroupDriver") == "none" else {})


def remote_capabilities(engine: Engine) -> list[tuple[str, Capability]]:
    """Which faults a remote engine supports, for ``quorumquake doctor``. It neither pulls nor builds an image.

    Raises:
        NoHelpers: the engine lacks the image for helper containers, or they do not work there.
    """
    if architecture_of(engine, helper_image()) is None:
        raise NoHelpers("it lacks their image, so its faults, disk and memory are unknown")
    try:
        try_commands(engine, [["env"]])
    except EnvironmentFailure as failure:
        raise NoHelpers(str(failure)) from None
    found = possible_faults(engine, NodeNetworks(list, partial(try_commands, engine)).capabilities())
    found |= dict.fromkeys(("clock", "disks"), NEEDS_THIS_MACHINE)
    return sorted((found | {"kill, stop, pause": Capability(available=True)}).items())


class Tunnel:
    """An HTTP proxy on the loopback interface that leads into the subnet of a cluster, and nowhere else.

    Its connections leave from a helper container with an address of its own there. So faults treat the clients as they
    do on a local engine: partitions spare them, and a dead server refuses them at once. Only the holder of the
    cluster's lock opens it.
    """

    def __init__(self, engine: Engine, cluster: str, subnet: str) -> None:
        self._engine = engine
        self._subnet = subnet
        self._name = f"qq.{cluster}.tunnel"
        last = str(ipaddress.IPv4Network(subnet)[-2])  # nodes take the first addresses
        self._helper = AgentContainer(engine, self._name, {CLUSTER: cluster}, f"qq-{cluster}", last)
        self._connections: set[asyncio.Task[None]] = set()
        self._undo = contextlib.ExitStack()
        self._undo.callback(self._helper.close)

    async def open(self) -> None:
        """Route new connections to the cluster's subnet through a local HTTP proxy and a helper container; start both.

        Raises:
            EnvironmentFailure: the helper does not start.
        """
        _allow_open_files()
        await self._engine.call(remove_container, self._engine, self._name)  # that of a killed run may still be ending
        await asyncio.wrap_future(self._helper.submit(self._helper.ask()))
        server = self._helper.submit(asyncio.start_server(self._accept, tunnels.LOOPBACK, 0)).result()
        self._undo.callback(lambda: self._helper.submit(_stop_listening(server)).result())
        self._undo.enter_context(tunnels.route(self._subnet, server.sockets[0].getsockname()[1]))

    def close(self) -> None:
        """Remove the route, and stop the proxy and the helper. Blocks."""
        self._undo.close()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(reader, writer))
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)
        task.add_done_callback(lambda _: writer.close())

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward a proxy client's connection to the server that its first HTTP request names.

        The connection ends if that server is outside the cluster's subnet or does not accept it.
        """
        with contextlib.suppress(OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError, EnvironmentFailure):
            head = await reader.readuntil(b"\r\n\r\n")
            request = _REQUEST.match(head)
            if not request or not tunnels.is_in(request[2].decode(), self._subnet):
                return
            channel, answer = await self._helper.open({"connect": [request[2].decode(), int(request[3])]})
            with contextlib.closing(channel):
                if not answer["connected"]:
                    return
                if request[1]:
                    writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
                else:
                    channel.write(head)  # servers accept a whole URL, and httpx has a connection for each server
                await channel.join(reader, writer)


async def _stop_listening(server: asyncio.Server) -> None:
    server.close()


def _allow_open_files() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _OPEN_FILES if hard == resource.RLIM_INFINITY else min(_OPEN_FILES, hard)
    if 0 <= soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
