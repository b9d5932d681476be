"""Says early how much disk a long run will need, and ends the run in order before the disk is full."""

from __future__ import annotations

import shutil
import time
import zlib
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.text import size
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.epoch_folder import LEVEL, EpochFolder
from quorumquake.harness.history.run_folder import RunFolder

SAMPLE_OPS: Final = 5_000  # after so many operations the need is projected, or after ``SAMPLE_NS``
SAMPLE_NS: Final = 60 * SECOND
RESERVE: Final = 64 << 20  # bytes for the last reads, the logs, the results and the report
RESERVE_SHARE: Final = 4  # and a quarter of the first history, for its compressed copy or its last reads
LOOK_EVERY_S: Final = 0.2
NOTABLE: Final = 100 << 20  # bytes
_TAIL: Final = 1 << 20  # bytes that are compressed on trial


class DiskWatch:
    """Watches the disk of a run.

    Args:
        folder: that of the run.
        limit_ns: the length of its main phase.
        plain_ops: how many operations are not compressed at most; infinite if it has no epochs.
        say: receives the projection.
        end: is called with the reason if the run must end.
    """

    def __init__(
        self, folder: RunFolder, limit_ns: int, plain_ops: float, say: Callable[[str], None], end: Callable[[str], None]
    ) -> None:
        self._folder, self._limit_ns, self._plain_ops = folder, limit_ns, plain_ops
        self._say, self._end = say, end
        self._operations = self._time_ns = 0
        self._is_projected = False
        self._next_look = 0.0

    def observe(self, op: Op) -> None:
        """Receive a recorded entry."""
        self._operations += op.type == INVOKE
        self._time_ns = op.time

    def tick(self) -> None:
        """Look at the disk if it is time to."""
        enough = self._operations >= min(SAMPLE_OPS, self._plain_ops / 2) or self._time_ns >= SAMPLE_NS
        with suppress(OSError):
            if enough and not self._is_projected and self._operations and self._time_ns:
                self._is_projected = True
                self._project()
            if (now := time.monotonic()) >= self._next_look:
                self._next_look = now + LOOK_EVERY_S
                self._look()

    def _project(self) -> None:
        history, columns = self._folder.history, self._folder.columns
        written = history.stat().st_size
        with history.open("rb") as file:
            file.seek(max(written - _TAIL, 0))
            tail = file.read(_TAIL)
        operations = self._operations * self._limit_ns / self._time_ns
        need = min(operations, self._plain_ops) * (written + columns.stat().st_size) / self._operations
        if operations > self._plain_ops:
            packed = written * len(zlib.compress(tail, LEVEL)) / max(len(tail), 1) / self._operations
            need = max(need + self._plain_ops * packed, operations * packed)
        free = shutil.disk_usage(self._folder.path).free
        if need >= min(NOTABLE, free - RESERVE):
            fits = "" if need < free - RESERVE else ", so it will end early"
            self._say(f"at this rate the run needs about {size(need)} of disk; {size(free)} are free{fits}")

    def _look(self) -> None:
        free = shutil.disk_usage(self._folder.path).free
        first = (self._folder.history, EpochFolder(self._folder, 0).history)
        if free < RESERVE + sum(file.stat().st_size for file in first if file.exists()) // RESERVE_SHARE:
            self._end(f"only {size(free)} are free on the disk of {self._folder.path}")
