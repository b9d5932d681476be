"""The faults that hit whole stores beside a storm. Each is short and has one target, so that most ranges go on."""

import itertools
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.disk_faults import PowerLoss, StorePowerLoss
from quorumquake.nemesis.failpoint_faults import POSTPONING, RARE, RARE_POINTS, FailpointDelay, FailpointPanic
from quorumquake.nemesis.process_faults import Kill
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.thread_faults import SlowThreads

_DEADLY: Final = (Kill.kind, PowerLoss.kind, StorePowerLoss.kind, FailpointPanic.kind)
_HOLDING: Final = (SlowThreads.kind, FailpointDelay.kind)
# The pools that a hold stops, and the failpoints that all their threads pass.
_POINTS: Final = frozendict({
    "apply": ["on_handle_apply"],
    "log-writer": ["raft_between_save"],  # a store that dies here has written only one of its two engines
    "snapshots": ["region_apply_snap", "snapshot_enter_do_build"],
})
_POOLS: Final = ("apply", *_POINTS)
_EVERY_S: Final = 10
_DEATH_ONE_IN: Final = 5  # of these turns; a restart keeps most ranges from merging for many seconds
_HOLD_S: Final = (1, 3)
_DEATH_AFTER_S: Final = 2
_STALLS_S: Final = 5
_LONGEST_STALL_MS: Final = 2_000
_SLEEP_MS: Final = 1_000


def storm_schedule(usual: Schedule, stores: Sequence[str], stream: Stream) -> Schedule:
    """Draw the kills, losses of power, slow threads and failpoints of a schedule again. Its other faults stay."""
    kinds = {fault.kind for fault in usual.faults}
    faults = [fault for fault in usual.faults if fault.kind not in (*_DEADLY, *_HOLDING)]
    faults += [fault for fault in _draw(stores, stream, kinds, usual.limit_ns) if fault.kind in kinds]
    faults.sort(key=lambda fault: fault.start)
    return replace(usual, faults=tuple(replace(fault, id=number) for number, fault in enumerate(faults, start=1)))


def _draw(stores: Sequence[str], stream: Stream, kinds: Collection[str], limit_ns: float) -> Iterator[PlannedFault]:
    deaths = itertools.cycle([kind for kind in _DEADLY if kind in kinds])
    holders = itertools.cycle([kind for kind in _HOLDING if kind in kinds] or _HOLDING)
    starts = range(_EVERY_S * SECOND // 2, int(limit_ns) - _STALLS_S * SECOND, _EVERY_S * SECOND)
    for turn, (start, holder) in enumerate(zip(starts, holders, strict=False)):
        target = {"on": "one", "nodes": [stream.choice(stores)]}
        pool = stream.choice(_POOLS)
        hold = target | _hold(holder, pool)
        death = next(deaths, "") if turn % _DEATH_ONE_IN == 1 else ""
        if death == FailpointPanic.kind:  # one point, or the most frequent one would always fire first
            yield PlannedFault(0, death, start, _HOLD_S[1] * SECOND, target | {"points": [stream.choice(RARE)]})
        elif death:  # the store dies with the work that the hold has piled up
            yield PlannedFault(0, holder, start, _HOLD_S[1] * SECOND, hold)
            yield PlannedFault(0, death, start + _DEATH_AFTER_S * SECOND, SECOND, target)
        elif stream.chance(1, 2):
            yield PlannedFault(0, holder, start, stream.between(*_HOLD_S) * SECOND, hold)
        else:
            yield PlannedFault(0, holder, start, _STALLS_S * SECOND, target | _stalls(holder, pool, stream))


def _hold(kind: str, pool: str) -> dict[str, Any]:
    if kind == FailpointDelay.kind:
        return {"points": _POINTS[pool], "sleep_ms": _SLEEP_MS, "stalls": "hold"}
    return {"pools": [pool], "stall_ms": _LONGEST_STALL_MS, "stalls": "hold"}


def _stalls(kind: str, pool: str, stream: Stream) -> dict[str, Any]:
    if kind == FailpointDelay.kind:
        sleep_ms = round(_LONGEST_STALL_MS ** (stream.between(0, 100) / 100))
        return {"points": stream.sample((*RARE, *POSTPONING), RARE_POINTS), "sleep_ms": sleep_ms}
    return {"pools": [pool, "raft"], "stall_ms": _LONGEST_STALL_MS, "stalls": "logarithmic"}
