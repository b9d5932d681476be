"""Writes the history of a real cluster in the order of time.

Client processes measure when an operation starts and ends, and report it later. So the sequencer holds an entry back
until nothing earlier can be reported. If the harness is killed, the history ends at one moment of the run: it has
everything that happened before, and nothing in it can depend on what is missing.
"""

import asyncio
import contextlib
import heapq
import math
from collections.abc import AsyncIterator, Callable
from typing import Final

from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.history.epoch_recorder import EpochRecorder
from quorumquake.harness.history.recorder import MemoryRecorder, Prepared

WRITE_EVERY_S: Final = 0.04

type _Recorder = MemoryRecorder | EpochRecorder


class Sequencer:
    """Sorts the operations of the interpreter by time before the recorder writes them.

    Args:
        recorder: writes the history.
        complete_until: returns the time before which every completion has been passed to ``record``, and the time of
            every invocation is final.
        on_written: receives that time whenever the history has all entries before it.
    """

    def __init__(
        self, recorder: _Recorder, complete_until: Callable[[], int], on_written: Callable[[int], None] = lambda _: None
    ) -> None:
        self._on_written = on_written
        self._recorder = recorder
        self._complete_until = complete_until
        self._open: dict[int | str, Prepared] = {}  # invocations whose time may still change, by process
        self._waiting: list[tuple[int, bool, int, Prepared]] = []  # a heap, see ``_add``
        self._added = 0
        self._last = 0  # the time of the last entry in the history
        self._failure: Exception | None = None

    def record(self, op: Op) -> Op:
        """Queue an operation for the history, and return it. It gets its index when it is written.

        Raises:
            ValueError: the operation cannot be recorded, see ``MemoryRecorder.record``.
            EnvironmentFailure: the history cannot be written.
            RuntimeError: an operation came too late. The history that was written is still valid.
        """
        if self._failure is not None:
            raise self._failure
        prepared = self._recorder.prepare(op)
        if op.type == INVOKE:
            self._open[op.process] = prepared
            return op
        if op.process in self._open:
            self._add(self._open.pop(op.process))
        self._add(prepared)
        if not self._open:
            self.write()
        return op

    def write(self) -> None:
        """Write the queued operations that nothing can precede any more. The next ``record`` raises any error."""
        until = self._complete_until()
        for process, prepared in list(self._open.items()):
            if prepared.op.time < until:
                self._add(self._open.pop(process))
        try:
            self._write_until(until)
            self._on_written(until)
        except Exception as failure:  # noqa: BLE001 (``record`` and ``finish`` raise it)
            self._failure = failure

    def finish(self) -> None:
        """Write all queued operations, at the end of the run.

        Raises:
            EnvironmentFailure: the history cannot be written.
            RuntimeError: see ``record``.
        """
        if self._failure is not None:
            raise self._failure
        for prepared in self._open.values():
            self._add(prepared)
        self._open.clear()
        self._write_until(math.inf)

    def _add(self, prepared: Prepared) -> None:
        """Queue an entry by its time. At equal times invocations come first, because such operations are concurrent."""
        self._added += 1
        op = prepared.op
        heapq.heappush(self._waiting, (op.time, op.type != INVOKE, self._added, prepared))

    def _write_until(self, until: float) -> None:
        while self._waiting and self._waiting[0][0] < until:
            time, _, _, prepared = heapq.heappop(self._waiting)
            if time < self._last:  # a changed time could show an anomaly that did not happen
                op = prepared.op
                raise RuntimeError(f"{op.f} of process {op.process} was reported {self._last - time} ns too late")
            self._last = time
            self._recorder.append(prepared, time)


@contextlib.asynccontextmanager
async def sequenced(
    recorder: _Recorder, complete_until: Callable[[], int], on_written: Callable[[int], None] = lambda _: None
) -> AsyncIterator[Callable[[Op], Op]]:
    """Yield a function that queues history entries, while a task writes them to ``recorder`` in the order of time.

    ``complete_until`` returns the time before which no more entries can arrive; ``on_written`` receives it once those
    are written. The rest is written on exit.
    """
    sequencer = Sequencer(recorder, complete_until, on_written)

    async def write() -> None:
        while True:
            await asyncio.sleep(WRITE_EVERY_S)
            sequencer.write()

    task = asyncio.create_task(write())
    try:
        yield sequencer.record
    finally:
        task.cancel()
        sequencer.finish()
