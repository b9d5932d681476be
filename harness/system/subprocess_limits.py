"""Runs a function in a child process with limits on its time and memory.

A process cannot enforce its own deadline, because one call into a library may take minutes. The reports that the child
sent before it was killed are kept. The child also ends shortly before the memory of the machine or the cgroup runs
out: then Linux would kill a process, in Kubernetes all of the container.
"""

import contextlib
import math
import os
import signal
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, Literal, NamedTuple

import msgspec

from quorumquake.harness.system.children import Child, frame
from quorumquake.harness.system.memory import Memory, resident

PATIENCE: Final = 5  # a child may take this many times its CPU time, because the machine may be busy

_TICK_S: Final = 0.02  # between two looks at the limits
_SHORT_TICK_S: Final = 0.002  # when the free memory is less than ``_NEAR`` times the reserve
_NEAR: Final = 4
_LONG_TICK_S: Final = 0.1  # when no limit is as near as ``_FAR``, because the looks take CPU time
_FAR: Final = 4 << 30  # bytes

Ended = Literal["done", "cpu time", "wall time", "memory", "no memory left", "crash", "interrupted"]


class Limits(msgspec.Struct, frozen=True):
    """The limits of a child process; None: no limit.

    Attributes:
        seconds: CPU time. The child may take ``PATIENCE`` times as long by the wall clock.
        memory: resident memory in bytes.
    """

    seconds: float | None = None
    memory: int | None = None


class ChildResult(NamedTuple):
    """How a child process ended, and its reports."""

    ended: Ended
    reports: list[bytearray]


def run_limited(limits: Limits, work: Callable[[Callable[[bytes], None]], None]) -> ChildResult:
    """Call ``work(report)`` in a child process.

    An error that ``work`` raises counts as a crash, so ``work`` has to report its own errors. A KeyboardInterrupt in
    the caller kills the child.
    """

    def main(connection: socket.socket) -> None:
        with contextlib.suppress(OSError):  # if the memory runs out all the same, Linux kills this process first
            Path("/proc/self/oom_score_adj").write_text("1000")
        signal.signal(signal.SIGPROF, signal.SIG_DFL)
        signal.setitimer(signal.ITIMER_PROF, limits.seconds or 0)  # the signal kills this process
        work(lambda report: connection.sendall(frame(report)))

    reports: list[bytearray] = []
    child = Child.fork(main)
    try:
        return ChildResult(_watch(child, limits, reports), reports)
    except KeyboardInterrupt:
        return ChildResult("interrupted", reports)
    finally:
        child.kill()


def _watch(child: Child, limits: Limits, reports: list[bytearray]) -> Ended:
    end = math.inf if limits.seconds is None else time.monotonic() + limits.seconds * PATIENCE
    memory = Memory()
    inherited = resident(os.getpid())
    tick_s = _TICK_S
    try:
        while True:
            reports += child.receive(tick_s)
            used = resident(child.pid)
            room = memory.shared()
            if limits.memory is not None and used > limits.memory:
                return "memory"
            if room is not None:
                if not room.usable and used - inherited > room.reserve:  # to end a small child would not help
                    return "no memory left"
                is_far = limits.memory is None and room.usable > _FAR
                tick_s = _LONG_TICK_S if is_far else _SHORT_TICK_S if room.free < _NEAR * room.reserve else _TICK_S
            if time.monotonic() >= end:
                return "wall time"
    except EOFError:
        code = child.wait()
    return "cpu time" if code == -signal.SIGPROF else "crash" if code else "done"
