"""Idioms over arrays against plain loops."""

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.arrays import last_of_chains, numbered, running_maximum, running_total, sorted_with_order
from tests.support.properties import examples

SMALL = st.lists(st.integers(-3, 3), max_size=12)
random_cases = settings(max_examples=examples(200), deadline=None, derandomize=True)


@random_cases
@given(SMALL, st.integers(0, 61))
def test_sorted_with_order(values, shift):
    """Large values leave no bits for their places."""
    values = [value << shift for value in values]
    in_order, order = sorted_with_order(np.array(values, np.int32 if shift < 30 else np.int64))
    assert in_order.tolist() == sorted(values)
    assert order.tolist() == sorted(range(len(values)), key=values.__getitem__)


@pytest.mark.parametrize("bits", range(57, 63))
def test_sorted_with_order_at_the_limit_of_its_bits(bits):
    values = [(1 << bits) - 1, -(1 << bits), 0, 1 - (1 << bits), (1 << bits) - 1]
    for some in (values, values[::2], values[2:]):
        assert sorted_with_order(np.array(some))[0].tolist() == sorted(some)


@random_cases
@given(SMALL, st.sampled_from([1, 2, 1 << 40]))
def test_numbered(values, step):
    values = [value * step for value in values]
    numbers, found = numbered(np.array(values, np.int64))
    assert found.tolist() == sorted(set(values))
    assert found[numbers].tolist() == values


@random_cases
@given(SMALL)
def test_running_total(values):
    expected = [sum(values[:at]) for at in range(len(values) + 1)]
    assert running_total(np.array(values, np.int32)).tolist() == expected
    large = [value * 2**70 for value in values]
    assert running_total(np.array(large, object)).tolist() == [total * 2**70 for total in expected]


@random_cases
@given(SMALL)
def test_running_maximum(values):
    greatest, places = running_maximum(np.array(values, np.int64))
    before = [values[: at + 1] for at in range(len(values))]
    assert greatest.tolist() == [max(some) for some in before]
    assert places.tolist() == [len(some) - 1 - some[::-1].index(max(some)) for some in before]


def test_long_chains_end_also_beside_a_cycle():
    following = np.array([1, 2, 0, *range(4, 66), 65])
    assert set(last_of_chains(following)[3:].tolist()) == {65}
