"""Finds the worst seconds after a repair, in which a returning store may cost throughput.

The load has a fixed rate, so a cluster that falls behind makes payments miss their start or their deadline. A share of
the whole wait would shrink with each calm second; the share of the worst seconds cannot.
"""

import math
from typing import Final, NamedTuple

from quorumquake.harness.records.drill.table import Row

STRETCH_S: Final = 10
LONGEST_CURVE_S: Final = 3600  # from the fault; a row's curve ends there


class Stretch(NamedTuple):
    """The payments that were due in ``STRETCH_S`` seconds, which began ``after`` seconds after the repair."""

    after: int
    due: int
    failed: int

    @property
    def share(self) -> float:
        """The share of the payments that failed."""
        return self.failed / self.due


def worst_stretch(row: Row) -> Stretch | None:
    """Return the stretch with the most failures after the repair; None if the curve is too short or was cut."""
    if row.lasted is None or not row.curve or row.curve[-1].at + 1 >= LONGEST_CURVE_S:
        return None
    seconds = [second for second in row.curve if second.at >= math.floor(row.lasted)]
    stretches = []
    for first in range(len(seconds) - STRETCH_S + 1):
        own = seconds[first : first + STRETCH_S]
        if due := sum(second.due for second in own):
            stretches.append(Stretch(first, due, due - sum(second.ok for second in own)))
    return max(stretches, key=lambda stretch: stretch.share, default=None)
