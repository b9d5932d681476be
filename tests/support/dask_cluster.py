"""A dask scheduler with two workers on this machine."""

import socket
import subprocess
import sys
import time
from contextlib import contextmanager

from tests.support.beds import require_bed
from tests.support.ports import free_port


def listens(host, port):
    with socket.socket() as client:
        return not client.connect_ex((host, port))


@contextmanager
def dask_cluster(folder):
    """Provide the address of the scheduler, and the processes of the scheduler and the workers."""
    require_bed("dask")
    address = f"tcp://127.0.0.1:{free_port()}"
    dask = [sys.executable, "-m", "dask"]
    host, port = address.removeprefix("tcp://").split(":")
    commands = [[*dask, "scheduler", "--host", host, "--port", port, "--no-dashboard"]]
    commands += 2 * [[*dask, "worker", address, "--nthreads", "1", "--no-nanny", "--host", host, "--no-dashboard"]]
    running = [subprocess.Popen(command, cwd=folder, stderr=subprocess.DEVNULL) for command in commands]
    try:
        while not listens(host, int(port)):
            time.sleep(0.2)
        yield address, running
    finally:
        for process in running:
            process.kill()
            process.wait()
