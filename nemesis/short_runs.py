"""Fits the faults of ``--nemesis all`` into a short run on real servers, which take long to recover."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.registry import FAULTS, NEMESES, names_of
from quorumquake.nemesis.schedule import Schedule

# The usual time until clients succeed again after a leader has gone, without and with the settings of --deep.
ELECTION_NS: Final = 10 * SECOND
QUICK_ELECTION_NS: Final = 6 * SECOND
# What a disruptive fault takes besides that. A store needs 22 s to stop, and 40 s if PD has stopped before it.
OUTAGE_NS: Final = 5 * SECOND
SLOW_NS: Final = {"stop": 40 * SECOND, "membership": 70 * SECOND}
KIND_NS: Final = 2 * SECOND  # the least time from the start of one kind to that of the next
CALM_END_NS: Final = 15 * SECOND


def calm_end_ns(limit_ns: int) -> int:
    """Return for how long no fault starts before the time limit, so that the last one can take effect and end."""
    return min(CALM_END_NS, limit_ns // 2)


def choose_left_out(
    names: Sequence[str], optional: Collection[str], stream: Stream, *, limit_ns: int, election_ns: int
) -> tuple[str, ...]:
    """Return the optional ones of these nemeses for which a run has no time. ``stream`` draws their order.

    One fault of each disruptive nemesis that stays may take half of the run in all. The quick ones come first, and one
    of them stays in any case.
    """
    needs = {name: _need_ns(name, election_ns) for name in names}
    candidates = [name for name in stream.shuffle(list(NEMESES)) if name in optional and name in needs]
    kept = [name for name in names if name not in candidates]
    for name in sorted(candidates, key=lambda name: (not needs[name], name in SLOW_NS)):
        taken = sum(needs[each] for each in kept)
        kinds = sum(len(NEMESES[each].kinds) for each in (*kept, name))
        has_slots = kinds * KIND_NS <= limit_ns - calm_end_ns(limit_ns)
        has_time = not needs[name] or 2 * (taken + needs[name]) <= limit_ns
        if (has_slots and has_time) or (needs[name] and not taken):
            kept.append(name)
    return tuple(name for name in names if name not in kept)


def _need_ns(name: str, election_ns: int) -> int:
    """Return how long one fault of a nemesis may keep the cluster from serving; 0 if it is not disruptive."""
    is_disruptive = any(fault.recovery_ms for fault in NEMESES[name].faults)
    return SLOW_NS.get(name, OUTAGE_NS) + election_ns if is_disruptive else 0


def tightened(schedule: Schedule) -> Schedule:
    """Let each kind take effect, and the run end on time.

    The first request of each kind to PD or to a client moves into the first half: it needs a cluster that serves, so it
    may take many attempts. A slow fault is not repeated if it may outlast the run.
    """
    seen: set[str] = set()
    faults = []
    for fault in schedule.faults:
        is_first = fault.kind not in seen
        seen.add(fault.kind)
        if is_first and not fault.duration and not FAULTS[fault.kind].recovery_ms:
            faults.append(msgspec.structs.replace(fault, start=fault.start // 2))
        elif is_first or fault.start + SLOW_NS.get(names_of([fault.kind])[0], 0) <= schedule.limit_ns:
            faults.append(fault)
    return Schedule.of(faults, schedule.limit_ns)
