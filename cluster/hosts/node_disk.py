"""The disk of one server of this machine, with its faults."""

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

import psutil

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.linux.held_output import HeldOutput
from quorumquake.cluster.linux.loop_disk import BLOCK, PROBE_BLOCKS, LoopDisk, NotOurDisk
from quorumquake.cluster.linux.write_limit import WriteLimit
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import shield

MB: Final = 1 << 20
_LEAST_FREE: Final = 32 * MB  # below this a disk counts as full, also that of the machine
_STALL_S: Final = 0.3  # a write that waits so long proves a stall
_TRIAL_S: Final = 15.0  # for a trial write to begin
_POLL_S: Final = 0.05


class NodeDisk:
    """The disk of one server, with its faults. Signal or trace that server only within ``unhindered``.

    Args:
        folder: where the disk is, or will be.
        state: asks for the state of its server.
    """

    def __init__(self, folder: Path, state: Callable[[], Awaitable[ServerState]]) -> None:
        self.files = LoopDisk(folder)
        self._state = state
        self._thread = ThreadPoolExecutor(1)  # so a call whose caller was cancelled ends before the next one begins
        self._stalled = False
        self._stalls_log = False
        self._log: HeldOutput | None = None
        self._iops = 0
        self._lifts = 0  # how many callers are within ``unhindered``
        self._limit: WriteLimit | None = None
        self._waiting_write: subprocess.Popen[bytes] | None = None

    async def call[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a blocking method of ``files`` in this disk's thread, and return its result.

        Raises:
            EnvironmentFailure: it fails.
        """
        with self._explaining():
            return await asyncio.get_running_loop().run_in_executor(self._thread, function, *arguments)

    def create(self, size: int, reserve: int) -> None:
        """Create and mount a disk of ``size`` bytes, of which the server wants ``reserve`` to stay free. Blocks."""
        with self._explaining():
            self.files.create(size, reserve)

    def _explaining(self) -> contextlib.AbstractContextManager[None]:
        return EnvironmentFailure.wrapping(OSError, f"cannot use the disk in {self.files.folder}")

    async def kill_if_hindered(self) -> None:
        """Send SIGKILL to a running server whose disk is stalled or slow, so that it begins no further write."""
        if (self._stalled or self._iops) and (state := await self._state()).status == "running" and state.pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(state.pid, signal.SIGKILL)

    @contextlib.asynccontextmanager
    async def unhindered(self) -> AsyncIterator[None]:
        """Suspend the disk's stall and write limit while the block runs.

        A thread that waits for its disk can be neither killed nor stopped.
        """
        self._lifts += 1
        try:
            await self._apply()
            yield
        finally:
            self._lifts -= 1
            await shield(asyncio.ensure_future(self._apply()))

    async def _apply(self) -> None:
        pid = (await self._state()).pid if (self._iops or self._stalls_log) and not self._lifts else 0
        await self.call(self._reconcile, pid)

    def _reconcile(self, pid: int) -> None:
        """Freeze or thaw the file system, and limit the writes of process ``pid``, as the faults in force demand.

        The limit is set anew each time, because a new process has a new control group.
        """
        if self._limit is not None:
            self._limit.set(0)
            self._limit = None
        if self._stalled and not self._lifts:
            self.files.freeze()
            if self._stalls_log and pid and self._log is None:
                self._log = HeldOutput(pid)
        else:
            if self._log is not None:
                self._log.release()
                self._log = None
            self.files.thaw()
            if self._waiting_write is not None:
                self._waiting_write.wait()
        if pid and self._iops and not self._lifts:
            with contextlib.suppress(EnvironmentFailure):  # it has just ended, or ``slow`` reports the missing limit
                self._limit = WriteLimit(pid, self.files.device())
                self._limit.set(self._iops)

    async def _until_hindered(self) -> None:
        while self._lifts:  # noqa: ASYNC110 (rare, and short)
            await asyncio.sleep(_POLL_S)
        await self._apply()

    async def stall(self, on: bool, *, with_log: bool = False) -> Evidence:
        """Freeze or thaw the file system; verified by a write that waits, or succeeds."""
        with contextlib.ExitStack() as stack:
            async with self.unhindered():
                self._stalled = on
                self._stalls_log = with_log
                if not on:
                    works = await self.call(self.files.takes_writes)
                    return Evidence(works, {"takes_writes": works})
                probe = stack.enter_context(self.files.opened_probe())  # opening it would wait, too
            await self._until_hindered()
            self._waiting_write = write = _begin_write(probe)
        waits = await _keeps_waiting(write)
        if not with_log:
            return Evidence(waits, {"write_waits": waits})
        log_waits = await self.call(lambda: self._log is not None and self._log.holds())
        return Evidence(waits and log_waits, {"write_waits": waits, "log_waits": log_waits})

    async def slow(self, iops: int) -> Evidence:
        """Limit the writes of the server; verified by the kernel's report, and by the time of a second's writes."""
        self._iops = iops
        await self._until_hindered()
        if not (pid := (await self._state()).pid):
            return Evidence(not iops, {"state": "dead"})
        limit = WriteLimit(pid, await self.call(self.files.device))
        limit.set(iops)  # also if another process has set it
        found = limit.get()
        if not iops or self._stalled:
            return Evidence(found == iops, {"iops": found})
        writes = min(max(iops, 4), PROBE_BLOCKS)
        took_s = await self.call(self._time_writes, limit, writes)
        is_slow = took_s > writes / iops / 3  # the first writes may pass at once
        return Evidence(found == iops and is_slow, {"iops": found, "writes": writes, "took_ms": round(took_s * 1000)})

    def _time_writes(self, limit: WriteLimit, writes: int) -> float:
        with self.files.opened_probe() as probe:
            return limit.time_writes(probe, writes)

    async def fill(self, reserve_s: float) -> Evidence:
        """Fill the disk completely; the evidence is verified if a write then fails.

        For the first ``reserve_s`` seconds, leave a part of the space that the server wants to stay free.
        """
        reserve = self.files.reserve() if reserve_s else 0
        steps = []
        refuses = False
        for leave in (reserve * 3 // 4, reserve // 4, 0) if reserve else (0,):  # a server may act on half its reserve
            async with self.unhindered():
                await self.call(self.files.fill, leave)
                steps.append((await self.call(self.files.space))[0] // MB)
                refuses = not leave and not await self.call(self.files.has_room)
            await asyncio.sleep(reserve_s / 2 if leave else 0)
        return Evidence(refuses, {"reserve_mb": reserve // MB, "free_mb": steps, "refuses_writes": refuses})

    async def free(self) -> Evidence:
        """Give back the space that ``fill`` has taken; verified by a write."""
        async with self.unhindered():
            await self.call(self.files.repair)
            await self.call(self.files.free)
            has_room = await self.call(self.files.has_room)
            return Evidence(has_room, {"free_mb": (await self.call(self.files.space))[0] // MB})

    def why_machine_is_full(self) -> str:
        """Return a message if the machine's disk below this one is nearly full; else an empty string. Blocks."""
        free = shutil.disk_usage(self.files.folder).free
        return f"the machine has {free // MB} MB left for {self.files.image}" if free < _LEAST_FREE else ""

    def why_full(self) -> str:
        """Return a message if this disk is nearly full, unless a fault has filled it; else an empty string. Blocks."""
        with contextlib.suppress(NotOurDisk):
            free, size = self.files.space()
            if free < max(self.files.reserve(), _LEAST_FREE) and not self.files.is_filled():
                return f"{free // MB} of {size // MB} MB are free, and the reserve is {self.files.reserve() // MB} MB"
        return ""

    async def residue(self) -> list[str]:
        """Return the states that faults have left, such as ``stalled`` or ``full``, also those of another harness."""
        device = await self.call(self.files.device)
        pid = (await self._state()).pid
        found = {"not mounted": not device, "stalled": self.files.is_frozen(), "full": self.files.is_filled()}
        with contextlib.suppress(EnvironmentFailure):
            found["slow"] = bool(pid and device and WriteLimit(pid, device).get())
        return [word for word, holds in found.items() if holds]


def _begin_write(descriptor: int) -> subprocess.Popen[bytes]:
    """Write in another process: a thread of ours that waits for a frozen disk would keep a killed harness alive."""
    command = ["dd", "if=/dev/zero", f"bs={BLOCK}", "count=1"]
    return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=descriptor, stderr=subprocess.DEVNULL)  # noqa: S603


async def _keeps_waiting(write: subprocess.Popen[bytes]) -> bool:
    """Whether a process stays in the kernel's uninterruptible sleep."""
    began = awake = time.monotonic()
    while write.poll() is None and awake - began < _TRIAL_S:
        if not _sleeps(write.pid):
            awake = time.monotonic()
        elif time.monotonic() - awake > _STALL_S:
            return True
        await asyncio.sleep(_POLL_S)
    return False


def _sleeps(pid: int) -> bool:
    with contextlib.suppress(psutil.Error):
        return psutil.Process(pid).status() == psutil.STATUS_DISK_SLEEP
    return False
