"""Changes the clocks of one process, and reads them as the process does.

Containers share the clock of the machine, which never changes. Instead, each process gets a patch of the code by which
it reads the time (`vdso.py`), and its timed waits follow that time (`deadlines.py`). For that it stops for a few
milliseconds. What its clocks show is not computed from the patch: the process itself reads them, between two system
calls that give the true time.

The patch is the only record of a skew. So another harness can find and undo it, and a new process has true time.
This is our own code, because libfaketime must be loaded at the start, and Go's programs bypass it.
"""

import contextlib
import os
import struct
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.cluster.linux.clock import ptrace
from quorumquake.cluster.linux.clock.deadlines import Deadlines
from quorumquake.cluster.linux.clock.ptrace_stop import StoppedProcess
from quorumquake.cluster.linux.clock.vdso import (
    CLOCK_GETTIME,
    CLOCKS,
    JUMP_SIZE,
    LONGEST_TICK_NS,
    MONOTONIC,
    MONOTONIC_CLOCKS,
    OFFSETS,
    PATCH_SIZE,
    TRUE,
    ClockSettings,
    Vdso,
    check_room,
    clocks_of,
    jumps,
    our_vdso,
    patch,
    vdso_address,
)
from quorumquake.cluster.linux.loaded_objects import opened_memory
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.system.system_files import system_text

_TIMES: Final = struct.Struct("<qqqqqq")  # three timespecs
_COARSE_MONOTONIC = 6


class Update(msgspec.Struct, frozen=True):
    """What to change: the offset of the wall clocks or a step of the monotonic ones, in ns, or the rate in ppm."""

    what: Literal["nothing", "wall", "step", "rate"] = "nothing"
    amount: int = 0

    def __call__(self, clocks: ClockSettings, true_ns: Mapping[int, int]) -> ClockSettings:
        """Return the new settings, given the current ones and the true time by clock id."""
        match self.what:
            case "nothing":
                return clocks
            case "wall":
                return clocks.with_wall(self.amount)
            case "step":
                return clocks.with_step(self.amount)
            case "rate":
                return clocks.with_rate(self.amount, true_ns)


class Sample(msgspec.Struct, frozen=True):
    """One reading of a clock by its process.

    Attributes:
        before_ns: the true time just before.
        reading_ns: what the clock showed.
        after_ns: the true time just after.
    """

    before_ns: int
    reading_ns: int
    after_ns: int

    @property
    def offset_ns(self) -> int:
        """The error of the clock, to within half of the time that the reading took."""
        return self.reading_ns - (self.before_ns + self.after_ns) // 2


class Observation(msgspec.Struct, frozen=True):
    """The clocks of a process.

    Attributes:
        clocks: what its patch says.
        samples: what the process reads, by clock.
    """

    clocks: ClockSettings
    samples: Mapping[int, Sample]

    @property
    def consistent(self) -> bool:
        """Whether each clock reading lies between the values that the settings predict just before and after it."""
        return all(
            self.clocks.rows[clock].reading(sample.before_ns)
            <= sample.reading_ns
            <= self.clocks.rows[clock].reading(sample.after_ns)
            for clock, sample in self.samples.items()
        )


class ClockChange(msgspec.Struct, frozen=True):
    """A change of the clocks of a process.

    Attributes:
        before: the clocks before the change.
        after: the clocks after it.
        stood_still_ns: how long the process stood still.
    """

    before: Observation
    after: Observation
    stood_still_ns: int


def change_clocks(pid: int, update: Callable[[ClockSettings, Mapping[int, int]], ClockSettings]) -> ClockChange:
    """Replace the clock settings of a process by the result of ``update``; return its clocks before and after.

    ``update`` receives the current settings, and the true time by clock id.

    Blocks for some milliseconds, in the worst case for seconds. Call it in a thread that ends afterwards, see
    `ptrace.py`.

    Raises:
        ProcessEnded: the process has ended.
        EnvironmentFailure: the clocks cannot be changed. They are as before.
    """
    vdso = our_vdso()
    check_room(vdso)
    low = vdso_address(pid)
    require_our_time(pid)
    deadlines = Deadlines(pid)
    with StoppedProcess(pid, low, low + len(vdso.image)) as stopped:
        page = _VdsoPage(stopped, vdso, low)
        clocks = page.clocks()
        try:
            page.prepare(clocks)
            samples = page.samples()
            now = {clock: sample.after_ns for clock, sample in samples.items()}
            wanted = update(clocks.simplified(now), now)
            _check_positive(wanted, now)
            if wanted != TRUE:
                deadlines.install(stopped, vdso, low)
            if _rates(wanted) != _rates(clocks):
                _await_tick()
            page.write(wanted)
            after = page.samples()
            deadlines.follow(stopped, clocks, wanted)
            if wanted == TRUE:
                page.clear()
        except BaseException:
            page.restore()
            raise
        return ClockChange(Observation(clocks, samples), Observation(wanted, after), stopped.stood_still_ns)


def has_true_clocks(pid: int) -> bool:
    """Whether the vDSO of a process is that of the kernel, so that no clock of it is wrong. Does not stop the process.

    Raises:
        ProcessEnded: the process has ended.
        EnvironmentFailure: its memory cannot be read.
    """
    image = our_vdso().image
    low = vdso_address(pid)
    with opened_memory(pid) as memory:
        return os.pread(memory, len(image), low) == image


class _VdsoPage:
    """The vDSO in the memory of a stopped process."""

    def __init__(self, stopped: StoppedProcess, vdso: Vdso, low: int) -> None:
        self._stopped = stopped
        self._vdso = vdso
        self._low = low
        self._image = ptrace.read_at(stopped.memory, len(vdso.image), low)

    def clocks(self) -> ClockSettings:
        if not self._image:
            raise ProcessLookupError
        clocks = clocks_of(self._vdso, self._image) if len(self._image) == len(self._vdso.image) else None
        if clocks is None:
            raise EnvironmentFailure(
                f"the vDSO of process {self._stopped.pid} is not the kernel's: "
                "it is a 32-bit program, or another program has changed it"
            )
        return clocks

    def prepare(self, clocks: ClockSettings) -> None:
        """Write our clock code into the vDSO without activating it, if ``clocks`` have no offset and no drift.

        Otherwise the code is there already. ``samples`` needs it to read the clocks.
        """
        if clocks == TRUE:
            self._write(self._vdso.free, patch(clocks))

    def write(self, clocks: ClockSettings) -> None:
        """Patch the vDSO so that the process reads the time with the offsets and drifts of ``clocks``.

        If ``clocks`` have none, restore the kernel's own clock functions instead.
        """
        if clocks == TRUE:
            for entry in jumps(self._vdso):
                self._write(entry, self._vdso.image[entry : entry + JUMP_SIZE])
        else:
            self._write(self._vdso.free, patch(clocks))
            for entry, jump in jumps(self._vdso).items():
                self._write(entry, jump)

    def clear(self) -> None:
        """Erase our clock code from the vDSO, once no function jumps to it. The vDSO is then the kernel's again."""
        self._write(self._vdso.free, bytes(PATCH_SIZE))

    def restore(self) -> None:
        """Restore the original content, if the process still exists."""
        with contextlib.suppress(OSError):
            for entry in self._vdso.entries.values():
                self._write(entry, self._image[entry : entry + JUMP_SIZE])
            self._write(self._vdso.free, self._image[self._vdso.free : self._vdso.free + PATCH_SIZE])

    def samples(self) -> dict[int, Sample]:
        """Make the process read all its clocks through its vDSO; return the readings by clock id."""
        arguments = {
            "r12": self._low + self._vdso.entries[CLOCK_GETTIME],
            "r13": int.from_bytes(bytes(CLOCKS), "little"),
            "r14": len(CLOCKS),
        }
        code = self._low + self._vdso.free + OFFSETS["probe"]
        written = self._stopped.call(code, _TIMES.size * len(CLOCKS), arguments)
        return {clock: _sample(times) for clock, times in zip(CLOCKS, _TIMES.iter_unpack(written), strict=True)}

    def _write(self, at: int, data: bytes) -> None:
        ptrace.write_at(self._stopped.memory, data, self._low + at)


def _sample(times: tuple[int, ...]) -> Sample:
    return Sample(*(times[k] * SECOND + times[k + 1] for k in (0, 2, 4)))


def require_our_time(pid: int) -> None:
    """Raise EnvironmentFailure if a process's time namespace shifts its clocks against ours. Needs no rights.

    We compute its deadlines from our own clocks. A namespace with our offsets is harmless, and since Docker 29.5 each
    container has one.
    """
    ours, theirs = (system_text(Path(f"/proc/{each}/timens_offsets")).split() for each in ("self", pid))
    if ours and theirs and theirs != ours:  # a kernel without time namespaces has none, nor has an ended process
        raise EnvironmentFailure(f"the time namespace of process {pid} has other offsets than that of the harness")


def _check_positive(clocks: ClockSettings, now: Mapping[int, int]) -> None:
    if min(clocks.rows[clock].reading(now[clock]) for clock in MONOTONIC_CLOCKS) < 0:
        up = now[MONOTONIC] / SECOND
        raise EnvironmentFailure(f"this machine is up for {up:.0f} s: no monotonic clock can go back further")


def _rates(clocks: ClockSettings) -> list[tuple[int, int]]:
    return [(row.ppm, row.since_ns) for row in clocks.rows]


def _await_tick() -> None:
    """Busy-wait for the kernel's next timer tick, which updates the ``CLOCK_*_COARSE`` clocks.

    Call this before changing a clock's rate. Coarse clocks show the time of the last tick, when the old rate was in
    force, so they would disagree with the precise clocks.
    """
    now = time.clock_gettime_ns(MONOTONIC)
    while time.clock_gettime_ns(_COARSE_MONOTONIC) < now and time.clock_gettime_ns(MONOTONIC) < now + LONGEST_TICK_NS:
        pass
