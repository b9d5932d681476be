"""The times in a column, as an array. Picoseconds since 1970 exceed 64 bits, so they count from an origin."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from quorumquake.harness.core.arrays import Longs, Mask

SECOND: Final = 10**12  # times are integers of picoseconds
Times = NDArray[Any]  # int64, or Python's integers for a history of several weeks
_MOST: Final = 1 << 60  # so that the sum of a few times fits into 64 bits


def type_for(*times: int) -> type:
    """Return the type of an array that can compute with times as far from 0 as these."""
    return np.int64 if max(map(abs, times)) < _MOST else object


class ColumnTimes(NamedTuple):
    """The times in a column."""

    origin: int  # picoseconds since some moment
    at: Times  # picoseconds since the origin
    known: Mask  # the cell is not empty
    step: int  # the resolution: the true time lies between ``at`` and ``at + step``

    @staticmethod
    def of(parts: Sequence[tuple[Longs, NDArray[Any], int]], count: int, step: int) -> ColumnTimes:
        """Assemble the times of a column from parts.

        Args:
            parts: each has positions in the column, the numbers there, and their unit in picoseconds.
            count: the number of cells.
            step: the resolution in picoseconds.
        """
        lows = [int(numbers.min()) * size for _, numbers, size in parts]
        origin = min(lows, default=0)
        kind = type_for(0, *(max(int(numbers.max()) * size - origin, size) for _, numbers, size in parts))
        at = np.zeros(count, kind)
        known = np.zeros(count, bool)
        for (places, numbers, size), low in zip(parts, lows, strict=True):
            at[places] = (numbers - numbers.min()).astype(kind) * size + (low - origin)
            known[places] = True
        return ColumnTimes(origin, at, known, step)

    def as_list(self) -> list[int | None]:
        """Return the absolute times in picoseconds; None for an empty cell."""
        return np.where(self.known, self.at.astype(object) + self.origin, np.array(None)).tolist()

    def bounds(self) -> tuple[int, int]:
        """Return a lower and an upper bound of the absolute times."""
        return self.origin + int(self.at.min()), self.origin + int(self.at.max())

    def since(self, origin: int, kind: type) -> Times:
        """Return the times relative to ``origin``, as an array with elements of the type ``kind``."""
        return self.at.astype(kind) + (self.origin - origin)

    def plus(self, durations: ColumnTimes, sign: int) -> ColumnTimes:
        """Return the times that are these durations later, or earlier if ``sign`` is -1."""
        kind = type_for(int(abs(self.at).max()), int(durations.at.max()))
        at = self.at.astype(kind) + sign * durations.at.astype(kind)
        known = self.known & durations.known
        step = self.step + durations.step
        return ColumnTimes(self.origin + sign * durations.origin, at, known, step)


def with_resolution(times: ColumnTimes) -> ColumnTimes:
    """Return the times with a resolution of one second if so many are whole seconds that it is no coincidence."""
    known = times.at[times.known]
    is_whole = times.step < SECOND and len(known) >= 8 and (known % SECOND == -times.origin % SECOND).all()
    return times._replace(step=SECOND) if is_whole else times
