"""Delays each ``open`` on one mount, by fanotify. The kernel ends the delay when this process ends."""

import asyncio
import contextlib
import ctypes
import os
import struct
from pathlib import Path
from typing import Final

_FAN_CLOEXEC_NONBLOCK_CONTENT: Final = 0x1 | 0x2 | 0x4
_FAN_MARK_ADD_MOUNT: Final = 0x1 | 0x10
_FAN_OPEN_PERM: Final = 0x10000
_FAN_ALLOW: Final = 0x1
_AT_FDCWD: Final = -100
_EVENT: Final = struct.Struct("=IBBHQii")  # struct fanotify_event_metadata; its sixth field is the opened file
_RESPONSE: Final = struct.Struct("=iI")


class SlowOpens:
    """Delays the opening of files, but not of folders, until ``close``. Needs root and a running event loop.

    Raises:
        OSError: the kernel refuses.
    """

    def __init__(self, mount: Path, delay_s: float) -> None:
        libc = ctypes.CDLL(None, use_errno=True)
        self._loop = asyncio.get_running_loop()
        self._delay_s = delay_s
        self._waiting: dict[int, asyncio.TimerHandle] = {}  # by the opened file
        self._fd = libc.fanotify_init(_FAN_CLOEXEC_NONBLOCK_CONTENT, os.O_RDONLY | os.O_CLOEXEC)
        mask = ctypes.c_uint64(_FAN_OPEN_PERM)
        if self._fd < 0 or libc.fanotify_mark(self._fd, _FAN_MARK_ADD_MOUNT, mask, _AT_FDCWD, bytes(mount)) < 0:
            number = ctypes.get_errno()
            if self._fd >= 0:
                os.close(self._fd)
            raise OSError(number, os.strerror(number))
        self._loop.add_reader(self._fd, self._receive)

    def _receive(self) -> None:
        with contextlib.suppress(OSError):  # the file or its process is gone
            for *_, file, _ in _EVENT.iter_unpack(os.read(self._fd, 64 * _EVENT.size)):
                self._waiting[file] = self._loop.call_later(self._delay_s, self._allow, file)

    def _allow(self, file: int) -> None:
        self._waiting.pop(file).cancel()
        with contextlib.suppress(OSError):  # its process was killed meanwhile
            os.write(self._fd, _RESPONSE.pack(file, _FAN_ALLOW))
        os.close(file)

    def close(self) -> None:
        """Let all waiting calls go on."""
        self._loop.remove_reader(self._fd)
        for file in list(self._waiting):
            self._allow(file)
        os.close(self._fd)
