"""Writes request traces for tests and benchmarks, without Go."""

from collections.abc import Sequence

import msgspec

from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.trace_file import Block, append_block, block_of
from quorumquake.harness.history.traced_request import TracedRequest

PER_BLOCK = 500


def write_trace(folder: RunFolder, requests: Sequence[TracedRequest], origin: int = 0) -> None:
    """Store requests as the Go program does: those with faults get blocks of their own."""
    append_block(folder.requests, Block(origin=origin))
    for start in range(0, len(requests), PER_BLOCK):
        for is_faulted in (False, True):
            if part := [each for each in requests[start : start + PER_BLOCK] if bool(each.faults) == is_faulted]:
                append_block(folder.requests, block_of(msgspec.msgpack.encode(part)))
