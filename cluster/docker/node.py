"""A node of a cluster in Docker: a pause container, which holds its network, and the container of its server."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final, Literal, TypeVar

import docker.errors
import docker.types
import msgspec

from quorumquake.cluster.docker.engine import Engine
from quorumquake.cluster.docker.exits import OrderedStops
from quorumquake.cluster.docker.images import PAUSE_IMAGE, PAUSE_PROGRAM, tar_archive
from quorumquake.cluster.docker.layout import CONFIG, NETWORK_PART, SERVER_PART, VOLUME, Layout, NodeSpec
from quorumquake.cluster.linux.netns import NetNode
from quorumquake.cluster.tikv.pd_api import PdApi, until
from quorumquake.harness.core.aio import shield
from quorumquake.harness.core.errors import EnvironmentFailure

T = TypeVar("T")

# From SIGTERM to SIGKILL. TiKV first moves its leaders away, for up to 20 s (``server.graceful-shutdown-timeout``), and
# needed 22 s in all.
STOP_S: Final = 40
STATE_S: Final = 10.0  # for a server to reach the state that it should have
PD_S: Final = 10.0  # for PD to elect a leader before a store starts
_LOG_OPTIONS: Final = {"max-size": "500m", "max-file": "2"}

Status = Literal["running", "paused", "dead", "gone"]


class ServerState(msgspec.Struct, frozen=True):
    """The engine's information about a server.

    Attributes:
        status: what the process does; ``gone`` if there is no container.
        pid: the number of the process on the host, 0 if there is none.
        exit_code: the exit code of the last process that ended.
    """

    status: Status
    pid: int = 0
    exit_code: int = 0


class DockerNode:
    """The two containers of a node.

    Attributes:
        spec: its name, role and address.
        network: its network, as ``find_network`` found it.
        tag: the tag of the server's image.
    """

    def __init__(self, engine: Engine, layout: Layout, spec: NodeSpec, stops: OrderedStops, api: PdApi) -> None:
        self.spec = spec
        self.name = spec.name
        self.network: NetNode | None = None
        self.tag = layout.options.version
        self._engine = engine
        self._layout = layout
        self._stops = stops
        self._api = api
        self._pause = layout.container(spec.name, NETWORK_PART)
        self._server = layout.container(spec.name, SERVER_PART)
        self._one_call = asyncio.Lock()

    async def create(self, config: bytes) -> None:
        """Create both containers and start the pause container.

        Raises:
            EnvironmentFailure: Docker refuses.
        """
        await self._engine.call(self._create, config)

    def _create(self, config: bytes) -> None:
        api, layout, spec = self._engine.api, self._layout, self.spec
        endpoint = api.create_endpoint_config(ipv4_address=spec.address)
        api.create_container(
            PAUSE_IMAGE,
            name=self._pause,
            entrypoint=[PAUSE_PROGRAM],
            hostname=spec.name,
            labels=layout.labels(spec, NETWORK_PART),
            networking_config=api.create_networking_config({layout.network: endpoint}),
            host_config=api.create_host_config(),
        )
        api.start(self._pause)
        self._create_server(self.tag)
        api.put_archive(self._server, "/", tar_archive(CONFIG, config))

    def _create_server(self, tag: str, predecessor: str = "") -> None:
        """Create the container of the server, with the files of its predecessor if there is one."""
        api, layout, spec = self._engine.api, self._layout, self.spec
        program, *flags = layout.command(spec)
        api.create_container(
            layout.image(spec.role, tag),
            name=self._server,
            entrypoint=[program],
            command=flags,
            labels=layout.labels(spec, SERVER_PART),
            volumes=None if predecessor else [VOLUME],
            host_config=api.create_host_config(
                network_mode=f"container:{self._pause}",
                log_config=docker.types.LogConfig(type="json-file", config=_LOG_OPTIONS),
                volumes_from=[predecessor] if predecessor else None,
            ),
        )

    async def replace(self, tag: str) -> None:
        """Replace the container of a stopped server by one of the image with this tag. Harmless if it has that already.

        The log of the old container is lost.
        """
        await self._call(self._replace, tag)

    def _replace(self, tag: str) -> None:
        api, old = self._engine.api, f"{self._server}-old"
        if tag != self.tag:
            api.rename(self._server, old)
            try:
                self._create_server(tag, old)
            except BaseException:
                api.rename(old, self._server)
                raise
            self.tag = tag
        remove_container(self._engine, old)  # the volume stays, because the new container uses it

    async def find_network(self) -> None:
        """Find the process that holds the node's network.

        Raises:
            EnvironmentFailure: there is none, for instance because the machine was restarted.
        """
        found: dict[str, Any] = {}
        with contextlib.suppress(docker.errors.NotFound):
            found = await self._engine.call(self._engine.api.inspect_container, self._pause)
        if not found or not found["State"]["Running"]:
            raise EnvironmentFailure(
                f"the network of {self.name} is gone: "
                f"remove the cluster with `quorumquake cluster down {self._layout.name}`"
            )
        self.network = NetNode(self.name, self.spec.address, found["State"]["Pid"], self.spec.port, found["Id"])

    async def remove(self) -> None:
        """Remove both containers."""
        await self._engine.call(remove_container, self._engine, self._server)
        await self._engine.call(remove_container, self._engine, self._pause)

    # Each of the following five is harmless if the server is in that state already.

    async def start(self) -> ServerState:
        """Start the server from its disk; a store when PD hands out timestamps, or after 10 s without them."""
        if self.spec.role == "tikv":
            await until(self._api.leader, bool, PD_S)
        await self._call(self._start)
        return await self.state()  # it may have given up already

    def _start(self) -> None:
        self._stops.end(self.name)  # only now, because an earlier call may have stopped the server late
        self._engine.api.start(self._server)

    async def start_again(self) -> None:
        """Start a server that gave up while it started, unless a fault holds it down or PD hands out no timestamps."""
        if self.spec.role == "pd" or await self._api.leader():
            # If the engine refuses, the server stays down, and the run reports that.
            with contextlib.suppress(EnvironmentFailure):
                await self._call(self._start_again)

    def _start_again(self) -> None:
        if not self._stops.is_down(self.name):
            self._engine.api.start(self._server)

    async def answers(self) -> bool:
        """Whether the server accepts a connection."""
        try:
            async with asyncio.timeout(1.0):
                _, writer = await asyncio.open_connection(self.spec.address, self.spec.port)
        except (OSError, TimeoutError):
            return False
        writer.close()
        return True

    async def kill(self) -> ServerState:
        """Send SIGKILL. Without root, a frozen server runs for a moment before it dies."""
        state = await self.state()
        if state.status == "gone":
            return state
        self._stops.begin(self.name)
        if state.status == "paused":
            if state.pid and os.geteuid() == 0:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(state.pid, signal.SIGKILL)  # it takes effect on resuming; the engine would refuse it
            await self.resume()
        with contextlib.suppress(EnvironmentFailure):  # it has just ended
            await self._call(self._engine.api.kill, self._server, "SIGKILL")
        return await self._until("dead")

    async def stop(self) -> ServerState:
        """Send SIGTERM, and SIGKILL if the server does not end in time."""
        self._stops.begin(self.name)
        await self._call(self._engine.api.stop, self._server, timeout=STOP_S)
        return await self._until("dead")

    async def pause(self) -> ServerState:
        """Freeze the server."""
        if (await self.state()).status == "running":
            await self._call(self._engine.api.pause, self._server)
        return await self._until("paused")

    async def resume(self) -> ServerState:
        """Resume a frozen server."""
        if (await self.state()).status == "paused":
            with contextlib.suppress(EnvironmentFailure):  # it was killed while it was frozen
                await self._call(self._engine.api.unpause, self._server)
        state = await self.state()
        return state if state.status == "dead" else await self._until("running")

    async def state(self) -> ServerState:
        """Ask the engine for the server's state."""
        return await self._call(self._state)

    def _state(self) -> ServerState:
        try:
            state = self._engine.api.inspect_container(self._server)["State"]
        except docker.errors.NotFound:
            return ServerState("gone")
        running = state["Running"]
        status: Status = "paused" if state["Paused"] else "running" if running else "dead"
        return ServerState(status, state["Pid"] if running else 0, state["ExitCode"])

    async def _until(self, status: Status) -> ServerState:
        """Wait for a state; return the last one if it does not come in time."""
        deadline = time.monotonic() + STATE_S
        while True:
            state = await self.state()
            if state.status == status or time.monotonic() > deadline:
                return state
            await asyncio.sleep(0.02)

    async def _call(self, function: Callable[..., T], *arguments: Any, **options: Any) -> T:
        """Call the engine, one call at a time.

        The engine completes a call even if its caller is cancelled. The next call waits for that; otherwise a slow stop
        could end a server that the healing has found running.
        """
        await self._one_call.acquire()
        call = asyncio.ensure_future(self._engine.call(function, *arguments, **options))
        call.add_done_callback(self._call_ended)
        return await shield(call)

    def _call_ended(self, call: asyncio.Future[Any]) -> None:
        self._one_call.release()
        if not call.cancelled():
            call.exception()  # marks the error as seen, because a cancelled caller does not look at it

    async def save_log(self, path: Path, since: float) -> None:
        """Append the server's log since a time (s since 1970; 0: all) to a file. Lines start with the true time."""
        await self._engine.call(self._save_log, path, since)

    def _save_log(self, path: Path, since: float) -> None:
        try:
            chunks: Iterator[bytes] = self._engine.api.logs(
                self._server, stream=True, timestamps=True, since=since or None, follow=False
            )
        except docker.errors.NotFound:
            return
        with path.open("ab") as file:
            for chunk in chunks:
                file.write(chunk)


def remove_container(engine: Engine, container: str) -> None:
    """Remove a container in any state, if it exists. Blocks."""
    api = engine.api
    with contextlib.suppress(docker.errors.APIError):
        api.unpause(container)  # a frozen container cannot be removed
    try:
        api.remove_container(container, force=True, v=True)
    except docker.errors.NotFound:
        pass
    except docker.errors.APIError as error:
        if "already in progress" not in str(error):  # another process is removing it
            raise
