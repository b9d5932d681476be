"""Limits the CPU time of a process by the quota of its control group (version 1 or 2), until that group ends."""

import contextlib
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.linux.process import ProcessEnded
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.system_files import system_text

_CGROUPS: Final = Path("/sys/fs/cgroup")
_QUOTA_1, _PERIOD_1, _BOTH_2 = "cpu.cfs_quota_us", "cpu.cfs_period_us", "cpu.max"
_USUAL_PERIOD_US: Final = 100_000
_OUR_PERIOD_US: Final = 100_100  # it distinguishes our limit from the user's
_SHORTEST_S: Final = 0.5  # of a measurement


def why_no_cpu_limit() -> str:
    """Return why this process cannot limit the CPU time of others; empty if it can."""
    if sys.platform != "linux" or os.geteuid() != 0:
        return "a limit on the CPU needs root on Linux"
    if (_CGROUPS / "cpu" / _QUOTA_1).exists() or "cpu" in system_text(_CGROUPS / "cgroup.controllers").split():
        return ""
    return "a limit on the CPU needs control groups with the controller cpu"


class _Usage(NamedTuple):
    at_s: float
    used_s: float
    throttled_periods: int


class CpuLimit:
    """The limit of one process, in percent of a core. It and its methods raise EnvironmentFailure."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._before = _Usage(0, 0, 0)
        with self._explaining():
            self._folder = _group_of(pid)
        self._is_version_1 = (self._folder / _QUOTA_1).exists()

    def set(self, percent: int) -> None:
        """Allow this share of one core; 0 removes our limit, but none of the user."""
        with self._explaining():
            quota, period = self._read()
            if quota and period != _OUR_PERIOD_US:
                if percent:
                    raise EnvironmentFailure("the server has a limit on its CPU already: remove that one")
            elif percent and quota != percent * _OUR_PERIOD_US // 100:
                self._write(percent * _OUR_PERIOD_US // 100, _OUR_PERIOD_US)
            elif not percent and period == _OUR_PERIOD_US:
                self._write(0, _USUAL_PERIOD_US)

    def get(self) -> int:
        """Return our limit as the kernel reports it; 0 if there is none."""
        with self._explaining():
            quota, period = self._read()
        return 100 * quota // period if period == _OUR_PERIOD_US else 0

    def begin_measuring(self) -> None:
        """Let ``measure`` count from now on."""
        self._before = self._usage()

    def measure(self, percent: int) -> Evidence:
        """Return how much CPU the process has used; verified if the kernel has held it back, to about ``percent``."""
        passed_s, used_s, throttled = (now - before for now, before in zip(self._usage(), self._before, strict=True))
        used = 100 * used_s / passed_s
        most = 1.5 * percent + 2  # the kernel hands out time in slices, and notices late that one is used up
        measured = {"used_percent": round(used, 1), "throttled_periods": throttled}
        return Evidence(throttled > 0 and passed_s >= _SHORTEST_S and used <= most, measured)

    def _usage(self) -> _Usage:
        with self._explaining():
            counts = dict(line.split() for line in (self._folder / "cpu.stat").read_text().splitlines())
            used_s = time.clock_gettime(~self._pid << 3 | 2)  # the clock that clock_getcpuclockid(3) returns
        return _Usage(time.monotonic(), used_s, int(counts.get("nr_throttled", 0)))

    def _read(self) -> tuple[int, int]:
        """Return the quota, which is 0 without a limit, and the period."""
        names = (_QUOTA_1, _PERIOD_1) if self._is_version_1 else (_BOTH_2,)
        quota, period = " ".join((self._folder / name).read_text() for name in names).split()
        return int(quota) if quota.isdigit() else 0, int(period)

    def _write(self, quota: int, period: int) -> None:
        if not self._is_version_1:
            writes = [(_BOTH_2, f"{quota or 'max'} {period}")]
        elif quota:  # in this order, our quota always has our period
            writes = [(_PERIOD_1, str(period)), (_QUOTA_1, str(quota))]
        else:
            writes = [(_QUOTA_1, "-1"), (_PERIOD_1, str(period))]
        for name, value in writes:
            with (self._folder / name).open("r+") as file:
                file.write(value)

    @contextlib.contextmanager
    def _explaining(self) -> Iterator[None]:
        try:
            yield
        except FileNotFoundError, ProcessLookupError:
            raise ProcessEnded(self._pid) from None
        except OSError as error:
            raise EnvironmentFailure(f"cannot limit the CPU of process {self._pid}: {error.strerror}") from None


def _group_of(pid: int) -> Path:
    """Return the folder of the control group of a process. It must not be ours, which would starve the harness."""
    own = Path("/proc/self/cgroup").read_text().splitlines()
    for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines():
        _, controllers, group = line.split(":", 2)
        folder = _CGROUPS / controllers / group.lstrip("/")
        is_above_us = any(f"{each}/".startswith(f"{line}/") for each in own)
        if group != "/" and not is_above_us and (folder / (_QUOTA_1 if controllers else _BOTH_2)).exists():
            return folder
    raise EnvironmentFailure(f"process {pid} has no control group of its own in which its CPU can be limited")
