"""The faults that hit whole stores beside a storm. Each is short and has one target, so that most ranges go on."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.disk_faults import PowerLoss, StorePowerLoss
from quorumquake.nemesis.process_faults import Kill
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.thread_faults import SlowThreads

_DEADLY: Final = (Kill.kind, PowerLoss.kind, StorePowerLoss.kind)
_POOLS: Final = ("apply", "apply", "log-writer", "snapshots")
_EVERY_S: Final = 10
_DEATH_ONE_IN: Final = 5  # of these turns; a restart keeps most ranges from merging for many seconds
_HOLD_S: Final = (1, 3)
_STALLS_S: Final = 5
_LONGEST_STALL_MS: Final = 2_000


def storm_schedule(usual: Schedule, stores: Sequence[str], stream: Stream) -> Schedule:
    """Draw the kills, losses of power and slow threads of a schedule again. Its other faults stay."""
    kinds = {fault.kind for fault in usual.faults}
    own = _draw(stores, stream, [kind for kind in _DEADLY if kind in kinds], usual.limit_ns)
    faults = [fault for fault in usual.faults if fault.kind not in (*_DEADLY, SlowThreads.kind)]
    faults += [fault for fault in own if fault.kind in kinds]
    faults.sort(key=lambda fault: fault.start)
    return replace(usual, faults=tuple(replace(fault, id=number) for number, fault in enumerate(faults, start=1)))


def _draw(stores: Sequence[str], stream: Stream, deadly: Sequence[str], limit_ns: float) -> Iterator[PlannedFault]:
    deaths = itertools.cycle(deadly)
    starts = range(_EVERY_S * SECOND // 2, int(limit_ns) - _STALLS_S * SECOND, _EVERY_S * SECOND)
    for turn, start in enumerate(starts):
        target = {"on": "one", "nodes": [stream.choice(stores)]}
        threads = {**target, "pools": [stream.choice(_POOLS)], "stall_ms": _LONGEST_STALL_MS}
        if deadly and turn % _DEATH_ONE_IN == 1:  # the store dies with the work that the hold has piled up
            yield PlannedFault(0, SlowThreads.kind, start, _HOLD_S[1] * SECOND, threads | {"stalls": "hold"})
            yield PlannedFault(0, next(deaths), start + SECOND, SECOND, target)
        elif stream.chance(1, 2):
            duration = stream.between(*_HOLD_S) * SECOND
            yield PlannedFault(0, SlowThreads.kind, start, duration, threads | {"stalls": "hold"})
        else:
            threads |= {"pools": [*threads["pools"], "raft"], "stalls": "logarithmic"}
            yield PlannedFault(0, SlowThreads.kind, start, _STALLS_S * SECOND, threads)
