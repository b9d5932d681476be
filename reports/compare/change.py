"""How much each number changed between two sets of runs, A and B, and whether that makes B worse.

The change is the ratio of the medians, which readers can check. The rank test sees logarithms, so its shifts are
ratios too. It looks at the seeds in two ways, each with half of the risk. All seeds of A against all of B need the
fewest runs. Each seed of A against the same seed of B also finds a steady change that is smaller than the differences
between seeds.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from statistics import fmean, median
from typing import Any, Final, NamedTuple

lazy from scipy.stats import fisher_exact

from quorumquake.harness.core.figure import Figure
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.reports.compare.result import (
    BETTER,
    ERROR,
    MAY_BE_WORSE,
    SAME,
    TOO_FEW,
    WORSE,
    Change,
    ComparedRun,
    Difference,
    Side,
    floor_of,
)
from quorumquake.reports.statistics.measures import THROUGHPUT, figure_in
from quorumquake.reports.statistics.rank_test import Group, Shift, can_differ

_LEAST: Final = 1e-9  # replaces 0, which has no ratio
_RELEVANT: Final = math.log(1.25)  # as in a drill
_RELEVANT_LOSS: Final = -math.log(0.95)  # of throughput
_EXCLUDED: Final = math.log(2)  # a pass shows that no number became so much worse
_RISK_OF_PASS: Final = 0.05  # for each number that did


class Seeds(NamedTuple):
    """A measure of both sides, with one figure for each seed. Each figure is a logarithm, of which less is better.

    Attributes:
        groups: the seeds that did the same tests.
        pairs: each seed with which both sides did the same tests.
    """

    measure: str
    groups: list[Group]
    pairs: list[Group]

    @staticmethod
    def of(a: Side, b: Side, measure: str) -> Seeds:
        """Collect a measure. Runs with the same seed have the same faults, so their geometric mean counts once."""
        old, new = (_by_seed(side.runs, measure) for side in (a, b))
        groups = [
            ([old[key] for key in old if key[0] == tests], [new[key] for key in new if key[0] == tests])
            for tests in sorted({tests for tests, _ in old} & {tests for tests, _ in new})
        ]
        return Seeds(measure, [*groups], [([old[key]], [new[key]]) for key in old if key in new])

    @property
    def relevant(self) -> float:
        """A smaller shift is no difference."""
        return _RELEVANT_LOSS if self.measure == THROUGHPUT else _RELEVANT


def _by_seed(runs: Sequence[ComparedRun], measure: str) -> Mapping[tuple[tuple[str, ...], int], Figure]:
    """Return the figure of each seed, by its tests and its number."""
    seeds = group_pairs((run.seed, run) for run in runs if measure in run.measures)
    found: dict[tuple[tuple[str, ...], int], Figure] = {}
    floor = max(floor_of(measure), _LEAST)
    for seed, own in seeds.items():
        figures = [figure_in(run.measures, run.bases, measure) for run in own]
        bounds = ([figure.least for figure in figures], [figure.upper for figure in figures])
        logs = (_sign(measure) * fmean(math.log(max(value, floor)) for value in values) for values in bounds)
        found[tuple(sorted({run.test for run in own})), seed] = Figure.between(*sorted(logs))
    return found


def _sign(measure: str) -> int:
    return -1 if measure == THROUGHPUT else 1


def risk_of_each(tests: int) -> float:
    """Return the risk for one direction of one of so many tests, in one way to look at the seeds."""
    return ERROR / 4 / max(tests, 1)


def differences_in(measures: Sequence[Seeds], tests: int, optional: Collection[str]) -> list[Difference]:
    """Judge each measure. ``tests`` counts them and the anomalies; ``optional`` ones need no proof of a pass."""
    paired = sum(can_differ(seeds.pairs, seeds.relevant) for seeds in measures if seeds.pairs)
    risks = risk_of_each(tests), risk_of_each(paired)
    return [_difference(seeds, risks, is_optional=seeds.measure in optional) for seeds in measures]


def _difference(seeds: Seeds, risks: tuple[float, float], *, is_optional: bool) -> Difference:
    """Judge a measure. Worse and better need both bounds of each figure; all else rests on the lower ones."""
    ways = [(groups, risk) for groups, risk in zip((seeds.groups, seeds.pairs), risks, strict=True) if groups]
    proven = {Shift(groups).proven(seeds.relevant, risk) for groups, risk in ways}
    shifts = [Shift([(_lower(a), _lower(b)) for a, b in groups]) for groups, _ in ways]
    lows, highs = zip(*(shift.interval(risk) for shift, (_, risk) in zip(shifts, ways, strict=True)), strict=True)
    a, b = (_middle(seeds.groups, side) for side in (0, 1))
    middle = b.least - a.least
    if WORSE in proven and middle > 0:
        state = WORSE
    elif BETTER in proven and middle < 0:
        state = BETTER
    elif math.isinf(min(highs)):
        state = TOO_FEW
    elif (b.most is None and a.most is not None) or _may_be_worse(shifts, seeds.relevant, is_optional=is_optional):
        state = MAY_BE_WORSE
    else:
        state = SAME
    sign = _sign(seeds.measure)
    # Ranks and medians may disagree. The interval then includes the ratio, so it does not contradict the change.
    ends = () if state == TOO_FEW else (min(max(lows), middle), max(min(highs), middle))
    change = Change(math.exp(sign * middle), *sorted(math.exp(sign * end) for end in ends))
    old, new = (math.exp(sign * figure.least) for figure in (a, b))
    return Difference(seeds.measure, old, new, change, state, (a.most is None, b.most is None))


def _may_be_worse(shifts: Sequence[Shift], relevant: float, *, is_optional: bool) -> bool:
    """Return whether B seems worse, or could be twice as bad. An optional measure counts only if that is likely."""
    risk = _RISK_OF_PASS / len(shifts)
    if is_optional:
        return any(shift.proven(relevant, risk) == WORSE for shift in shifts)
    seems_worse = any(shift.estimate[0] > relevant for shift in shifts)
    return seems_worse or all(shift.interval(risk)[1] >= _EXCLUDED for shift in shifts)


def _lower(figures: Sequence[Figure]) -> list[Figure]:
    return [Figure(figure.least, figure.least) for figure in figures]


def _middle(groups: Sequence[Group], side: int) -> Figure:
    """Return the median of a side; of several groups, the mean of their medians, weighted by their pairs of runs."""
    weights = [len(a) * len(b) for a, b in groups]
    least = fmean([median(figure.least for figure in group[side]) for group in groups], weights)
    return Figure.between(least, fmean([median(figure.upper for figure in group[side]) for group in groups], weights))


def is_more_frequent(a: int, of_a: int, b: int, of_b: int, error: float) -> bool:
    """Return whether Fisher's exact test shows that an event is more frequent in B: ``b`` times in ``of_b`` trials."""
    found: Any = fisher_exact([[b, of_b - b], [a, of_a - a]], alternative="greater")
    return bool(found.pvalue <= error)
