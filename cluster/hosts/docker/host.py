"""A node in Docker: a pause container, which holds its network, and the container of its server."""

import asyncio
import contextlib
import io
import os
import signal
import socket
import tarfile
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import docker.errors
import docker.types
import msgspec

from quorumquake.cluster.connections.tunnels import PROXY_VARIABLES
from quorumquake.cluster.hosts.docker.engine import (
    CLUSTER,
    NETWORK_PART,
    NODE,
    PART,
    ROLE,
    SERVER_PART,
    Engine,
    fixed_address,
    remove_container,
)
from quorumquake.cluster.hosts.docker.helper import HelpedNamespace
from quorumquake.cluster.hosts.docker.images import PAUSE_IMAGE, PAUSE_PROGRAM, run_once, tar_archive
from quorumquake.cluster.hosts.host import STOP_S, Order, ServerState, Status
from quorumquake.cluster.hosts.node_disk import NodeDisk
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.cluster.linux.netns import NetworkNamespace, is_privileged
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND

_LOG_OPTIONS: Final = frozendict({"max-size": "500m", "max-file": "2"})
_LOG_LINES: Final = 200_000
# An image may set a proxy itself, and Podman passes on its own. The servers would then not reach each other.
_NO_PROXY: Final = frozendict({spelling: "" for name in PROXY_VARIABLES for spelling in (name, name.lower())})


class HostSpec(msgspec.Struct, frozen=True):
    """A node, and what runs on it.

    Attributes:
        volume: the folder with the files of the server. It outlasts the replacement of the server's container. Docker
            removes it together with the last container that uses it.
        disk: the folder of this machine with the node's own disk; None if it has none.
        data: the folder within ``volume`` that is on this disk.
        stop_s: from SIGTERM to SIGKILL.
        image_to_run: returns the image that a container gets in place of the given one. It may block.
        mounts: returns the further mounts of the server, and its tmpfs with their options. It may block.
    """

    name: str
    role: str
    address: str
    port: int
    image: str
    command: Sequence[str]
    volume: str
    disk: Path | None = None
    data: str = ""
    stop_s: int = STOP_S
    image_to_run: Callable[[str], str] = str
    mounts: Callable[[], tuple[list[docker.types.Mount], dict[str, str]]] = lambda: ([], {})


class DockerHost:
    """Implements ``Host`` by the two containers of a node.

    Attributes:
        container: the name of the server's container.
        image: the current image of the server, as the user named it.
        disk: the node's own disk, if it has one.
        network: the node's network, once ``find_network`` has found it.
    """

    def __init__(self, engine: Engine, cluster: str, spec: HostSpec) -> None:
        self.name = spec.name
        self.role = spec.role
        self.address = spec.address
        self.port = spec.port
        self.image = spec.image
        self.disk = NodeDisk(spec.disk, self.state) if spec.disk else None
        self.network: NetworkNamespace | HelpedNamespace | None = None
        self._engine = engine
        self._cluster = cluster
        self._spec = spec
        self._environment = dict(_NO_PROXY)
        self.container = f"qq-{cluster}-{spec.name}"
        self._pause = f"{self.container}-net"

    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a program of this machine in the node's network."""
        assert self.network is not None
        return await self.network.run(command, stdin)

    async def open_sockets(self, streams: int) -> list[socket.socket]:
        """Return one UDP socket, then ``streams`` TCP sockets, all created in the node's network namespace."""
        assert self.network is not None
        return await self.network.open_sockets(streams)

    async def state(self) -> ServerState:
        """Ask the engine for the server's state."""
        try:
            state = (await self._engine.call(self._engine.api.inspect_container, self.container))["State"]
        except docker.errors.NotFound:
            return ServerState("gone")
        running = state["Running"]
        status: Status = "paused" if state["Paused"] else "running" if running else "dead"
        return ServerState(status, state["Pid"] if running else 0, state["ExitCode"])

    async def order(self, order: Order) -> None:
        """Make Docker start, stop, kill, pause or resume the server's container, as ``order`` says.

        Without root, a frozen server runs for a moment before it is killed.
        """
        if self.disk and order == "kill":
            await self.disk.kill_if_hindered()
        async with self.disk.unhindered() if self.disk else contextlib.nullcontext():
            if self.disk and order == "start":
                await self.disk.call(self.disk.files.repair)
            await self._order(order)

    async def _order(self, order: Order) -> None:
        api = self._engine.api
        call = self._engine.call
        match order:
            case "start":
                await call(api.start, self.container)
            case "stop":
                await call(api.stop, self.container, timeout=self._spec.stop_s)
            case "pause":
                await call(api.pause, self.container)
            case "resume":
                with contextlib.suppress(EnvironmentFailure):  # it was killed while it was frozen
                    await call(api.unpause, self.container)
            case "kill":
                await self._kill()

    async def _kill(self) -> None:
        state = await self.state()
        if state.status == "paused":
            if state.pid and os.geteuid() == 0:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(state.pid, signal.SIGKILL)  # it takes effect on resuming; the engine would refuse it
            await self.order("resume")
        with contextlib.suppress(EnvironmentFailure):  # it has just ended
            await self._engine.call(self._engine.api.kill, self.container, "SIGKILL")

    async def create(
        self,
        path: str,
        content: bytes,
        disk_size: tuple[int, int] = (0, 0),
        find_environment: Callable[[], Awaitable[Mapping[str, str]]] | None = None,
    ) -> None:
        """Create the server's and the pause container, give the server this file, and start the pause container.

        If the node has a disk, create that first. ``disk_size`` is its size and the server's reserve, in bytes.
        ``find_environment`` returns variables for the server. It is called when the node's network exists.

        Raises:
            EnvironmentFailure: Docker refuses.
        """
        if self.disk:
            await asyncio.to_thread(self.disk.create, *disk_size)  # an interrupted run waits for this thread
        await self._engine.call(self._create_network)
        await self.find_network()
        if find_environment:
            self._environment |= await find_environment()
        await self._engine.call(self._create_server, self.image)
        await self.write_file(path, content)

    def _create_network(self) -> None:
        api = self._engine.api
        api.create_container(
            PAUSE_IMAGE,
            name=self._pause,
            entrypoint=[PAUSE_PROGRAM],
            hostname=self.name,
            labels=self._labels(NETWORK_PART),
            networking_config=fixed_address(self._engine, f"qq-{self._cluster}", self.address),
            host_config=api.create_host_config(),
        )
        api.start(self._pause)

    def _create_server(self, image: str, predecessor: str = "") -> None:
        """Create the container of the server, with the files of its predecessor if there is one."""
        try:
            self._create_container(self._spec.image_to_run(image), predecessor)
        except docker.errors.ImageNotFound:  # `cluster clean` has just removed a derived image
            self._create_container(self._spec.image_to_run(image), predecessor)

    def _create_container(self, image: str, predecessor: str) -> None:
        api = self._engine.api
        program, *flags = self._spec.command
        mounts, tmpfs = self._spec.mounts()
        if self.disk:  # unlike a bind, this fails if the disk is not mounted: the server would start without its data
            mounts = [*mounts, docker.types.Mount(self._spec.data, str(self.disk.files.data), "bind")]
        api.create_container(
            image,
            name=self.container,
            entrypoint=[program],
            command=flags,
            environment=self._environment,
            labels=self._labels(SERVER_PART),
            volumes=None if predecessor else [self._spec.volume],
            host_config=api.create_host_config(
                network_mode=f"container:{self._pause}",
                init=False,  # an engine may add one by default, and faults would then hit it instead of the server
                log_config=docker.types.LogConfig(type="json-file", config=dict(_LOG_OPTIONS)),
                volumes_from=[predecessor] if predecessor else None,
                mounts=mounts or None,
                tmpfs=tmpfs or None,
            ),
        )

    async def try_server(self, *flags: str) -> str:
        """Run the server's command with extra ``flags`` in a temporary container, and return its output.

        Raises EnvironmentFailure.
        """
        image = await self._engine.call(self._spec.image_to_run, self.image)
        return await run_once(self._engine, self._cluster, image, [*self._spec.command, *flags], self.container)

    def read_file(self, path: str) -> bytes:
        """Return the content of a file in the server's container. Blocks, and raises EnvironmentFailure."""
        try:
            chunks, _ = self._engine.call_blocking(self._engine.api.get_archive, self.container, path)
        except docker.errors.NotFound:
            raise EnvironmentFailure(f"{self.name} has no file {path}") from None
        with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as archive:
            file = archive.extractfile(archive.getmembers()[0])
            return file.read() if file else b""

    async def write_file(self, path: str, content: bytes) -> None:
        """Create or replace a file in the server's container. Raises EnvironmentFailure."""
        await self.import_files(tar_archive(path, content))

    async def import_files(self, archive: bytes | Iterator[bytes]) -> None:
        """Unpack a tar archive at the root of the server's container. Raises EnvironmentFailure."""
        await self._engine.call(self._engine.api.put_archive, self.container, "/", archive)

    async def export_volume(self, consume: Callable[[Iterator[bytes]], None]) -> None:
        """Call ``consume`` in a thread, with a tar stream of the server's files. Raises EnvironmentFailure."""

        def export() -> None:
            chunks, _ = self._engine.api.get_archive(self.container, self._spec.volume)
            with contextlib.closing(chunks):  # the engine cannot remove the container while the stream is open
                consume(chunks)

        await self._engine.call(export)

    def _labels(self, part: str) -> dict[str, str]:
        return {CLUSTER: self._cluster, NODE: self.name, ROLE: self.role, PART: part}

    async def replace(self, image: str, command: Sequence[str] = ()) -> None:
        """Give a stopped server a container with this image, and perhaps this command. Harmless if it has both already.

        The log of the old container is lost.
        """
        await self._engine.call(self._replace, image, command or self._spec.command)

    def _replace(self, image: str, command: Sequence[str]) -> None:
        api = self._engine.api
        old = f"{self.container}-old"
        if image != self.image or command != self._spec.command:
            self._spec = msgspec.structs.replace(self._spec, command=command)
            api.rename(self.container, old)
            try:
                self._create_server(image, old)
            except BaseException:
                api.rename(old, self.container)
                raise
            self.image = image
        remove_container(self._engine, old)  # the volume stays, because the new container uses it

    async def renew(self, command: Sequence[str]) -> None:
        """Replace the container of a stopped server by one with this command. Its files and its log are lost."""
        await self._engine.call(remove_container, self._engine, self.container)
        if self.disk:
            await self.disk.call(self.disk.files.wipe)
        self._spec = msgspec.structs.replace(self._spec, command=command)
        await self._engine.call(self._create_server, self.image)

    async def find_network(self) -> None:
        """Find the process that holds the node's network, and a way into it that works with our rights.

        Raises:
            EnvironmentFailure: there is none, for instance because the machine was restarted.
        """
        found: dict[str, Any] = {}
        with contextlib.suppress(docker.errors.NotFound):
            found = await self._engine.call(self._engine.api.inspect_container, self._pause)
        if not found or not found["State"]["Running"]:
            raise EnvironmentFailure(
                f"the network of {self.name} is gone: "
                f"remove the cluster with `quorumquake cluster down {self._cluster}`"
            )
        await self._enter_network(found)

    async def _enter_network(self, pause_container: dict[str, Any]) -> None:
        if is_privileged():
            self.network = NetworkNamespace(self.name, self.address, pause_container["State"]["Pid"], self.port)
        elif self.network is None:
            self.network = HelpedNamespace(self._engine, self.name, self.address, pause_container["Id"])

    async def close(self) -> None:
        """Remove the node's helper, if it has one."""
        if isinstance(self.network, HelpedNamespace):
            await self.network.close()

    async def remove(self) -> None:
        """Remove all containers, and the disk."""
        await self.close()
        await self._engine.call(remove_container, self._engine, self.container)
        await self._engine.call(remove_container, self._engine, self._pause)
        if self.disk:
            await self.disk.call(self.disk.files.remove)

    async def read_log(self, since_ns: int) -> bytes:
        """Return the last lines of the server's log since a time of the engine's clock."""
        return await self._engine.call(self._engine.api.logs, self.container, since=since_ns / SECOND, tail=_LOG_LINES)

    async def save_log(self, path: Path, since: float) -> None:
        """Append the server's log since a time (s since 1970; 0: all) to a file. Lines start with the true time."""
        await self._engine.call(self._save_log, path, since)

    def _save_log(self, path: Path, since: float) -> None:
        try:
            chunks: Iterator[bytes] = self._engine.api.logs(
                self.container, stream=True, timestamps=True, since=since or None, follow=False
            )
        except docker.errors.NotFound:
            return
        with path.open("ab") as file:
            for chunk in chunks:
                file.write(chunk)
