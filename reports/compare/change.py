"""How much a number changed between two sets of runs, A and B, in an interval that also holds for few runs.

The change is the ratio of the medians, which readers can check. The interval inverts the test of Mann and Whitney. This
test counts ranks, so it is exact for any distribution, and one extreme run cannot widen the interval. The percentile
bootstrap would be too narrow for ten runs, since it takes the spread that they show for the whole spread.
"""

import math
from collections.abc import Sequence
from functools import cache, reduce
from statistics import median
from typing import Any, Final

import msgspec
import numpy as np
from numpy.typing import NDArray
lazy from scipy.stats import fisher_exact

Floats = NDArray[np.float64]

_LEAST: Final = 1e-9  # replaces 0, which has no ratio
_FOLD: Final = 10  # a ratio from this size on is written as a factor, a smaller one in percent
_EXACT: Final = 10_000  # pairs; with more of them the normal distribution is as good


class Change(msgspec.Struct, frozen=True):
    """The ratio of B's median to A's. If there are too few runs for an interval, ``low`` and ``high`` are None."""

    ratio: float
    low: float | None = None
    high: float | None = None


def measure_change(groups: Sequence[tuple[Sequence[float], Sequence[float]]], error: float) -> Change:
    """Return the ratio of B's median to A's, with an interval that misses it with probability ``error``.

    Each group has independent values of A and of B from the same tests, at least one for each side.
    """
    pairs = [np.divide.outer(np.maximum(b, _LEAST), np.maximum(a, _LEAST)).ravel() for a, b in groups]
    ratios = np.sort(np.concatenate(pairs))
    a, b = medians(groups)
    ratio = b / a
    chances = np.cumsum(_distribution(tuple((len(a), len(b)) for a, b in groups)))
    outside = int(np.searchsorted(chances, error / 2, side="right"))  # pairs beyond each end of the interval
    if not outside:
        return Change(ratio)
    # Ranks and medians may disagree. The interval then includes the ratio, so it does not contradict the change.
    return Change(ratio, min(float(ratios[outside - 1]), ratio), max(float(ratios[-outside]), ratio))


def medians(groups: Sequence[tuple[Sequence[float], Sequence[float]]]) -> tuple[float, float]:
    """Return the median of A and that of B; of several groups, the geometric mean, weighted by their pairs of runs."""
    pairs = [len(a) * len(b) for a, b in groups]
    weights = [number / sum(pairs) for number in pairs]
    middles = [[max(float(median(values)), _LEAST) for values in group] for group in groups]
    a, b = (
        math.prod(middle[side] ** weight for middle, weight in zip(middles, weights, strict=True)) for side in (0, 1)
    )
    return a, b


def rounded(value: float) -> float:
    """Round a value to the three digits that readers see."""
    return float(f"{value:.3g}")


def percent(ratio: float) -> str:
    """Format a ratio as a change: ``+4 %``, ``-12 %``, or ``15 x`` for a large one."""
    return f"{ratio:,.0f} x" if ratio >= _FOLD else f"{(ratio - 1) * 100:+.0f} %".replace("-0 ", "+0 ")


def geometric_mean(values: Sequence[float]) -> float:
    """Return the geometric mean. Values near or below zero count as a tiny positive number."""
    return math.exp(sum(math.log(max(value, _LEAST)) for value in values) / len(values))


def seeds_needed(error: float) -> int:
    """Return how many seeds (independent values) each side needs for an interval with this error."""
    seeds = 2
    while 1 / math.comb(2 * seeds, seeds) > error / 2:
        seeds += 1
    return seeds


def is_more_frequent(a: int, of_a: int, b: int, of_b: int, error: float) -> bool:
    """Return whether Fisher's exact test shows that an event is more frequent in B: ``b`` times in ``of_b`` trials."""
    found: Any = fisher_exact([[b, of_b - b], [a, of_a - a]], alternative="greater")
    return bool(found.pvalue <= error)


@cache
def _distribution(sizes: tuple[tuple[int, int], ...]) -> Floats:
    """Return the null distribution of Mann-Whitney's U, summed over groups with these sizes of A and B.

    U is the number of pairs in which B is below A. Large groups get a normal approximation.
    """
    total = sum(a * b for a, b in sizes)
    if total <= _EXACT:
        return reduce(np.convolve, (_distribution_of_group(a, b) for a, b in sizes))
    deviation = math.sqrt(sum(a * b * (a + b + 1) / 12 for a, b in sizes))
    density = np.exp(-(((np.arange(total + 1) - total / 2) / deviation) ** 2) / 2)
    return density / density.sum()


def _distribution_of_group(count_a: int, count_b: int) -> Floats:
    """Return the exact null distribution of Mann-Whitney's U for samples of these sizes.

    The recurrence removes the highest value, which is A's or B's.
    """
    without_last_a: list[Floats] = [np.ones(1)] * (count_b + 1)
    for a in range(1, count_a + 1):
        found: list[Floats] = [np.ones(1)]
        for b in range(1, count_b + 1):
            chances = np.zeros(a * b + 1)
            chances[b:] += a / (a + b) * without_last_a[b]
            chances[: a * (b - 1) + 1] += b / (a + b) * found[b - 1]
            found.append(chances)
        without_last_a = found
    return without_last_a[count_b]
