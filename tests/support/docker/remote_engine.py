"""A Docker engine that shares only the kernel and one socket with this machine, like that of Docker Desktop.

It has its own network without any route, its own processes, mounts and data. Usage: with remote_engine(...) as host.
"""

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import docker
import docker.errors

from tests.support.needs import need_program

# Its data is in memory, so nothing is left when its first process ends. That process is a shell, because the
# kernel gives it the orphans, which dockerd would never reap.
_SCRIPT = """
folder=$1 group=$2; shift 2
mount -t tmpfs tmpfs /run; mkdir /run/data
[ ! -d /etc/docker ] || mount -t tmpfs tmpfs /etc/docker
ip link set lo up
dockerd --host "unix://$folder/docker.sock" --data-root /run/data --exec-opt native.cgroupdriver=cgroupfs \
    --cgroup-parent "/$group" "$@" &
wait
"""


@contextlib.contextmanager
def remote_engine(images: Sequence[str] = (), options: Sequence[str] = ()) -> Iterator[str]:
    """Start it with copies of these images of the local engine; yield the value for ``DOCKER_HOST``."""
    need_program("dockerd", "docker.io")
    with tempfile.TemporaryDirectory(prefix="qq-engine-") as folder, Path(folder, "log").open("w+") as log:
        Path(folder).chmod(0o755)
        group, host = Path(folder).name, f"unix://{folder}/docker.sock"
        unshare = ["setpriv", "--pdeathsig", "KILL", "unshare", "-nmpu", "--fork", "--kill-child", "--mount-proc"]
        process = subprocess.Popen([*unshare, "bash", "-c", _SCRIPT, "-", folder, group, *options], stderr=log)
        try:
            with (
                contextlib.closing(_connect(host, process, log)) as there,
                contextlib.closing(docker.APIClient()) as here,
            ):
                for image in images:
                    list(there.load_image(here.get_image(image)))
            yield host
        finally:
            _end(process, group)


def _connect(host, process, log):
    deadline = time.monotonic() + 120
    while process.poll() is None and time.monotonic() < deadline:
        if Path(host.removeprefix("unix://")).exists():
            with contextlib.suppress(docker.errors.DockerException):
                return docker.APIClient(host, timeout=300)
        time.sleep(0.1)
    log.seek(0)
    raise AssertionError(f"the engine does not start: {log.read()[-2000:]}")


def _end(process, group):
    """End the first process of the namespace, and so all others; then remove the control groups of the containers."""
    groups = [*Path("/sys/fs/cgroup").glob(group), *Path("/sys/fs/cgroup").glob(f"*/{group}")]
    for state in (state for each in groups for state in each.glob("*/freezer.state")):
        state.write_text("THAWED")  # a frozen process does not end
    if process.poll() is None:
        for first in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
            os.kill(int(first), signal.SIGKILL)
    process.wait()
    for each in groups:
        for folder in (*(inner for inner in each.glob("*") if inner.is_dir()), each):
            with contextlib.suppress(OSError):
                folder.rmdir()
