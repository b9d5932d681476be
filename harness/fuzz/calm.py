"""Repeats the programs that have lost a lock, and proves that no leader or region changed meanwhile (``is_calm``)."""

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
        at: trace.program.without(ORDERS)
        for at, trace in enumerate(traces)
        if trace and find_lost_lock(trace) and not judge(trace)
    }
    found: dict[int, Trace] = {}
    if not suspects:
        return found
    with contextlib.suppress(EnvironmentFailure):  # then nothing is proved
        async with open_probes(cluster) as probes:
            for _ in range(_ATTEMPTS):
                before = await _terms_and_epochs(probes)
                again = await run(list(suspects.values()))
                is_calm = bool(before) and before == await _terms_and_epochs(probes)
                found = {
                    at: replace(trace, is_calm=is_calm) for at, trace in zip(suspects, again, strict=True) if trace
                }
                if is_calm or any(map(judge, found.values())):
                    break
    return found


async def _terms_and_epochs(probes: Probes) -> dict[int, tuple[int, tuple[int, int]]]:
    """Return the term and the epoch of each region, as its leader reports them; empty if any is unknown.

    A new leader has a higher term, and so has a restarted leader. A split, a merge or a move raises the epoch.
    """
    answers = [await probes.routes(member) for member in await probes.members()]
    routes = next((answer for answer in answers if not isinstance(answer, str)), [])
    if [route.end for route in routes[:-1]] != [route.start for route in routes[1:]]:
        return {}
    by_region = {}
    for route in routes:
        state = await probes.replica(route, route.leader)
        if not isinstance(state, ReplicaState) or state.role != "leader" or state.epoch != route.epoch:
            return {}
        by_region[route.id] = (state.term, state.epoch)
    return by_region
