"""Whether a Docker engine shares this machine, or is remote: in a virtual machine, a container or on another host.

The process ids, the addresses and the paths of a remote engine mean nothing here. A rootless engine counts as remote:
this machine does not reach its networks, even where the engine itself runs in ours, as it does since Docker 29.5.
"""

import contextlib
import functools
import os
import re
import secrets
import shutil
import socket
import struct
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorumquake.cluster.api import Capability
from quorumquake.cluster.hosts.docker.engine import CLUSTER, HELPER_PART, PART, Engine, remove_container
from quorumquake.cluster.hosts.docker.images import PAUSE_IMAGE, ensure_pause_image
from quorumquake.cluster.hosts.host import MachineLimits
from quorumquake.cluster.linux.process import status_of
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.dry_run import is_dry_run
from quorumquake.harness.system.memory import amount
from quorumquake.harness.system.probes import probed

NEEDS_THIS_MACHINE: Final = Capability(False, "the Docker engine does not share this machine's processes and network")

_USUAL_SOCKET: Final = "/var/run/docker.sock"
_CREDENTIALS: Final = struct.Struct("3i")  # process, user and group


@functools.lru_cache(maxsize=8)
def shares_machine(engine: Engine) -> bool:
    """Whether the containers of an engine are processes of this machine, on networks that it reaches. Blocks.

    Raises:
        EnvironmentFailure: the engine does not answer.
    """
    if not shares_kernel(engine) or engine.is_rootless:
        return False
    return _listens_here(engine) or is_dry_run() or _starts_containers_here(engine)


def own_socket(engine: Engine) -> str:
    """The path of an engine's socket as the engine knows it, so that a container can mount it. Blocks."""
    is_here = shares_machine(engine) or (shares_kernel(engine) and engine.is_rootless)
    return (is_here and _socket_path(engine)) or _USUAL_SOCKET


def shares_kernel(engine: Engine) -> bool:
    """Whether an engine seems to run on the kernel of this machine, as a rootless one does, too."""
    return sys.platform == "linux" and engine.kernel == os.uname().release


def _socket_path(engine: Engine) -> str:
    return getattr(engine.api.get_adapter(engine.api.base_url), "socket_path", "")


def _listens_here(engine: Engine) -> bool:
    """Whether root's dockerd or systemd listens on the engine's socket, with our process ids and our network.

    This proves quickly that the usual engine shares this machine.
    """
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
        connection.connect(_socket_path(engine))
        pid, user, _ = _CREDENTIALS.unpack(
            connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
        )
        return user == 0 and status_of(pid).get("Name") in ("dockerd", "systemd") and _is_beside_us(pid)
    return False


def limits_of_containers(engine: Engine) -> MachineLimits:
    """Measure what an engine that shares this machine gives to its containers. Blocks.

    Raises:
        EnvironmentFailure: the engine does not answer.
    """
    open_files = None if is_dry_run() else probed("open files", lambda: _open_files_of_containers(engine))
    free = None
    size = 0
    with contextlib.suppress(OSError):
        size, _, free = shutil.disk_usage(engine.info.get("DockerRootDir", ""))
    return MachineLimits(open_files, free, size)


def _open_files_of_containers(engine: Engine) -> int | None:
    with probe_container(engine) as (_, pid), contextlib.suppress(OSError):
        hard_limit = re.search(r"^Max open files +\S+ +(\d+)", Path(f"/proc/{pid}/limits").read_text(), re.MULTILINE)
        return hard_limit and int(hard_limit[1])
    return None


def root_of(engine: Engine) -> Path | None:
    """Return the folder of this machine in which an engine keeps its volumes; None if it has none here. Blocks."""
    return Path(engine.info.get("DockerRootDir", "/")) if shares_machine(engine) else None


def _starts_containers_here(engine: Engine) -> bool:
    """Start a container, and look for it among the processes of this machine."""
    with probe_container(engine) as (container, pid), contextlib.suppress(OSError):
        is_ours = container in Path(f"/proc/{pid}/cgroup").read_text()
        return is_ours and _is_beside_us(int(status_of(pid).get("PPid", 0)))
    return False


@contextlib.contextmanager
def probe_container(engine: Engine) -> Iterator[tuple[str, int]]:
    """Keep an idle container running during the block; yield its container id and its process id."""
    api = engine.api
    call = engine.call_blocking
    call(ensure_pause_image, engine)
    labels = {CLUSTER: f"probe-{secrets.token_hex(3)}", PART: HELPER_PART}  # for `cluster clean`
    container = call(api.create_container, PAUSE_IMAGE, labels=labels, network_disabled=True)["Id"]
    try:
        call(api.start, container)
        yield container, call(api.inspect_container, container)["State"]["Pid"]
    finally:
        call(remove_container, engine, container)


def _is_beside_us(pid: int) -> bool:
    """Whether a process has our process ids and our network. Unlike ``/proc/PID/ns``, this needs no root."""
    theirs, ours = (status_of(process).get("NSpid", "").split() for process in (pid, os.getpid()))
    return len(theirs) == len(ours) and Path(f"/proc/{pid}/net/dev").samefile("/proc/self/net/dev")


def describe_machine(engine: Engine, is_this_one: bool) -> dict[str, str]:
    """Return the operating system and the hardware of the engine's machine, as far as they are known. Blocks."""
    found = {"kernel": engine.kernel}
    with contextlib.suppress(EnvironmentFailure, OSError):
        for name, key in (("os", "OperatingSystem"), ("architecture", "Architecture"), ("cpus", "NCPU")):
            found[name] = str(engine.info.get(key) or "")
        if memory := engine.info.get("MemTotal"):
            found["memory"] = amount(memory)
        if is_this_one and (model := re.search(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())):
            found["cpu"] = model[1]
    return {name: fact for name, fact in found.items() if fact}
