"""The faults of single requests, as the nemesis, the clients and the reports know them."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any, Final

import msgspec

# The kinds of requests. ``write`` is one of RawKV; the last two concern the lock of another transaction.
REQUEST_KINDS: Final = (
    *("read", "scan", "write", "lock", "prewrite", "commit", "rollback", "heartbeat"),
    *("status-check", "resolution"),
)


class RequestFault(msgspec.Struct, frozen=True, array_like=True):
    """What was done to one request.

    Attributes:
        fault: ``delayed``, ``lost``, ``late``, ``abandoned``, ``brief-lock`` or ``former-leader``.
        request: one of ``REQUEST_KINDS``.
        key: its first key; empty if it has none.
        ms: by how much it was delayed or late, or the lifetime that its locks got.
        start_ts: of its transaction; 0 if there is none.
    """

    fault: str
    request: str
    key: bytes
    ms: int
    start_ts: int

    def note(self) -> list[Any]:
        """Return it as the history has it: the key without the prefix of the run, and no timestamp."""
        name = self.key.split(b"/", 3)[-1] if self.key.startswith(b"qq/") else self.key
        return [self.fault, self.request, name.decode(errors="backslashreplace"), self.ms]


DONE_TO_REQUESTS: Final[ContextVar[list[RequestFault]]] = ContextVar("DONE_TO_REQUESTS")
"""Receives the faults of the requests of this task's operation."""


class Disturbed(msgspec.Struct):
    """What the faults have done for some time.

    Attributes:
        counts: how often each fault hit each kind of request, by ``FAULT REQUEST``.
        afterwards: faults that came after the end of their operation, each as its start_ts and its ``note``.
    """

    counts: dict[str, int] = {}
    afterwards: list[list[Any]] = []
