"""The system calls that control a thread of another process, mainly ptrace(2).

None of these calls releases Python's global interpreter lock. While they run, a process stands still, and a busy event
loop could delay each of them by 5 ms if it got the lock (``sys.getswitchinterval``).

Only the thread that traces another thread can control it. When the tracing thread ends, the kernel releases the other.
"""

import ctypes
import os
import time
from typing import Final, Literal

import msgspec

_LIBC = ctypes.PyDLL(None, use_errno=True)
_LIBC.ptrace.argtypes = (ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p)
_LIBC.ptrace.restype = ctypes.c_long
_LIBC.waitid.argtypes = (ctypes.c_int, ctypes.c_uint, ctypes.c_void_p, ctypes.c_int, ctypes.c_void_p)
_LIBC.pread.argtypes = (ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_long)
_LIBC.pread.restype = ctypes.c_ssize_t
_LIBC.pwrite.argtypes = (ctypes.c_int, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_long)
_LIBC.pwrite.restype = ctypes.c_ssize_t
_LIBC.usleep.argtypes = (ctypes.c_uint,)

_CONT = 7
_SINGLESTEP = 9
_GETREGS = 12
_SETREGS = 13
_DETACH = 17
_SETOPTIONS = 0x4200
_SEIZE = 0x4206
_INTERRUPT = 0x4207
_GETSIGMASK = 0x420A
_SETSIGMASK = 0x420B
_O_EXITKILL = 1 << 20
_EVENT_STOP = 128
_P_PID = 1
_WNOHANG = 1
_WSTOPPED = 2
_WEXITED = 4
_WNOWAIT = 0x0100_0000
_WNOTHREAD = 0x2000_0000
_WALL = 0x4000_0000
_CLD_TRAPPED = 4
_CLD_STOPPED = 5
_SPIN_S = 0.0003
_NAP_US = 15
_KEEP_LOCK_S = 0.002  # a longer wait releases the interpreter lock

# All signals except SIGILL, SIGTRAP, SIGBUS, SIGFPE and SIGSEGV. If these are blocked when the processor raises them,
# the kernel resets their handlers.
_ASYNCHRONOUS: Final = ~sum(1 << (number - 1) for number in (4, 5, 7, 8, 11)) & 2**64 - 1


class Registers(ctypes.Structure):
    """``struct user_regs_struct``."""

    _fields_ = [
        (name, ctypes.c_ulonglong)
        for name in (
            *("r15", "r14", "r13", "r12", "rbp", "rbx", "r11", "r10", "r9", "r8", "rax", "rcx", "rdx", "rsi", "rdi"),
            *("orig_rax", "rip", "cs", "eflags", "rsp", "ss", "fs_base", "gs_base", "ds", "es", "fs", "gs"),
        )
    ]

    def copy(self) -> Registers:
        """A copy that can be changed."""
        return Registers.from_buffer_copy(self)


class ThreadState(msgspec.Struct, frozen=True):
    """The state of a traced thread.

    Attributes:
        what: ``runs`` (or cannot stop now), ``stopped``, ``signal`` (it stopped before the delivery of one) or
            ``ended``.
        signal: the signal that will be delivered.
    """

    what: Literal["runs", "stopped", "signal", "ended"]
    signal: int = 0


_RUNS = ThreadState("runs")
_STOPPED = ThreadState("stopped")
_ENDED = ThreadState("ended")


def _call(request: int, tid: int, addr: int | None = None, data: object = None) -> None:
    if _LIBC.ptrace(request, tid, addr, data) == -1:
        error = ctypes.get_errno()
        raise OSError(error, f"ptrace request {request:#x} for thread {tid}: {os.strerror(error)}")


def seize(tid: int) -> None:
    """Start tracing a thread, which continues to run. Raises ProcessLookupError or PermissionError."""
    _call(_SEIZE, tid)


def interrupt(tid: int) -> None:
    """Ask a thread to stop; ``state`` says when it has."""
    _call(_INTERRUPT, tid)


def resume(tid: int, signal: int = 0) -> None:
    """Continue a stopped thread, and deliver a signal to it."""
    _call(_CONT, tid, None, signal)


def step(tid: int) -> None:
    """Execute one instruction."""
    _call(_SINGLESTEP, tid)


def detach(tid: int) -> None:
    """Stop tracing a stopped thread, which then continues."""
    _call(_DETACH, tid)


def registers(tid: int) -> Registers:
    """The registers of a stopped thread."""
    found = Registers()
    _call(_GETREGS, tid, None, ctypes.addressof(found))
    return found


def set_registers(tid: int, wanted: Registers) -> None:
    """Replace the registers of a stopped thread."""
    _call(_SETREGS, tid, None, ctypes.addressof(wanted))


def blocked_signals(tid: int) -> int:
    """The signals that a thread blocks, one bit each."""
    mask = ctypes.c_ulonglong()
    _call(_GETSIGMASK, tid, 8, ctypes.addressof(mask))
    return mask.value


def block_signals(tid: int, mask: int = _ASYNCHRONOUS) -> None:
    """Replace the signals that a thread blocks; by default with all except those that the processor raises."""
    _call(_SETSIGMASK, tid, 8, ctypes.addressof(ctypes.c_ulonglong(mask)))


def kill_on_exit(tid: int, on: bool) -> None:
    """Make the kernel kill the process of a thread if this process ends while tracing it."""
    _call(_SETOPTIONS, tid, None, _O_EXITKILL if on else 0)


def state(tid: int, group: int) -> ThreadState:
    """Whether a traced thread of process ``group`` runs, is stopped, has a signal, or has ended. Never blocks."""
    info = (ctypes.c_int * 32)()
    flags = _WNOHANG | _WSTOPPED | _WEXITED | _WNOWAIT | _WNOTHREAD | _WALL
    if _LIBC.waitid(_P_PID, tid, ctypes.addressof(info), flags, None) == -1:
        return _ENDED  # there is no such thread
    code, pid, status = info[2], info[4], info[6]
    if pid == 0:
        return _RUNS
    if code not in {_CLD_TRAPPED, _CLD_STOPPED}:
        if tid != group:  # only we can wait for a thread; for a process its parent does
            _LIBC.waitid(_P_PID, tid, ctypes.addressof(info), flags & ~_WNOWAIT, None)
        return _ENDED
    return _STOPPED if status >> 8 == _EVENT_STOP else ThreadState("signal", status & 0x7F)


def nap(waiting_since: float) -> None:
    """Sleep briefly between two checks; longer if the wait, which began at ``waiting_since`` (monotonic), is long."""
    waited = time.monotonic() - waiting_since
    if waited < _SPIN_S:
        _LIBC.sched_yield()
    elif waited < _KEEP_LOCK_S:
        _LIBC.usleep(_NAP_US)
    else:
        time.sleep(0.0005)


def read_at(descriptor: int, size: int, at: int) -> bytes:
    """Read up to ``size`` bytes of a file, or of the memory of a process (``/proc/PID/mem``)."""
    buffer = ctypes.create_string_buffer(size)
    found = _LIBC.pread(descriptor, buffer, size, at)
    if found < 0:
        error = ctypes.get_errno()
        raise OSError(error, f"reading {size} bytes at {at:#x}: {os.strerror(error)}")
    return buffer.raw[:found]


def write_at(descriptor: int, data: bytes, at: int) -> None:
    """Write all of ``data``, even to memory that is read-only for the process itself."""
    written = _LIBC.pwrite(descriptor, data, len(data), at)
    if data and not written:
        raise ProcessLookupError("the process has ended, and its memory is gone")
    if written != len(data):
        error = ctypes.get_errno() if written < 0 else 0
        raise OSError(error, f"writing {len(data)} bytes at {at:#x}: {os.strerror(error) if error else 'incomplete'}")
