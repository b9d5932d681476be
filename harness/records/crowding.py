"""Crowding, or resource contention: others took so much of the machine that a missed deadline blames no server.

A run's own load is never crowding, so a cluster that keeps all its cores busy must still meet its deadlines.
"""

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.system.machine_load import Counters, LoadMeter
from quorumquake.harness.system.slot import FEWEST_CORES, current_slot

OFF: Final = "QUORUMQUAKE_NO_CROWDING_WATCH"

_READ_S: Final = 1.0
_SAMPLE_S: Final = 5.0
_MARGIN_NS: Final = 10 * SECOND  # around a stall
_CROWDED_SHARE: Final = 0.25  # the share of a stall that must be crowded; a short burst excuses no long stall
_BUSY: Final = 0.1  # with less idle time, processes wait for the cores
_FOREIGN: Final = 0.3
_STOLEN: Final = 0.2
_MEMORY_STALL: Final = 0.1
_WRITE_MS: Final = 500


class Sample(msgspec.Struct, frozen=True, omit_defaults=True):
    """The machine during a few seconds.

    Attributes:
        time: the end of these seconds, on the clock of the history.
        idle: the share of the time in which the run's cores were idle.
        foreign: the share in which they ran other programs.
        stolen: the share in which the hypervisor gave them to other machines.
        jobs: how many jobs shared the machine.
        cores_per_job: 0 for a single job.
        memory_stall: the share in which all processes of the machine waited for memory.
        write_ms: the mean time of a write to the engine's disk; 0 for a single job.
    """

    time: int
    seconds: float
    idle: float
    foreign: float = 0.0
    stolen: float = 0.0
    jobs: int = 1
    cores_per_job: float = 0.0
    memory_stall: float = 0.0
    write_ms: int = 0

    @staticmethod
    def of(counted: Counters, time_ns: int) -> Sample:
        """Return the sample of this process's slot."""
        slot = current_slot()
        ticks = (counted.idle, counted.foreign, counted.stolen)
        idle, foreign, stolen = (round(max(spent, 0) / counted.total, 2) for spent in ticks)
        stall, write_ms = round(counted.memory_stall_s / counted.seconds, 2), counted.write_ms // max(counted.writes, 1)
        return Sample(time_ns, round(counted.seconds, 1), idle, foreign, stolen, slot.jobs, slot.share, stall, write_ms)

    def crowding(self) -> str:
        """Return how the machine was crowded, as a clause; empty if it was not.

        Memory and disk count only beside other jobs, because a single run may have exhausted them by itself.
        """
        is_busy, is_shared = self.idle < _BUSY, self.jobs > 1
        is_cramped = is_shared and is_busy and self.cores_per_job < FEWEST_CORES
        signs = (
            (is_busy and self.foreign >= _FOREIGN, f"other programs took {self.foreign:.0%} of the run's cores"),
            (self.stolen >= _STOLEN, f"the hypervisor took {self.stolen:.0%} of the run's cores"),
            (is_cramped, f"the run needed more cores than each of {self.jobs} jobs had"),
            (is_shared and self.memory_stall >= _MEMORY_STALL, f"{self.jobs} jobs waited for memory"),
            (is_shared and self.write_ms >= _WRITE_MS, f"a write to the shared disk took {self.write_ms} ms"),
        )
        return next((words for holds, words in signs if holds), "")


MACHINE: Final[Record[Sample]] = Record("machine.jsonl", Sample)


def crowding_in(samples: Iterable[Sample]) -> str:
    """Return the first crowding among the samples, as a clause; empty if there is none."""
    return next(filter(None, (sample.crowding() for sample in samples)), "")


def crowding_during(samples: Sequence[Sample], start_ns: int, end_ns: int) -> str:
    """Return the crowding that can explain a stall between these times; empty if there was too little."""
    near = [
        sample
        for sample in samples
        if sample.time >= start_ns - _MARGIN_NS and sample.time - sample.seconds * SECOND <= end_ns + _MARGIN_NS
    ]
    crowded_s = sum(sample.seconds for sample in near if sample.crowding())
    return crowding_in(near) if crowded_s >= _CROWDED_SHARE * sum(sample.seconds for sample in near) else ""


@contextlib.contextmanager
def watching_machine(add: Callable[[Sample], None], origin_ns: int = 0) -> Iterator[None]:
    """Let a thread pass samples to ``add`` during the block. Their times count from ``origin_ns`` (wall clock).

    There are no samples while no container of this process is visible, as with a remote engine.
    """
    slot = current_slot()
    meter = LoadMeter(slot.cores, Path(slot.disk) if slot.disk else None)
    stop = threading.Event()

    def watch() -> None:
        counted = Counters()
        while not os.environ.get(OFF) and not stop.wait(_READ_S):
            counted = counted.plus(meter.read() or Counters())
            if counted.seconds >= _SAMPLE_S and counted.total > 0:
                with contextlib.suppress(OSError):  # the run notices a full disk elsewhere
                    add(Sample.of(counted, time.time_ns() - origin_ns))
                counted = Counters()

    thread = threading.Thread(target=watch, name="machine", daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
