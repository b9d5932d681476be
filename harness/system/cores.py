"""Which cores a process may use, and how much of them."""

import contextlib
import itertools
import math
import re
from collections.abc import Iterable
from pathlib import Path

from quorumquake.harness.system.system_files import cgroups_of


def allowed_cores(status: str) -> set[int]:
    """Return the cores of a process, given the text of its ``/proc/PID/status``; none if the text lacks them."""
    found = re.search(r"Cpus_allowed_list:\s*(\S+)", status)
    return set(_numbers(found[1])) if found else set()


def siblings_together(cores: Iterable[int], root: Path = Path("/")) -> tuple[int, ...]:
    """Sort cores so that the hyperthreads of a physical core follow each other, and end up in one slot."""

    def first_sibling(core: int) -> int:
        file = root / f"sys/devices/system/cpu/cpu{core}/topology/thread_siblings_list"
        with contextlib.suppress(OSError, ValueError):
            return min(_numbers(file.read_text().strip()))
        return core

    return tuple(sorted(sorted(cores), key=first_sibling))


def cpu_quota(process: int | str = "self", root: Path = Path("/")) -> float:
    """Return how many cores the cgroups of a process let it keep busy; infinite without a quota."""
    quotas = [math.inf]
    for controllers, path in cgroups_of(process, root):
        if not controllers or "cpu" in controllers.split(","):  # the one hierarchy of version 2 has no name
            top = root / "sys/fs/cgroup" / ("cpu" if controllers else "")
            group = Path(path.lstrip("/"))
            quotas += [_quota_of(top / each) for each in (group, *group.parents)]
    return min(quotas)


def _quota_of(group: Path) -> float:
    for names in (("cpu.max",), ("cpu.cfs_quota_us", "cpu.cfs_period_us")):
        with contextlib.suppress(OSError, ValueError):
            quota, period = map(int, " ".join((group / name).read_text() for name in names).split())
            return quota / period if quota > 0 else math.inf
    return math.inf


def as_ranges(cores: Iterable[int]) -> str:
    """Write a list such as ``0-3,8``."""
    groups = itertools.groupby(enumerate(sorted(cores)), lambda pair: pair[1] - pair[0])
    runs = ([core for _, core in run] for _, run in groups)
    return ",".join(f"{run[0]}-{run[-1]}" if run[1:] else str(run[0]) for run in runs)


def _numbers(ranges: str) -> list[int]:
    """Read a list such as ``0-3,8``."""
    bounds = (each.split("-") for each in ranges.split(","))
    return [number for each in bounds for number in range(int(each[0]), int(each[-1]) + 1)]
