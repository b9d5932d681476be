"""Reports that the run waits for a suspected stall, and for how long at most."""

import math
from collections.abc import Callable
from typing import Final

from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import SECOND, Clock

_QUIET_SHARE: Final = 4  # of the bound; a sound cluster often needs an election, or a round of resolved timestamps


class WaitNotice:
    """Speaks once a failure has lasted for a quarter of the bound, and again before the wait exceeds what it said."""

    def __init__(self, say: Callable[[str], None], clock: Clock, bound_ns: int) -> None:
        self._say = say
        self._clock = clock
        self._quiet_ns = bound_ns // _QUIET_SHARE
        self._said_until = 0

    def waits(self, symptom: str, waited_ns: int, left_ns: int) -> None:
        """Note that the run has waited so long for ``symptom`` to pass, and gives up after ``left_ns`` more."""
        until = self._clock.now() + left_ns
        if waited_ns >= self._quiet_ns and until > self._said_until + self._quiet_ns:
            self._said_until = until
            self._say(f"waiting up to {math.ceil(left_ns / SECOND)} s for a suspected stall: {printable(symptom, 200)}")
