"""The rank test and Fisher's test, held against all ways to deal the runs, and against scipy."""

import itertools
import math

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.harness.core.figure import Figure
from quorumquake.reports.compare.change import is_more_frequent
from quorumquake.reports.statistics.rank_test import Shift, fewest_runs

VALUES = st.floats(1e-3, 1e3) | st.integers(0, 3).map(float)  # also equal ones, and 0


def shift_of(groups):
    return Shift([[[Figure(value, value) for value in side] for side in group] for group in groups])


def differs(groups, error):
    low, high = shift_of(groups).interval(error / 2)
    return not low <= 0 <= high


@given(st.lists(VALUES, min_size=6, max_size=6), st.lists(VALUES, min_size=4, max_size=4), st.sampled_from([0.1, 0.3]))
def test_equal_releases_rarely_differ(first, second, error):
    """If A and B are alike, each way to deal the runs to them is equally likely, whatever the runs measured."""

    def deals(values):
        for chosen in itertools.combinations(range(len(values)), len(values) // 2):
            yield [values[i] for i in chosen], [value for i, value in enumerate(values) if i not in chosen]

    found = [differs(groups, error) for groups in itertools.product(deals(first), deals(second))]
    assert sum(found) <= error * len(found)


@pytest.mark.long
@given(st.integers(4, 9), st.integers(4, 9), st.integers(0, 2**32), st.sampled_from([1.0, 1.5, 4.0]))
def test_the_interval_agrees_with_the_test_of_mann_and_whitney(runs_a, runs_b, seed, factor):
    from scipy.stats import mannwhitneyu  # slow to import, and each worker of pytest imports this file

    random = np.random.default_rng(seed)
    a, b = random.lognormal(size=runs_a), random.lognormal(size=runs_b) * factor
    assert differs([(a, b)], 0.05) == (mannwhitneyu(a, b, method="exact").pvalue <= 0.05)


def test_the_interval_contains_the_true_shift():
    random = np.random.default_rng(5)
    shifts = [shift_of([(random.normal(size=9), 3 + random.normal(size=9)) for _ in range(2)]) for _ in range(1000)]
    missed = sum(not low <= 3 <= high for low, high in (shift.interval(0.025) for shift in shifts))
    assert 20 <= missed <= 70  # 50 are expected, and a few less since the ranks are discrete


def test_large_sets_use_the_normal_distribution():
    random = np.random.default_rng(5)
    groups = [(random.normal(size=size), 0.2 + random.normal(size=size)) for size in (60, 61, 62)]
    exact, large = (shift_of(some).interval(0.005) for some in (groups[:1], groups))
    assert large[0] < 0.2 < large[1]
    assert large[1] - large[0] < exact[1] - exact[0]


@pytest.mark.parametrize("risk", [0.025, 0.0005])
def test_fewer_runs_than_needed_have_no_interval(risk):
    needed = fewest_runs(risk)
    for runs in (1, needed - 1, needed):
        interval = shift_of([([1.0] * runs, [9.0] * runs)]).interval(risk)
        assert interval == ((-math.inf, math.inf) if runs < needed else (8, 8))


@pytest.mark.parametrize(("a", "b"), [(0, 1), (1, 1), (1, 8), (1, 9), (1, 20), (19, 20), (20, 20)])
def test_frequencies_are_compared_as_by_counting_the_ways_to_deal_the_events(a, b):
    ways = sum(math.comb(20, in_b) * math.comb(25, a + b - in_b) for in_b in range(b, a + b + 1))
    expected = ways / math.comb(45, a + b)
    for error in (0.1, 0.01, 0.001):
        assert is_more_frequent(a, 25, b, 20, error) == (expected <= error)
