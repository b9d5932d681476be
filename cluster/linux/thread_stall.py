"""Stops some threads of another process for a while, while its other threads go on. All functions block.

The kernel lets the thread go on when its tracer ends, so not even a harness that is killed leaves one standing.
"""

import contextlib
import random
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from quorumquake.cluster.linux.clock import ptrace

_POLL_S: Final = 0.004
_HOLD_POLL_S: Final = 0.05
_LOOKS: Final = 25  # for a thread that is at work
_STOP_S: Final = 1.0  # a thread that is frozen, or waits for its disk, does not stop
_RELEASE_S: Final = 5.0


def threads_of(pid: int) -> dict[int, str]:
    """Return the name of each thread by its id, without the main thread; nothing if the process has ended."""
    found = {}
    with contextlib.suppress(OSError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(OSError):
                found[int(task.name)] = (task / "comm").read_text(errors="replace").strip()
    found.pop(pid, None)
    return found


def busy_thread(pid: int, candidates: Sequence[int]) -> int:
    """Wait briefly until one of these threads is at work, and return it; otherwise any of them."""
    for _ in range(max(1, _LOOKS // len(candidates))):
        if busy := [tid for tid in candidates if _field(pid, tid, "State") == "R"]:
            return random.choice(busy)
        time.sleep(_POLL_S)
    return random.choice(candidates)


def stall_thread(pid: int, tid: int, seconds: float, enough: threading.Event) -> bool:
    """Stop a thread for this time, or until ``enough`` is set. Return whether the kernel showed it as stopped."""
    return _while_stopped(pid, [tid], lambda: enough.wait(seconds))


def hold_threads(
    pid: int, tids: Sequence[int], enough: threading.Event, on_held: Callable[[Sequence[int]], None]
) -> None:
    """Stop all these threads until ``enough`` is set or their process dies. Call ``on_held`` once all stand still."""

    def wait() -> None:
        on_held(tids)
        while not enough.wait(_HOLD_POLL_S) and _field(pid, tids[0], "State") == "t":
            pass  # a process that was killed cannot end while its threads have a tracer

    if tids:
        _while_stopped(pid, tids, wait)


def _while_stopped(pid: int, tids: Sequence[int], wait: Callable[[], object]) -> bool:
    """Call ``wait`` if all these threads stop. Return whether they still stood afterwards."""
    with ThreadPoolExecutor(1) as tracer:  # only its end releases a thread that did not stop
        tracer_id = str(tracer.submit(threading.get_native_id).result())
        has_stood = tracer.submit(_trace, pid, tids, wait).result()
    deadline = time.monotonic() + _RELEASE_S
    while any(_field(pid, tid, "TracerPid") == tracer_id for tid in tids) and time.monotonic() < deadline:
        time.sleep(_POLL_S)
    return has_stood


def _trace(pid: int, tids: Sequence[int], wait: Callable[[], object]) -> bool:
    try:
        for tid in tids:
            if not _field(pid, tid, "State"):  # it has ended, and another process may have its id
                return False
            ptrace.seize(tid)
            ptrace.interrupt(tid)
            if not _stops(pid, tid):
                return False
        wait()
        has_stood = all(_field(pid, tid, "State") == "t" for tid in tids)
        for tid in tids:
            ptrace.detach(tid)
    except ProcessLookupError, PermissionError:  # one has ended, or has another tracer
        return False
    return has_stood


def _stops(pid: int, tid: int) -> bool:
    deadline = time.monotonic() + _STOP_S
    while (state := ptrace.state(tid, pid)).what != "stopped":
        if state.what == "signal":
            ptrace.resume(tid, state.signal)
        elif state.what == "ended" or time.monotonic() > deadline:
            return False
        time.sleep(_POLL_S)
    return True


def _field(pid: int, tid: int, name: str) -> str:
    """Return the first word of a field in the status of a thread; empty if the process has no such thread."""
    with contextlib.suppress(OSError, IndexError):
        return Path(f"/proc/{pid}/task/{tid}/status").read_text(errors="replace").split(f"\n{name}:")[1].split()[0]
    return ""
