"""Tunes this process for its work: the memory allocator, the garbage collector, and the scheduling policy."""

import contextlib
import ctypes
import gc
import os
import sys
from collections.abc import Iterator
from typing import Final

# The parameters of ``mallopt`` in glibc.
_TRIM_THRESHOLD: Final = -1
_MMAP_MAX: Final = -4


def keep_freed_memory() -> None:
    """Let glibc use freed memory again, instead of returning it to Linux. Other systems stay as they are.

    It is for a process that checks one history and then ends. A check makes and frees hundreds of large arrays. Linux
    clears the pages of each, which takes a tenth of the time.
    """
    if sys.platform == "linux":
        with contextlib.suppress(AttributeError):  # musl has no such function
            mallopt = ctypes.CDLL(None).mallopt
            mallopt(_MMAP_MAX, 0)
            mallopt(_TRIM_THRESHOLD, -1)


@contextlib.contextmanager
def no_garbage_collection() -> Iterator[None]:
    """Pause the collector while many operations are created: they have no cycles, and the search doubles the time."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


@contextlib.contextmanager
def batch_scheduling() -> Iterator[None]:
    """Schedule this thread, and all threads and processes that it starts, as SCHED_BATCH.

    Then they do not preempt the database servers on the same machine, which get more done.
    """
    if sys.platform != "linux" or os.sched_getscheduler(0) != os.SCHED_OTHER:
        yield
        return
    os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
    try:
        yield
    finally:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))


def usable_cores() -> int:
    """Return the number of cores on which this process may run, which ``taskset`` can limit."""
    return os.process_cpu_count() or 1
