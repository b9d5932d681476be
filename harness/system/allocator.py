"""Tunes the memory allocator of a process that checks one history and then ends."""

from __future__ import annotations

import contextlib
import ctypes
import sys
from typing import Final

# The parameters of ``mallopt`` in glibc.
_TRIM_THRESHOLD: Final = -1
_MMAP_MAX: Final = -4


def keep_freed_memory() -> None:
    """Let glibc use freed memory again, instead of returning it to Linux. Other systems stay as they are.

    A check makes and frees hundreds of large arrays. Linux clears the pages of each, which takes a tenth of the time.
    """
    if sys.platform == "linux":
        with contextlib.suppress(AttributeError):  # musl has no such function
            mallopt = ctypes.CDLL(None).mallopt
            mallopt(_MMAP_MAX, 0)
            mallopt(_TRIM_THRESHOLD, -1)
