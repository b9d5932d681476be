"""Crowding: others took so much of the machine that a missed deadline proves nothing about the servers."""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.system.machine_load import Counters, LoadMeter
from quorumquake.harness.system.slot import FEWEST_CORES, current_slot

OFF: Final = "QUORUMQUAKE_NO_CROWDING_WATCH"

_READ_S: Final = 1.0
_READINGS: Final = 5  # in a sample
_BUSY: Final = 0.1  # with less idle time, processes wait for the cores
_FOREIGN: Final = 0.3
_STOLEN: Final = 0.2
_MEMORY_STALL: Final = 0.1
_WRITE_MS: Final = 500


class Sample(msgspec.Struct, frozen=True, omit_defaults=True):
    """The machine during about five seconds.

    Attributes:
        time: their end, on the clock of the history.
        jobs: how many jobs shared the machine.
        cores_per_job: 0 for a single job.
        idle: the share of the time in which the run's cores were idle; None if the engine's machine is not visible.
        foreign: the share in which they ran other programs.
        stolen: the share in which the hypervisor gave them to other machines.
        memory_stall: the share in which all processes of the machine waited for memory.
        write_ms: the mean time of a write to the engine's disk; 0 for a single job.
    """

    time: int
    jobs: int = 1
    cores_per_job: float = 0.0
    idle: float | None = None
    foreign: float = 0.0
    stolen: float = 0.0
    memory_stall: float = 0.0
    write_ms: int = 0

    def crowding(self) -> str:
        """Return how the machine was crowded, as a clause; empty if it was not.

        Memory and disk count only beside other jobs, because a single run may have exhausted them by itself.
        """
        is_busy, is_shared = self.idle is None or self.idle < _BUSY, self.jobs > 1
        is_cramped = is_shared and self.cores_per_job < (FEWEST_CORES if is_busy else 1)
        signs = (
            (is_busy and self.foreign >= _FOREIGN, f"other programs took {self.foreign:.0%} of the run's cores"),
            (self.stolen >= _STOLEN, f"the hypervisor took {self.stolen:.0%} of the run's cores"),
            (is_cramped, f"{self.jobs} jobs had fewer than {FEWEST_CORES} cores each"),
            (is_shared and self.memory_stall >= _MEMORY_STALL, f"{self.jobs} jobs waited for memory"),
            (is_shared and self.write_ms >= _WRITE_MS, f"a write to the shared disk took {self.write_ms} ms"),
        )
        return next((words for holds, words in signs if holds), "")


MACHINE: Final[Record[Sample]] = Record("machine.jsonl", Sample)


def crowding_in(samples: Iterable[Sample]) -> str:
    """Return the first crowding among the samples, as a clause; empty if there is none."""
    return next(filter(None, (each.crowding() for each in samples)), "")


@contextlib.contextmanager
def watching_machine(add: Callable[[Sample], None], origin_ns: int = 0) -> Iterator[None]:
    """Let a thread pass samples to ``add`` during the block. Their times count from this time of the wall clock."""
    slot = current_slot()
    # Without a slot, the containers may use cores that the harness may not.
    meter = LoadMeter(slot.cores or range(os.cpu_count() or 1), Path(slot.disk) if slot.disk else None)
    stop = threading.Event()

    def watch() -> None:
        while not stop.is_set() and not os.environ.get(OFF):
            readings = [meter.read() for _ in range(_READINGS) if not stop.wait(_READ_S)]
            with contextlib.suppress(OSError):  # the run notices a full disk elsewhere
                if 2 * len(readings) > _READINGS:
                    add(sample_of([each for each in readings if each], time.time_ns() - origin_ns))

    thread = threading.Thread(target=watch, name="machine", daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def sample_of(readings: list[Counters], time_ns: int) -> Sample:
    """Sum up the readings of a meter. Fewer than half of the usual number measure nothing."""
    slot = current_slot()
    sums = Counters._make(map(sum, zip(Counters(), *readings, strict=True)))
    if 2 * len(readings) < _READINGS or sums.total <= 0:
        return Sample(time_ns, slot.jobs, slot.share)
    idle, foreign, stolen = (round(max(each / sums.total, 0), 2) for each in (sums.idle, sums.foreign, sums.stolen))
    memory_stall, write_ms = round(sums.memory_stall_s / sums.seconds, 2), sums.write_ms // max(sums.writes, 1)
    return Sample(time_ns, slot.jobs, slot.share, idle, foreign, stolen, memory_stall, write_ms)
