"""Writes records of messages as the relay does."""

import zlib
from collections.abc import Iterable, Iterator

import msgspec

from quorumquake.harness.history.message_file import MARKER, MessageBlock, checksum_of
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.store_message import Batch

BLOCK_MESSAGES = 2000  # a longer batch becomes several blocks


def framed(block: MessageBlock) -> bytes:
    """Return a block as a file has it."""
    encoded = msgspec.msgpack.encode(block)
    return MARKER + encoded + checksum_of(encoded)


def blocks_of(batches: Iterable[Batch]) -> Iterator[MessageBlock]:
    """Yield the blocks of a record with its end mark. Each gap lacks one message."""
    number = 0
    for batch in batches:
        number += batch.follows_gap
        for start in range(0, len(batch.messages), BLOCK_MESSAGES):
            part = batch.messages[start : start + BLOCK_MESSAGES]
            packed = zlib.compress(msgspec.msgpack.encode(part), 1)
            loss = "queue" if batch.follows_gap and not start else ""
            yield MessageBlock(number, len(part), packed, batch.safe_point, origin=0, loss=loss)
            number += len(part)
    yield MessageBlock(number, origin=0, is_end=True)


def write_record(folder: RunFolder, batches: Iterable[Batch]) -> None:
    """Write a whole record, from which ``MessageRecord`` reads these messages again."""
    with folder.messages.open("wb") as file:
        file.writelines(map(framed, blocks_of(batches)))
