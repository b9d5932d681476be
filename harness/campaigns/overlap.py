"""A single job that starts the cluster of its next trial while a trial is checked, reported and removed.

It starts nothing earlier. The probes for stalls have deadlines, so they need the machine to themselves.
"""

import secrets
import tempfile
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, Future
from pathlib import Path
from typing import Any

from quorumquake.harness.campaigns.workers import Worker
from quorumquake.harness.system.slot import InSlot, Slot


class OverlappingWorker(Worker):
    """Carries out tasks on this machine in two slots. Both have all cores, and each has its own network."""

    def __init__(self, machine: Worker, slots: Sequence[Slot]) -> None:
        super().__init__(Executor(), len(slots))
        self._machine = machine
        folder = Path(tempfile.gettempdir())
        self._slots = [slot._replace(testing=folder / f"quorumquake-testing-{secrets.token_hex()}") for slot in slots]
        self._futures: dict[Slot, Future[Any]] = {}  # of the last task in each slot

    def has_room(self, running: int) -> bool:
        """Return whether a slot is free, and no task is still testing."""
        return super().has_room(running) and not any(slot.is_testing for slot in self._slots)

    def submit[R](self, task: Callable[[], R]) -> Future[R]:
        """Begin a task in a free slot."""
        slot = next(slot for slot in self._slots if slot not in self._futures or self._futures[slot].done())
        slot.begin_test()

        def clean_up(future: Future[R]) -> None:
            if future.cancelled() or future.exception():  # its process was killed, or never got the task
                slot.end_test()

        future = self._futures[slot] = self._machine.submit(InSlot(slot, task))
        future.add_done_callback(clean_up)
        return future
