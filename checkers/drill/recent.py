"""Keeps the payments and the reads of a running drill or lab, as long as a cost may need them. Times are in ns."""

from collections.abc import Iterable

import numpy as np

from quorumquake.checkers.drill.attempts import Attempt, Attempts, NamesAccounts, attempt_of, columns_of, is_planned
from quorumquake.harness.core.op import DUE, INVOKE, OK, READ, Op


class Recent:
    """The planned operations that have ended."""

    def __init__(self, workload: NamesAccounts) -> None:
        self._workload = workload
        self._open: dict[int | str, Op] = {}  # by process
        self._new: dict[str, list[Attempt]] = {"transfer": [], READ: []}
        self._columns = dict.fromkeys(self._new, columns_of(()))
        self._last_due = 0

    @property
    def until(self) -> int:
        """The operations that were due before this time have ended."""
        return min((op.value[DUE] for op in self._open.values()), default=self._last_due + 1)

    def observe(self, op: Op) -> None:
        """Take an entry of a client."""
        if op.type == INVOKE:
            if op.f in self._new and is_planned(op):
                self._open[op.process] = op
                self._last_due = max(self._last_due, op.value[DUE])
        elif (invocation := self._open.pop(op.process, None)) is not None:
            failure = None if op.type == OK else op
            self._new[invocation.f].append(attempt_of(invocation, failure, invocation.time, op.time, self._workload))

    def attempts(self, f: str) -> Attempts:
        """Return the operations with this name."""
        if self._new[f]:
            joined, old = columns_of(self._new[f]), self._columns[f]
            if len(old.due):
                joined = Attempts._make(map(np.concatenate, zip(old, joined, strict=True)))
            order = np.lexsort((joined.due, joined.start))
            self._new[f], self._columns[f] = [], Attempts._make(column[order] for column in joined)
        return self._columns[f]

    def keep(self, periods: Iterable[tuple[int, int]]) -> None:
        """Discard the operations that were due in none of these periods."""
        periods = list(periods)
        for f in self._columns:
            attempts = self.attempts(f)
            is_kept = np.zeros(len(attempts.due), bool)
            for begin, end in periods:
                is_kept |= (attempts.due >= begin) & (attempts.due < end)
            self._columns[f] = attempts.where(is_kept)
