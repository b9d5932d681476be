"""Lets a trial start its cluster while the trial before it ends. The two never test at the same time.

The trials have different processes. Each has two empty files, which it removes as it goes on; a full disk allows that.
Outside a search, a process has no files and no trial before it, so nothing here has an effect.
"""

import asyncio
import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from quorumquake.harness.core.errors import EnvironmentFailure

_POLL_S: Final = 0.05


@dataclass
class Handover:
    """How a trial takes over the machine, and passes it on.

    Attributes:
        loading: exists until the load and the faults of this trial have ended. Then the next cluster may start.
        testing: exists until its last probe has ended. Then the next trial may test.
        before: ``testing`` of the trial before it.
        give_up_at: by ``time.monotonic``, when the trial stops waiting for that one.
        gave_up: whether it did.
    """

    loading: Path | None = None
    testing: Path | None = None
    before: Path | None = None
    give_up_at: float = math.inf
    gave_up: bool = False

    @property
    def is_loading(self) -> bool:
        """Whether the next trial must not start yet."""
        return self.loading is not None and self.loading.exists()

    async def wait(self) -> None:
        """Return when this trial may begin to test. Raises EnvironmentFailure at ``give_up_at``."""
        while self.before and self.before.exists():
            if time.monotonic() >= self.give_up_at:
                self.gave_up = True
                raise EnvironmentFailure("the round before it has used up the time")
            await asyncio.sleep(_POLL_S)

    def end_load(self) -> None:
        """Let the next trial start its cluster."""
        if self.loading:
            self.loading.unlink(missing_ok=True)

    def end_test(self) -> None:
        """Let the next trial test."""
        self.end_load()
        if self.testing:
            self.testing.unlink(missing_ok=True)


_current = [Handover()]


def current_handover() -> Handover:
    """Return the handover of the trial in this process."""
    return _current[0]


def with_handover[R](handover: Handover, task: Callable[[], R]) -> R:
    """Carry out a task, whose runs then follow this handover."""
    _current[0] = handover
    try:
        return task()
    finally:
        _current[0] = Handover()
        handover.end_test()
