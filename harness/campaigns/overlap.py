"""A single job that starts the cluster of its next trial during the last reads, the probes and the check of a trial."""

import os
import tempfile
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, Future
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from quorumquake.harness.campaigns.workers import Worker
from quorumquake.harness.core.handover import Handover, with_handover
from quorumquake.harness.system.slot import InSlot, Slot


class _Task(NamedTuple):
    slot: Slot
    handover: Handover
    future: Future[Any]


class OverlappingWorker(Worker):
    """Carries out tasks on this machine in two slots. Both have all cores, and each has its own network."""

    overlaps = True

    def __init__(self, machine: Worker, slots: Sequence[Slot]) -> None:
        super().__init__(Executor(), len(slots))
        self._machine = machine
        self._slots = slots
        self._tasks: list[_Task] = []

    def has_room(self, running: int) -> bool:
        """Return whether a slot is free, and no task is still under load."""
        return super().has_room(running) and not any(task.handover.is_loading for task in self._tasks)

    def submit[R](self, task: Callable[[], R]) -> Future[R]:
        """Begin a task in a free slot."""
        others = [other for other in self._tasks if not other.future.done()]
        slot = next(slot for slot in self._slots if all(other.slot != slot for other in others))
        handover = Handover(_new_file(), _new_file(), before=others[0].handover.testing if others else None)
        future = self._machine.submit(InSlot(slot, partial(with_handover, handover, task)))
        future.add_done_callback(lambda _: handover.end_test())  # its process may have been killed
        self._tasks = [*others, _Task(slot, handover, future)]
        return future


def _new_file() -> Path:
    descriptor, name = tempfile.mkstemp(prefix="quorumquake-handover-")
    os.close(descriptor)
    return Path(name)
