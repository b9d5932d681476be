"""Limits the rate of progress lines: without a terminal, at most one in 30 s, so that they do not fill a log."""

import sys
from collections.abc import Callable
from typing import Final

from quorumquake.harness.core.text import WarningText
from quorumquake.harness.system import machine_clock
from quorumquake.reports.terminal.console import say

PLAIN_EVERY_S: Final = 30.0


class Pace:
    """Says when the next update of a display is due. The first one is due after a whole interval."""

    def __init__(self, every_s: float = PLAIN_EVERY_S) -> None:
        self.every_s = every_s
        self._last = machine_clock.monotonic()

    def is_due(self) -> bool:
        """Return whether an update is due, and if so begin the next interval."""
        if machine_clock.monotonic() - self._last < self.every_s:
            return False
        self.restart()
        return True

    def restart(self) -> None:
        """Begin the next interval now."""
        self._last = machine_clock.monotonic()


def paced_say() -> Callable[[str], None]:
    """Return ``say`` for lines of progress. Without a terminal it drops lines that come too soon, except warnings."""
    pace = Pace(0 if sys.stderr.isatty() else PLAIN_EVERY_S)

    def say_if_due(text: str) -> None:
        if isinstance(text, WarningText) or pace.is_due():
            say(text)

    return say_if_due
