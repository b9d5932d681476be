"""Drops packets that arrive at one socket. The Linux socket filter needs no root, and ends with the socket."""

import contextlib
import ctypes
import socket
import struct
from typing import Final

_ATTACH_FILTER: Final = 26
_DETACH_FILTER: Final = 27
_MEMINFO: Final = 55
_COUNTERS: Final = struct.Struct("9I")  # of SO_MEMINFO; the last one counts dropped packets
_INSTRUCTION: Final = struct.Struct("HBBI")  # of classic BPF: the code, two jumps, and a constant
_LOAD, _JUMP_IF_AT_LEAST, _RETURN = 0x20, 0x35, 0x06
_RANDOM: Final = 0xFFFFF038  # SKF_AD_OFF + SKF_AD_RANDOM
_ALL: Final = 0xFFFFFFFF


def lose_packets(receiver: socket.socket, ppm: int) -> None:
    """Let the kernel drop ``ppm`` of a million packets before TCP sees them; 0 ends that. Ignores a closed socket."""
    program = ctypes.create_string_buffer(
        _INSTRUCTION.pack(_LOAD, 0, 0, _RANDOM)
        + _INSTRUCTION.pack(_JUMP_IF_AT_LEAST, 0, 1, _ALL * ppm // 1_000_000)
        + _INSTRUCTION.pack(_RETURN, 0, 0, _ALL)
        + _INSTRUCTION.pack(_RETURN, 0, 0, 0)
    )
    with contextlib.suppress(OSError):
        if ppm:
            receiver.setsockopt(socket.SOL_SOCKET, _ATTACH_FILTER, struct.pack("HP", 4, ctypes.addressof(program)))
        else:
            receiver.setsockopt(socket.SOL_SOCKET, _DETACH_FILTER, 0)


def has_filter(receiver: socket.socket) -> bool:
    """Return whether the kernel has a filter on an open socket."""
    length = ctypes.c_uint(0)  # becomes the number of instructions
    ctypes.CDLL(None).getsockopt(receiver.fileno(), socket.SOL_SOCKET, _ATTACH_FILTER, None, ctypes.byref(length))
    return length.value > 0


def dropped_packets(receiver: socket.socket) -> int:
    """Return how many packets the kernel has dropped at a socket; 0 if it is closed."""
    try:
        return _COUNTERS.unpack(receiver.getsockopt(socket.SOL_SOCKET, _MEMINFO, _COUNTERS.size))[-1]
    except OSError:
        return 0
