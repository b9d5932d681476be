"""How much more memory this process can get: from the machine, in its cgroup, and in its address space.

Caches of files count as free, because the kernel drops them first. So does swap: it is slow, but nothing is killed.

This is our own code, because psutil knows no cgroups, and its import would slow each `check`.
"""

import os
import re
import resource
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.harness.system.system_files import cgroups_of, system_text

MB: Final = 10**6
GB: Final = 10**9
MACHINE: Final = "on this machine"
CGROUP: Final = "within the limit of the container or cgroup"
ADDRESS_SPACE: Final = "within the limit of `ulimit -v`"

_UNLIMITED: Final = 1 << 60  # cgroups v1 have no word for it, only a number near 2**63
_RESERVE: Final = (32 * MB, 256 * MB)  # the least and the most
_RESERVE_SHARE: Final = 0.05


class Room(NamedTuple):
    """The memory that is left below one limit.

    Attributes:
        free: bytes that are left.
        total: the limit in bytes.
        where: the limit, as the end of a sentence.
    """

    free: int
    total: int
    where: str

    @property
    def reserve(self) -> int:
        """The bytes that must stay free, because memory fills between two looks at it."""
        return min(max(int(self.total * _RESERVE_SHARE), _RESERVE[0]), _RESERVE[1])

    @property
    def usable(self) -> int:
        """The free bytes without the reserve."""
        return max(self.free - self.reserve, 0)


class Memory:
    """Measures the memory left for this process. It finds the cgroups once, and reads their use at each call."""

    def __init__(self, root: Path = Path("/"), process: int | None = None) -> None:
        """Find the cgroups that limit this process, or another one. ``root`` has the folders ``proc`` and ``sys``."""
        self._proc = root / "proc"
        self._cgroups = _limited_cgroups(root, str(process or "self"))

    def shared(self, *, with_swap: bool = True) -> Room | None:
        """Return the memory left on the machine or in a cgroup, whichever is tighter; None except on Linux."""
        machine = _table(self._proc / "meminfo")
        if "MemAvailable" not in machine:
            return None
        swap = machine.get("SwapFree", 0) << 10 if with_swap else 0
        rooms = [Room((machine["MemAvailable"] << 10) + swap, machine.get("MemTotal", 0) << 10, MACHINE)]
        rooms += filter(None, (_cgroup_room(folder, swap) for folder in self._cgroups))
        return min(rooms, key=lambda room: room.free - room.reserve)

    def room(self) -> Room | None:
        """Return the memory left under the tightest limit, ``ulimit -v`` included; None if the system reports none."""
        rooms = filter(None, (self.shared() or _physical(), self._address_space()))
        return min(rooms, key=lambda room: room.usable, default=None)

    def _address_space(self) -> Room | None:
        limit = resource.getrlimit(resource.RLIMIT_AS)[0]
        used = _table(self._proc / "self/status").get("VmSize")
        if limit == resource.RLIM_INFINITY or used is None:  # macOS does not enforce it
            return None
        return Room(max(limit - (used << 10), 0), limit, ADDRESS_SPACE)


def resident(process: int) -> int:
    """Return the resident memory of a process in bytes; 0 if the system does not report it."""
    pages = system_text(Path(f"/proc/{process}/statm")).split()
    return int(pages[1]) * os.sysconf("SC_PAGE_SIZE") if pages[1:] else 0


def amount(size: float) -> str:
    """Format a number of bytes with two significant digits: ``1.4 GB``."""
    size = float(f"{size:.2g}")
    unit, name = next((each for each in ((1000 * GB, "TB"), (GB, "GB")) if size >= each[0]), (MB, "MB"))
    return f"{size / unit:,.{1 if unit > MB and size < 10 * unit else 0}f} {name}"


def _physical() -> Room | None:
    """All memory of the machine: macOS compresses and swaps other programs as far as one needs it."""
    try:
        size = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    except ValueError, OSError:
        return None
    return Room(size, size, MACHINE) if size > 0 else None


def _limited_cgroups(root: Path, process: str) -> list[Path]:
    """Return the folders of a process's memory cgroup and of those above it, if they have a limit."""
    paths = {name: path for controllers, path in cgroups_of(process, root) for name in controllers.split(",")}
    own = paths.get("memory", paths.get(""))  # the one hierarchy of v2 has no name
    mount = r"cgroup \S+ \S*\bmemory\b" if "memory" in paths else "cgroup2 "
    for top, point in re.findall(
        rf"(?m)^\S+ \S+ \S+ (\S+) (\S+) .* - {mount}", system_text(root / "proc/self/mountinfo")
    ):
        # A container may see only a part of the hierarchy, which begins at ``top``.
        if own is not None and Path(own).is_relative_to(top) and ".." not in Path(own).parts:
            below = Path(own).relative_to(top)
            folders = [root / point.lstrip("/") / each for each in (below, *below.parents)]
            return [folder for folder in folders if _cgroup_room(folder, 0)]
    return []


def _cgroup_room(folder: Path, swap: int) -> Room | None:
    """Return the memory left in a cgroup; None if it has no limit. ``swap`` is the machine's free swap in bytes."""
    stat = _table(folder / "memory.stat")
    if "hierarchical_memory_limit" in stat:  # v1; it includes the limits of cgroups that a container does not see
        limit = stat["hierarchical_memory_limit"]
        used = _number(folder / "memory.usage_in_bytes")
        caches = stat.get("total_active_file", 0) + stat.get("total_inactive_file", 0)
        swap_left = stat.get("hierarchical_memsw_limit", 2 * _UNLIMITED) - limit - stat.get("total_swap", 0)
    else:
        limit = _number(folder / "memory.max")
        used = _number(folder / "memory.current")
        caches = sum(stat.get(name, 0) for name in ("active_file", "inactive_file", "slab_reclaimable"))
        swap_limit = _number(folder / "memory.swap.max")
        swap_left = swap if swap_limit is None else swap_limit - (_number(folder / "memory.swap.current") or 0)
    if not stat or limit is None or used is None or limit >= _UNLIMITED:
        return None
    return Room(max(limit - max(used - caches, 0) + min(swap, swap_left), 0), limit, CGROUP)


def _table(file: Path) -> dict[str, int]:
    """Read the lines that have a name and a number."""
    return {name: int(number) for name, number in re.findall(r"(?m)^(\w+):?[ \t]+([0-9]+)", system_text(file))}


def _number(file: Path) -> int | None:
    text = system_text(file).strip()
    return int(text) if text.isdecimal() else None
