"""Plans a run with outages. It consists of equal cycles: the other faults, a calm, the outage, and a recovery."""

from collections.abc import Callable, Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.nemesis.registry import FAULTS, names_of
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology

BEYOND_BOUND_NS: Final = 25 * SECOND  # not every second counts towards the bound, and a proof needs time after it
RECOVERY_NS: Final = 6 * SECOND
_WARM_UP_NS: Final = 5 * SECOND
_OF_OTHERS_NS: Final = 24 * SECOND  # the least time for the other nemeses
_OF_EACH_NS: Final = 12 * SECOND  # the usual time for each of them


def calm_ns(timers: Timers) -> int:
    """Return the calm before an outage. An idle leader hibernates after one election timeout."""
    return timers.election_ms * MILLISECOND + 3 * SECOND


def outage_ns(timers: Timers) -> int:
    """Return how long a drawn outage lasts."""
    return timers.bound_ms * MILLISECOND + BEYOND_BOUND_NS


def cycle_s(timers: Timers, other_nemeses: int) -> int:
    """Return the usual length of a cycle, which is the default time limit."""
    before_ns = max(_OF_OTHERS_NS, other_nemeses * _OF_EACH_NS) if other_nemeses else _WARM_UP_NS
    return -(-(before_ns + calm_ns(timers) + outage_ns(timers) + RECOVERY_NS) // SECOND)


def draw_with_outages(
    kinds: Sequence[str],
    topology: Topology,
    streams: Streams,
    limit_ns: int,
    draw_others: Callable[[Sequence[str], int], Schedule],
) -> Schedule:
    """Draw as many cycles as fit into the time limit. The kinds of outages take turns.

    ``draw_others`` gets the other kinds, and the time that all cycles together have for them.

    Raises:
        UsageError: the time limit is too short, or the cluster too small.
    """
    timers = topology.timers
    others = [kind for kind in kinds if kind not in OUTAGE_KINDS]
    reasons = {kind: FAULTS[kind].why_impossible(topology) for kind in kinds if kind in OUTAGE_KINDS}
    turns = streams("outages").shuffle([kind for kind, reason in reasons.items() if not reason])
    if not turns:
        raise UsageError(f"an outage is not possible here: {next(iter(reasons.values()))}")
    if limit_ns < (least_s := cycle_s(timers, min(len(others), 1))) * SECOND:
        raise UsageError(
            f"--time-limit {limit_ns / SECOND:g}s is too short for an outage of {outage_ns(timers) / SECOND:g} s: "
            f"use at least {least_s}s, or omit it"
        )
    cycles = max(1, limit_ns // (cycle_s(timers, len(names_of(others))) * SECOND))
    each_ns = limit_ns // cycles // MILLISECOND * MILLISECOND
    before_ns = each_ns - calm_ns(timers) - outage_ns(timers) - RECOVERY_NS if others else _WARM_UP_NS
    faults = []
    for fault in draw_others(others, cycles * before_ns).faults:
        cycle, start = divmod(fault.start, before_ns)
        faults.append(replace(fault, start=cycle * each_ns + start, duration=min(fault.duration, before_ns - start)))
    for cycle in range(cycles):
        kind = turns[cycle % len(turns)]
        plan = FAULTS[kind].draw(streams("fault", kind, cycle // len(turns)), topology)
        faults.append(PlannedFault(0, kind, cycle * each_ns + before_ns + calm_ns(timers), outage_ns(timers), plan))
    return Schedule.of(faults, limit_ns)
