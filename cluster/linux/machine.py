"""All that the faults of a network need of a node: its address, and a way to run commands on it."""

import socket
from collections.abc import Sequence
from typing import Final, Protocol, runtime_checkable

import msgspec

from quorumquake.harness.core.credentials import without_secrets
from quorumquake.harness.core.errors import EnvironmentFailure

COMMAND_S: Final = 5.0  # the longest that a command may take; usually it takes a few milliseconds
TIMED_OUT: Final = 124  # the status of timeout(1) for a command that did not end
NOT_INSTALLED: Final = 127  # the status of a command whose program is missing, as in a shell


class CommandResult(msgspec.Struct, frozen=True):
    """The exit status and the output of a command."""

    status: int
    out: str
    err: str

    @property
    def complaint(self) -> str:
        """The last line of the command's output, for an error message. A user's command may print a credential."""
        lines = [line.strip() for line in without_secrets(self.err or self.out).splitlines() if line.strip()]
        return lines[-1].removeprefix("Error: ").rstrip(".") if lines else f"exit code {self.status}"


class Machine(Protocol):
    """A node with a network of its own.

    Attributes:
        address: its fixed IPv4 address.
        port: the port of its server.
    """

    name: str
    address: str
    port: int

    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a program in the node's network, with the right to change it.

        Raises:
            EnvironmentFailure: the node cannot be reached, or the program hangs.
        """
        ...


@runtime_checkable
class SharesSockets(Machine, Protocol):
    """A node on the kernel of this process. Its links can be measured precisely, and without any program."""

    async def open_sockets(self, streams: int) -> list[socket.socket]:
        """Create non-blocking sockets in the node's network: one for datagrams, then ``streams`` for connections.

        All are bound to the node's address, which proves that the network is the node's.

        Raises:
            EnvironmentFailure: the network is gone or is not the node's.
        """
        ...


async def run_checked(node: Machine, command: Sequence[str], stdin: str = "") -> str:
    """Run a command on a node; return its output.

    Raises:
        EnvironmentFailure: the command fails.
    """
    result = await node.run(command, stdin)
    if result.status:
        raise EnvironmentFailure(f"{command[0]} fails in the network of {node.name}: {result.complaint}")
    return result.out
