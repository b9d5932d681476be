"""Network faults for users who may use Docker but are not root on the host: helper containers.

A helper container shares the network namespace of one node. It has the labels of that node, so it is removed together
with the cluster. If the harness is killed, its helpers end by themselves after ten minutes.
"""

import asyncio
import contextlib
import os
import secrets
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import docker.errors

from quorumquake.cluster.hosts.docker.engine import CLUSTER, HELPER_PART, NODE, PART, Engine, execute, remove_container
from quorumquake.cluster.hosts.docker.images import PAUSE_IMAGE, ensure_pause_image
from quorumquake.cluster.hosts.docker.ownership import temporary_folder
from quorumquake.cluster.linux import netns
from quorumquake.cluster.linux.machine import COMMAND_S, NOT_INSTALLED, TIMED_OUT, CommandResult
from quorumquake.cluster.linux.netns import find_program, is_privileged, no_own_namespace
from quorumquake.cluster.linux.process import base_python
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import shield

LIFETIME_S: Final = 600
_REPLACE_AFTER_S: Final = LIFETIME_S - 60

_FOLDER: Final = "/quorumquake"  # where the helper sees the folder for sockets
HOST_PATHS: Final = ("/usr", "/lib", "/lib32", "/lib64", "/sbin", "/bin", "/etc/alternatives", "/etc/ld.so.cache")
_WITH_INPUT: Final = 'printf %s "$1" | { shift; "$@"; }'
_SOCKETS_PER_MESSAGE: Final = 100  # the kernel accepts 253
_SEND_SOCKETS: Final = f"""
import socket, sys
path, address, streams = sys.argv[1:]
sockets = []
for kind in [socket.SOCK_DGRAM] + [socket.SOCK_STREAM] * int(streams):
    sockets.append(socket.socket(socket.AF_INET, kind))
    sockets[-1].bind((address, 0))
with socket.socket(socket.AF_UNIX) as connection:
    connection.connect(path)
    for k in range(0, len(sockets), {_SOCKETS_PER_MESSAGE}):
        socket.send_fds(connection, [b"x"], [each.fileno() for each in sockets[k : k + {_SOCKETS_PER_MESSAGE}]])
"""


def host_programs() -> list[str]:
    """Return the read-only mounts that give a helper the programs of this machine, and this Python."""
    paths = [path for path in HOST_PATHS if Path(path).exists()]  # Docker would create a missing one
    python = Path(sys.base_prefix).resolve()  # a version manager may link to it
    if not python.is_relative_to("/usr"):
        paths.append(str(python))
    return [f"{path}:{path}:ro" for path in paths]


def host_environment() -> dict[str, str]:
    """Return the variables that this Python may need to start, as that of GitHub's setup-python does."""
    return {name: os.environ[name] for name in ("LD_LIBRARY_PATH",) if name in os.environ}


def helper_name(labels: Mapping[str, str]) -> str:
    """Return a new name for a helper of the container with these labels."""
    names = [labels[label] for label in (CLUSTER, NODE) if label in labels]
    return "-".join(["qq", *names, "helper", secrets.token_hex(3)])


class HelperContainer:
    """A container that may change the network of one namespace, and nothing else.

    It uses the pause image, so no registry is needed. Its programs are those of the host, mounted read-only. Sockets
    that it creates are passed to this process through a Unix socket. All calls block.

    Args:
        engine: the Docker engine.
        network_mode: Docker's description of the namespace.
        labels: the labels of the container.
        folder: a folder of this user for Unix sockets. It must exist as long as the container.

    Raises:
        EnvironmentFailure: the container cannot be created.
        docker.errors.NotFound: the container that holds the namespace is gone. All methods raise this, too, when the
            helper itself is gone.
    """

    def __init__(self, engine: Engine, network_mode: str, labels: dict[str, str], folder: Path) -> None:
        self._engine = engine
        self._folder = folder
        host_config = engine.api.create_host_config(
            network_mode=network_mode,
            auto_remove=True,
            binds=[*host_programs(), f"{folder}:{_FOLDER}"],
            tmpfs={"/run": ""},  # for the lock of iptables
            cap_drop=["ALL"],
            cap_add=["NET_ADMIN", "NET_RAW"],  # the older iptables uses a raw socket
            security_opt=["no-new-privileges", "label=disable"],  # SELinux would block the Unix socket
        )
        created = engine.call_blocking(
            engine.api.create_container,
            PAUSE_IMAGE,
            name=helper_name(labels),
            entrypoint=[find_program("sleep"), str(LIFETIME_S)],
            environment=host_environment(),
            labels={**labels, PART: HELPER_PART},
            host_config=host_config,
        )
        self._id = str(created["Id"])
        try:
            engine.call_blocking(engine.api.start, self._id)
        except BaseException:
            self.remove()
            raise

    def remove(self) -> None:
        """Remove the container, if it exists."""
        self._engine.call_blocking(remove_container, self._engine, self._id)

    def execute(self, command: Sequence[str], stdin: str = "", user: str = "") -> CommandResult:
        """Run a program of the host in the container."""
        program, *arguments = command
        try:
            program = program if "/" in program else find_program(program)
            words = [find_program("timeout"), f"{COMMAND_S:g}", program, *arguments]
        except EnvironmentFailure as missing:
            return CommandResult(NOT_INSTALLED, "", str(missing))
        if stdin:
            words = [find_program("sh"), "-c", _WITH_INPUT, "sh", stdin, *words]
        try:
            return execute(self._engine, self._id, words, user)
        except EnvironmentFailure as failure:
            if "is not running" in str(failure):
                raise docker.errors.NotFound(str(failure)) from None
            raise

    def open_sockets(self, address: str, streams: int) -> list[socket.socket]:
        """Create sockets in the container, as ``SharesSockets.open_sockets`` describes them.

        Raises:
            EnvironmentFailure: the sockets cannot be created, for instance because the address is another node's.
        """
        path = self._folder / self._id[:12]
        command = [base_python(), "-I", "-S", "-c", _SEND_SOCKETS, f"{_FOLDER}/{path.name}", address, str(streams)]
        with socket.socket(socket.AF_UNIX) as server:
            server.bind(str(path))
            try:
                server.listen()
                server.setblocking(False)
                # Run it as this user, who owns the folder. The helper's root may not write there.
                result = self.execute(command, user=f"{os.getuid()}:{os.getgid()}")
                if result.status:
                    raise EnvironmentFailure(f"a helper container cannot use the address {address}: {result.complaint}")
                with server.accept()[0] as connection:
                    return _receive_sockets(connection, streams + 1)
            finally:
                path.unlink()


def _receive_sockets(connection: socket.socket, count: int) -> list[socket.socket]:
    sockets: list[socket.socket] = []
    while len(sockets) < count:
        _, numbers, _, _ = socket.recv_fds(connection, 1, _SOCKETS_PER_MESSAGE)
        if not numbers:
            _close_sockets(sockets)
            raise EnvironmentFailure("a helper container could not pass on all sockets: too many files are open")
        sockets += [socket.socket(fileno=number) for number in numbers]
    for each in sockets:
        each.setblocking(False)
    return sockets


def _close_sockets(sockets: Any) -> None:
    """Close all sockets of a list; ignore any other value."""
    if not isinstance(sockets, list):
        return
    for each in sockets:
        with contextlib.suppress(OSError):
            each.close()


def try_commands(engine: Engine, commands: Sequence[Sequence[str]]) -> list[CommandResult]:
    """Try commands in a throwaway network namespace; without root, in a helper that belongs to no node.

    Raises:
        EnvironmentFailure: helper containers do not work here.
    """
    if is_privileged():
        return netns.try_commands(commands)
    engine.call_blocking(ensure_pause_image, engine)
    with temporary_folder() as folder:
        helper = HelperContainer(engine, "none", {}, Path(folder))
        try:
            _close_sockets(helper.open_sockets("127.0.0.1", 0))
            return [helper.execute(command) for command in commands]
        finally:
            helper.remove()


class HelpedNamespace:
    """The network of a node, entered by a helper that is created when it is needed. ``container`` holds the network."""

    def __init__(self, engine: Engine, node: str, address: str, container: str) -> None:
        self._engine = engine
        self._node = node
        self._address = address
        self._container = container
        self._helper: HelperContainer | None = None
        self._replace_at = 0.0
        self._lock = asyncio.Lock()
        self._folder: tempfile.TemporaryDirectory[str] | None = None

    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a program of this machine in the helper."""
        result = await self._in_helper(lambda helper: helper.execute(command, stdin))
        if result.status == TIMED_OUT:
            raise EnvironmentFailure(f"{command[0]} did not end within {COMMAND_S:g} s on {self._node}")
        return result

    async def open_sockets(self, streams: int) -> list[socket.socket]:
        """Return one UDP socket, then ``streams`` TCP sockets, made by a helper container in the node's network."""
        return await self._in_helper(lambda helper: helper.open_sockets(self._address, streams))

    async def close(self) -> None:
        """Remove the helper. One that cannot be removed ends by itself."""
        helper, self._helper = self._helper, None
        if helper is not None:
            with contextlib.suppress(EnvironmentFailure):
                await asyncio.to_thread(helper.remove)
        if self._folder is not None:
            self._folder.cleanup()
            self._folder = None

    async def _in_helper[T](self, work: Callable[[HelperContainer], T]) -> T:
        """Call ``work`` with the helper container, in a thread, and return its result.

        A cancelled call waits for the thread, so that it cannot overlap with the next call.
        """
        self._folder = self._folder or temporary_folder()
        async with self._lock:
            task = asyncio.create_task(asyncio.to_thread(self._work, Path(self._folder.name), work))
            try:
                return await shield(task)
            except asyncio.CancelledError:
                await asyncio.wait([task])
                if not task.cancelled() and task.exception() is None:
                    _close_sockets(task.result())
                raise

    def _work[T](self, folder: Path, work: Callable[[HelperContainer], T]) -> T:
        try:
            return work(self._current(folder))
        except docker.errors.NotFound:  # the helper was removed
            self._helper = None
            return work(self._current(folder))

    def _current(self, folder: Path) -> HelperContainer:
        if self._helper is None or time.monotonic() > self._replace_at:
            if self._helper is not None:
                self._helper.remove()
            self._replace_at = time.monotonic() + _REPLACE_AFTER_S
            self._helper = self._create(folder)
        return self._helper

    def _create(self, folder: Path) -> HelperContainer:
        """Create a helper in the node's namespace, and make sure that this is the node's own."""
        try:
            inspected = self._engine.call_blocking(self._engine.api.inspect_container, self._container)
            labels = inspected["Config"].get("Labels") or {}
            helper = HelperContainer(self._engine, f"container:{self._container}", labels, folder)
        except docker.errors.NotFound:
            raise EnvironmentFailure(f"the network namespace of {self._node} is gone: so is its container") from None
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(helper.remove)
            namespace = helper.execute(["readlink", "/proc/self/ns/net"])
            if namespace.status or namespace.out.strip() == os.readlink("/proc/self/ns/net"):  # noqa: PTH115
                raise no_own_namespace(self._node)
            _close_sockets(helper.open_sockets(self._address, 0))
            on_failure.pop_all()
        return helper
