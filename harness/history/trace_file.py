"""The files of the request trace. docs/formats.md#requests-and-messages describes them.

Each Go program collects its latest requests in a *buffer*: a file that it maps into its memory, so that a kill loses
nothing. From there it appends compressed blocks to the trace.
"""

import itertools
import re
import struct
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.history.run_folder import REQUESTS, RunFolder
from quorumquake.harness.history.traced_request import Route, TracedRequest

MARKER: Final = b"\xc1qqtrace1"  # precedes each block, so that a torn block costs only itself
FILE_BYTES: Final = 128 << 20  # a file of this size takes no further requests
PAGE_BYTES: Final = 256 << 10  # a buffer has pages of this size, and a block has the requests of one page at most
PAGES: Final = 4
DROP_REASONS: Final = frozendict({  # in the order of their counters, which follow the pages
    "sender": "their transactions had sent too many",
    "size": "its file had reached the size limit",
    "disk": "the disk was nearly full or too slow",
})
DAMAGE: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, zlib.error, struct.error)

_LENGTH: Final = struct.Struct("<I")
_COUNTERS: Final = struct.Struct(f"<{len(DROP_REASONS)}Q")
_ARRAY: Final = b"\xdd"  # in msgpack, it starts an array whose size follows in four bytes
_decode_requests: Final = msgspec.msgpack.Decoder(list[TracedRequest]).decode
_decode_routes: Final = msgspec.msgpack.Decoder(list[Route]).decode


class Block(msgspec.Struct, omit_defaults=True):
    """Some requests with an index, or facts about the trace. Times are nanoseconds of the monotonic clock."""

    requests: bytes = b""  # an array in msgpack, compressed by zlib
    first: int = 0  # the earliest ``began`` or ``sent``
    last: int = 0  # the latest ``sent``
    timestamps: bytes = b""  # each ``start_ts`` and ``owner_ts``, as ``pack_timestamp`` gives it
    faulted: bool = False  # whether any of the requests has a fault
    dropped: dict[str, int] = {}  # how many requests were left out, by the reason
    origin: int | None = None  # time 0 of the history
    note: str = ""  # a sentence about something that the trace lacks

    def unpack(self) -> list[TracedRequest]:
        """Return the requests in their stored form. Raises one of ``DAMAGE``."""
        return _decode_requests(self._decompress())

    def routes(self) -> list[Route]:
        """Return the routes of its requests as they are stored. Raises one of ``DAMAGE``."""
        return _decode_routes(self._decompress())

    def _decompress(self) -> bytes:
        return zlib.decompressobj().decompress(self.requests, 2 * PAGE_BYTES)


def pack_timestamp(ts: int) -> bytes:
    """Return a timestamp as the index of a block has it."""
    return (ts % 2**64).to_bytes(8)


def append_block(path: Path, block: Block) -> None:
    """Append a block by one write, because other processes append too. Raises OSError."""
    with path.open("ab", buffering=0) as file:
        file.write(MARKER + msgspec.msgpack.encode(block))


def split_blocks(path: Path, marker: bytes) -> Iterator[bytes]:
    """Yield the bytes after each marker of a file; first no bytes, if its start is damaged. Raises OSError."""
    with open_regular(path) as file:
        content = file.read(min(path.stat().st_size, 2 * FILE_BYTES))
    if content and not content.startswith(marker):
        yield b""
    starts = (found.start() for found in re.finditer(re.escape(marker), content))
    for start, end in itertools.pairwise(itertools.chain(starts, [len(content)])):
        yield content[start + len(marker) : end]


def read_blocks(path: Path) -> Iterator[Block | None]:
    """Yield the blocks of a trace file, and None for each damaged one. Raises OSError."""
    for encoded in split_blocks(path, MARKER):
        try:
            yield msgspec.msgpack.decode(encoded, type=Block)
        except DAMAGE:
            yield None


def buffers_of(folder: RunFolder) -> list[Path]:
    """Return the buffers of a run. They exist while it goes on, and stay if the harness is killed."""
    return sorted(folder.path.glob(f"{REQUESTS}.*"))


def read_buffer(path: Path) -> Iterator[Block | None]:
    """Yield the requests and the counters of a buffer as blocks, and None for each damaged page. Raises OSError."""
    with open_regular(path) as file:
        pages = [file.read(PAGE_BYTES) for _ in range(PAGES)]
        counters = file.read(_COUNTERS.size)
    if len(counters) < _COUNTERS.size:  # its program has not begun to use it
        return
    if any(counters):
        yield Block(dropped=dict(zip(DROP_REASONS, _COUNTERS.unpack(counters), strict=True)))
    for page in pages:
        try:
            if records := _records_in(page):
                yield block_of(_ARRAY + len(records).to_bytes(4) + b"".join(records))
        except DAMAGE:
            yield None


def _records_in(page: bytes) -> list[bytes]:
    """Split a page into its encoded requests. Each follows its length, and a length of 0 ends them."""
    records: list[bytes] = []
    end = 0
    while length := _LENGTH.unpack_from(page, end)[0]:
        end += _LENGTH.size + length
        records.append(page[end - length : end])
    return records


def block_of(encoded: bytes) -> Block:
    """Compress and index an array of requests in msgpack. Raises one of ``DAMAGE``."""
    requests = _decode_requests(encoded)
    timestamps = {ts for each in requests for ts in (each.start_ts, each.owner_ts)}
    return Block(
        zlib.compress(encoded, 1),
        first=min(each.sent if each.began is None else each.began for each in requests),
        last=max(each.sent for each in requests),
        timestamps=b"".join(map(pack_timestamp, sorted(timestamps))),
        faulted=any(each.faults for each in requests),
    )
