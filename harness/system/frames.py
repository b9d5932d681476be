"""Messages in a stream of bytes: each frame is a length of four bytes (big-endian) and the message."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final

_LENGTH: Final = struct.Struct(">I")


def frame(message: bytes) -> bytes:
    """Return the message with its length in front."""
    return _LENGTH.pack(len(message)) + message


class Frames:
    """Splits a stream of bytes into messages."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> Iterator[bytearray]:
        """Yield the messages that are complete now."""
        buffer = self._buffer
        buffer += data
        while len(buffer) >= _LENGTH.size:
            end = _LENGTH.size + _LENGTH.unpack_from(buffer)[0]
            if end > len(buffer):
                return
            yield buffer[_LENGTH.size : end]
            del buffer[:end]
