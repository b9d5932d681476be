"""A history in the order of its times instead of that of its lines."""

from typing import NamedTuple

import numpy as np

from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.columns import INVOKE_CODE, NEMESIS_CODE
from quorumquake.harness.history.derived import Derived
from quorumquake.harness.history.history import History


class TimeOrder(NamedTuple):
    """The entries of a history, sorted by time.

    Attributes:
        positions: their positions in the file.
        process: the process of each entry of the file.
        tied: the invocations in the file that follow another process's operation only by a tie. If two processes both
            end and begin an operation at one instant, no order of the entries shows that all four may overlap.
    """

    positions: Longs
    process: Longs
    tied: Mask


def sort_by_time(history: History, clock: Longs, process: Longs | None = None) -> TimeOrder:
    """Sort a history's entries by ``clock``. Operations of different processes that meet at one instant are concurrent.

    Args:
        history: the history.
        clock: the time of each entry in any unit; negative if it has none.
        process: other processes for the entries.
    """
    process = history.process if process is None else process
    n = history.n
    every = np.arange(history.n)
    is_client = process != NEMESIS_CODE
    begins = history.type == INVOKE_CODE
    filled = clock[np.maximum.accumulate(np.where(clock >= 0, every, 0))]  # with the time of the line before
    invocation = np.where(begins | ~is_client, every, history.pair)
    completion = np.where(begins & (history.pair >= 0), history.pair, every)
    start = np.where(clock[invocation] >= 0, clock[invocation], filled[completion])
    line = np.lexsort((invocation, start, process))  # the operations of each process, one after the other
    same = np.diff(process[line], prepend=NEMESIS_CODE - 1) == 0
    base = np.cumsum(~same) * n
    time = np.unique(np.where(begins, clock, filled)[line], return_inverse=True)[1]
    time = np.maximum.accumulate(base + time) - base
    # At one instant the first invocations come first, and the last completions last.
    same &= np.diff(time, prepend=-1) == 0
    turn = np.where(begins[line], same.astype(np.int8), 2 - np.append(same[1:], False))
    goes_on = begins[line] & same
    pairs = np.unique(time[goes_on] * (n + 1) + base[goes_on] // n)
    tied = np.zeros(n, bool)
    tied[line] = goes_on & (np.bincount(pairs // (n + 1), minlength=n)[time] > 1)
    return TimeOrder(line[np.lexsort((turn, time))], process, tied)


def without_ties(history: History, clock: Longs, order: TimeOrder) -> TimeOrder:
    """Sort a history by ``clock`` again, so that operations which only touch at one instant are concurrent.

    ``order.tied`` marks those that the first sort had to order anyway. Each gets a process of its own.
    """
    process = order.process.copy()
    tied = np.flatnonzero(order.tied)
    process[tied] = process.max() + 1 + np.arange(len(tied))
    ended = tied[history.pair[tied] >= 0]
    process[history.pair[ended]] = process[ended]
    return sort_by_time(history, clock, process)


def differences(history: History, order: TimeOrder) -> tuple[bool, bool]:
    """Compare the order by time with the order of the lines, and return two flags.

    The first says that some operation precedes another only by the times, the second that one does only by the lines.
    """
    place = np.argsort(order.positions)
    begins = history.type == INVOKE_CODE
    ends = ~begins & (history.process != NEMESIS_CODE)
    begun, ended = (np.maximum.accumulate(np.where(which, place, -1)) for which in (begins, ends))
    return bool((ends & (begun > place)).any()), bool((begins & (ended > place)).any())


class Reordered(Derived):
    """The entries of a history in another order. Messages still name them by their indices in the file."""

    def __init__(self, original: History, order: TimeOrder, *, invoked: bool = False) -> None:
        """Create a view of the history ``original`` with its entries in this order.

        With ``invoked``, the invocations that the importer added have known times, and count as recorded ones.
        """
        at = order.positions
        super().__init__(original, at)
        self._at = at
        self._place = np.argsort(at)
        self.type = original.type[at]
        self.f = original.f[at]
        self.process = order.process[at]
        self.time = np.maximum.accumulate(
            np.maximum((original.time if original.times is None else original.times)[at], 0)
        )
        self.pair = np.where(original.pair[at] >= 0, self._place[original.pair[at]], -1)
        self.implied = original.implied[at] & (not invoked)

    def op(self, index: int) -> Op:
        """Return the operation at this position of the new order."""
        return self._original.op(int(self._at[index])).replace(index=index)

    def number(self, position: int) -> int:
        """Return the index in the file of the entry at this position of the new order."""
        return self._original.number(int(self._at[position])) if 0 <= position < self.n else position

    def position(self, number: int) -> int | None:
        """Return the new position of the entry that has this index in the file; None if there is none."""
        at = self._original.position(number)
        return None if at is None else int(self._place[at])

    def malformed(self, index: int, reason: str) -> UsageError:
        """Return the error that blames the entry at this position, with its line in the file."""
        return self._original.malformed(int(self._at[index]), reason)
