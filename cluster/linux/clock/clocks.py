"""The clocks of a cluster's processes: skewed one process at a time, and read as the process reads them.

Containers share the clock of the machine, which never changes. Instead, each process gets a patch of the code by which
it reads the time (`vdso.py`), and its timed waits follow that time (`deadlines.py`). For that it stops for a few
milliseconds. What its clocks show is not computed from the patch: the process itself reads them, between two system
calls that give the true time.

The patch is the only record of a skew. So another harness can find and undo it, and a new process has true time.
This is our own code, because libfaketime must be loaded at the start, and Go's programs bypass it.
"""

import asyncio
import contextlib
import os
import platform
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.cluster.linux.clock import ptrace
from quorumquake.cluster.linux.clock.deadlines import Deadlines
from quorumquake.cluster.linux.clock.ptrace_stop import StoppedProcess
from quorumquake.cluster.linux.clock.vdso import (
    CLOCK_GETTIME,
    CLOCKS,
    JUMP_SIZE,
    LARGEST_PPM,
    LONGEST_TICK_NS,
    MONOTONIC,
    MONOTONIC_CLOCKS,
    OFFSETS,
    PATCH_SIZE,
    REALTIME,
    RETURN_PPM,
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
from quorumquake.cluster.linux.process import CAP_SYS_PTRACE, has_capabilities, is_frozen
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.time import MILLISECOND, SECOND

Update = Callable[
    [ClockSettings, Mapping[int, int]], ClockSettings
]  # from the current clocks and true times to the new clocks

_TIMES: Final = struct.Struct("<qqqqqq")  # three timespecs
_COARSE_MONOTONIC = 6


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


def change_clocks(pid: int, update: Update) -> ClockChange:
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
    _check_supported(pid)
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


def _check_supported(pid: int) -> None:
    if is_frozen(pid):
        raise EnvironmentFailure(f"process {pid} is frozen: its clocks can be changed only while it runs")
    try:
        same = Path(f"/proc/{pid}/ns/time").readlink() == Path("/proc/self/ns/time").readlink()
    except FileNotFoundError:
        same = Path(f"/proc/{pid}").exists()  # this kernel has no time namespaces
    except OSError:
        return  # stopping the process will fail with a clearer reason
    if not same:
        raise EnvironmentFailure(f"process {pid} has ended, or has its own time namespace, which is not supported")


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


_RATE_S: Final = 0.1  # between the two readings that show a rate
_READINGS: Final = 10  # at most
_VAGUE_PPM: Final = 100  # the largest error of a measured rate, or a quarter of the rate if that is more
_LONGEST_OFFSET_NS: Final = 10 * 365 * 86_400 * SECOND
_SLEEP: Final = (sys.executable, "-I", "-S", "-c", "import time; time.sleep(30)")


class ProcessClocks:
    """Changes the clocks of processes of this machine, one at a time.

    Do not change a process while it is being frozen or killed. All methods that change clocks raise EnvironmentFailure
    if that is impossible: the process has ended (``ProcessEnded``), is frozen, is traced by a debugger, or belongs to
    another user. The clocks are then as before.
    """

    def __init__(self) -> None:
        self._clocks: dict[int, ClockSettings] = {}  # the last ones of each process
        self._one_at_a_time = asyncio.Lock()
        self._capability: Capability | None = None

    def capability(self) -> Capability:
        """Whether clocks can be changed here. The first call tries it, which blocks for a tenth of a second."""
        if self._capability is None:
            try:
                _try_on_child()
                self._capability = Capability(True)
            except (EnvironmentFailure, OSError) as error:
                self._capability = Capability(False, str(error))
        return self._capability

    async def skew(self, pid: int, offset_ns: int) -> Evidence:
        """Set the wall clock of a process to true time plus ``offset_ns``."""
        _check_offset(offset_ns)
        change = await self._change(pid, lambda clocks, _: clocks.with_wall(offset_ns))
        return _evidence(change, {"asked_ms": _ms(offset_ns)})

    async def step_monotonic(self, pid: int, offset_ns: int) -> Evidence:
        """Step the monotonic clocks of a process by ``offset_ns``, in addition to earlier steps."""
        _check_offset(offset_ns)
        change = await self._change(pid, lambda clocks, _: clocks.with_step(offset_ns))
        return _evidence(change, {"asked_ms": _ms(offset_ns)})

    async def drift(self, pid: int, ppm: int) -> Evidence:
        """Make all clocks of a process run fast by ``ppm``, or slow if it is negative; 0 ends the drift.

        At the end the wall clock is right at once. The monotonic clocks run slow or fast by 2 % until they show true
        time again; ``monotonic_true_in_s`` in the evidence says how long that takes.
        """
        if abs(ppm) > LARGEST_PPM:
            raise UsageError(f"the drift of a clock is limited to {LARGEST_PPM} ppm, so {ppm} are not possible")
        change = await self._change(pid, lambda clocks, true_ns: clocks.with_rate(ppm, true_ns))
        earlier = [change.after]
        while True:
            await asyncio.sleep(_RATE_S)
            later = (await self._change(pid, lambda clocks, _: clocks)).before
            wall, monotonic = (_Rate.most_precise(earlier, later, clock) for clock in (REALTIME, MONOTONIC))
            needed = (wall, monotonic) if ppm else (wall,)  # at the end the monotonic clocks are still returning
            if len(earlier) == _READINGS or all(rate.is_precise(ppm) for rate in needed):
                break
            earlier.append(later)
        measured: dict[str, Any] = {
            "asked_ppm": ppm,
            "wall_ppm": round(wall.ppm),
            "monotonic_ppm": round(monotonic.ppm),
        }
        if not ppm:
            returning = change.after.clocks.rows[MONOTONIC]
            measured["monotonic_true_in_s"] = round(returning.limit_ns / RETURN_PPM / 1000, 1)
        evidence = _evidence(change, measured)
        has_rate = all(rate.confirms(ppm) for rate in needed)
        evidence.verified = evidence.verified and later.consistent and has_rate
        return evidence

    async def look(self, pid: int) -> Evidence:
        """Read the clocks of a process without changing them; return evidence with their errors in ms.

        It is verified if the readings match the offsets and drifts that are set.
        """
        return _evidence(await self._change(pid, lambda clocks, _: clocks), {})

    def needs_restart(self, pid: int) -> bool:
        """Whether the monotonic clocks are ahead: they must not go back, so only a restart undoes that."""
        return self._clocks.get(pid, TRUE).monotonic_ns > 0

    def forget(self, pid: int) -> None:
        """Forget a process that has ended."""
        self._clocks.pop(pid, None)

    async def _change(self, pid: int, update: Update) -> ClockChange:
        """Apply ``update`` to the clock settings of a process; return its clocks before and after.

        The work runs in a thread that ends before this returns. A cancelled call blocks until then.
        """

        def work() -> ClockChange:
            change = change_clocks(pid, update)
            self._clocks[pid] = change.after.clocks
            return change

        async with self._one_at_a_time:
            with ThreadPoolExecutor(1) as thread:
                return await asyncio.get_running_loop().run_in_executor(thread, work)


def _try_on_child() -> None:
    """Change the clocks of a child process, and undo that.

    Raises:
        EnvironmentFailure: it does not work here.
    """
    if (sys.platform, platform.machine()) != ("linux", "x86_64"):
        raise EnvironmentFailure("the clocks of processes can be changed only on Linux on x86-64")
    check_room(our_vdso())
    if not has_capabilities(CAP_SYS_PTRACE):  # needed for the servers in containers, which belong to root
        raise EnvironmentFailure("changing the clocks of processes in containers needs root on the host")
    with (
        subprocess.Popen(_SLEEP, stdin=subprocess.DEVNULL) as child,  # noqa: S603 (our own interpreter)
        ThreadPoolExecutor(1) as thread,
    ):
        try:
            for clocks in (TRUE.with_wall(3600 * SECOND).with_step(SECOND), TRUE):
                change = thread.submit(change_clocks, child.pid, lambda *_, clocks=clocks: clocks).result()
                if not change.after.consistent:
                    raise EnvironmentFailure("a child process does not show the time that it should")
        finally:
            child.kill()


def _evidence(change: ClockChange, measured: dict[str, Any]) -> Evidence:
    measured = {
        **measured,
        "wall_before_ms": _ms(change.before.samples[REALTIME].offset_ns),
        "wall_ms": _ms(change.after.samples[REALTIME].offset_ns),
        "monotonic_before_ms": _ms(change.before.samples[MONOTONIC].offset_ns),
        "monotonic_ms": _ms(change.after.samples[MONOTONIC].offset_ns),
        "stood_still_ms": _ms(change.stood_still_ns),
    }
    return Evidence(change.after.consistent, measured)


class _Rate(msgspec.Struct, frozen=True):
    """The measured rate of a clock, and its largest error, since readings take time."""

    ppm: float
    error_ppm: float

    @staticmethod
    def between(first: Observation, second: Observation, clock: int) -> _Rate:
        a, b = first.samples[clock], second.samples[clock]
        millionths = (b.before_ns - a.before_ns) / 1_000_000
        widths = (a.after_ns - a.before_ns) + (b.after_ns - b.before_ns)
        return _Rate((b.offset_ns - a.offset_ns) / millionths, widths / millionths)

    @staticmethod
    def most_precise(earlier: Iterable[Observation], last: Observation, clock: int) -> _Rate:
        """Return the rate since the best of the earlier readings. The kernel may have interrupted any of them."""
        return min((_Rate.between(each, last, clock) for each in earlier), key=lambda rate: rate.error_ppm)

    def is_precise(self, ppm: int) -> bool:
        return self.error_ppm <= max(_VAGUE_PPM, abs(ppm) / 4)

    def confirms(self, ppm: int) -> bool:
        return self.is_precise(ppm) and abs(self.ppm - ppm) <= self.error_ppm


def _check_offset(offset_ns: int) -> None:
    if abs(offset_ns) > _LONGEST_OFFSET_NS:
        raise UsageError(
            f"the offset of a clock is limited to ten years, so {offset_ns / SECOND:.0f} s are not possible"
        )


def _ms(ns: int) -> float:
    return round(ns / MILLISECOND, 3) + 0.0  # turns -0.0 into 0.0
