"""Measures the machine of the harness, and the servers that are its processes. This costs the servers no time."""

import contextlib
from collections.abc import Awaitable, Callable

import psutil

from quorumquake.cluster.api.drill import SeenProcess
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.records.drill.entries import Strain
from quorumquake.harness.system import machine_clock


class StrainMeter:
    """Measures how busy the machine and this process are."""

    def __init__(self) -> None:
        self._before = _read_times()

    def read(self, time_ns: int) -> Strain | None:
        """Return the load since the last call; None if the kernel has counted no time."""
        before, self._before = self._before, _read_times()
        idle, total, own, passed = (new - old for new, old in zip(self._before, before, strict=True))
        if total <= 0 or passed <= 0:
            return None
        return Strain(time_ns, round(min(max(idle / total, 0), 1), 3), round(own / passed, 3))


def _read_times() -> tuple[float, float, float, float]:
    """Return the idle and all CPU time of the machine, this process's CPU time, and the time."""
    times = psutil.cpu_times()._asdict()
    total = sum(times.values()) - times.get("guest", 0) - times.get("guest_nice", 0)  # "user" and "nice" include these
    idle = times["idle"] + times.get("iowait", 0)  # a wait for the disk is idle
    return idle, total, machine_clock.process_time(), machine_clock.monotonic()


class LocalServers:
    """Reads servers in ``/proc``. It calls ``pid_of`` again only after a process has ended, because that is costly."""

    def __init__(self, pid_of: Callable[[str], Awaitable[int]]) -> None:
        self._pid_of = pid_of
        self._processes: dict[str, psutil.Process] = {}

    async def read(self, node: str) -> SeenProcess | None:
        """Return what a node's server has used; None if it does not run."""
        with contextlib.suppress(OSError, psutil.Error, EnvironmentFailure):  # the process may end at any time
            process = self._processes.get(node)
            if process is None or not process.is_running():
                if not (pid := await self._pid_of(node)):
                    return None
                process = self._processes[node] = psutil.Process(pid)
            times, memory = process.cpu_times(), process.memory_info().rss
            return SeenProcess(process.create_time(), times.user + times.system, memory) if memory else None
        return None
