"""Decides the four session guarantees of registers, by the causal order of ``causal``.

A session guarantee says what a read must reflect (Terry and others, *Session guarantees for weakly consistent
replicated data*, 1994, in the wording of Jepsen):

- read your writes: the earlier writes of its process;
- monotonic reads: the earlier reads of its process;
- monotonic writes: if its process has read w, all writes that the writer of w did before w;
- writes follow reads: if its process has read w, everything that the writer of w had read before w.

A read breaks a guarantee if a write that it must reflect comes causally after the write that it saw. Causal consistency
implies all four guarantees. Each is checked on its own, because a history may keep one and break another. (Viotti and
Vukolić, *Consistency in non-transactional distributed storage systems*, 2016, also demand a single order of all writes,
which CC does not.) A successful cas first reads and then writes.
"""

from collections.abc import Callable

import numpy as np

from quorumquake.checkers.arrays import first_of_each
from quorumquake.checkers.graph.acyclicity_solver import check_deadline
from quorumquake.checkers.models import MONOTONIC_READS, MONOTONIC_WRITES, READ_YOUR_WRITES, WRITES_FOLLOW_READS
from quorumquake.checkers.register.causal import Latest, Misses, VectorClocks, observers, older
from quorumquake.checkers.register.columns import READ, Operations, Sources
from quorumquake.harness.core.arrays import Ints, Longs, Mask


class SessionCheck:
    """Finds the operations that break each guarantee. It raises ``OutOfTime`` after the deadline."""

    def __init__(self, ops: Operations, found: Sources, clocks: VectorClocks, deadline: float) -> None:
        self._ops = ops
        self._clocks = clocks
        self._deadline = deadline
        self._place = place = clocks.place
        self._reads = Latest(ops, place, observers(ops, found))
        self._writes = Latest(ops, place, np.flatnonzero(ops.access != READ))
        # The observers, sorted by process, key and position.
        self._observers = self._reads.sorted
        self._writer = place.writer[self._observers]
        self._reflected = self._reflected_so_far()

    def misses(self) -> dict[str, Misses]:
        """Return the operations that break each of the four session guarantees, by the guarantee's name.

        For monotonic reads and writes follow reads, ``missed`` is not the write that had to be reflected but an
        operation that observed it.
        """
        session = self._place.session[self._observers]
        earlier = self._place.earlier[self._observers]
        return {
            READ_YOUR_WRITES: self._misses(*self._writes_before(session, earlier)),
            MONOTONIC_READS: self._misses(*self._reads_before(session, earlier)),
            MONOTONIC_WRITES: self._of_others(self._writes_before, with_writer=False),
            WRITES_FOLLOW_READS: self._of_others(self._reads_before, with_writer=True),
        }

    def _misses(self, wrong: Longs, missed: Longs) -> Misses:
        return Misses(self._observers[wrong], self._writer[wrong], missed)

    def _reflected_so_far(self) -> Ints:
        """Return for each read or cas a vector clock of the causal past of the writes that its process has seen.

        Entry ``[i, p]`` counts the operations of process ``p`` that causally precede such a write; of several writes,
        the maximum counts. The writes are those seen by operation ``i`` or by an earlier one of its process on the same
        key. An extra last column is 1 if there is such a write.
        """
        place = self._place
        own = self._observers
        written = np.maximum(self._writer, 0)
        real = self._writer >= 0
        group = place.process[own] * len(self._ops.initial) + self._ops.key[own]
        table = np.empty((len(own), place.processes + 1), np.int32)
        for process in range(place.processes):
            check_deadline(self._deadline)
            count = self._clocks.at(written, process) - (place.process[written] == process)
            table[:, process] = _running_max(group, np.where(real, count, 0))
        table[:, -1] = _running_max(group, real.astype(np.int64))
        return table

    def _stands_before(self, at: Longs) -> Mask:
        """Mark each read or cas ``i`` that saw a value causally older than a write known to the read or cas ``at[i]``.

        A write is known to an operation if it, or an earlier one of its process on the key, saw it. -1 gives False.
        """
        written = np.maximum(self._writer, 0)
        column = np.where(self._writer >= 0, self._place.process[written], self._place.processes)
        needed = np.where(self._writer >= 0, self._place.turn[written], 1)
        return (at >= 0) & (self._reflected[np.maximum(at, 0), column] >= needed)

    def _of_others(self, missed_by: Callable[[int, Longs], tuple[Longs, Longs]], *, with_writer: bool) -> Misses:
        """Find the reads and cas that miss a write implied by what their session had read from some process.

        ``missed_by`` gets a process and, for each read or cas, the number of that process's operations before the last
        write read from it; ``with_writer`` counts that write too. It returns the offenders and what each missed.
        """
        place = self._place
        own = self._observers
        by_session = np.lexsort((own, place.session[own]))
        groups = place.session[own[by_session]]
        written = np.maximum(self._writer, 0)
        counts = (self._writer >= 0) & ~place.branches[own]  # what a branch has read binds no later operation
        session = np.where(counts, place.session[written], -1)
        earlier = place.earlier[written]
        line = np.where(counts, place.process[written], -1)
        turn = place.turn[written]
        missed = np.full(len(own), -1, np.int64)
        for process in range(place.processes):
            check_deadline(self._deadline)
            read = np.where(session == process, earlier, 0)
            if with_writer:
                read = np.where(line == process, turn, read)
            until = np.empty(len(own), np.int64)
            until[by_session] = _before(groups, _running_max(groups, read[by_session]))
            wrong, what = missed_by(process, until)
            missed[wrong] = np.where(missed[wrong] < 0, what, missed[wrong])
        wrong = np.flatnonzero(missed >= 0)
        return self._misses(wrong, missed[wrong])

    def _writes_before(self, process: int | Longs, until: Longs) -> tuple[Longs, Longs]:
        at = self._writes.find(process, self._ops.key[self._observers], until)
        write = self._writes.operation(at)
        wrong = np.flatnonzero((at >= 0) & older(self._clocks, self._writer, write))
        return wrong, write[wrong]

    def _reads_before(self, process: int | Longs, until: Longs) -> tuple[Longs, Longs]:
        at = self._reads.find(process, self._ops.key[self._observers], until)
        wrong = np.flatnonzero(self._stands_before(at))
        return wrong, self._observers[at[wrong]]


def _running_max(group: Longs, values: Longs) -> Longs:
    """The running maximum of non-negative values within each group."""
    stride = int(values.max(initial=0)) + 1
    base = np.cumsum(first_of_each(group)) * stride
    return np.maximum.accumulate(base + values) - base


def _before(group: Longs, values: Longs) -> Longs:
    """The previous value in the same group; 0 for the first."""
    shifted = np.zeros(len(values), np.int64)
    shifted[1:] = np.where(group[1:] == group[:-1], values[:-1], 0)
    return shifted
