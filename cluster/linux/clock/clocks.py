"""The clock faults of processes of this machine, each verified by what the process itself reads."""

import asyncio
import platform
import sys
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.cluster.linux.clock.change import ClockChange, Observation, Update
from quorumquake.cluster.linux.clock.tracer import Tracer
from quorumquake.cluster.linux.clock.vdso import (
    LARGEST_PPM,
    MONOTONIC,
    REALTIME,
    RETURN_PPM,
    TRUE,
    ClockSettings,
    check_room,
    our_vdso,
)
from quorumquake.cluster.linux.process import is_frozen
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.system.probes import probed
from quorumquake.harness.system.system_files import system_text

_RATE_S: Final = 0.1  # between the two readings that show a rate
_READINGS: Final = 10  # at most
_VAGUE_PPM: Final = 100  # the largest error of a measured rate, or a quarter of the rate if that is more
_LONGEST_OFFSET_NS: Final = 10 * 365 * 86_400 * SECOND
_YAMA: Final = Path("/proc/sys/kernel/yama/ptrace_scope")


def why_no_clocks() -> str:
    """Return why nobody can change the clocks of processes on this machine, whatever their rights; else empty."""
    if (sys.platform, platform.machine()) != ("linux", "x86_64"):
        return "the clocks of processes can be changed only on Linux on x86-64"
    if system_text(_YAMA).strip() == "3":  # the lower levels allow it with CAP_SYS_PTRACE
        return "changing clocks needs ptrace, which kernel.yama.ptrace_scope = 3 forbids"
    try:
        check_room(our_vdso())
    except (EnvironmentFailure, OSError) as error:
        return str(error)
    return ""


class ProcessClocks:
    """Changes the clocks of processes of this machine, one at a time.

    Do not change a process while it is being frozen or killed. All methods that change clocks raise EnvironmentFailure
    if that is impossible: the process has ended (``ProcessEnded``), is frozen, is traced by a debugger, or is out of
    the reach of ``tracer``. The clocks are then as before.
    """

    def __init__(self, tracer: Tracer | None = None) -> None:
        self.tracer = tracer or Tracer()
        self._clocks: dict[int, ClockSettings] = {}  # the last ones of each process
        self._one_at_a_time = asyncio.Lock()
        self._capability: Capability | None = None

    def capability(self) -> Capability:
        """Whether clocks can be changed here. The first call tries it, which blocks for a moment."""
        if self._capability is None:
            try:
                if not (reason := why_no_clocks()):
                    probed(type(self.tracer), self.tracer.try_out)
            except (EnvironmentFailure, OSError) as error:
                reason = str(error)
            self._capability = Capability.unless(reason)
        return self._capability

    async def skew(self, pid: int, offset_ns: int) -> Evidence:
        """Set the wall clock of a process to true time plus ``offset_ns``."""
        _check_offset(offset_ns)
        change = await self._change(pid, Update("wall", offset_ns))
        return _evidence(change, {"asked_ms": _ms(offset_ns)})

    async def step_monotonic(self, pid: int, offset_ns: int) -> Evidence:
        """Step the monotonic clocks of a process by ``offset_ns``, in addition to earlier steps."""
        _check_offset(offset_ns)
        change = await self._change(pid, Update("step", offset_ns))
        return _evidence(change, {"asked_ms": _ms(offset_ns)})

    async def drift(self, pid: int, ppm: int) -> Evidence:
        """Make all clocks of a process run fast by ``ppm``, or slow if it is negative; 0 ends the drift.

        At the end the wall clock is right at once. The monotonic clocks run slow or fast by 2 % until they show true
        time again; ``monotonic_true_in_s`` in the evidence says how long that takes.
        """
        if abs(ppm) > LARGEST_PPM:
            raise UsageError(f"the drift of a clock is limited to {LARGEST_PPM} ppm, so {ppm} are not possible")
        change = await self._change(pid, Update("rate", ppm))
        earlier = [change.after]
        while True:
            await asyncio.sleep(_RATE_S)
            later = (await self._change(pid, Update())).before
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
        return _evidence(await self._change(pid, Update()), {})

    def needs_restart(self, pid: int) -> bool:
        """Whether the monotonic clocks are ahead: they must not go back, so only a restart undoes that."""
        return self._clocks.get(pid, TRUE).monotonic_ns > 0

    def forget(self, pid: int) -> None:
        """Forget a process that has ended."""
        self._clocks.pop(pid, None)

    async def _change(self, pid: int, update: Update) -> ClockChange:
        """Apply ``update`` to the clock settings of a process; return its clocks before and after.

        A cancelled call blocks until the change is complete.
        """

        def work() -> ClockChange:
            if is_frozen(pid):
                raise EnvironmentFailure(f"process {pid} is frozen: its clocks can be changed only while it runs")
            change = self.tracer.change(pid, update)
            self._clocks[pid] = change.after.clocks
            return change

        async with self._one_at_a_time:
            with ThreadPoolExecutor(1) as thread:
                return await asyncio.get_running_loop().run_in_executor(thread, work)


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
