"""The base of histories that show the entries of another one differently."""

from collections.abc import Iterator

import numpy as np

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.history import History


class Derived(History):
    """A view of another history: position ``i`` has the fields and rows of the original's entry ``at[i]``.

    A subclass adapts the other columns, and ``op``.
    """

    def __init__(self, original: History, at: Longs) -> None:
        vars(self).update(vars(original))
        self._original = original
        self.fields = {name: column[at] for name, column in original.fields.items()}
        counts = np.diff(original.row_start)[at]
        self.row_start = np.append([0], np.cumsum(counts))
        rows = np.repeat(original.row_start[at] - self.row_start[:-1], counts) + np.arange(self.row_start[-1])
        self.rows = {name: column[rows] for name, column in original.rows.items()}

    def ops_at(self, positions: Longs, *, shallow: bool = False) -> Iterator[Op]:
        """Read the operations at these positions of the view, each by itself and in full."""
        del shallow
        return map(self.op, positions.tolist())
