"""Judges one figure of two drills by the exact rank test of Mann and Whitney.

The test is inverted into an interval for the shift from A to B, as by Hodges and Lehmann. Each difference takes the
bounds that least support a judgement, so neither an inexact nor a censored figure can cause a false one.
This is our own code, because SciPy's test gives no interval for censored figures.
"""

import functools
import itertools
import math
from collections.abc import Sequence
from statistics import NormalDist, fmean, median, variance
from typing import Final, NamedTuple

from quorumquake.harness.config.command_options import MOST_REPEATS
from quorumquake.reports.drill.result import Figure, Judgement

RISK: Final = 0.05  # of any false "worse" or "better" in a whole comparison, and of each false "equal"
RELEVANT_SHARE: Final = 0.25  # of A's median; the elections of Raft alone vary by a third around their median
_POWER: Final = 0.8  # the chance of a judgement that the advice on repeats aims for
_EFFICIENCY: Final = 0.86  # of the rank test against the t-test, at worst


class Tested(NamedTuple):
    """A judgement with its evidence.

    Attributes:
        margin: the least relevant difference.
        shift: the bounds for B minus A that the test proves; infinite where it proves none.
        obstacle: with ``unknown``, why more repeats would not help: ``censored`` or ``inexact``.
    """

    judgement: Judgement
    margin: float
    shift: tuple[float, float] = (-math.inf, math.inf)
    repeats_needed: int | None = None
    obstacle: str = ""


def judge_shift(a: Sequence[Figure], b: Sequence[Figure], floor: float, tests: int) -> Tested:
    """Judge B against A. Less is better.

    Args:
        a: the figure of each repeat of A; at least one.
        b: the same for B.
        floor: a smaller difference is never relevant.
        tests: how many figures the comparison tests in all, for Bonferroni's correction.
    """
    widths = [figure.upper - figure.least for figure in (*a, *b) if figure.most is not None]
    exactness = median(widths) if widths else 0.0
    relevant = max(floor, RELEVANT_SHARE * median(map(_middle, a)))
    margin = relevant + exactness
    lows = sorted(new.least - old.upper for old in a for new in b)
    highs = sorted((new.upper - old.least for old in a for new in b), reverse=True)

    def interval(risk: float) -> tuple[float, float]:
        rank = _critical_rank(len(a), len(b), risk)
        return (lows[rank - 1], highs[rank - 1]) if rank else (-math.inf, math.inf)

    strict = _strict_risk(tests)
    low, high = interval(strict)
    if low > 0 and median(lows) > relevant:
        return Tested("worse", margin, (low, high))
    if high < 0 and median(highs) < -relevant:
        return Tested("better", margin, (low, high))

    is_apart = median(lows) > relevant or median(highs) < -relevant
    if not is_apart and len(widths) < len(a) + len(b):  # the test would overlook one failover that never came
        return Tested("unknown", margin, obstacle="censored")
    if not is_apart and exactness > 2 * relevant:
        return Tested("unknown", margin, obstacle="inexact")
    low, high = interval(RISK)
    if not is_apart and -margin <= low and high <= margin:
        return Tested("equal", margin, (low, high))
    needed = _repeats_needed(a, b, relevant, strict if is_apart else None)
    return Tested("more-repeats", margin, (low, high), needed)


def can_differ(figures: Sequence[Figure], floor: float) -> bool:
    """Return whether any split of these figures into two sides could be called worse or better.

    If none could, the test cannot err, so Bonferroni's correction need not count it (Tarone, 1990). That keeps the
    risk only because the answer does not depend on the side that a figure came from.
    """
    return max(figure.least for figure in figures) - min(figure.upper for figure in figures) > floor


def repeats_for_a_shift(tests: int, odd: int = 0) -> int:
    """Return the fewest repeats for each side that can show worse or better, even if ``odd`` runs are outliers."""
    return next(n for n in itertools.count(1) if _critical_rank(n, n, _strict_risk(tests)) > odd * n)


def _strict_risk(tests: int) -> float:
    """Return the share of the risk for one direction of one figure."""
    return RISK / 2 / tests


def _middle(figure: Figure) -> float:
    return figure.least if figure.most is None else (figure.least + figure.most) / 2


@functools.cache
def _critical_rank(m: int, n: int, risk: float) -> int:
    """Return the greatest k for which U < k has at most this probability, with samples of m and n from one source."""
    ways = [1] + [0] * (m * n // 2)  # to get each U: the coefficients of a Gaussian binomial coefficient
    for size in range(1, m + 1):
        for u in range(len(ways) - 1, n + size - 1, -1):
            ways[u] -= ways[u - n - size]
        for u in range(size, len(ways)):
            ways[u] += ways[u - size]
    allowed = risk * math.comb(m + n, m)
    return sum(total <= allowed for total in itertools.accumulate(ways))


def _fewest_repeats(risk: float) -> int:
    """Return with how many repeats a side the test can first reach this risk."""
    return next(n for n in itertools.count(1) if risk * math.comb(2 * n, n) >= 1)


def _repeats_needed(a: Sequence[Figure], b: Sequence[Figure], relevant: float, strict: float | None) -> int:
    """Estimate the repeats per side that show a difference at the risk ``strict``, or equality if that is None."""
    risk = strict or RISK
    old, new = (list(map(_middle, side)) for side in (a, b))
    spread = fmean([variance(side) for side in (old, new) if len(side) > 1] or [0.0])
    shift = abs(median(new) - median(old))
    gap = max(shift if strict else relevant - shift, relevant / 3)  # a shift near the margin may go either way
    z = NormalDist().inv_cdf(1 - risk) + NormalDist().inv_cdf(_POWER)
    estimate = math.ceil(2 * spread * (z / gap) ** 2 / _EFFICIENCY)
    return min(MOST_REPEATS, max(estimate, _fewest_repeats(risk), min(len(a), len(b)) + 2))
