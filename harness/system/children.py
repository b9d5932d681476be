"""Child processes: this module starts them, receives their messages, notices their end and kills them.

It serves the workers of campaigns, the client processes of a real cluster, and checks with limits.
"""

import contextlib
import ctypes
import json
import os
import signal
import socket
import struct
import subprocess
import sys
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

_PROGRAM: Final = """\
import gc, json, sys
gc.set_threshold(10_000)  # as in a command: imports create many objects, but no garbage
sys.path[:], module, function, fd, arguments = json.loads(sys.argv[1])
import importlib, socket
connection = socket.socket(fileno=fd)
connection.set_inheritable(False)
getattr(importlib.import_module(module), function)(connection, *arguments)
"""
_BLOCK: Final = 1 << 18  # bytes
_PR_SET_PDEATHSIG: Final = 1


class Child:
    """A child process, and the parent's end of their socket. Always call ``kill``, even if the child has ended."""

    def __init__(self, pid: int, connection: socket.socket) -> None:
        self.pid = pid
        self.connection = connection
        self._frames = Frames()
        self._exit_code: int | None = None

    @staticmethod
    def spawn(main: Callable[..., object], *arguments: float | str, **options: Any) -> Child:
        """Let a new Python call ``main(connection, *arguments)``. The options are those of ``subprocess.Popen``.

        Unlike ``multiprocessing``, it does not import the main module of this program.
        """
        ours, theirs = socket.socketpair()
        with theirs:
            paths = [path or str(Path.cwd()) for path in sys.path]
            call = json.dumps([paths, main.__module__, main.__name__, theirs.fileno(), arguments])
            process = subprocess.Popen(  # noqa: S603 (this program itself)
                [sys.executable, "-c", _PROGRAM, call], stdin=subprocess.DEVNULL, pass_fds=[theirs.fileno()], **options
            )
        process.returncode = 0  # ``wait`` reaps the process, so Popen must not
        return Child(process.pid, ours)

    @staticmethod
    def fork(main: Callable[[socket.socket], object]) -> Child:
        """Let a copy of this process call ``main(connection)``, see ``fork``."""
        ours, theirs = socket.socketpair()
        with theirs:
            return Child(fork(lambda: main(theirs), close=ours), ours)

    def receive(self, timeout_s: float) -> list[bytearray]:
        """Wait for more bytes, and return the messages that are complete now.

        Raises:
            EOFError: the process has ended, and all its messages were returned.
        """
        has_ended = self.wait(os.WNOHANG) is not None
        self.connection.settimeout(timeout_s)
        with contextlib.suppress(ConnectionResetError):
            try:
                if block := self.connection.recv(_BLOCK):
                    return list(self._frames.feed(block))
            except TimeoutError, BlockingIOError:  # the second with a timeout of 0
                if not has_ended:  # a child of an ended process can keep the connection open
                    return []
        raise EOFError

    def wait(self, flags: int = 0) -> int | None:
        """Return the exit code, or minus the number of the fatal signal. With ``os.WNOHANG``: None if it still runs."""
        if self._exit_code is None:
            try:
                pid, status = os.waitpid(self.pid, flags)
            except ChildProcessError:  # this program ignores SIGCHLD, or an earlier call was interrupted
                pid = self.pid
                status = 0
            self._exit_code = os.waitstatus_to_exitcode(status) if pid else None
        return self._exit_code

    def kill(self) -> None:
        """End the process at once, and close the socket."""
        if self.wait(os.WNOHANG) is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
            self.wait()
        self.connection.close()


def fork(main: Callable[[], object], close: socket.socket) -> int:
    """Call ``main`` in a copy of this process, which closes a socket first and dies with its parent. Return its pid.

    Its exit code is 1 if ``main`` raises an error, which is not printed.
    """
    parent = os.getpid()
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # as an error, it would lose the child
        pid = os.fork()  # Python warns if there is any other thread, such as an idle one of numpy
    if pid:
        return pid
    try:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C reaches both processes; the parent ends this one
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it stayed ignored, its children would seem to exit with 0
        die_with_parent(parent)
        close.close()
        main()
        os._exit(0)  # without the exit handlers and the unwritten buffers of the parent
    finally:
        os._exit(1)


def die_with_parent(parent: int) -> None:
    """Let the kernel kill this process when its parent ends (Linux only)."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:  # the parent ended before the call
        os._exit(1)


# Messages in a stream of bytes: each frame is a length of four bytes (big-endian) and the message.

_LENGTH: Final = struct.Struct(">I")


def frame(message: bytes) -> bytes:
    """Return the message with its length in front."""
    return _LENGTH.pack(len(message)) + message


class Frames:
    """Splits a stream of bytes into messages."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> Iterator[bytearray]:
        """Add received bytes to the buffer, and yield the messages that are complete now."""
        buffer = self._buffer
        buffer += data
        while len(buffer) >= _LENGTH.size:
            end = _LENGTH.size + _LENGTH.unpack_from(buffer)[0]
            if end > len(buffer):
                return
            yield buffer[_LENGTH.size : end]
            del buffer[:end]

    def awaited_length(self) -> int:
        """Return the length that the incomplete frame announces, or 0 if no length has arrived."""
        return _LENGTH.unpack_from(self._buffer)[0] if len(self._buffer) >= _LENGTH.size else 0

    def peek(self, count: int) -> bytes:
        """Return the first bytes of the incomplete frame, including its length."""
        return bytes(self._buffer[:count])
