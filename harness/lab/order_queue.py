"""Passes orders from the threads of the server to the run of a lab, and their answers back."""

import threading
from concurrent.futures import Future
from contextvars import ContextVar
from queue import SimpleQueue
from typing import Final

from quorumquake.harness.records.orders import Answer, LabOrder, Menu

type OpenOrder = tuple[LabOrder, Future[Answer]]


class OrderQueue:
    """The orders that the run has not taken yet.

    Attributes:
        menu: the run sets it when it begins to take orders.
    """

    def __init__(self) -> None:
        self.menu: Menu | None = None
        self._waiting = SimpleQueue[OpenOrder]()
        self._lock = threading.Lock()
        self._is_closed = False

    @property
    def is_open(self) -> bool:
        """Whether the run takes orders."""
        return self.menu is not None and not self._is_closed

    def submit(self, order: LabOrder) -> Future[Answer]:
        """Give an order, from any thread. It is carried out even if nobody waits for the answer."""
        answer = Future[Answer]()
        answer.set_running_or_notify_cancel()
        with self._lock:
            if self.is_open:
                self._waiting.put((order, answer))
            else:
                answer.set_result(self._refusal())
        return answer

    def take(self) -> list[OpenOrder]:
        """Return the orders that have arrived, the oldest first. The run must answer each."""
        return [self._waiting.get() for _ in range(self._waiting.qsize())]

    def close(self) -> None:
        """Refuse the orders that wait, and all later ones."""
        with self._lock:
            self._is_closed = True
        for _, answer in self.take():
            answer.set_result(self._refusal())

    def _refusal(self) -> Answer:
        return Answer("refused", "The lab has ended." if self._is_closed else "The lab is still starting.")


ORDER_QUEUE: Final[ContextVar[OrderQueue | None]] = ContextVar("ORDER_QUEUE", default=None)
"""The command sets it around the run of a lab."""
