"""A child process that reports its clocks. This module is both its program and the class that controls it."""

import ctypes
import json
import os  # noqa: F401 (for the expressions)
import subprocess
import sys
import time
from pathlib import Path

CLOCKS = (0, 5, 11, 1, 4, 6, 7)  # those that a fault changes; the child starts faster without the package
CPU_CLOCKS = (2, 3)  # of the process, of the thread


class Child:
    """The child evaluates the expressions that ``ask`` sends, using the functions below. ``wrapper`` starts it."""

    def __init__(self, *wrapper):
        command = [*wrapper, sys.executable, "-I", "-S", __file__]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.pid = self.ask("os.getpid()")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.end()

    def ask(self, expression):
        self.send(expression)
        return self.answer()

    def send(self, expression):
        self.process.stdin.write(expression + "\n")
        self.process.stdin.flush()

    def answer(self):
        return json.loads(self.process.stdout.readline())

    def offsets_ms(self, clocks=CLOCKS):
        """The error of each clock in the child, rounded to a tenth of a millisecond."""
        return {clock: round(self.ask(f"offset({clock})") / 1e6, 1) for clock in clocks}

    def status(self, field):
        lines = Path(f"/proc/{self.pid}/status").read_text().splitlines()
        return next(line.split(":", 1)[1].strip() for line in lines if line.startswith(f"{field}:"))

    def end(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()
        self.process.stdout.close()


class _Timespec(ctypes.Structure):
    _fields_ = [("s", ctypes.c_long), ("ns", ctypes.c_long)]


_LIBC = ctypes.CDLL(None)
_LIBC.time.restype = ctypes.c_long


def true(clock):
    """The true time, by a system call."""
    out = _Timespec()
    assert _LIBC.syscall(228, clock, ctypes.byref(out)) == 0
    return out.s * 10**9 + out.ns


def offset(clock):
    """The error of a clock in ns, from the fastest of 20 readings."""
    readings = [(true(clock), time.clock_gettime_ns(clock), true(clock)) for _ in range(20)]
    before, reading, after = min(readings, key=lambda times: times[2] - times[0])
    return reading - (before + after) // 2


def gettimeofday():
    """The true time, the result of gettimeofday, and the true time again, in ns."""
    before, out = true(0), _Timespec()
    assert _LIBC.gettimeofday(ctypes.byref(out), None) == 0
    assert 0 <= out.ns < 10**6
    return before, out.s * 10**9 + out.ns * 1000, true(0)


def seconds():
    """The true coarse time, both results of time(), and the true coarse time again, in seconds."""
    before, out = true(5) // 10**9, ctypes.c_long()
    said = _LIBC.time(ctypes.byref(out))
    return before, said, out.value, true(5) // 10**9


def asleep(seconds_):
    """The true duration of a sleep in seconds."""
    before = true(1)
    time.sleep(seconds_)
    return (true(1) - before) / 1e9


if __name__ == "__main__":
    for line in sys.stdin:
        sys.stdout.write(json.dumps(eval(line)) + "\n")
        sys.stdout.flush()
