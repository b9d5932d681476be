"""Intervals for the change between two sets of runs, held against all ways to deal the runs, and against scipy."""

import itertools
import math

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.reports.compare.change import is_more_frequent, measure_change, seeds_needed

VALUES = st.floats(1e-3, 1e3) | st.integers(0, 3).map(float)  # also equal ones, and 0


def differs(groups, error):
    change = measure_change(groups, error)
    return change.low is not None and not change.low <= 1 <= change.high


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


def test_the_interval_contains_the_true_change():
    random = np.random.default_rng(5)
    changes = [
        measure_change([(random.lognormal(size=9), 3 * random.lognormal(size=9)) for _ in range(2)], 0.05)
        for _ in range(1000)
    ]
    missed = sum(not change.low <= 3 <= change.high for change in changes)
    assert 20 <= missed <= 70  # 50 are expected, and a few less since the ranks are discrete


def test_large_sets_use_the_normal_distribution():
    random = np.random.default_rng(5)
    groups = [(random.lognormal(size=size), 1.2 * random.lognormal(size=size)) for size in (99, 100, 101)]
    exact = measure_change(groups[:1], 0.01)
    large = measure_change(groups, 0.01)
    assert large.low < 1.2 < large.high
    assert large.high / large.low < exact.high / exact.low


@pytest.mark.parametrize("error", [0.05, 0.01, 0.001])
def test_fewer_runs_than_needed_have_no_interval(error):
    needed = seeds_needed(error)
    for runs in (1, needed - 1, needed):
        change = measure_change([([1.0] * runs, [9.0] * runs)], error)
        assert change.ratio == 9
        assert (change.low is None) == (change.high is None) == (runs < needed)


@pytest.mark.parametrize(("a", "b"), [(0, 1), (1, 1), (1, 8), (1, 9), (1, 20), (19, 20), (20, 20)])
def test_frequencies_are_compared_as_by_counting_the_ways_to_deal_the_events(a, b):
    ways = sum(math.comb(20, in_b) * math.comb(25, a + b - in_b) for in_b in range(b, a + b + 1))
    expected = ways / math.comb(45, a + b)
    for error in (0.1, 0.01, 0.001):
        assert is_more_frequent(a, 25, b, 20, error) == (expected <= error)
