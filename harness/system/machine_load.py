"""Measures on Linux how much of a run's machine goes to others.

Foreign load is the user time of the run's cores, less that of the run's own processes. The kernel's time counts for no
one, because it does not say for whom it works.

This is our own code, because psutil reports neither the cgroup of a process nor the pressure on memory.
"""

import contextlib
import os
import re
import time
from collections import Counter
from collections.abc import Collection
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.harness.system.system_files import system_text

_ENGINE: Final = ("dockerd", "containerd", "runc", "conmon", "podman", "rootlesskit", "slirp4netns")  # they work for us
_LOOKS: Final = 3  # at a new process, which may yet move into its container
_CONTAINER: Final = re.compile(r"[0-9a-f]{64}")

own_containers: set[str] = set()  # the ids of the containers that this process has created


class Counters(NamedTuple):
    """What the machine has counted. The first four are clock ticks, added up over the cores of the run."""

    total: int = 0
    idle: int = 0
    stolen: int = 0
    foreign: int = 0
    seconds: float = 0.0
    memory_stall_s: float = 0.0
    writes: int = 0
    write_ms: int = 0

    def plus(self, other: Counters) -> Counters:
        """Return the sums."""
        return Counters._make(map(sum, zip(self, other, strict=True)))


class LoadMeter:
    """Reads the counters of these cores, or else of all. ``disk`` is a folder on the disk of the servers."""

    def __init__(self, cores: Collection[int], disk: Path | None, root: Path = Path("/")) -> None:
        self._cores = {f"cpu{each}" for each in cores} or {"cpu"}
        self._proc = root / "proc"
        self._disk_stat = None
        with contextlib.suppress(OSError):
            if device := disk and disk.stat().st_dev:
                self._disk_stat = root / f"sys/dev/block/{os.major(device)}:{os.minor(device)}/stat"
        self._looks: Counter[int] = Counter()
        self._family = {os.getpid()}
        self._servers: set[int] = set()
        self._engine: set[int] = set()
        self._before: tuple[Counters, dict[int, int]] | None = None

    def read(self) -> Counters | None:
        """Return what was counted since the last call, about a second ago.

        Return None if the containers are not visible, or if a server has ended and taken its own count with it.
        """
        servers, engine = set(self._servers), set(self._engine)
        self._find_processes()
        own = {pid: int(stat[12]) + int(stat[14]) for pid in self._own() if (stat := self._stat(pid))}
        now = self._counters()
        before, self._before = self._before, (now, own)
        if before is None or not servers or not servers <= own.keys():
            return None
        # A parent inherits the count of a child that has ended.
        used = sum(own.values()) - sum(ticks for pid, ticks in before[1].items() if pid in own or pid not in engine)
        passed = Counters._make(new - old for new, old in zip(now, before[0], strict=True))
        return passed._replace(foreign=passed.foreign - used) if used >= 0 else None

    def _own(self) -> set[int]:
        return self._family | self._servers | self._engine

    def _find_processes(self) -> None:
        pids = {int(each.name) for each in self._proc.glob("[0-9]*")}
        self._looks = Counter({pid: self._looks[pid] + 1 for pid in pids})
        for group in (self._family, self._servers, self._engine):
            group.intersection_update(pids)
        for pid in sorted(pid for pid in pids - self._servers if self._looks[pid] <= _LOOKS):
            if not (stat := self._stat(pid)):
                continue
            if not own_containers.isdisjoint(_CONTAINER.findall(system_text(self._proc / f"{pid}/cgroup"))):
                self._servers.add(pid)
            elif int(stat[2]) in self._family:
                self._family.add(pid)
            elif stat[0].startswith(_ENGINE) and ":" not in stat[0]:  # runc:[2:INIT] becomes any container's server
                self._engine.add(pid)

    def _stat(self, pid: int) -> list[str]:
        """Return the name of a process and the fields that follow it; nothing if the process has ended."""
        name, _, rest = system_text(self._proc / f"{pid}/stat").partition("(")[2].rpartition(")")
        return [name, *rest.split()] if rest else []

    def _counters(self) -> Counters:
        """Return the counters since the boot. ``foreign`` still includes the run's own time."""
        lines = (line.split() for line in system_text(self._proc / "stat").splitlines())
        rows = [list(map(int, line[1:9])) for line in lines if line and line[0] in self._cores]
        user, nice, *_, idle, waiting, _, _, stolen = ticks = list(map(sum, zip([0] * 8, *rows, strict=True)))
        stalled = re.search(r"^full .* total=(\d+)", system_text(self._proc / "pressure/memory"), re.MULTILINE)
        disk = system_text(self._disk_stat).split() if self._disk_stat else []
        writes = (int(disk[4]), int(disk[7])) if disk else (0, 0)
        stall_s = int(stalled[1]) / 1e6 if stalled else 0.0
        return Counters(sum(ticks), idle + waiting, stolen, user + nice, time.monotonic(), stall_s, *writes)
