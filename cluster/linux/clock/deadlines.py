"""Keeps the timed waits of a process right while its clocks are skewed.

A process computes a deadline from its skewed clock, but the kernel compares it with true time. So each wait would be
too long or too short by the offset: gRPC's timers would stop, or its threads would spin. We point the global offset
tables of the process to code that corrects each deadline on its way to glibc (``deadline_code.py``). Go needs none of
this, because it gives the kernel durations.

That code stays until the process ends, because a waiting thread returns into it. With true clocks it changes nothing.
"""

import mmap
import struct
import time
from collections.abc import Mapping
from typing import Final

from quorumquake.cluster.linux.clock import deadline_code, ptrace
from quorumquake.cluster.linux.clock.deadline_code import CALLS, COPY, DOUBT, DOUBT_AT, LEAST_WALL_S, MARK, SYS_FUTEX
from quorumquake.cluster.linux.clock.ptrace_stop import STOP_S, StoppedProcess
from quorumquake.cluster.linux.clock.vdso import CLOCK_GETTIME, MONOTONIC, OFFSETS, REALTIME, ClockSettings, Vdso
from quorumquake.cluster.linux.loaded_objects import LoadedObject, is_loading, loaded_objects, opened_memory
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import MILLISECOND, SECOND

PAGE_AT: Final = 0x2000_0000_0000  # far from programs, heaps and libraries; fixed, so that any harness finds the page

# A thread may read the wall clock just before a step back, and begin its wait just after it. That wait would be longer
# by the whole step. So for a moment, a deadline that fits the former clock is in doubt, and ends with that moment.
DOUBT_NS: Final = SECOND
LEAST_DOUBTED_STEP_NS: Final = 5 * SECOND  # a shorter step harms nothing, and would put ordinary waits in doubt

_SYS_MMAP: Final = 9
_MAP_FIXED_NOREPLACE: Final = 0x10_0000
_RESTART_FROM_BLOCK: Final = 2**64 - 516  # in rax: the kernel resumes the call with the deadline that it has saved
_RESTART_ANEW: Final = 2**64 - 514
_WORD: Final = struct.Struct("<Q")
_TIMESPEC: Final = struct.Struct("<qq")


class Deadlines:
    """The deadlines of a process. Create it before the process stops, since the first look at its tables takes time.

    Raises:
        ProcessEnded: the process has ended.
        EnvironmentFailure: its memory cannot be read, or it does not finish loading its libraries.
    """

    def __init__(self, pid: int) -> None:
        self._functions: dict[str, int] = {}
        self._slots: dict[int, str] = {}  # those that do not lead to our code yet
        with opened_memory(pid) as memory:
            self._is_installed = _peek(memory, len(MARK), PAGE_AT) == MARK
            if self._is_installed:
                return
            objects = _await_libraries(pid, memory)
            # Before glibc 2.34, libc only forwards some of these calls to libpthread, so the later name wins.
            parts = sorted((each for each in objects if each.is_c_library), key=lambda part: part.name)
            definitions = [definition for part in parts for definition in part.exported(CALLS).items()]
            self._functions = dict(definitions)
            for each in objects:
                for slot, name in each.slots_of(self._functions.keys()).items():
                    (target,) = _WORD.unpack(ptrace.read_at(memory, _WORD.size, slot))
                    is_unbound = each.has_code_at(target) and not each.is_c_library  # the loader binds it when called
                    if (name, target) in definitions or is_unbound:
                        self._slots[slot] = name

    def install(self, stopped: StoppedProcess, vdso: Vdso, low: int) -> None:
        """Lead the timed calls through our code. The vDSO, which begins at ``low``, must contain the patch."""
        if not self._slots:
            return
        arguments = {
            "rax": _SYS_MMAP,
            "rdi": PAGE_AT,
            "rsi": mmap.PAGESIZE,
            "rdx": mmap.PROT_READ | mmap.PROT_EXEC,
            "r10": mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | _MAP_FIXED_NOREPLACE,
            "r8": 0,
            "r9": 0,
        }
        if stopped.call(low + vdso.free + OFFSETS["system_call"], _WORD.size, arguments) != _WORD.pack(PAGE_AT):
            raise EnvironmentFailure(f"process {stopped.pid} cannot map the code that keeps its timed waits right")
        content, entries = deadline_code.page(low + vdso.entries[CLOCK_GETTIME], low + vdso.free, self._functions)
        ptrace.write_at(stopped.memory, content, PAGE_AT)
        for slot, name in self._slots.items():
            ptrace.write_at(stopped.memory, _WORD.pack(PAGE_AT + entries[name]), slot)
        self._is_installed = True

    def follow(self, stopped: StoppedProcess, before: ClockSettings, after: ClockSettings) -> None:
        """Make sure that a change of the clocks leaves no thread waiting for too long."""
        if not self._is_installed:
            return
        now = {clock: time.clock_gettime_ns(clock) for clock in (REALTIME, MONOTONIC)}
        former = before.rows[REALTIME].reading(now[REALTIME])
        step = after.rows[REALTIME].reading(now[REALTIME]) - former
        if step <= -LEAST_DOUBTED_STEP_NS:
            lowest = former - stopped.stood_still_ns - DOUBT_NS
            ptrace.write_at(stopped.memory, DOUBT.pack(lowest, now[REALTIME] + DOUBT_NS), PAGE_AT + DOUBT_AT)
        elif step >= LEAST_DOUBTED_STEP_NS:
            ptrace.write_at(stopped.memory, DOUBT.pack(0, 0), PAGE_AT + DOUBT_AT)
        errors = {clock: after.rows[clock].reading(true) - true for clock, true in now.items()}
        for tid in stopped.threads:
            _shorten_wait(stopped.memory, tid, errors)


def _peek(memory: int, size: int, at: int) -> bytes:
    """Read memory that may not be mapped; zeros stand for such bytes."""
    try:
        return ptrace.read_at(memory, size, at).ljust(size, b"\0")
    except OSError:
        return bytes(size)


def _await_libraries(pid: int, memory: int) -> list[LoadedObject]:
    """Return the objects of a process, once the loader has filled their tables. A server may have just restarted."""
    deadline = time.monotonic() + STOP_S
    while is_loading(memory, objects := list(loaded_objects(pid, memory))):
        if time.monotonic() > deadline:
            raise EnvironmentFailure(f"process {pid} has not loaded its libraries within {STOP_S:g} s")
        time.sleep(0.01)
    return objects


def _shorten_wait(memory: int, tid: int, errors: Mapping[int, int]) -> None:
    """Let a thread wake when its clock shows its deadline, if a step ahead has brought that closer."""
    registers = ptrace.registers(tid)
    for pointer in (registers.r10, registers.rdx):  # the deadline of futex(2), and that of clock_nanosleep(2)
        if not 0 <= pointer - registers.rsp < mmap.PAGESIZE:  # our copy is a few frames up the stack
            continue
        seconds, nanoseconds, given, mark = COPY.unpack(_peek(memory, COPY.size, pointer))
        wanted = max(1, given - errors[REALTIME if given >= LEAST_WALL_S * SECOND else MONOTONIC])
        if mark == MARK and wanted < seconds * SECOND + nanoseconds - MILLISECOND:
            ptrace.write_at(memory, _TIMESPEC.pack(*divmod(wanted, SECOND)), pointer)
            if registers.rax == _RESTART_FROM_BLOCK and pointer == registers.r10:
                registers.rax, registers.orig_rax = _RESTART_ANEW, SYS_FUTEX
                ptrace.set_registers(tid, registers)
