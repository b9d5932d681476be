"""Passes the faults of single requests from the nemesis to all client processes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

import msgspec

from quorumquake.cluster.api.requests import Disturbed
from quorumquake.harness.core.interfaces import Workload
from quorumquake.workloads.parts.client import Keyspace
from quorumquake.workloads.parts.registry import traits_of

RESOLVE_S: Final = 32.0  # client-go gives up after 30 s


class RequestFaults:
    """Implements ``cluster.facilities.ClientRequests`` with ``ask_all`` and ``ask`` of a ``WorkerPool``."""

    def __init__(
        self,
        ask_all: Callable[..., Awaitable[list[Any]]],
        ask: Callable[..., Awaitable[Any]],
        workload: Workload,
        run_id: str,
    ) -> None:
        self._ask_all, self._ask = ask_all, ask
        self._keys = Keyspace(workload.name, run_id) if traits_of(workload).has_transactions else None
        self.may_have_left_locks = False

    async def disturb(self, seed: int) -> None:
        """Start the faults."""
        self.may_have_left_locks = True
        await self._ask_all("disturb_requests", seed)

    async def drain(self) -> Disturbed:
        """End the faults, and add up what they did."""
        each = msgspec.convert(await self._ask_all("drain_requests"), list[Disturbed])
        counts = sum((Counter(one.counts) for one in each), Counter[str]())
        return Disturbed(dict(sorted(counts.items())), [fault for one in each for fault in one.afterwards])

    async def hold(self, held: Sequence[str]) -> int:
        """Hold these requests, and release all others; return how many were waiting."""
        self.may_have_left_locks = True
        return sum(await self._ask_all("hold_requests", held))

    async def settle(self) -> int:
        """End all faults, and resolve the locks below the prefix of the run; return their number."""
        await self.hold(())
        await self.drain()
        self.may_have_left_locks = False  # one attempt is enough: a client that meets an expired lock resolves it
        keys = self._keys
        return await self._ask("resolve_locks", keys.start, keys.end, limit_s=RESOLVE_S) if keys else 0
