"""Judges one figure of two drills by the rank test: what is relevant, what is equal, and how many repeats decide."""

import math
from collections.abc import Sequence
from statistics import NormalDist, fmean, median, variance
from typing import Final, NamedTuple

from quorumquake.harness.config.command_options import MOST_REPEATS
from quorumquake.harness.core.figure import Figure
from quorumquake.reports.drill.result import Judgement
from quorumquake.reports.statistics.rank_test import Shift, fewest_runs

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
    shift, strict = Shift([(a, b)]), _strict_risk(tests)
    if proven := shift.proven(relevant, strict):
        return Tested(proven, margin, shift.interval(strict))

    is_apart = shift.estimate[0] > relevant or shift.estimate[1] < -relevant
    if not is_apart and len(widths) < len(a) + len(b):  # the test would overlook one failover that never came
        return Tested("unknown", margin, obstacle="censored")
    if not is_apart and exactness > 2 * relevant:
        return Tested("unknown", margin, obstacle="inexact")
    low, high = shift.interval(RISK)
    if not is_apart and -margin <= low and high <= margin:
        return Tested("equal", margin, (low, high))
    needed = _repeats_needed(a, b, relevant, strict if is_apart else None)
    return Tested("more-repeats", margin, (low, high), needed)


def repeats_for_a_shift(tests: int, odd: int = 0) -> int:
    """Return the fewest repeats for each side that can show worse or better, even if ``odd`` runs are outliers."""
    return fewest_runs(_strict_risk(tests), odd)


def _strict_risk(tests: int) -> float:
    """Return the share of the risk for one direction of one figure."""
    return RISK / 2 / tests


def _middle(figure: Figure) -> float:
    return figure.least if figure.most is None else (figure.least + figure.most) / 2


def _repeats_needed(a: Sequence[Figure], b: Sequence[Figure], relevant: float, strict: float | None) -> int:
    """Estimate the repeats per side that show a difference at the risk ``strict``, or equality if that is None."""
    risk = strict or RISK
    old, new = (list(map(_middle, side)) for side in (a, b))
    spread = fmean([variance(side) for side in (old, new) if len(side) > 1] or [0.0])
    shift = abs(median(new) - median(old))
    gap = max(shift if strict else relevant - shift, relevant / 3)  # a shift near the margin may go either way
    z = NormalDist().inv_cdf(1 - risk) + NormalDist().inv_cdf(_POWER)
    estimate = math.ceil(2 * spread * (z / gap) ** 2 / _EFFICIENCY)
    return min(MOST_REPEATS, max(estimate, fewest_runs(risk), min(len(a), len(b)) + 2))
