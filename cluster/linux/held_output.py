"""Lets the output of another process hang, as a log file on a hanging disk does.

Linux holds the lock of a pipe while ``splice`` waits for data to put into it. So a splice from a silent socket blocks
all writers. No line is lost or added, and the hold ends with our process at the latest.
"""

import contextlib
import fcntl
import os
import socket
import termios
import time
from collections.abc import Callable
from pathlib import Path
from threading import Thread
from typing import Any, Final

_WAIT_S: Final = 0.3  # a call that waits so long for the lock proves the hold
_TRIAL_S: Final = 3.0
_POLL_S: Final = 0.02


class HeldOutput:
    """Blocks the writes of a process to its standard output and error, as far as they are pipes."""

    def __init__(self, pid: int) -> None:
        self._pipes = _open_pipes(pid)
        self._sockets = [socket.socketpair() for _ in self._pipes]
        self._threads: list[Thread] = []
        for pipe, (source, _) in zip(self._pipes, self._sockets, strict=True):
            self._begin(os.splice, source.fileno(), pipe, 1)

    def _begin(self, function: Callable[..., object], *arguments: Any) -> Thread:
        def call() -> None:
            with contextlib.suppress(OSError):  # the pipe has lost its reader
                function(*arguments)

        thread = Thread(target=call, daemon=True)  # our exit must not wait for it
        thread.start()
        self._threads.append(thread)
        return thread

    def holds(self) -> bool:
        """Return whether calls on the pipes wait. Blocks."""
        return bool(self._pipes) and all(map(self._is_locked, self._pipes))

    def _is_locked(self, pipe: int) -> bool:
        deadline = time.monotonic() + _TRIAL_S
        while time.monotonic() < deadline:
            trial = self._begin(fcntl.ioctl, pipe, termios.FIONREAD, bytes(4))
            trial.join(_WAIT_S)
            if trial.is_alive():
                return True
            time.sleep(_POLL_S)
        return False

    def release(self) -> None:
        """Let the writes go on."""
        for _, silent in self._sockets:
            silent.close()
        for thread in self._threads:
            thread.join()
        for pipe, (source, _) in zip(self._pipes, self._sockets, strict=True):
            source.close()
            os.close(pipe)


def _open_pipes(pid: int) -> list[int]:
    """Open each pipe of the process's output once. A process that has ended has none."""
    pipes: dict[int, int] = {}
    for path in (Path(f"/proc/{pid}/fd/{number}") for number in (1, 2)):
        with contextlib.suppress(OSError):
            if path.is_fifo() and (inode := path.stat().st_ino) not in pipes:
                pipes[inode] = os.open(path, os.O_WRONLY | os.O_NONBLOCK)  # a named pipe may have no reader
                os.set_blocking(pipes[inode], True)
    return list(pipes.values())
