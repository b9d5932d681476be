"""Varies the transactions of a run on an SQL database, because no single kind of load finds all bugs.

SQL transactions last a millisecond, so one rarely outlasts two others. And the first write of a key differs from the
rest: it inserts a row. PostgreSQL 12.3 missed a conflict only if a row was inserted and updated during a transaction.
"""

from __future__ import annotations

import itertools
from typing import Any, Final, NamedTuple, Protocol

from quorumquake.harness.core.generators import NextOp, Wrapper
from quorumquake.harness.core.interfaces import Context, Generator
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND

PAUSES: Final = "pauses_ms"  # in an invocation: the pause before the transaction, and that after each micro-operation

_Planned = tuple[list[list[Any]], list[int]]  # micro-operations and pauses


class Stretch(NamedTuple):
    """A part of a run.

    Attributes:
        length_ms: how long it lasts.
        writes_per_key: after so many writes, a new key takes the place of a key.
        pause_share: the micro-operations that a pause follows, in percent.
        longest_ms: the longest pause.
        skews: whether the transactions that write try write skew on new keys.
    """

    length_ms: int
    writes_per_key: int
    pause_share: int = 0
    longest_ms: int = 0
    skews: bool = False


STRETCHES: Final = (Stretch(1000, 32), Stretch(500, 32, 15, 200, skews=True), Stretch(500, 4, 15, 50))


class Keys(Protocol):
    """What ``Varied`` needs of a workload."""

    writes_per_key: int

    def new_writes(self, count: int) -> list[list[Any]]:
        """Return so many micro-operations that write a new key, which no other transaction will use."""
        ...


class Varied(Wrapper):
    """Repeats ``STRETCHES`` with the transactions of ``inner``, which have at most ``length`` micro-operations."""

    def __init__(self, inner: Generator, keys: Keys, length: int) -> None:
        super().__init__(inner)
        self._keys = keys
        self._stretches = itertools.cycle([each for each in STRETCHES if length > 1 or not each.skews])
        self._stretch, self._end = STRETCHES[0], 0
        self._draw: Stream | None = None
        self._planned: list[_Planned] = []

    def next(self, ctx: Context) -> NextOp:
        """Return the next transaction."""
        if ctx.time >= self._end:
            self._stretch = next(self._stretches)
            self._end = ctx.time + self._stretch.length_ms * MILLISECOND
            self._keys.writes_per_key = self._stretch.writes_per_key
        op = self.inner.next(ctx)
        if not isinstance(op, Op):
            return op
        draw = self._draw = self._draw or ctx.streams("variation")
        value, pauses = self._vary(op, draw)
        return op.replace(value=value, ext={**(op.ext or {}), PAUSES: pauses} if any(pauses) else op.ext)

    def _vary(self, op: Op, draw: Stream) -> _Planned:
        stretch = self._stretch
        if op.f == "txn" and (self._planned or stretch.skews):
            self._planned = self._planned or self._skew(draw)
            return self._planned.pop(0)
        pauses = [draw.between(1, stretch.longest_ms) if draw.chance(stretch.pause_share, 100) else 0 for _ in op.value]
        return op.value, [0, *pauses]

    def _skew(self, draw: Stream) -> list[_Planned]:
        """Plan two transactions that each write a key and read that of the other, and a third that overwrites one.

        The first one pauses, so that both others can run meanwhile.
        """
        (slow,), (quick, again) = self._keys.new_writes(1), self._keys.new_writes(2)
        pause_ms = draw.between(1, self._stretch.longest_ms)
        return [
            ([slow, ["r", quick[1], None]], [0, pause_ms, 0]),
            (draw.shuffle([quick, ["r", slow[1], None]]), [0, 0, 0]),
            ([again], [draw.below(pause_ms), 0]),
        ]
