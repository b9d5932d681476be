"""A command in a process group of its own, with pipes that never block the event loop."""

import asyncio
import contextlib
import os
import re
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from subprocess import DEVNULL, PIPE
from typing import IO, BinaryIO, Final

LAST_LINES: Final = 20
_LINE_LENGTH: Final = 300  # characters
_BLOCK: Final = 1 << 16  # bytes; a pipe holds as many
_STDERR: Final = 2
PANIC: Final = re.compile(r"panicked at .*\n?.*|^(?:panic|fatal error): .*", re.MULTILINE)  # Rust takes two lines

# Its input ends when this process does, even by SIGKILL. The kernel's own signal would not reach grandchildren.
_GUARD: Final = ("/bin/sh", "-c", "trap '' HUP INT TERM; read line; kill -s KILL 0")


class ProcessGroup(asyncio.WriteTransport):
    """A command and all its children. They end with this process at the latest.

    Args:
        command: the program and its arguments.
        environment: its variables.
        receive: gets the bytes of its standard output, and no bytes at their end.
        log: a file that gets its standard error; None: our own standard error does.

    Raises:
        OSError: the command cannot be started.
    """

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        receive: Callable[[bytes], None],
        log: BinaryIO | None,
    ) -> None:
        super().__init__()
        self._loop = asyncio.get_running_loop()
        self._receive = receive
        self._log = log
        self._log_tail = b""
        self._unsent = bytearray()
        with contextlib.ExitStack() as stack:
            self._guard = subprocess.Popen(_GUARD, stdin=PIPE, stdout=DEVNULL, stderr=DEVNULL, process_group=0)  # noqa: S603
            stack.enter_context(self._guard)
            self._process = subprocess.Popen(  # noqa: S603 (the user's driver, or ours)
                command, stdin=PIPE, stdout=PIPE, stderr=PIPE, env=environment, process_group=self._guard.pid
            )
            stack.enter_context(self._process)
            self._pipes = stack.pop_all()
        self.pid = self._process.pid
        self._input = _unblock(self._process.stdin)
        self._output = _unblock(self._process.stdout)
        self._errors = _unblock(self._process.stderr)
        self._loop.add_reader(self._output, self.read_output)
        self._loop.add_reader(self._errors, self._copy_log)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Write to the standard input of the command: now, or as soon as it reads on."""
        if self._unsent:
            self._unsent += data
        elif (count := self._write_some(data)) < len(data):
            self._unsent += data[count:]
            self._loop.add_writer(self._input, self._write_rest)

    def write_eof(self) -> None:
        """End the standard input of the command. Bytes that it has not received yet are discarded."""
        self._loop.remove_writer(self._input)
        null = os.open(os.devnull, os.O_WRONLY)
        os.dup2(null, self._input, inheritable=False)  # the descriptor stays ours until ``kill``
        os.close(null)

    def _write_rest(self) -> None:
        del self._unsent[: self._write_some(self._unsent)]
        if not self._unsent:
            self._loop.remove_writer(self._input)

    def _write_some(self, data: bytes | bytearray | memoryview) -> int:
        try:
            return os.write(self._input, data)
        except BlockingIOError:
            return 0
        except BrokenPipeError:  # its exit or its silence is reported instead
            return len(data)

    def read_output(self) -> None:
        """Pass on the bytes that wait in the standard output."""
        if (data := _read(self._output)) is not None:
            self._receive(data)

    def _copy_log(self) -> None:
        data = _read(self._errors)
        if data == b"":
            self._loop.remove_reader(self._errors)
        elif data:
            self.write_log(data)
            self._log_tail = (self._log_tail + data)[-_BLOCK:]

    def write_log(self, data: bytes) -> None:
        """Append to the log. A full disk or a closed file is no failure of the command, and is ignored."""
        with contextlib.suppress(OSError, ValueError):
            os.write(_STDERR if self._log is None else self._log.fileno(), data)

    def last_lines(self) -> tuple[str, ...]:
        """Return the end of the standard error. If a stack trace has displaced a panic's line, that comes first."""
        lines = [line[:_LINE_LENGTH] for line in self._log_tail.decode(errors="replace").splitlines() if line.strip()]
        panics = [line for line in lines if PANIC.search(line)]
        last = lines[-LAST_LINES:]
        return (*(line for line in panics[-1:] if line not in last), *last)

    def has_exited(self) -> bool:
        """Return whether the command itself has ended. Its children may still hold its pipes open."""
        return self._process.poll() is not None

    def kill(self) -> int:
        """Kill the group and copy the rest of its log, once. Return the exit code, or minus the fatal signal."""
        own_group = [] if self.has_exited() else [self.pid]  # a wrapper such as `timeout` makes one
        for group in (self._guard.pid, *own_group):
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(group, signal.SIGKILL)
        code = self._process.wait()
        self._copy_log()
        self._loop.remove_writer(self._input)
        self._loop.remove_reader(self._output)
        self._loop.remove_reader(self._errors)
        self._pipes.close()
        return code


def describe_exit(code: int) -> str:
    """Return how a command ended, such as "exited with code 1", for the result of ``ProcessGroup.kill``."""
    if code == -signal.SIGKILL:  # perhaps our own
        return "was killed, or closed its standard output"
    return f"exited with code {code}" if code >= 0 else f"was ended by signal {-code} ({signal.strsignal(-code)})"


def _unblock(pipe: IO[bytes] | None) -> int:
    """Make a pipe non-blocking, and return its descriptor."""
    assert pipe is not None
    os.set_blocking(pipe.fileno(), False)
    return pipe.fileno()


def _read(pipe: int) -> bytes | None:
    """Return the bytes that wait in a pipe: None if there are none yet, and no bytes at its end."""
    try:
        return os.read(pipe, _BLOCK)
    except BlockingIOError:
        return None
