"""Keeps a search within a tenth above its time limit, and explains it if the search took longer."""

import math
from typing import Final

from quorumquake.harness.core.text import length, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.system import machine_clock

_TOLERANCE: Final = 0.1  # of the limit
_ENDING_S: Final = 25  # to undo the faults of a round that was cut off, check its history, and remove its cluster


class TimeLimit:
    """The time limit of a search, which counts from now.

    Attributes:
        cut_off: the numbers of the rounds that it has cut off.
        reasons: a clause for each finding that kept a round going after its cut-off.
    """

    def __init__(self, limit_s: float = math.inf) -> None:
        self._limit_s = limit_s
        self._began = machine_clock.monotonic()
        self.cut_off: list[int] = []
        self.reasons: list[str] = []

    @property
    def left_s(self) -> float:
        """The time within which the search plans its rounds to end."""
        return self._limit_s - (machine_clock.monotonic() - self._began)

    @property
    def until_cut_off_s(self) -> float:
        """The time until a round that still tests must stop."""
        return self.left_s + _TOLERANCE * self._limit_s - _ENDING_S

    def overrun(self) -> str:
        """Return a sentence on how long the search has taken and why, if that is more than it tolerates."""
        taken_s = machine_clock.monotonic() - self._began
        if taken_s <= (1 + _TOLERANCE) * self._limit_s:
            return ""
        taken, limit = (length(round(seconds) * SECOND) for seconds in (taken_s, self._limit_s))
        why = listed(self.reasons) or "this machine was slow to prepare the search, or to check and remove a cluster"
        return f"the search took {taken} instead of {limit}, because {why}"
