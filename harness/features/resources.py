"""Says early how much memory and disk a run will need, and ends its main phase while both still suffice."""

import math
import os
import shutil
import zlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass
from functools import partial
from pathlib import Path
from typing import Final

from quorumquake.harness.check.memory_estimate import (
    LEAST,
    OFF,
    SIMULATED,
    SMALL,
    Extent,
    budget,
    extent_of,
    needs,
    outlook,
    overhead,
    profile_of,
)
from quorumquake.harness.commit_record.feature import RecordsCommits
from quorumquake.harness.config.epoch_sizes import is_planned_long, sizes_of, why_no_epochs
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EarlyStop, UsageError
from quorumquake.harness.core.generators import unless
from quorumquake.harness.core.interfaces import Generator
from quorumquake.harness.core.op import HEAL_ALL, INVOKE, NEMESIS, READBACK, Op
from quorumquake.harness.core.text import size
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import Feature, Phase, Stage, StopMode
from quorumquake.harness.features.extension import Extension
from quorumquake.harness.history.epoch_folder import LEVEL, EpochFolder
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.source import Source
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.memory import Memory, Room, resident
from quorumquake.workloads.parts.epochs import InEpochs

_EVERY: Final = 64  # operations between two looks at the size of the file
_STEP: Final = 1.02  # the file grows by this factor between two estimates
_EARLY_NS: Final = 60 * SECOND  # the projection is made then at the latest, or after a tenth of the run
_QUADRATIC: Final = 1.6  # reads grow with the history if its numbers grow at least by this power of the operations
SAMPLE_OPS: Final = 5_000  # after so many operations the need is projected, or after ``SAMPLE_NS``
SAMPLE_NS: Final = 60 * SECOND
RESERVE: Final = 64 << 20  # bytes for the last reads, the logs, the results and the report
RESERVE_SHARE: Final = 4  # and a quarter of the first history, for its compressed copy or its last reads
LOOK_EVERY_S: Final = 0.2
NOTABLE: Final = 100 << 20  # bytes
_TAIL: Final = 1 << 20  # bytes that are compressed on trial


class ResourceWatch(Feature):
    """Ends the main phase before memory or disk run out. Healing, final reads and verdict follow, but the run fails."""

    def join(self) -> bool:
        run = self.run
        spec = self.spec
        folder = self.run.folder
        if folder is None:
            return False
        has_epochs = not why_no_epochs(spec)
        plain_ops = math.inf
        if has_epochs and isinstance(run.workload, InEpochs):
            plain_ops = sizes_of(spec, run.workload.weight()).first
        self._memory = MemoryWatch(spec, folder.history, has_epochs, run.watcher.say, self._end_early)
        records = [folder.path / feature.record.name for feature in run.features.all(RecordsCommits)]
        self._disk = DiskWatch(folder, spec.time_limit_ns, plain_ops, run.watcher.say, self._end_early, records=records)
        self._watches_disk = is_planned_long(spec)
        return True

    def _end_early(self, reason: str) -> None:
        if not self.run.is_stopping(StopMode.WIND_DOWN):
            self.run.stop(StopMode.WIND_DOWN, EarlyStop(f"the run ended before its time limit: {reason}"))
            self.run.watcher.say(f"ending the run early: {reason}")

    def observe(self, op: Op) -> None:
        self._memory.observe(op)
        self._disk.observe(op)

    def tick(self, recorded_until: int) -> None:
        if self._watches_disk:
            self._disk.tick()


class WindDown(Feature):
    """Ends the main phase of a recorded run as soon as any feature asks for ``StopMode.WIND_DOWN``."""

    stage = Stage.OPERATIONS
    after = (Extension,)  # so that it ends the prolonged phase too

    def join(self) -> bool:
        return self.run.folder is not None

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        return unless(generator, partial(self.run.is_stopping, StopMode.WIND_DOWN)) if phase == "main" else generator


@dataclass(eq=False)
class MemoryWatch:
    """Estimates the memory that the check of a growing history needs, and ends the run early if it would not fit."""

    spec: RunSpec
    history: Path
    has_epochs: bool  # then only the first one is watched, whose file moves at its end
    say: Callable[[str], object]
    end_early: Callable[[str], object]

    def __post_init__(self) -> None:
        self._profile = profile_of(self.spec.workload)
        self._memory = Memory()
        self._at_start = self._memory.room(), resident(os.getpid())
        self._operations = 0
        self._next_size = math.inf if os.environ.get(OFF) else float(SMALL)
        self._first: Extent | None = None
        self._has_projected = self.has_epochs

    def observe(self, op: Op) -> None:
        """Count an invocation, and now and then estimate the memory needed to check the history.

        Announce a forecast once, and end the main phase early if the check would not fit.
        """
        if op.is_final or op.f in (HEAL_ALL, READBACK):  # the main phase is over
            self._next_size = math.inf
        if op.type != INVOKE or op.process == NEMESIS:
            return
        self._operations += 1
        if self._operations % _EVERY:
            return
        try:
            if (size := self.history.stat().st_size) < self._next_size:
                return
            extent = Extent(self._operations, extent_of(Source.open(self.history)).numbers)
        except OSError, UsageError:  # the recorder reports what is wrong with the file
            return
        self._next_size = size * _STEP
        self._first = self._first or extent
        need = self._profile.cost.of(extent)
        room = self._room()
        if room is not None and need > max(budget(room), LEAST):
            self._next_size = math.inf
            advice = "--epoch-size" if self.has_epochs else "--rate"
            self.end_early(
                f"the main phase lasted only {op.time / SECOND:,.0f} of {self.spec.time_limit_s:,.0f} s, because its"
                f" check already {needs(need + overhead(room), room)}. Use a shorter --time-limit or a lower {advice}"
            )
        elif not self._has_projected and (op.time >= min(_EARLY_NS, self.spec.time_limit_ns / 10) or need > LEAST):
            self._project(self._first, extent, op.time / SECOND, room)

    def _room(self) -> Room | None:
        """Return the memory that the check would get, including what a Docker cluster frees when the run removes it."""
        now = self._memory.room()
        before, own = self._at_start
        if now is None or before is None or not self.spec.docker or self.spec.cluster_choice.kept:
            return now
        return max(now, before._replace(free=before.free - resident(os.getpid()) + own), key=lambda room: room.usable)

    def _project(self, first: Extent, now: Extent, passed_s: float, room: Room | None) -> None:
        """Announce the memory that checking the whole run will need, extrapolated from two sizes of its history.

        Do nothing until ``now`` has twice as many operations as ``first``.
        """
        ratio = now.operations / first.operations
        if ratio < 2:
            return
        self._has_projected = True
        power = 2 if self._profile.growth or now.numbers > first.numbers * ratio**_QUADRATIC else 1

        def need_at(seconds: float) -> float:
            factor = seconds / passed_s
            then = Extent(now.operations * factor, now.numbers * factor**power)
            of_cluster = SIMULATED * (then.operations - now.operations) if self.spec.simulated else 0
            return self._profile.cost.of(then) + of_cluster

        if sentence := outlook(f"judging by its first {passed_s:,.0f} s", need_at, self.spec.time_limit_s, room):
            self.say(sentence)


@dataclass(eq=False)
class DiskWatch:
    """Forecasts the disk space that a run needs, and ends the run before the disk is full.

    Args:
        folder: the run folder.
        limit_ns: the length of its main phase.
        plain_ops: how many operations are not compressed at most; infinite if it has no epochs.
        say: receives the projection.
        end: is called with the reason if the run must end.
        records: further files that grow with the history. They are never compressed.
    """

    folder: RunFolder
    limit_ns: int
    plain_ops: float
    say: Callable[[str], None]
    end: Callable[[str], None]
    _: KW_ONLY
    records: Sequence[Path] = ()

    def __post_init__(self) -> None:
        self._operations = self._time_ns = 0
        self._is_projected = False
        self._next_look = 0.0

    def observe(self, op: Op) -> None:
        """Count the invocations, and remember the time of the latest entry."""
        self._operations += op.type == INVOKE
        self._time_ns = op.time

    def tick(self) -> None:
        """Announce once how much disk the run will need; regularly check free space, and end the run if it is low."""
        enough = self._operations >= min(SAMPLE_OPS, self.plain_ops / 2) or self._time_ns >= SAMPLE_NS
        with suppress(OSError):
            if enough and not self._is_projected and self._operations and self._time_ns:
                self._is_projected = True
                self._project()
            if (now := machine_clock.monotonic()) >= self._next_look:
                self._next_look = now + LOOK_EVERY_S
                self._look()

    def _project(self) -> None:
        history = self.folder.history
        columns = self.folder.columns
        written = history.stat().st_size
        with history.open("rb") as file:
            file.seek(max(written - _TAIL, 0))
            tail = file.read(_TAIL)
        operations = self._operations * self.limit_ns / self._time_ns
        need = min(operations, self.plain_ops) * (written + columns.stat().st_size) / self._operations
        if operations > self.plain_ops:
            packed = written * len(zlib.compress(tail, LEVEL)) / max(len(tail), 1) / self._operations
            need = max(need + self.plain_ops * packed, operations * packed)
        need += sum(path.stat().st_size for path in self.records if path.exists()) * self.limit_ns / self._time_ns
        free = shutil.disk_usage(self.folder.path).free
        if need >= min(NOTABLE, free - RESERVE):
            fits = "" if need < free - RESERVE else ", so it will end early"
            self.say(f"at this rate the run needs about {size(need)} of disk; {size(free)} are free{fits}")

    def _look(self) -> None:
        free = shutil.disk_usage(self.folder.path).free
        first = (self.folder.history, EpochFolder(self.folder, 0).history)
        if free < RESERVE + sum(file.stat().st_size for file in first if file.exists()) // RESERVE_SHARE:
            self.end(f"only {size(free)} are free on the disk of {self.folder.path}")
