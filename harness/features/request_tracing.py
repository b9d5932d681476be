"""Lets the clients of a real TiKV trace their requests, and looks after the files that they write."""

import asyncio
import contextlib
import fcntl
from pathlib import Path
from typing import Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feature import Feature
from quorumquake.harness.history.epoch_folder import EpochFolder, prune_files
from quorumquake.harness.history.run_folder import REQUESTS, RunFolder
from quorumquake.harness.history.trace_file import FILE_BYTES, Block, append_block, buffers_of, read_buffer
lazy from quorumquake.harness.workers.pool import WorkerPool

UPKEEP_S: Final = 2.0

_UNWATCHED: Final = "The trace has only the harness's own requests, because no client proxy could watch the driver."
_PRUNED: Final = "The requests of older epochs were removed, to limit the size of the trace."
_DAMAGED: Final = "The last requests of a client were damaged."


class RequestTracing(Feature):
    """Starts the trace, saves the buffers of clients that have ended, and gives each epoch its own file.

    It ignores errors of the disk: the reader also finds the requests where the clients have left them.
    """

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.uses_library and spec.client != "tikv-client" and not spec.through_tidb

    def join(self) -> bool:
        if self.run.folder is None or not isinstance(self.run.workers, WorkerPool):
            return False
        self._folder = self.run.folder
        self._epoch = 0  # the newest one
        self._workers = self.run.workers
        self._workers.trace_requests(self._folder.requests)
        return True

    def observe(self, op: Op) -> None:
        self._epoch = max(self._epoch, op.epoch)

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        library = self.spec.library
        is_watched = library is None or library.has_relay or library.has_own_faults
        opening = Block(origin=-self._workers.clock.of_monotonic(0), note="" if is_watched else _UNWATCHED)
        with contextlib.suppress(OSError):
            append_block(self._folder.requests, opening)
        filed = 0  # the epochs before this one have their files
        while True:
            await asyncio.sleep(UPKEEP_S)
            with contextlib.suppress(OSError):
                for buffer in filter(_is_abandoned, buffers_of(self._folder)):
                    self._save(buffer)
                if self._epoch > filed:
                    filed = self._epoch
                    self._folder.requests.rename(EpochFolder(self._folder, filed - 1).requests)
                    append_block(self._folder.requests, opening)
                    await asyncio.to_thread(prune_traces, self._folder, FILE_BYTES)

    def close(self) -> None:
        with contextlib.suppress(OSError):
            for buffer in buffers_of(self._folder):
                self._save(buffer)

    def _save(self, buffer: Path) -> None:
        """Move the requests of a buffer into the trace, and remove it."""
        trace = self._folder.requests
        for block in read_buffer(buffer):
            is_full = trace.exists() and trace.stat().st_size >= FILE_BYTES
            if block and block.requests and is_full:
                append_block(trace, Block(dropped={"size": len(block.unpack())}))
            else:
                append_block(trace, block or Block(note=_DAMAGED))
        buffer.unlink()


def _is_abandoned(buffer: Path) -> bool:
    """Return whether a buffer's program has ended. A program locks its buffer before it sets the file's size."""
    with buffer.open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return buffer.stat().st_size > 0


def prune_traces(folder: RunFolder, most_bytes: int) -> None:
    """Remove the oldest traces of checked epochs until the others fit ``most_bytes``, and note it. Raises OSError."""
    if prune_files(folder, REQUESTS, most_bytes):
        append_block(folder.requests, Block(note=_PRUNED))
