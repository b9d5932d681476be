"""Draws the next batch of programs in another process, while the stores answer the present one."""

import contextlib
import gc
import math
import os
import pickle
import socket
from typing import Final, NamedTuple

from quorumquake.harness.core.rng import Streams
from quorumquake.harness.fuzz.requests.draw import draw_batch
from quorumquake.harness.records.fuzz.steps import Program
from quorumquake.harness.system.children import Child

_EVENTS_IN: Final = 25  # one in 25 programs has events of the store
_NICENESS: Final = 10  # the stores need the CPU more
_ALLOCATIONS: Final = 100_000  # between two garbage collections, which would take a tenth of the time


class Order(NamedTuple):
    """All that decides the programs of a batch. ``draw_batch`` explains the last three fields."""

    seed: int
    number: int
    size: int
    left_out: frozenset[str]
    avoided: tuple[frozenset[str], ...]

    def draw(self) -> list[Program]:
        """Return the programs, of which some have events of the store."""
        streams, with_events = Streams(self.seed, "requests", self.number), math.ceil(self.size / _EVENTS_IN)
        return draw_batch(streams, self.size, self.left_out, self.avoided, with_events)


class DrawsAhead:
    """Returns what ``Order.draw`` would, but sooner if the order was expected. Always call ``close``."""

    def __init__(self) -> None:
        self._child: Child | None = None
        self._expected: Order | None = None

    def draw(self, order: Order, following: Order) -> list[Program]:
        """Return the programs of ``order``, and let the child process draw those of ``following`` meanwhile."""
        self._child = self._child or Child.spawn(_serve, start_new_session=True)
        programs = None
        with contextlib.suppress(OSError, EOFError), self._child.connection.makefile("rwb") as stream:
            drawn = pickle.load(stream) if self._expected else None  # noqa: S301 (from our own child)
            programs = drawn if order == self._expected else None
            self._expected = following
            pickle.dump(following, stream)
        return programs or order.draw()

    def close(self) -> None:
        """End the process."""
        if self._child:
            self._child.kill()
        self._child = self._expected = None


def _serve(connection: socket.socket) -> None:
    os.nice(_NICENESS)
    gc.set_threshold(_ALLOCATIONS)
    with contextlib.suppress(OSError, EOFError), connection.makefile("rwb") as stream:
        while True:
            pickle.dump(pickle.load(stream).draw(), stream)  # noqa: S301 (from our parent)
            stream.flush()
