"""The moment at which a search must give up its running round to end in time. It stops a run as Ctrl-C would."""

import contextlib
import math
from collections.abc import Callable, Iterator
from contextvars import ContextVar

from quorumquake.harness.system import machine_clock

_CURRENT: ContextVar[CutOff] = ContextVar("cut-off")


class CutOff:
    """Stops the work within ``in_force`` after ``left_s``, but not while that work proves or shrinks a finding.

    Attributes:
        has_cut: whether it has told the work to stop.
        waited_for: what the work was doing when it last went on beyond that moment; empty if it never did.
    """

    def __init__(self, left_s: float = math.inf, say: Callable[[str], object] = str) -> None:
        self._moment = machine_clock.monotonic() + left_s
        self._say = say
        self.has_cut = False
        self.waited_for = ""

    @contextlib.contextmanager
    def in_force(self) -> Iterator[CutOff]:
        """Apply to each ``StopRequest`` that is made within this block."""
        with _CURRENT.set(self):
            yield self

    def cuts(self, proof: Callable[[], str]) -> bool:
        """Return whether the work must stop now. ``proof`` returns a clause on the finding in work, or nothing."""
        if not self.has_cut and machine_clock.monotonic() >= self._moment:
            clause = proof()
            if clause and not self.waited_for:
                self._say(f"the time limit is over, and the search goes on because {clause}")
            self.waited_for = clause or self.waited_for
            self.has_cut = not clause
        return self.has_cut


def current_cut_off() -> CutOff:
    """Return the cut-off that is in force, or one that never comes."""
    return _CURRENT.get(None) or CutOff()
