"""A way to reach a node, and what is known about its server. tests/recipes/cluster.md adds both."""

import re
from collections.abc import Sequence
from typing import ClassVar, Final, Literal, Protocol

import msgspec

from quorumquake.cluster.linux.machine import Machine

# From SIGTERM to SIGKILL. A database may first hand its work to its peers: one needed 22 s for that.
STOP_S: Final = 40

Status = Literal["running", "paused", "dead", "gone"]
Order = Literal["start", "stop", "kill", "pause", "resume"]


class MachineLimits(msgspec.Struct, frozen=True):
    """What a machine gives to a server: open files, and bytes of the disk. None where that is not known."""

    open_files: int | None = None
    free_space: int | None = None
    disk_size: int = 0


class ServerState(msgspec.Struct, frozen=True):
    """What a server does now.

    Attributes:
        status: what the process does; ``gone`` if the node has been removed.
        pid: the number of the process, 0 if there is none, or if it is not known.
        exit_code: the exit code of the last process that ended.
    """

    status: Status
    pid: int = 0
    exit_code: int = 0


class Host(Machine, Protocol):
    """A node with one server. Besides ``run``, it needs two methods. The harness calls these one at a time.

    Attributes:
        role: what the server is, in any word. A majority counts among the servers of one role.
    """

    role: str

    async def state(self) -> ServerState:
        """Ask for the state of the server.

        Raises:
            EnvironmentFailure: the node cannot be reached.
        """
        ...

    async def order(self, order: Order) -> None:
        """Start the server from its disk, end it, freeze it or let it continue. The harness then waits for its state.

        ``stop`` sends SIGTERM, and SIGKILL after ``STOP_S``. ``kill`` sends SIGKILL. Both also end a frozen server.
        The harness gives no order if the server is in that state already, but it may end by itself at any time.

        Raises:
            EnvironmentFailure: the node cannot be reached, or refuses.
        """
        ...


class ServerProfile:
    """What the harness has to know about a kind of server. This class fits any server; a subclass knows more.

    Attributes:
        panic: finds the line of a log at which a crash begins; here those of Rust and Go.
    """

    panic: ClassVar[re.Pattern[str]] = re.compile(
        r"^thread '.*' panicked at|^panic: |^fatal error: |^SIG(?:SEGV|BUS|FPE|ILL|ABRT): "
    )

    def has_served(self, log: Sequence[str]) -> bool:
        """Return whether the log shows that the server had completed its start."""
        del log
        return False

    def gave_up(self, log: Sequence[str]) -> bool:
        """Return whether the log shows that the server gave up its start, even if it had opened its port."""
        del log
        return False

    async def is_up(self, role: str, host_port: str) -> bool:
        """Return whether a server that accepts connections has completed its start; by default True.

        The harness asks only if the start may fail, for instance because the server's data may be damaged.
        """
        del role, host_port
        return True

    async def may_start(self, role: str) -> bool:
        """Return whether the other servers are ready for one of this role to start."""
        del role
        return True

    async def before_order(self, node: str, order: Order) -> None:
        """Prepare for an order to a server. A fault waits for this, so it must be short."""
