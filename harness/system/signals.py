"""The signals that ask this program to stop: Ctrl-C and SIGTERM. This module imports only the standard library."""

import contextlib
import signal
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any, Final

STOPPING: Final = (signal.SIGINT, signal.SIGTERM)


def handle_signals(handler: Callable[[int, FrameType | None], Any] | signal.Handlers) -> None:
    """Install ``handler`` for SIGINT and SIGTERM."""
    for number in STOPPING:
        signal.signal(number, handler)


class StopRequest:
    """Sets ``requested`` at the first SIGINT or SIGTERM, and raises KeyboardInterrupt at the second.

    Args:
        patient: further signals change nothing, because faults and servers must be removed.
        is_taken: is asked at each signal. If it returns True, it has dealt with the signal.
    """

    requested = False

    def __init__(self, *, patient: bool, is_taken: Callable[[], bool] = bool) -> None:
        self._is_taken = is_taken
        self._patient = patient

    @contextlib.contextmanager
    def on_signals(self) -> Iterator[None]:
        """Handle SIGINT and SIGTERM while the block runs, then restore the previous handlers."""
        previous = {number: signal.signal(number, self._request) for number in STOPPING}
        try:
            yield
        finally:
            for number, handler in previous.items():
                signal.signal(number, handler)

    def _request(self, number: int, frame: FrameType | None) -> None:
        del number, frame
        if self._is_taken():
            return
        if self.requested and not self._patient:
            raise KeyboardInterrupt
        self.requested = True
