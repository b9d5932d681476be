"""Runs one command of the user in a process group that ends with it."""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from quorumquake.harness.program.supervisor import TICK_S, supervise
from quorumquake.harness.records.program import Ending
from quorumquake.harness.system.children import Child

GRACE_S: Final = 10.0  # between SIGTERM and SIGKILL
_SLACK_S: Final = 30.0  # for the supervisor to end after that


async def run_command(
    command: str,
    variables: Mapping[str, str],
    output: Path,
    why_end: Callable[[], Ending | None],
    on_start: Callable[[], object] = bool,
) -> tuple[Ending, int]:
    """Run a line of ``sh`` until it ends, or ``why_end`` gives a reason. Return how it ended, and its code or signal.

    Its process group is gone afterwards, also if the caller is cancelled.
    """
    output.parent.mkdir(exist_ok=True)
    options = {"env": os.environ | variables, "start_new_session": True, "stdout": subprocess.DEVNULL}
    child = Child.spawn(supervise, command, str(output), GRACE_S, **options)
    answer = asyncio.create_task(_status(child.connection, on_start))
    reason = None
    try:
        while not answer.done() and not (reason := why_end()):
            await asyncio.wait([answer], timeout=TICK_S)
    finally:
        try:
            with contextlib.suppress(OSError):
                child.connection.shutdown(socket.SHUT_WR)
            await asyncio.wait([answer], timeout=GRACE_S + _SLACK_S)
        finally:
            answer.cancel()
            with contextlib.suppress(OSError):  # only a killed supervisor leaves anything
                os.killpg(child.pid, signal.SIGKILL)
            child.kill()
    if answer.done() and (status := answer.result()) is not None:
        return "exit" if status >= 0 else "signal", abs(status)
    return (reason, 0) if reason else ("signal", int(signal.SIGKILL))


async def _status(connection: socket.socket, on_start: Callable[[], object]) -> int | None:
    """Wait for the end of the supervisor. Return the command's status; None unless the command ended by itself."""
    connection.settimeout(0)
    received = b""
    while part := await asyncio.get_running_loop().sock_recv(connection, 16):
        if not received:
            on_start()
        received += part
    return int(received) if received.strip() else None
