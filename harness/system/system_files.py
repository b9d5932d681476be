"""Reads the files in /proc and /sys. A system may lack any of them, and those of a process vanish when it ends."""

from pathlib import Path


def system_text(file: Path) -> str:
    """Return the text of a file in /proc or /sys; empty if the system lacks it."""
    try:
        return file.read_text(errors="replace")
    except OSError:
        return ""


def cgroups_of(process: int | str, root: Path = Path("/")) -> list[tuple[str, str]]:
    """Return the controllers and the path of each cgroup of a process. The one hierarchy of v2 names no controller."""
    lines = (line.split(":", 2) for line in system_text(root / f"proc/{process}/cgroup").splitlines())
    return [(line[1], line[2]) for line in lines if len(line) == 3]
