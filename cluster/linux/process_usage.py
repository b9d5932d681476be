"""Measures a server through ``/proc``, which costs the server no time. Without root, only some numbers can be read."""

import contextlib
import os
from pathlib import Path
from typing import Final

import psutil

_BLOCK: Final = 512  # bytes


def seen_by(pid: int, path: str) -> Path:
    """Return where this machine finds an absolute path of a process in a container."""
    return Path(f"/proc/{pid}/root{path}")


def usage_of(pid: int, folder: str = "") -> dict[str, int]:
    """Return the fields of ``Usage`` that can be read. ``disk`` is the space of the process's ``folder``, if given."""
    found: dict[str, int] = {}
    with contextlib.suppress(OSError, psutil.Error):  # the process may end at any time
        process = psutil.Process(pid)
        if not (memory := process.memory_info().rss):  # it is ending
            return {}
        found |= {"memory": memory, "threads": process.num_threads()}
        found["files"] = process.num_fds()
        if folder:
            found["disk"] = _space_of(seen_by(pid, folder))
    return found


def _space_of(folder: Path | str) -> int:
    total = 0
    with os.scandir(folder) as entries:
        for entry in entries:
            with contextlib.suppress(FileNotFoundError):
                is_folder = entry.is_dir(follow_symlinks=False)
                total += _space_of(entry.path) if is_folder else _BLOCK * entry.stat(follow_symlinks=False).st_blocks
    return total
