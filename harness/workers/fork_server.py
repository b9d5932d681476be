"""Starts client processes quickly: a fork server has imported everything they need.

The fork server of the standard library would import the caller's main module in each process. Ours imports only the
workload, the stores and the features that wrap them.

All these processes end with the harness, even if it is killed: the kernel kills the server when the harness ends, and
the client processes when the server ends.
"""

import contextlib
import gc
import os
import signal
import socket
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

import msgspec

from quorumquake.harness.system.children import Child, die_with_parent, fork
from quorumquake.harness.workers.messages import Job
from quorumquake.harness.workers.process import load_opener, load_workload, load_wrappers, run_client_process

_STDERR: Final = 2


class ForkServer:
    """The fork server of a run, as the harness sees it.

    Args:
        job: what the client processes need.
        log: the file to which the client processes append their standard error. None: the harness's standard error.

    Attributes:
        environment: the variables that it has inherited.
    """

    def __init__(self, job: Job, log: Path | None = None) -> None:
        self.environment = dict(os.environ)
        with contextlib.nullcontext() if log is None else log.open("ab") as errors:
            self._process = Child.spawn(
                serve,
                msgspec.json.encode(job).decode(),
                os.getpid(),
                stdout=errors or _STDERR,
                stderr=errors,
                start_new_session=True,  # Ctrl-C in the terminal interrupts only the harness
            )

    def start_process(self) -> socket.socket:
        """Start a client process and return the socket to it. If the start fails, the socket is closed at once."""
        ours, theirs = socket.socketpair()
        with theirs, contextlib.suppress(OSError):  # the server has exited
            socket.send_fds(self._process.connection, [b"!"], [theirs.fileno()])
        return ours

    def close(self) -> None:
        """End the server and all its client processes."""
        self._process.kill()


def serve(control: socket.socket, job_json: str, harness_pid: int) -> NoReturn:
    """Fork a client process for each socket that the harness sends. Exit when the harness closes the connection."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the client processes
    die_with_parent(harness_pid)
    job = msgspec.json.decode(job_json, type=Job)
    load_workload(job)  # these three import modules
    load_wrappers(job)
    load_opener(job)
    gc.collect()
    gc.freeze()  # a collection would copy the memory that the client processes share
    while (request := socket.recv_fds(control, 1, 1))[0]:
        for fd in request[1]:
            # If the fork fails, the harness sees the closed socket.
            with socket.socket(fileno=fd) as connection, contextlib.suppress(OSError):
                fork(partial(run_client_process, job, connection), close=control)
    os._exit(0)
