"""The faults of single requests, as the nemesis, the clients and the reports know them."""

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from typing import Any, Final

import msgspec

from quorumquake.harness.records.table.keys import table_key_name

# The kinds of requests. ``write`` is one of RawKV; the last two concern the lock of another transaction.
REQUEST_KINDS: Final = "read scan write lock prewrite commit rollback heartbeat status-check resolution".split()  # noqa: SIM905
RESOLVE_S: Final = 32.0  # client-go gives up after 30 s


class RequestFault(msgspec.Struct, frozen=True, array_like=True):
    """A fault that was injected into one request to TiKV."""

    fault: str  # delayed, lost, late, abandoned, brief-lock or former-leader
    request: str  # one of ``REQUEST_KINDS``
    key: bytes  # the first key of the request; empty if it has none
    ms: int  # by how much it was delayed or late, or the lifetime that its locks got
    start_ts: int  # of its transaction; 0 if there is none

    def note(self) -> list[Any]:
        """Return the fault as histories store it: fault, request, key without the run's prefix, and milliseconds."""
        name = self.key.split(b"/", 3)[-1] if self.key.startswith(b"qq/") else self.key
        return [self.fault, self.request, table_key_name(name) or name.decode(errors="backslashreplace"), self.ms]


DONE_TO_REQUESTS: Final[ContextVar[list[RequestFault]]] = ContextVar("DONE_TO_REQUESTS")
"""Receives the faults of the requests of this task's operation."""

SENDING_PROCESS: Final[ContextVar[int | None]] = ContextVar("SENDING_PROCESS", default=None)
"""The logical process of this task's operation, for the trace of its requests."""


class Disturbed(msgspec.Struct):
    """The request faults that were injected during one round."""

    counts: dict[str, int] = {}  # how often each fault hit each kind of request, by ``FAULT REQUEST``
    afterwards: list[list[Any]] = []  # faults after the end of their operation, each as its start_ts and its ``note``


class ClientRequests(msgspec.Struct):
    """Controls the request faults in all client processes. Each method may raise Unavailable."""

    ask_all: Callable[..., Awaitable[list[Any]]]  # calls a method of a store in each client process
    ask: Callable[..., Awaitable[Any]]  # calls such a method in one client process
    keys: tuple[bytes, bytes] | None  # the start and end of the run's keys; None if the run takes no locks
    may_have_left_locks: bool = False  # whether a fault has begun since the last ``settle``

    async def disturb(self, seed: int) -> None:
        """Start injecting request faults in all clients, drawn from ``seed``, which must be above 0."""
        self.may_have_left_locks = True
        await self.ask_all("disturb_requests", seed)

    async def drain(self) -> Disturbed:
        """Stop injecting request faults, wait for the late requests, and return the faults of all client processes."""
        each = msgspec.convert(await self.ask_all("drain_requests"), list[Disturbed])
        counts = sum((Counter(one.counts) for one in each), Counter[str]())
        return Disturbed(dict(sorted(counts.items())), [fault for one in each for fault in one.afterwards])

    async def hold(self, held: Sequence[str]) -> int:
        """Hold the requests that ``held`` names, and release all others; return how many requests were waiting.

        A name is ``KIND in REGION_ID`` or ``KIND at HOST:PORT``. A request is held for 6 s at most.
        """
        self.may_have_left_locks = True
        return sum(await self.ask_all("hold_requests", held))

    async def settle(self) -> int:
        """End all faults, and resolve the locks below the prefix of the run; return their number."""
        await self.hold(())
        await self.drain()
        self.may_have_left_locks = False  # one attempt is enough: a client that meets an expired lock resolves it
        return await self.ask("resolve_locks", *self.keys, limit_s=RESOLVE_S) if self.keys else 0
