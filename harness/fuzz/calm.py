"""Repeats the programs that have lost a lock, and proves calm: that no leader or region changed meanwhile."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.fuzz.lost_locks import find_lost_lock
from quorumquake.checkers.fuzz.programs import judge
from quorumquake.cluster.api.stalls import Probes
from quorumquake.cluster.tikv.stalls import ProbedCluster, open_probes
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.records.fuzz.steps import ORDERS, Program, Trace
from quorumquake.harness.records.stalls.probes import ReplicaState

RunPrograms = Callable[[Sequence[Program]], Awaitable[list[Trace | None]]]

_ATTEMPTS: Final = 2  # after a merge, the next program splits a region


async def confirm_lost_locks(
    traces: Sequence[Trace | None], run: RunPrograms, cluster: ProbedCluster
) -> dict[int, Trace]:
    """Repeat the programs that lost a lock, without their changes of regions; return the new traces by position.

    No fault may be in force. Without a proof of calm, a new trace can still show another violation.
    """
    suspects = {
        at: each.program.without(ORDERS)
        for at, each in enumerate(traces)
        if each and find_lost_lock(each) and not judge(each)
    }
    found: dict[int, Trace] = {}
    if not suspects:
        return found
    with contextlib.suppress(EnvironmentFailure):  # then nothing is proved
        async with open_probes(cluster) as probes:
            for _ in range(_ATTEMPTS):
                before = await _reigns(probes)
                again = await run(list(suspects.values()))
                is_calm = bool(before) and before == await _reigns(probes)
                found = {at: replace(each, is_calm=is_calm) for at, each in zip(suspects, again, strict=True) if each}
                if is_calm or any(map(judge, found.values())):
                    break
    return found


async def _reigns(probes: Probes) -> dict[int, tuple[int, tuple[int, int]]]:
    """Return the term and the epoch of each region, as its leader has them; nothing if any is unknown.

    A new leader has a higher term, and so has a restarted leader. A split, a merge or a move raises the epoch.
    """
    answers = [await probes.routes(member) for member in await probes.members()]
    routes = next((each for each in answers if not isinstance(each, str)), [])
    if [each.end for each in routes[:-1]] != [each.start for each in routes[1:]]:
        return {}
    reigns = {}
    for route in routes:
        state = await probes.replica(route, route.leader)
        if not isinstance(state, ReplicaState) or state.role != "leader" or state.epoch != route.epoch:
            return {}
        reigns[route.id] = (state.term, state.epoch)
    return reigns
