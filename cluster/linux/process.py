"""Processes of this machine: whether one has ended or is frozen, and which capabilities we have.

This is our own code, because psutil reports no cgroups, capabilities or pending signals.
"""

import contextlib
import signal
import sys
from pathlib import Path
from typing import Final

from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.system_files import cgroups_of, system_text

CAP_NET_ADMIN: Final = 12  # see capabilities(7)
CAP_SYS_PTRACE: Final = 19
CAP_SYS_ADMIN: Final = 21

_CGROUPS = Path("/sys/fs/cgroup")


class ProcessEnded(EnvironmentFailure):
    """The process has ended."""

    def __init__(self, pid: int) -> None:
        super().__init__(f"process {pid} has ended")


def is_frozen(pid: int) -> bool:
    """Whether the freezer of a control group (version 1 or 2) holds a process, so that its threads cannot be stopped.

    Returns False if that cannot be determined.
    """
    for controllers, path in cgroups_of(pid):
        if "freezer" in controllers.split(","):
            if _contains(_CGROUPS / "freezer" / path.lstrip("/") / "freezer.state", "FROZEN", "FREEZING"):
                return True
        elif not controllers and any(
            _contains(root / path.lstrip("/") / "cgroup.events", "frozen 1")
            for root in (_CGROUPS, _CGROUPS / "unified")
        ):
            return True
    return False


def _contains(file: Path, *lines: str) -> bool:
    """Whether a file exists and contains one of these lines."""
    return not set(lines).isdisjoint(system_text(file).splitlines())


def status_of(pid: int | str, tid: int = 0) -> dict[str, str]:
    """Return the fields in ``/proc/PID/status``, or in the status of a thread; none if it has ended."""
    try:
        text = Path(f"/proc/{pid}/task/{tid}/status" if tid else f"/proc/{pid}/status").read_text("latin-1")
    except FileNotFoundError, ProcessLookupError:
        return {}
    return {name: value.strip() for name, _, value in (line.partition(":") for line in text.splitlines())}


def has_capabilities(*capabilities: int) -> bool:
    """Whether this process has all these capabilities. Even root may lack some, for instance in a container."""
    held = int(status_of("self").get("CapEff", "0"), 16)
    return all(held >> capability & 1 for capability in capabilities)


def is_ending(pid: int) -> bool:
    """Whether a process has given up its memory, or has got SIGKILL."""
    with contextlib.suppress(OSError):
        fields = status_of(pid)
        return "VmSize" not in fields or bool(int(fields["ShdPnd"], 16) >> (signal.SIGKILL - 1) & 1)
    return True


def base_python() -> str:
    """Return the path of the Python interpreter outside any virtual environment, which helper containers cannot see."""
    return str(Path(getattr(sys, "_base_executable", "") or sys.executable).resolve())
