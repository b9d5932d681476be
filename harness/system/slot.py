"""A slot: the part of a machine that one of several jobs has to itself.

A worker process enters its slot before its first trial. All its processes, containers and networks then stay in it, so
no spec or scenario depends on the job that carried it out.
"""

import contextlib
import ipaddress
import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

FEWEST_CORES: Final = 2  # the deadlines of the checks were tested with no fewer


class Slot(NamedTuple):
    """What a job has. The default is the whole machine.

    Attributes:
        jobs: how many jobs share the machine.
        cores: the cores of its containers; empty if they may use all.
        share: the cores for each job, also if the jobs have none of their own, or a quota allows fewer.
        is_local: whether these are cores of this machine, so that the harness and its clients use them too.
        memory: its bytes of the machine's free memory; 0 if that is not known.
        asked_subnet: the value of ``--subnet``.
        subnet: the subnet that replaces it.
        disk: a folder on the disk that all jobs share; empty if that is on another machine.
        testing: a file that exists until the trial has only its check left, if the next trial waits for that.
    """

    jobs: int = 1
    cores: tuple[int, ...] = ()
    share: float = 0.0
    is_local: bool = True
    memory: int = 0
    asked_subnet: str = ""
    subnet: str = ""
    disk: str = ""
    testing: Path | None = None

    @property
    def is_testing(self) -> bool:
        """Whether the next trial must wait. Any process of this machine may ask."""
        return self.testing is not None and self.testing.exists()

    def begin_test(self) -> None:
        """Let the next trial wait."""
        if self.testing:
            self.testing.touch(exist_ok=False)

    def end_test(self) -> None:
        """Let the next trial start."""
        if self.testing:
            self.testing.unlink(missing_ok=True)

    def own_subnet(self, asked: str) -> str:
        """Return the part of ``subnet`` that corresponds to ``asked``, which is ``asked_subnet`` or a half of it."""
        if not self.subnet:
            return asked
        part, whole, own = map(ipaddress.IPv4Network, (asked, self.asked_subnet, self.subnet))
        return str(list(own.subnets(part.prefixlen - whole.prefixlen))[part[0] != whole[0]])


_entered = [Slot()]


def current_slot() -> Slot:
    """Return the slot of this process."""
    return _entered[0]


@dataclass(frozen=True)
class InSlot[R]:
    """A task that moves its process into a slot for good."""

    slot: Slot
    task: Callable[[], R]

    def __call__(self) -> R:
        """Enter the slot, and carry out the task."""
        _entered[0] = self.slot
        if self.slot.is_local and self.slot.cores:
            for thread in Path("/proc/self/task").iterdir():  # Linux keeps an affinity for each thread
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), self.slot.cores)
        try:
            return self.task()
        finally:
            self.slot.end_test()
