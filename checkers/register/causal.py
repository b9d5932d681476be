"""Decides causal consistency (CC) of registers.

This needs histories in which each observed value has one writer. An operation comes causally before another one if its
process ran it earlier, or if the other one observed its value, or by a chain of such steps. An operation of unknown
outcome may take effect at any later time, so it does not come before the later ones of its process.

A history is causally consistent if and only if it has none of these patterns (Bouajjani, Enea, Guerraoui and Hamza, *On
verifying causal consistency*, POPL 2017):

- CyclicCO: the causal order has a cycle.
- ThinAirRead: an observed value has no writer.
- WriteCOInitRead: an operation observed the initial value although a write to the key comes causally before it.
- WriteCORead: an operation observed w1 although another write to the key comes causally between w1 and the operation.

For the last two it is enough to look at the latest write of each process that comes before the operation.
"""

from typing import Any, Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import last_where
from quorumquake.checkers.graph.acyclicity_solver import OutOfTime, check_deadline
from quorumquake.checkers.register.columns import NO_WRITER, READ, WRITE, Operations, Sources
from quorumquake.harness.core.arrays import Longs, Mask

_CELLS: Final = 1 << 27  # of the vector clocks: half a gigabyte
_STEPS_BETWEEN_CLOCK_READS: Final = 1 << 14


class ProcessPositions(NamedTuple):
    """The position of each operation in its process.

    If a process goes on after an operation of unknown outcome, that operation branches off: it counts as a process of
    its own, which follows the operations that its session had completed.

    Attributes:
        process: the number of its process, from 0.
        turn: its position in the process, from 1.
        previous: the last operation before it in the session that does not branch off, or -1.
        writer: the writer of the value that it observed; -1 for the initial value or no writer.
        processes: the number of processes.
        session: the process from which it branches off; otherwise its own one.
        earlier: the number of operations of ``session`` that come before it.
    """

    process: Longs
    turn: Longs
    previous: Longs
    writer: Longs
    processes: int
    session: Longs
    earlier: Longs

    @property
    def branches(self) -> Mask:
        """Mark the operations of unknown outcome after which their process went on. Each counts as its own process."""
        return self.process != self.session


def places(ops: Operations, found: Sources) -> ProcessPositions:
    """Return each operation's process, its position and predecessor there, and the writer of the value it saw.

    ``ops`` is sorted by invocation, which is also the order of each process.
    """
    n = len(ops.access)
    names, session = np.unique(ops.process, return_inverse=True)
    order = np.argsort(session, kind="stable")
    line = session[order]
    stays = np.ones(n, bool)
    stays[:-1] = (line[1:] != line[:-1]) | (ops.completed[order[:-1]] < ops.invoked[order[1:]])
    before = np.cumsum(stays) - stays
    earlier = np.empty(n, np.int64)
    previous = np.full(n, -1, np.int64)
    earlier[order] = before - before[np.searchsorted(line, np.arange(len(names)))][line]
    previous[order[1:]] = order[last_where(stays)[:-1]]
    previous[earlier == 0] = -1
    process = session.astype(np.int64)
    turn = earlier + 1
    branches = order[~stays]
    process[branches] = len(names) + np.arange(len(branches))
    turn[branches] = 1
    writer = np.where(found.writer < n, found.writer, NO_WRITER)
    return ProcessPositions(
        process, turn, previous, writer, len(names) + len(branches), session.astype(np.int64), earlier
    )


def in_order(place: ProcessPositions) -> tuple[list[int], list[int]]:
    """Return the operations in causal order, and those of one causal cycle.

    Without a cycle the second list is empty. With one, the first list is incomplete.
    """
    n = len(place.turn)
    following = np.full(n, -1, np.int64)
    has = place.turn > 1
    branches = np.flatnonzero(place.branches)
    roots = dict(zip(branches.tolist(), place.previous[branches].tolist(), strict=True))
    following[place.previous[has]] = np.flatnonzero(has)
    after = following.tolist()
    writer = place.writer.tolist()
    ready = np.flatnonzero(~has).tolist()[::-1]
    done = bytearray(n)
    waiting: dict[int, list[int]] = {}
    order: list[int] = []
    while ready:
        at = ready.pop()
        while at >= 0:
            source = writer[at]
            if at in roots and (source < 0 or done[source]):
                source = roots[at]
            if source >= 0 and not done[source]:
                waiting.setdefault(source, []).append(at)
                break
            done[at] = 1
            order.append(at)
            if at in waiting:
                ready += waiting.pop(at)
            at = after[at]
    return order, [] if len(order) == n else _cycle(place, done)


def _cycle(place: ProcessPositions, done: bytearray) -> list[int]:
    """Return a causal cycle among the operations that a topological sort has not marked as ``done``."""
    at = next(at for at in range(len(done)) if not done[at])
    path: dict[int, None] = {}
    while at not in path:
        path[at] = None
        writer = int(place.writer[at])
        at = writer if writer >= 0 and not done[writer] else int(place.previous[at])
    walk = list(path)
    return walk[walk.index(at) :][::-1]


class VectorClocks:
    """The causal order as vector clocks: how many operations of each process come before an operation.

    A clock changes only at an operation that observes a value of another process, or branches off. So only these have a
    row in the table.
    """

    def __init__(self, place: ProcessPositions, order: list[int], deadline: float) -> None:
        """Compute the clocks of the operations in causal ``order``.

        Raises:
            OutOfTime: the deadline has passed, or the table would be too large.
        """
        self.place = place
        process = place.process
        writer = place.writer
        merges = (writer >= 0) & (process[np.maximum(writer, 0)] != process)
        merges |= place.branches & (place.previous >= 0)
        by_process = np.lexsort((place.turn, process))
        rank = np.cumsum(merges[by_process])
        starts = np.searchsorted(process[by_process], np.arange(place.processes))
        before = rank - merges[by_process]
        base = before[starts][process[by_process]] if len(rank) else rank
        # Row 0 is all zeros. Operations before the first such observation of their process have it, too.
        self._row = np.zeros(len(process), np.int64)
        self._row[by_process] = np.where(rank > base, rank, 0)
        rows = int(merges.sum()) + 1
        if rows * place.processes > _CELLS:
            raise OutOfTime
        self._table = np.zeros((rows, place.processes), np.int32)
        self._fill(order, merges, deadline)

    def _fill(self, order: list[int], merges: Mask, deadline: float) -> None:
        place = self.place
        taken = np.array(order, np.int64)
        taken = taken[merges[taken]]
        source = np.where(place.writer[taken] >= 0, place.writer[taken], place.previous[taken])
        own_before = np.where(place.previous[taken] >= 0, self._row[np.maximum(place.previous[taken], 0)], 0)
        columns = (
            self._row[taken], own_before, self._row[source], place.process[source], place.turn[source],
            np.where(place.branches[taken], taken, -1),
        )  # fmt: skip
        table = self._table
        maximum = np.maximum
        steps = zip(*(column.tolist() for column in columns), strict=True)
        for step, (row, left, right, process, index, branch) in enumerate(steps):
            if step % _STEPS_BETWEEN_CLOCK_READS == 0:
                check_deadline(deadline)
            own = table[row]
            maximum(table[left], table[right], out=own)
            own[process] = max(own[process], index)
            if branch >= 0:
                own[place.session[branch]] = max(own[place.session[branch]], place.earlier[branch])

    def at(self, ops: Any, process: Any) -> Longs:
        """Count for each of ``ops`` the operations of ``process`` that causally precede it, itself included."""
        own = self.place.process[ops] == process
        return np.where(own, self.place.turn[ops], self._table[self._row[ops], process])

    def before(self, first: Any, second: Any) -> Mask:
        """Whether each operation of ``first`` comes before the one of ``second`` at the same position."""
        index = self.place.turn[first]
        process = self.place.process[first]
        return (self.at(second, process) >= index) & (first != second)


class Latest:
    """Finds the latest of the ``chosen`` operations of a process on a key, up to a position in the process."""

    def __init__(self, ops: Operations, place: ProcessPositions, chosen: Longs) -> None:
        self._stride = int(place.turn.max(initial=0)) + 1
        self._keys = len(ops.initial)
        code = (place.process[chosen] * self._keys + ops.key[chosen]) * self._stride + place.turn[chosen]
        order = np.argsort(code, kind="stable")
        self.sorted = chosen[order]
        self._code = code[order]

    def find(self, process: Any, key: Longs, index: Longs) -> Longs:
        """Find for each ``key`` the latest chosen operation among the first ``index`` operations of ``process``.

        Return their positions in ``self.sorted``; -1 where there is none.
        """
        group = (process * self._keys + key) * self._stride
        if not len(self._code):
            return np.full(len(key), -1, np.int64)
        at = np.searchsorted(self._code, group + index, side="right") - 1
        return np.where((at >= 0) & (self._code[np.maximum(at, 0)] > group), at, -1)

    def operation(self, at: Longs) -> Longs:
        """Return the operation numbers at the indices ``at`` of ``self.sorted``; the result for -1 is meaningless."""
        return self.sorted[at] if len(self.sorted) else at


class Misses(NamedTuple):
    """Operations that observed an old value, as arrays of the same length.

    Attributes:
        observer: the operations.
        written: the writers of the values that they saw, -1 for the initial value.
        missed: a later write to the key that they had to see.
    """

    observer: Longs
    written: Longs
    missed: Longs


def observers(ops: Operations, found: Sources) -> Longs:
    """Return the indices of the reads and cas that saw the initial value or a value that some operation wrote."""
    return np.flatnonzero((ops.access != WRITE) & (found.writer != NO_WRITER))


def causal_misses(ops: Operations, found: Sources, clocks: VectorClocks, deadline: float) -> Misses:
    """Find the operations that saw an old value although a newer write causally precedes them.

    Each gets at most one miss. These are the patterns WriteCOInitRead (``written`` is -1) and WriteCORead.

    Raises:
        OutOfTime: the deadline has passed.
    """
    place = clocks.place
    chosen = observers(ops, found)
    latest = Latest(ops, place, np.flatnonzero(ops.access != READ))
    missed = np.full(len(chosen), -1, np.int64)
    for process in range(place.processes):
        check_deadline(deadline)
        count = clocks.at(chosen, process) - (place.process[chosen] == process)
        look = np.flatnonzero((missed < 0) & (count > 0))
        own = chosen[look]
        at = latest.find(process, ops.key[own], count[look])
        write = latest.operation(at)
        wrong = (at >= 0) & older(clocks, place.writer[own], write)
        missed[look[wrong]] = write[wrong]
    bad = missed >= 0
    return Misses(chosen[bad], place.writer[chosen[bad]], missed[bad])


def older(clocks: VectorClocks, written: Longs, write: Longs) -> Mask:
    """Mark where the write in ``written`` causally precedes the one in ``write``; an initial value (-1) always does."""
    return (written < 0) | ((written != write) & clocks.before(np.maximum(written, 0), write))
