"""What the harness has to know about a kind of server."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import ClassVar

from quorumquake.cluster.hosts.host import Order


class ServerProfile:
    """Fits any server. A subclass knows more about one kind.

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
        """Return whether a server that accepts connections has completed its start. Asked only in doubt."""
        del role, host_port
        return True

    async def may_start(self, role: str) -> bool:
        """Return whether the other servers are ready for one of this role to start."""
        del role
        return True

    async def before_order(self, node: str, order: Order) -> None:
        """Prepare for an order to a server. A fault waits for this, so it must be short."""
