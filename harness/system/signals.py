"""The signals that ask this program to stop: Ctrl-C and SIGTERM. This module imports only the standard library."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any, Final

STOPPING: Final = (signal.SIGINT, signal.SIGTERM)


def handle_signals(handler: Callable[[int, FrameType | None], Any] | signal.Handlers) -> None:
    """Let ``handler`` handle the signals from now on."""
    for number in STOPPING:
        signal.signal(number, handler)


class StopRequest:
    """The first signal asks a run to end; a second one ends it at once.

    Args:
        patient: further signals change nothing, because faults and servers must be removed.
    """

    requested = False

    def __init__(self, *, patient: bool) -> None:
        self._patient = patient

    @contextlib.contextmanager
    def on_signals(self) -> Iterator[None]:
        """Handle the signals."""
        previous = {number: signal.signal(number, self._request) for number in STOPPING}
        try:
            yield
        finally:
            for number, handler in previous.items():
                signal.signal(number, handler)

    def _request(self, number: int, frame: FrameType | None) -> None:
        del number, frame
        if self.requested and not self._patient:
            raise KeyboardInterrupt
        self.requested = True
