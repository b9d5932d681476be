"""Ends a run with ``raft`` or ``churn`` by the operation ``settle``, which waits for regions and locks to come to rest.

Clients need only a majority of each region, and only the regions of their keys. So they notice neither a replica that
is stuck, nor a merge or a lock that blocks other keys.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.run import settling
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.generators import at_times, on_nemesis, phases
from quorumquake.harness.core.interfaces import Checker, Generator
from quorumquake.harness.core.op import INFO, NEMESIS, SETTLE, Op
from quorumquake.harness.core.settling import SettleResult
from quorumquake.harness.feature import CheckCase, Feature, NemesisOps, Phase, wrapped_store
from quorumquake.harness.features.settling.locks import LockProbe
from quorumquake.nemesis.registry import CHURN, RAFT

PATIENCE_S: Final = 90.0  # without progress; an election takes up to 20 s, and a region reports to PD every 60 s
PAUSE_S: Final = 0.5  # between two looks
HTTP_S: Final = 10.0  # for an answer of PD or of a status port


async def wait_until_settled(look: Callable[[], Awaitable[list[str]]]) -> list[str]:
    """Call ``look`` until it returns no obstacle, or their number has not fallen for a long time; return the last."""
    clock = asyncio.get_running_loop()
    fewest = math.inf
    deadline = math.inf
    while obstacles := await look():
        if len(obstacles) < fewest:
            fewest = len(obstacles)
            deadline = clock.time() + PATIENCE_S
        elif clock.time() >= deadline:
            break
        await asyncio.sleep(PAUSE_S)
    return obstacles


class Settling(Feature):
    """Adds ``settle`` and its checker. It follows the final reads, so these still meet what the faults have left."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.docker is not None and not {RAFT, CHURN}.isdisjoint(spec.nemesis)

    def join(self) -> bool:
        from quorumquake.cluster.tikv.clients.client_go import build  # noqa: PLC0415 (a check loads no client)

        if not build.is_available():
            self.run.warn(f"without Go {build.needed_go()}, the run cannot verify that regions and locks settle")
            return False
        return True

    def nemesis_ops(self) -> NemesisOps:
        return {SETTLE: self._carry_out}

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        if phase != "final":
            return generator
        return phases(generator, on_nemesis(at_times([(0, Op(-1, 0, NEMESIS, INFO, SETTLE, {}))])))

    async def _carry_out(self, op: Op) -> Op:
        return op.replace(value=msgspec.to_builtins(await self._settle()))

    async def _settle(self) -> SettleResult:
        """Wait for the regions and the locks, with a new client of client-go that no fault has touched."""
        from quorumquake.cluster.tikv.access import Access  # noqa: PLC0415 (a check loads no client)
        from quorumquake.cluster.tikv.pd_api import PdApi  # noqa: PLC0415
        from quorumquake.harness.features.settling.regions import RegionProbe  # noqa: PLC0415
        from quorumquake.harness.workers.own_client import own_clients  # noqa: PLC0415

        cluster = self.run.cluster
        access = Access.of(self.spec)
        async with own_clients(self.run) as stores, contextlib.AsyncExitStack() as stack:
            api = PdApi(cluster.pd_addresses, HTTP_S, access)
            stack.push_async_callback(api.close)
            http = await stack.enter_async_context(access.http_client(HTTP_S))
            store = stores.open()
            # The probes write between the keys of the workload, so the change feed has them too.
            writer = wrapped_store(self.run.features.having(Feature.wrap_store), store)
            regions = RegionProbe(api, writer, http, facilities_of(cluster).name_at)
            locks = LockProbe(store.sweep_locks)

            async def look() -> list[str]:
                obstacles = await regions.look()
                return obstacles if access.raw else obstacles + await locks.look()

            unsettled = await wait_until_settled(look)
        return SettleResult(
            regions=len(regions.settled),
            replicas=sum(regions.settled.values()),
            resolved=len(locks.resolved),
            alive=locks.alive,
            survivors=locks.survivors(),
            unsettled=unsettled,
        )

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        if not case.is_whole or SETTLE not in case.history.f_names:
            return checkers
        return [*checkers, Invariant(settling.NAME, settling.find_stuck_locks, settling.describe_settling)]
