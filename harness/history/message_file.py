"""The files of the record of messages. docs/formats.md#requests-and-messages describes them."""

import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.history.store_message import Message
from quorumquake.harness.history.trace_file import DAMAGE, split_blocks

MARKER: Final = b"\xc1qqmessages1"
BLOCK_BYTES: Final = 2 << 20  # of the messages of a block, before their compression
ANY_SAFE_POINT: Final = 2**64 - 1  # the harness does not know how far garbage collection goes

_CHECKSUM_BYTES: Final = 4
_decode_messages: Final = msgspec.msgpack.Decoder(list[Message]).decode


class MessageBlock(msgspec.Struct, omit_defaults=True):
    """Consecutive messages, or the end of the record. Times are nanoseconds of the monotonic clock.

    The relay numbers all messages from 0, also those that it cannot record. A ``CheckLeader`` call has one number,
    however many regions it names, and so has its answer.
    """

    first: int = 0  # the number of the first message
    count: int = 0  # how many numbers the block covers
    messages: bytes = b""  # an array in msgpack, compressed by zlib
    safe_point: int = 0
    origin: int | None = None  # time 0 of the history, once the relay knows it
    loss: str = ""  # why the relay did not record the message before ``first``
    is_end: bool = False

    def unpack(self) -> list[Message]:
        """Return the messages in their stored form. Raises one of ``DAMAGE``."""
        return _decode_messages(zlib.decompressobj().decompress(self.messages, BLOCK_BYTES)) if self.messages else []


def checksum_of(encoded: bytes) -> bytes:
    """Return the bytes that follow an encoded block."""
    return zlib.crc32(encoded).to_bytes(_CHECKSUM_BYTES)


def read_message_blocks(path: Path) -> Iterator[MessageBlock | None]:
    """Yield the blocks of a file, and None for each damaged one. Raises OSError."""
    for content in split_blocks(path, MARKER):
        encoded, checksum = content[:-_CHECKSUM_BYTES], content[-_CHECKSUM_BYTES:]
        try:
            yield msgspec.msgpack.decode(encoded, type=MessageBlock) if checksum == checksum_of(encoded) else None
        except DAMAGE:
            yield None
