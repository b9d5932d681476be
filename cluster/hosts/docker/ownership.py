"""Which process owns a cluster or a temporary folder, so that the leftovers of a dead process can be removed.

It reads a start time from ``/proc`` itself, because psutil's changes when someone sets the clock.
"""

import os
import re
import shutil
import socket
import tempfile
from pathlib import Path
from typing import Final

import docker.errors

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.locality import shares_machine
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.system_files import system_text

LOCK_HOLDER: Final = "lock"  # the owner of a cluster on a remote engine: the process that has its ``RemoteLock``

_BOOT: Final = Path("/proc/sys/kernel/random/boot_id")
_FOLDER: Final = re.compile(r"quorumquake-(\d+)-(\d+)-\w+")  # short, because the path of a Unix socket is limited


def own_identity() -> str:
    """Identify this process as BOOT:PID:START, so that no later process with the same number is mistaken for it."""
    return f"{_boot()}:{os.getpid()}:{_start_of(os.getpid())}"


def owner_runs(engine: Engine, cluster: str, owner: str) -> bool:
    """Whether the process that created a cluster runs; True if that cannot be known. Blocks."""
    if owner == LOCK_HOLDER:
        return lock_state(engine, cluster) == "running"
    return is_alive(owner) or not shares_machine(engine)  # from a container, its process id cannot be seen


def is_alive(identity: str) -> bool:
    """Whether the process with this identity runs. True for an identity that cannot be read."""
    boot, _, rest = identity.partition(":")
    pid, _, start = rest.partition(":")
    if not pid.isdigit() or not boot or not start:
        return True
    return boot != _boot() or _start_of(int(pid)) == start


def _boot() -> str:
    return system_text(_BOOT).strip() or "unknown"


def _start_of(pid: int) -> str:
    """When a process started, in clock ticks since the boot; empty if there is no such process."""
    fields = system_text(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split()
    return fields[19] if len(fields) > 19 else ""


def lock_cluster(name: str) -> socket.socket:
    """Reserve a cluster for this process until the socket is closed or the process ends.

    Two runs on one cluster would see each other's faults. The lock is an abstract socket address: it applies to all
    users of the machine, and disappears with the process.

    Raises:
        EnvironmentFailure: another process uses the cluster.
    """
    lock = socket.socket(socket.AF_UNIX)
    try:
        lock.bind(f"\0quorumquake/{name}")
    except OSError:
        lock.close()
        raise in_use(name) from None
    return lock


def in_use(cluster: str) -> EnvironmentFailure:
    """The error for a cluster whose lock another process has."""
    return EnvironmentFailure(f"another run uses the cluster {cluster!r}: wait for its end, or use another one")


def lock_name(cluster: str) -> str:
    """The name of the container that is the lock of a cluster on a remote engine."""
    return f"qq.{cluster}.lock"


def lock_state(engine: Engine, cluster: str) -> str:
    """Return the state of a cluster's lock container, such as ``running``; empty if there is none. Blocks."""
    try:
        return engine.call_blocking(engine.api.inspect_container, lock_name(cluster))["State"]["Status"]
    except docker.errors.NotFound:
        return ""


def temporary_folder() -> tempfile.TemporaryDirectory[str]:
    """Create a folder whose name identifies this process."""
    _, pid, start = own_identity().split(":")
    return tempfile.TemporaryDirectory(prefix=f"quorumquake-{pid}-{start}-")


def remove_abandoned_folders() -> list[str]:
    """Remove the temporary folders of processes that have ended; return the paths."""
    removed = []
    for folder in Path(tempfile.gettempdir()).iterdir():
        match = _FOLDER.fullmatch(folder.name)
        if match and not is_alive(f"{_boot()}:{match[1]}:{match[2]}"):
            shutil.rmtree(folder, ignore_errors=True)
            if not folder.exists():
                removed.append(str(folder))
    return removed
