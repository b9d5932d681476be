"""The exact rank test of Mann and Whitney, for every comparison of two sides, A and B.

The test is inverted into an interval for the shift from A to B, as by Hodges and Lehmann. It counts ranks, so it is
exact for any distribution, and one extreme run cannot widen the interval. Each difference takes the bounds that least
support a judgement, so neither an inexact nor a censored figure can cause a false one. This is our own code, because
SciPy's test has no groups, and gives no interval for censored figures.
"""

import functools
import itertools
import math
from collections.abc import Sequence
from statistics import median
from typing import Final, Literal

import numpy as np
from numpy.typing import NDArray

from quorumquake.harness.core.figure import Figure

type Group = tuple[Sequence[Figure], Sequence[Figure]]  # independent runs of A and of B under the same conditions

_EXACT: Final = 10_000  # pairs; with more of them the normal distribution is as good
_ROUNDING: Final = 1 + 1e-9  # a chance of exactly the risk is allowed


class Shift:
    """The shift from A to B, where less is better. Runs are compared only within their group.

    Attributes:
        estimate: the bounds of the median difference.
    """

    def __init__(self, groups: Sequence[Group]) -> None:
        pairs = [(old, new) for a, b in groups for old in a for new in b]
        self._sizes = tuple((len(a), len(b)) for a, b in groups)
        self._lows = sorted(new.least - old.upper for old, new in pairs)
        self._highs = sorted((new.upper - old.least for old, new in pairs), reverse=True)
        self.estimate = median(self._lows), median(self._highs)

    def interval(self, risk: float) -> tuple[float, float]:
        """Return the bounds that the shift passes with at most this risk each; infinite if the runs are too few."""
        rank = _critical_rank(self._sizes, risk)
        return (self._lows[rank - 1], self._highs[rank - 1]) if rank else (-math.inf, math.inf)

    def proven(self, relevant: float, risk: float) -> Literal["worse", "better"] | None:
        """Return the direction of a shift that the test shows at this risk, if its estimate exceeds ``relevant``."""
        low, high = self.interval(risk)
        if low > 0 and self.estimate[0] > relevant:
            return "worse"
        return "better" if high < 0 and self.estimate[1] < -relevant else None


def can_differ(groups: Sequence[Group], relevant: float) -> bool:
    """Return whether any way to deal the figures of each group to its sides could be called worse or better.

    If none could, the test cannot err, so Bonferroni's correction need not count it (Tarone, 1990). That keeps the
    risk only because the answer does not depend on the side that a figure came from.
    """
    widest = [max(it.least for it in (*a, *b)) - min(it.upper for it in (*a, *b)) for a, b in groups]
    return bool(np.median(np.repeat(widest, [len(a) * len(b) for a, b in groups])) > relevant)


def fewest_runs(risk: float, odd: int = 0) -> int:
    """Return the fewest runs for each side that can show a shift at this risk, even if ``odd`` runs are outliers."""
    return next(n for n in itertools.count(1) if _critical_rank(((n, n),), risk) > odd * n)


@functools.cache
def _critical_rank(sizes: tuple[tuple[int, int], ...], risk: float) -> int:
    """Return the greatest k for which U < k has at most this probability, if the sides are alike in each group.

    U is the number of pairs in which B is below A.
    """
    total = sum(m * n for m, n in sizes)
    if total <= _EXACT:
        chances = functools.reduce(np.convolve, itertools.starmap(_chances, sizes))
    else:
        deviation = math.sqrt(sum(m * n * (m + n + 1) / 12 for m, n in sizes))
        density = np.exp(-(((np.arange(total + 1) - total / 2) / deviation) ** 2) / 2)
        chances = density / density.sum()
    return int(np.searchsorted(np.cumsum(chances), risk * _ROUNDING, "right"))


@functools.cache
def _chances(m: int, n: int) -> NDArray[np.float64]:
    """Return the chance of each U with samples of m and n from one source."""
    m, n = sorted((m, n))
    ways = [1] + [0] * (m * n)  # the coefficients of a Gaussian binomial coefficient
    for size in range(1, m + 1):
        for u in range(len(ways) - 1, n + size - 1, -1):
            ways[u] -= ways[u - n - size]
        for u in range(size, len(ways)):
            ways[u] += ways[u - size]
    return np.array(ways, np.float64) / sum(ways)
