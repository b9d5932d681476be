"""Reads commits back after the run, at their commit_ts: tikv-client can report a commit of which it dropped a part.

Reading back must wait until the run is over. A read resolves locks and moves the timestamps that a store has seen,
which would hide the very defects that the run looks for.
"""

import math
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from quorumquake.harness.core.generators import later
from quorumquake.harness.core.interfaces import PENDING, Context, Pending
from quorumquake.harness.core.op import BELOW_SAFE_POINT, INVOKE, OK, READBACK, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History

READBACK_LIMIT_NS: Final = 60 * SECOND
ATTEMPTS: Final = 3
RETRY_NS: Final = 500 * MILLISECOND
_MILLION: Final = 1_000_000


class _Due(NamedTuple):
    position: int  # of the completion of the commit
    attempt: int = 1
    not_before: int = 0


@dataclass(eq=False)
class ReadbackGenerator:
    """Reads back a share of the commits; if there are anomalies, all of them, beginning with those in anomalies.

    If a readback was below the safe point, the newest commits come next: the time may not suffice for all.

    Args:
        history: what was recorded, a ``harness.history.history.History``.
        committed: the positions of the completions of all acknowledged commits.
        describe: makes the value of a readback from the completion of the commit; None if nothing was written.
        share: from 0 to 1.
        anomalies: what the checkers found so far.

    Attributes:
        clients: how many threads take part, at most.
    """

    clients = math.inf

    history: History
    committed: Sequence[int]
    describe: Callable[[Op], Any]
    share: float
    anomalies: Sequence[Anomaly]

    def __post_init__(self) -> None:
        self._left: deque[_Due] | None = None
        self._open: dict[int | str, _Due] = {}  # by process
        self._named: set[int] = set()  # the commits in anomalies
        self._is_newest_first = False

    def next(self, ctx: Context) -> Op | Pending | None:
        """Return the next read that verifies that an acknowledged commit is stored; None once all are done.

        It goes to the thread that has been free the longest. Return ``Pending`` if none can begin yet.
        """
        if self._left is None:
            self._left = deque(_Due(position) for position in self._choose(ctx))
        thread = next((thread for thread in ctx.free if isinstance(thread, int) and thread < self.clients), None)
        while self._left:
            if thread is None:
                return PENDING
            if self._left[0].not_before > ctx.time:
                return later(ctx, self._left[0].not_before)
            due = self._left.popleft()
            value = self.describe(self.history.op(due.position))
            if value is not None:
                process = ctx.processes[thread]
                self._open[process] = due
                return Op(-1, ctx.time, process, INVOKE, READBACK, value)
        return PENDING if self._open else None

    def update(self, op: Op) -> None:
        """If a read that verifies a commit has failed, queue it again, for up to ``ATTEMPTS`` attempts.

        If it was below the safe point of garbage collection, drop it instead, and prefer newer commits from now on.
        """
        if op.type == INVOKE or op.process not in self._open or self._left is None:
            return
        due = self._open.pop(op.process)
        if op.error_word == BELOW_SAFE_POINT:
            if not self._is_newest_first:
                self._is_newest_first = True
                self._left = deque(
                    sorted(self._left, key=lambda it: (it.attempt, it.position not in self._named, -it.position))
                )
        elif op.type != OK and due.attempt < ATTEMPTS:
            self._left.append(_Due(due.position, due.attempt + 1, op.time + RETRY_NS))

    def _choose(self, ctx: Context) -> list[int]:
        if not self.anomalies:
            stream = ctx.streams("bank", "readback")
            share = round(self.share * _MILLION)
            return [position for position in self.committed if stream.below(_MILLION) < share]
        known = set(self.committed)
        named = [int(self.history.pair[index]) for anomaly in self.anomalies for index in anomaly.ops]
        self._named = set(named)
        return list(dict.fromkeys([*(position for position in named if position in known), *self.committed]))
