"""Stops all threads of a process, none of them inside a given range of its code, so that the code can be changed.

Before the code may change, this must hold:

- All threads stand still, including threads that were created meanwhile. The kernel's count of threads proves it.
- No thread is inside the code. A thread that is inside executes single instructions until it has left.
- No thread returns into the code from a signal handler. (Go interrupts its threads by SIGURG at any instruction.) The
  kernel stores the return address of a handler on the stack, in a frame with a known layout. We search the 32 KiB above
  the stack pointer of each thread, as much as Go gives a handler. If there is such a frame, all threads continue, and
  we try again a little later. We do not find frames further up, nor handlers that were left by longjmp or by a switch
  of stacks.

All threads continue in the end, even after an error. The kernel ensures that, too, when the tracing thread ends (see
`ptrace.py`). So every change runs in a thread that ends afterwards.
"""

import contextlib
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import TracebackType
from typing import Final, Self

from quorumquake.cluster.linux.clock import ptrace
from quorumquake.cluster.linux.process import ProcessEnded, status_of
from quorumquake.harness.core.errors import EnvironmentFailure

# The longest wait for the slowest thread, during which the others stand still. On a busy machine the 116 threads of a
# TiKV took up to 4.5 s. It must stay below TiKV's lease of 9 s.
STOP_S: Final = 8.0
CLEAR_S: Final = 2.0  # the longest time to retry while a handler returns into the code
_CALL_S = 5.0
_LONGEST_STEPS = 20_000
_STACK = 32 << 10
_WINDOW = 1 << 10  # the part of a thread's stack that ``call`` may use
_PAGE = 4096
_SIGTRAP = 5
_NO_SYSTEM_CALL = 2**64 - 1

# Offsets in the frame of a signal handler, in words of 8 bytes: address and size of the alternative stack, rip, cs.
# They count from the saved context. The handler's own return address precedes it, and is already off the stack while
# the thread is on its way from the handler to rt_sigreturn.
_ALT_STACK = 2
_ALT_SIZE = 4
_RIP = 21
_CS = 23
_USER_CS = 0x33


class StoppedProcess:
    """A context manager that stops all threads of a process, outside of ``low <= rip < high``.

    Use it in a thread that ends soon afterwards, and in no other thread.

    Raises:
        ProcessEnded: the process has ended.
        EnvironmentFailure: the process cannot be stopped.
    """

    def __init__(self, pid: int, low: int, high: int) -> None:
        self.pid = pid
        self._low = low
        self._high = high
        self._threads: dict[int, bool] = {}  # the traced threads, and whether they stand still
        self._ended: set[int] = set()  # a main thread that ended before the others still counts as a thread
        self.memory = -1  # a file descriptor for ``ptrace.read_at`` and ``write_at``
        self._stat = -1
        self._since = 0.0

    @property
    def threads(self) -> list[int]:
        """The ids of the stopped threads."""
        return list(self._threads)

    @property
    def stood_still_ns(self) -> int:
        """How long the process has been standing still."""
        return round((time.monotonic() - self._since) * 1e9)

    def __enter__(self) -> Self:
        try:
            self._open()
            self._stop_outside()
        except BaseException as error:
            self.__exit__(type(error), error, error.__traceback__)
            raise
        return self

    def __exit__(
        self, error_type: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._release()
        for descriptor in (self.memory, self._stat):
            if descriptor >= 0:
                os.close(descriptor)
        self.memory = self._stat = -1
        if isinstance(error, ProcessLookupError):
            raise ProcessEnded(self.pid) from None
        if isinstance(error, OSError):
            raise EnvironmentFailure(f"process {self.pid} cannot be controlled: {error}") from error

    def _open(self) -> None:
        try:
            self._stat = os.open(f"/proc/{self.pid}/stat", os.O_RDONLY | os.O_CLOEXEC)
            self.memory = os.open(f"/proc/{self.pid}/mem", os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError, ProcessLookupError:
            raise ProcessEnded(self.pid) from None
        except PermissionError:
            raise EnvironmentFailure(f"the kernel refuses to write to the memory of process {self.pid}") from None

    def _stop_outside(self) -> None:
        deadline = time.monotonic() + CLEAR_S
        pause = 0.001
        while True:
            self._stop()
            for tid in self._threads:
                if self._is_inside(tid):
                    self._step_out(tid)
            if not any(self._returns_into_code(tid) for tid in self._threads):
                return
            self._release()
            if time.monotonic() > deadline:
                raise EnvironmentFailure(f"a signal handler of process {self.pid} does not end")
            time.sleep(pause)
            pause = min(2 * pause, 0.05)

    def _stop(self) -> None:
        self._since = 0.0  # the process still runs while its threads are listed and traced
        self._ended.clear()
        deadline = time.monotonic() + STOP_S
        while True:
            try:
                tids = [int(task.name) for task in Path(f"/proc/{self.pid}/task").iterdir()]
            except FileNotFoundError, ProcessLookupError:
                raise ProcessEnded(self.pid) from None
            for tid in tids:
                if tid not in self._threads and tid not in self._ended:
                    self._trace(tid)
            self._since = self._since or time.monotonic()
            running = [tid for tid, still in self._threads.items() if not still]
            for tid in running:
                with contextlib.suppress(ProcessLookupError):
                    ptrace.interrupt(tid)
            for tid in running:
                self._await_stop(tid, deadline)
            if not self._threads:
                raise ProcessEnded(self.pid)
            if self._has_all_threads():
                return
            if time.monotonic() > deadline:
                raise EnvironmentFailure(f"process {self.pid} creates threads faster than they can be stopped")

    def _has_all_threads(self) -> bool:
        """Return whether each thread that the kernel counts is traced or has ended."""
        count = self._count()  # faster than listing all threads again
        # An ended thread may vanish at any moment. One that still exists after the count was part of it.
        self._ended = {tid for tid in self._ended if status_of(self.pid, tid)}
        return count == len(self._threads) + len(self._ended)

    def _trace(self, tid: int) -> None:
        try:
            ptrace.seize(tid)
        except ProcessLookupError:
            return
        except PermissionError:
            status = status_of(self.pid, tid)
            if status.get("State", "Z")[0] in "ZX":
                self._ended.add(tid)
                return
            tracer = status.get("TracerPid", "0")
            reason = f"process {tracer} traces it" if tracer != "0" else "the kernel refuses ptrace"
            raise EnvironmentFailure(f"process {self.pid} cannot be stopped: {reason}") from None
        self._threads[tid] = False

    def _await_stop(self, tid: int, deadline: float) -> None:
        since = time.monotonic()
        while (state := ptrace.state(tid, self.pid)).what != "stopped":
            if state.what == "ended":
                del self._threads[tid]
                return
            if state.what == "signal":
                with contextlib.suppress(ProcessLookupError):
                    ptrace.resume(tid, state.signal)  # the thread enters its handler and stops there
            now = time.monotonic()
            if now - since > 0.01 and status_of(self.pid, tid).get("State", "X")[0] in "ZX":
                del self._threads[tid]
                self._ended.add(tid)
                return
            if now > deadline:
                reason = "it is frozen or waits for a device"
                raise EnvironmentFailure(
                    f"thread {tid} of process {self.pid} did not stop within {STOP_S:g} s: {reason}"
                )
            ptrace.nap(since)
        self._threads[tid] = True

    def _count(self) -> int:
        fields = ptrace.read_at(self._stat, 4096, 0).rpartition(b")")[2].split()
        return int(fields[17]) if len(fields) > 17 else 0  # num_threads, see proc(5)

    def _release(self) -> None:
        for tid in self._threads:
            # A thread that does not stand still cannot be detached. The kernel releases it when our thread ends.
            with contextlib.suppress(OSError):
                ptrace.detach(tid)
        self._threads.clear()

    def _is_inside(self, tid: int) -> bool:
        return self._low <= ptrace.registers(tid).rip < self._high

    def _step_out(self, tid: int) -> None:
        blocked = ptrace.blocked_signals(tid)
        ptrace.block_signals(tid)
        try:
            for _ in range(_LONGEST_STEPS):
                ptrace.step(tid)
                self._await_signal(tid, ptrace.step)
                if not self._is_inside(tid):
                    return
        finally:
            ptrace.block_signals(tid, blocked)
        raise EnvironmentFailure(f"thread {tid} of process {self.pid} does not leave its vDSO")

    def _await_signal(self, tid: int, go_on: Callable[[int], None]) -> int:
        """Wait until the processor raises a signal in a thread; return the signal.

        ``go_on(tid)`` continues the thread whenever it stops for another reason.
        """
        since = time.monotonic()
        while (state := ptrace.state(tid, self.pid)).what != "signal":
            if state.what == "ended":
                raise ProcessLookupError
            if state.what == "stopped":
                go_on(tid)  # another process stopped or continued the whole process
            if time.monotonic() - since > _CALL_S:
                raise EnvironmentFailure(f"thread {tid} of process {self.pid} does not continue: it was frozen")
            ptrace.nap(since)
        return state.signal

    def _returns_into_code(self, tid: int) -> bool:
        pointer = ptrace.registers(tid).rsp + 7 & ~7
        stack = ptrace.read_at(self.memory, _STACK, pointer)
        for at in self._possible_addresses(stack):
            if self._low <= _word(stack, at) < self._high and _is_frame(stack, at - 8 * _RIP, pointer):
                return True
        return False

    def _possible_addresses(self, stack: bytes) -> Iterator[int]:
        """Yield the offsets of the 8-byte words in ``stack`` that may point into the code that we want to change.

        This compares only the upper six bytes of each word.

        A numpy version would be as short, but it would release the interpreter lock, see `ptrace.py`.
        """
        for upper in {self._low >> 16, max(self._low, self._high - 1) >> 16}:
            pattern = upper.to_bytes(6, "little")
            at = stack.find(pattern)
            while at >= 0:
                if at % 8 == 2:
                    yield at - 2
                at = stack.find(pattern, at + 1)

    def call(self, rip: int, buffer_size: int, arguments: dict[str, int]) -> bytes:
        """Make a thread of the process run code that ends with a trap; return what the code has written.

        Afterwards the registers, the blocked signals and the stack of the thread are as before. A system call that the
        thread was in starts again, if the kernel can restart it.

        Args:
            rip: the address of the code.
            buffer_size: the size of the buffer on the stack for the results; at most half a KiB. rbx points to it.
            arguments: the values of other registers.
        """
        tid = self._choose_caller()
        saved = ptrace.registers(tid)
        blocked = ptrace.blocked_signals(tid)
        # Stay within the page of the stack pointer, because that page certainly exists.
        base = min(saved.rsp & ~15, (saved.rsp | _PAGE - 1) + 1 - _WINDOW)
        stack = ptrace.read_at(self.memory, _WINDOW, base)
        wanted = saved.copy()
        values = {"rip": rip, "rbx": base, "rsp": base + _WINDOW, "orig_rax": _NO_SYSTEM_CALL}
        for name, value in {**arguments, **values}.items():
            setattr(wanted, name, value)
        ptrace.kill_on_exit(tid, on=True)  # it must not continue with these registers
        ptrace.block_signals(tid)
        ptrace.set_registers(tid, wanted)
        ptrace.resume(tid)
        signal = self._await_signal(tid, ptrace.resume)
        written = ptrace.read_at(self.memory, buffer_size, base)
        ptrace.write_at(self.memory, stack, base)
        ptrace.set_registers(tid, saved)
        ptrace.block_signals(tid, blocked)
        ptrace.kill_on_exit(tid, on=False)
        if signal != _SIGTRAP:
            raise EnvironmentFailure(f"process {self.pid} cannot read its clocks: it got signal {signal}")
        return written

    def _choose_caller(self) -> int:
        """A thread in a system call, if there is one: it is in no section that must not be interrupted (rseq(2))."""
        for tid in self._threads:
            if ptrace.registers(tid).orig_rax < _NO_SYSTEM_CALL:
                return tid
        return next(iter(self._threads))


def _word(stack: bytes, at: int) -> int:
    return int.from_bytes(stack[at : at + 8], "little")


def _is_frame(stack: bytes, start: int, pointer: int) -> bool:
    """Whether a signal handler's frame is at the offset ``start`` of ``stack``, and the thread is in that handler.

    ``stack`` is the memory from the thread's stack ``pointer`` on.

    The search may reach another thread's alternative stack, which can contain the frame of a handler that has ended.
    """
    if start < 0 or _word(stack, start + 8 * _CS) & 0xFFFF != _USER_CS:
        return False
    low = _word(stack, start + 8 * _ALT_STACK)
    size = _word(stack, start + 8 * _ALT_SIZE)
    on_alternative_stack = low <= pointer + start < low + size
    return not on_alternative_stack or low <= pointer < low + size
