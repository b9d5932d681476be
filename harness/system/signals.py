"""The signals that ask this program to stop: Ctrl-C and SIGTERM. It must import nothing slow."""

import contextlib
import signal
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any, Final

from quorumquake.harness.system.cut_off import current_cut_off

STOPPING: Final = (signal.SIGINT, signal.SIGTERM)


def handle_signals(handler: Callable[[int, FrameType | None], Any] | signal.Handlers) -> None:
    """Install ``handler`` for SIGINT and SIGTERM."""
    for number in STOPPING:
        signal.signal(number, handler)


class StopRequest:
    """Sets ``requested`` at the first SIGINT or SIGTERM, and raises KeyboardInterrupt at the second.

    The cut-off of a search counts like a first signal.

    Args:
        patient: further signals change nothing, because faults and servers must be removed.
        is_taken: is asked at each signal. If it returns True, it has dealt with the signal.
        proof: see ``CutOff.cuts``.
    """

    def __init__(self, *, patient: bool, is_taken: Callable[[], bool] = bool, proof: Callable[[], str] = str) -> None:
        self.cut_off = current_cut_off()
        self._proof = proof
        self._got_signal = False
        self._is_listening = False
        self._is_taken = is_taken
        self._patient = patient

    @property
    def requested(self) -> bool:
        """Whether the work must stop. Work that has left ``on_signals`` is done, so no cut-off comes after that."""
        return self._got_signal or (self.cut_off.cuts(self._proof) if self._is_listening else self.cut_off.has_cut)

    @contextlib.contextmanager
    def on_signals(self) -> Iterator[None]:
        """Handle SIGINT and SIGTERM while the block runs, then restore the previous handlers."""
        previous = {number: signal.signal(number, self._request) for number in STOPPING}
        was_listening, self._is_listening = self._is_listening, True
        try:
            yield
        finally:
            self._is_listening = was_listening
            for number, handler in previous.items():
                signal.signal(number, handler)

    def _request(self, number: int, frame: FrameType | None) -> None:
        del number, frame
        if self._is_taken():
            return
        if self._got_signal and not self._patient:
            raise KeyboardInterrupt
        self._got_signal = True
