"""Says how much memory the check of a run will need, and ends the main phase while that check still fits."""

from __future__ import annotations

import math
import os
from collections.abc import Callable
from pathlib import Path
from typing import Final

from quorumquake.harness.check.memory_estimate import REPORT, SMALL, is_notable, needs, profile_of
from quorumquake.harness.config.epoch_sizes import why_no_epochs
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import HEAL_ALL, INVOKE, NEMESIS, READBACK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.extent import Extent, extent_of
from quorumquake.harness.history.source import Source
from quorumquake.harness.system.memory import ADDRESS_SPACE, MB, Memory, Room, resident

OFF: Final = "QUORUMQUAKE_NO_MEMORY_WATCH"  # for a workload whose check needs much less than the estimate

_SHARE: Final = 0.85  # of the available memory that the estimate may reach, since it can be too low
_LEAST: Final = 32 * MB  # to end a run whose check takes less would not help
_LIBRARIES: Final = 200 * MB  # of address space, which they reserve and do not use
_SIMULATED: Final = 700  # bytes that the simulated cluster keeps of each operation
_EVERY: Final = 64  # operations between two looks at the size of the file
_STEP: Final = 1.02  # the file grows by this factor between two estimates
_EARLY_NS: Final = 60 * SECOND  # the projection is made then at the latest, or after a tenth of the run
_QUADRATIC: Final = 1.6  # reads grow with the history if its numbers grow at least by this power of the operations


def forecast(spec: RunSpec) -> str:
    """Return a sentence on the memory of a run that has not begun; empty if it is unknown or not notable.

    That of a run with epochs does not grow.
    """
    if not spec.rate or spec.operations is not None or not why_no_epochs(spec) or os.environ.get(OFF):
        return ""
    profile = profile_of(spec.workload)

    def need_at(seconds: float) -> float:
        operations = spec.rate * seconds
        return profile.cost.of(profile.extent(operations)) + spec.simulated * _SIMULATED * operations

    room = None if spec.cluster_choice.in_kubernetes else Memory().room()  # the Job has its own memory
    return _outlook(f"at {spec.rate:,g} operations a second", need_at, spec.time_limit_s, room)


class MemoryWatch:
    """Estimates the check of a history while it is recorded. It changes nothing of a run that fits."""

    def __init__(
        self, spec: RunSpec, history: Path, say: Callable[[str], object], end_early: Callable[[str], object]
    ) -> None:
        self._spec, self._history, self._say, self._end_early = spec, history, say, end_early
        self._profile = profile_of(spec.workload)
        self._memory = Memory()
        self._at_start = self._memory.room(), resident(os.getpid())
        self._operations = 0
        self._next_size = math.inf if os.environ.get(OFF) else float(SMALL)
        self._first: Extent | None = None
        self._has_epochs = not why_no_epochs(spec)  # then only the first one is watched, whose file moves at its end
        self._has_projected = self._has_epochs

    def observe(self, op: Op) -> None:
        """Receive each entry after it was written."""
        if op.is_final or op.f in (HEAL_ALL, READBACK):  # the main phase is over
            self._next_size = math.inf
        if op.type != INVOKE or op.process == NEMESIS:
            return
        self._operations += 1
        if self._operations % _EVERY:
            return
        try:
            if (size := self._history.stat().st_size) < self._next_size:
                return
            extent = Extent(self._operations, extent_of(Source.open(self._history)).numbers)
        except (OSError, UsageError):  # the recorder reports what is wrong with the file
            return
        self._next_size = size * _STEP
        self._first = self._first or extent
        need, room = self._profile.cost.of(extent), self._room()
        if room is not None and need > max(_budget(room), _LEAST):
            self._next_size = math.inf
            advice = "--epoch-size" if self._has_epochs else "--rate"
            self._end_early(
                f"the main phase lasted only {op.time / SECOND:,.0f} of {self._spec.time_limit_s:,.0f} s, because its"
                f" check already {needs(need + _overhead(room), room)}. Use a shorter --time-limit or a lower {advice}"
            )
        elif not self._has_projected and (op.time >= min(_EARLY_NS, self._spec.time_limit_ns / 10) or need > _LEAST):
            self._project(self._first, extent, op.time / SECOND, room)

    def _room(self) -> Room | None:
        """Return the memory that the check would get. A cluster that ends before the check returns what it took."""
        now, (before, own) = self._memory.room(), self._at_start
        if now is None or before is None or not self._spec.docker or self._spec.cluster_choice.kept:
            return now
        return max(now, before._replace(free=before.free - resident(os.getpid()) + own), key=lambda room: room.usable)

    def _project(self, first: Extent, now: Extent, passed_s: float, room: Room | None) -> None:
        """Say what the whole run will need, as soon as the history shows whether its reads grow."""
        ratio = now.operations / first.operations
        if ratio < 2:
            return
        self._has_projected = True
        power = 2 if self._profile.growth or now.numbers > first.numbers * ratio**_QUADRATIC else 1

        def need_at(seconds: float) -> float:
            factor = seconds / passed_s
            then = Extent(now.operations * factor, now.numbers * factor**power)
            return self._profile.cost.of(then) + self._spec.simulated * _SIMULATED * (then.operations - now.operations)

        if sentence := _outlook(f"judging by its first {passed_s:,.0f} s", need_at, self._spec.time_limit_s, room):
            self._say(sentence)


def _overhead(room: Room | None) -> int:
    """Return the bytes that the end of any run takes."""
    return REPORT + (_LIBRARIES if room is not None and room.where == ADDRESS_SPACE else 0)


def _budget(room: Room) -> float:
    """Return the bytes that the estimate of a check may reach."""
    return (room.usable - _overhead(room)) * _SHARE


def _outlook(basis: str, need_at: Callable[[float], float], limit_s: float, room: Room | None) -> str:
    """Return the sentence on a run of ``limit_s`` seconds. ``need_at`` gives the bytes for a length in seconds."""
    need = need_at(limit_s)
    fits = room is None or need <= _budget(room)
    if need < _LEAST or (fits and not is_notable(need + _overhead(room), room)):
        return ""
    sentence = f"{basis}, the check of this run {needs(need + _overhead(room), room)}"
    if fits or room is None:
        return sentence
    low, high = 0.0, limit_s
    while high - low > 0.5:
        middle = (low + high) / 2
        low, high = (middle, high) if need_at(middle) <= _budget(room) else (low, middle)
    advice = f"--time-limit {_rounded_down(low)} would fit" if low >= 2 else "it needs more memory"
    return f"{sentence}. The run will probably end early; {advice}"


def _rounded_down(seconds: float) -> str:
    """Return a time limit that leaves a tenth for the error of the forecast."""
    seconds *= 0.9
    unit, name = next((each for each in ((3600, "h"), (60, "m")) if seconds >= 5 * each[0]), (1, "s"))
    return f"{int(seconds // unit)}{name}"
