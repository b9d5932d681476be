"""Commands and sockets inside the network namespace of a node, never in the host's own.

A namespace belongs to a thread. So only a child process, or a thread that ends afterwards, enters one. A socket stays
in the namespace in which it was created, but this process can use it anywhere. That is how a connection from one node
to another is tested without any program in the node's image.
"""

import asyncio
import contextlib
import os
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

from quorumquake.cluster.linux.machine import COMMAND_S, NOT_INSTALLED, CommandResult
from quorumquake.cluster.linux.process import CAP_NET_ADMIN, CAP_SYS_ADMIN, has_capabilities
from quorumquake.harness.core.errors import EnvironmentFailure

# The package of a program on Debian, and on RHEL.
PACKAGES: Final = frozendict({
    "iptables-restore": ("iptables", "iptables"),
    "iptables-save": ("iptables", "iptables"),
    "tc": ("iproute2", "iproute-tc"),
    "ip": ("iproute2", "iproute"),
    "nsenter": ("util-linux", "util-linux"),
})

_PATH: Final = "/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin"  # a user's PATH may lack sbin


def find_program(name: str) -> str:
    """The path of a program of the host.

    Raises:
        EnvironmentFailure: it is not installed.
    """
    found = shutil.which(name, path=f"{os.environ.get('PATH', '')}:{_PATH}")
    if found is None:
        debian, rhel = PACKAGES.get(name, (name, name))
        raise EnvironmentFailure(f"{name} is not installed (Debian: apt install {debian}; RHEL: dnf install {rhel})")
    return found


def is_privileged() -> bool:
    """Whether this process may enter namespaces and change networks."""
    return os.geteuid() == 0 and has_capabilities(CAP_SYS_ADMIN, CAP_NET_ADMIN)


@dataclass
class NetworkNamespace:
    """Implements ``SharesSockets`` for root on this machine. ``pid`` holds the node's network namespace."""

    name: str
    address: str
    pid: int
    port: int

    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a program of this machine in the node's network namespace.

        nsenter gets the namespace as an open file, because another process may reuse the pid.
        """
        enter = find_program("nsenter")
        try:
            program = find_program(command[0])
        except EnvironmentFailure as missing:
            return CommandResult(NOT_INSTALLED, "", str(missing))
        with _open_namespace(self) as namespace:
            _in_thread(lambda: _create_sockets(namespace, self.address, 0))[0].close()  # proves that it is the node's
            process = await asyncio.create_subprocess_exec(
                enter,
                f"--net=/proc/self/fd/{namespace}",
                program,
                *command[1:],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                pass_fds=(namespace,),
            )
            try:
                async with asyncio.timeout(COMMAND_S):
                    out, err = await process.communicate(stdin.encode())
            except TimeoutError:
                raise EnvironmentFailure(f"{command[0]} did not end within {COMMAND_S:g} s on {self.name}") from None
            finally:
                if process.returncode is None:
                    process.kill()
                    await process.wait()
        return CommandResult(process.returncode or 0, out.decode(errors="replace"), err.decode(errors="replace"))

    async def open_sockets(self, streams: int) -> list[socket.socket]:
        """Return one UDP socket, then ``streams`` TCP sockets, all created in this network namespace.

        A thread creates them, which takes less than a millisecond.
        """
        with _open_namespace(self) as namespace:
            return _in_thread(lambda: _create_sockets(namespace, self.address, streams))


def try_commands(commands: Sequence[Sequence[str]]) -> list[CommandResult]:
    """Run the commands from a thread in a new namespace, which contains only ``lo`` and disappears with the thread."""

    def work() -> list[CommandResult]:
        _enter("a new network namespace", os.unshare)
        return [_run_here(command) for command in commands]

    return _in_thread(work)


@contextlib.contextmanager
def _open_namespace(node: NetworkNamespace) -> Iterator[int]:
    """Open the node's namespace as a file, and make sure that it is not the host's or this process's own."""
    try:
        namespace = os.open(f"/proc/{node.pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        raise EnvironmentFailure(f"the network namespace of {node.name} is gone: process {node.pid} ended") from None
    try:
        for own in ("self", "1"):
            with contextlib.suppress(OSError):
                if os.path.samestat(os.fstat(namespace), os.stat(f"/proc/{own}/ns/net")):  # noqa: PTH116
                    raise no_own_namespace(node.name)
        yield namespace
    finally:
        os.close(namespace)


def no_own_namespace(node: str) -> EnvironmentFailure:
    """The error for a node that shares the network namespace of the host."""
    return EnvironmentFailure(f"{node} has no network namespace of its own: nothing was changed")


def _create_sockets(namespace: int, address: str, streams: int) -> list[socket.socket]:
    """Enter the namespace and create the sockets. Call this only in a thread that ends afterwards."""
    _enter("the network namespace", os.setns, namespace)
    sockets = []
    try:
        for kind in (socket.SOCK_DGRAM, *[socket.SOCK_STREAM] * streams):
            sockets.append(socket.socket(socket.AF_INET, kind | socket.SOCK_NONBLOCK))
            sockets[-1].bind((address, 0))
    except OSError as error:
        for each in sockets:
            each.close()
        raise EnvironmentFailure(f"the network namespace does not belong to {address}: {error.strerror}") from None
    return sockets


def _enter(what: str, call: Callable[..., None], *arguments: int) -> None:
    with EnvironmentFailure.wrapping(OSError, f"cannot enter {what}"):
        call(*arguments, os.CLONE_NEWNET)


def _run_here(command: Sequence[str]) -> CommandResult:
    try:
        program = find_program(command[0])
        ran = subprocess.run([program, *command[1:]], capture_output=True, text=True, timeout=COMMAND_S, check=False)  # noqa: S603
    except EnvironmentFailure as missing:
        return CommandResult(NOT_INSTALLED, "", str(missing))
    except (OSError, subprocess.TimeoutExpired) as error:
        return CommandResult(126, "", str(error))
    return CommandResult(ran.returncode, ran.stdout, ran.stderr)


def _in_thread[T](work: Callable[[], T]) -> T:
    """Run ``work`` in a new thread that does nothing else, because it may stay in another namespace."""
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(work).result()
