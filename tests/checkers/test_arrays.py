"""Idioms over arrays against plain loops."""

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.arrays import (
    distinct,
    first_of_each,
    grouped,
    last_of_chains,
    last_of_each,
    last_where,
    matches,
    next_where,
    numbered,
    places_in,
    ranges,
    running_maximum,
    running_total,
    sorted_with_order,
    starts_of,
)
from tests.support.properties import examples

SMALL = st.lists(st.integers(-3, 3), max_size=12)
FLAGS = st.lists(st.booleans(), max_size=12)
random_cases = settings(max_examples=examples(200), deadline=None, derandomize=True)


@random_cases
@given(st.lists(st.tuples(st.integers(-5, 20), st.integers(0, 4)), max_size=8))
def test_ranges(pairs):
    table = np.array(pairs, np.int64).reshape(-1, 2)
    assert ranges(table[:, 0], table[:, 1]).tolist() == [
        number for begin, count in pairs for number in range(begin, begin + count)
    ]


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
def test_distinct_and_starts_of(values):
    assert distinct(np.array(values, np.int64)).tolist() == sorted(set(values))
    starts = starts_of(np.array(values, np.int64) + 3, 8)
    assert starts.tolist() == [sum(value + 3 < number for value in values) for number in range(9)]


@random_cases
@given(SMALL)
def test_running_total(values):
    expected = [sum(values[:at]) for at in range(len(values) + 1)]
    assert running_total(np.array(values, np.int32)).tolist() == expected
    large = [value * 2**70 for value in values]
    assert running_total(np.array(large, object)).tolist() == [total * 2**70 for total in expected]


def test_running_total_counts_flags():
    assert running_total(np.array([True, True, False, True])).tolist() == [0, 1, 2, 2, 3]


@random_cases
@given(SMALL)
def test_running_maximum(values):
    greatest, places = running_maximum(np.array(values, np.int64))
    before = [values[: at + 1] for at in range(len(values))]
    assert greatest.tolist() == [max(some) for some in before]
    assert places.tolist() == [len(some) - 1 - some[::-1].index(max(some)) for some in before]


@random_cases
@given(FLAGS)
def test_last_and_next_where(flags):
    mask, places = np.array(flags, bool), range(len(flags))
    assert last_where(mask).tolist() == [max((p for p in places if flags[p] and p <= at), default=-1) for at in places]
    assert next_where(mask).tolist() == [
        min((p for p in places if flags[p] and p >= at), default=len(flags)) for at in places
    ]


@random_cases
@given(st.lists(st.tuples(st.integers(0, 2), st.integers(0, 1)), max_size=12))
def test_first_and_last_of_each_run(pairs):
    table = np.array(pairs, np.int64).reshape(-1, 2)
    columns = list(table.T)
    both = [not at or pairs[at - 1] != pair for at, pair in enumerate(pairs)]
    assert first_of_each(*columns).tolist() == both
    assert first_of_each(columns[0]).tolist() == [
        not at or pairs[at - 1][0] != pair[0] for at, pair in enumerate(pairs)
    ]
    assert last_of_each(columns[1]).tolist() == [
        at == len(pairs) - 1 or pairs[at + 1][1] != pair[1] for at, pair in enumerate(pairs)
    ]


@random_cases
@given(SMALL.map(sorted), SMALL)
def test_look_ups_in_sorted_values(known, wanted):
    arrays = np.array(known, np.int64), np.array(wanted, np.int64)
    assert places_in(*arrays).tolist() == [known.index(each) if each in known else -1 for each in wanted]
    pairs = [(a, b) for a, one in enumerate(wanted) for b, other in enumerate(known) if one == other]
    assert list(zip(*matches(*arrays), strict=True)) == pairs


@random_cases
@given(SMALL)
def test_groups_keep_the_order_of_their_places(key):
    places = np.arange(len(key))[::-1]
    groups = [group.tolist() for group in grouped(places, np.array(key, np.int64))]
    assert groups == [[place for place in places if key[place] == each] for each in sorted(set(key))]


def test_long_chains_end_also_beside_a_cycle():
    following = np.array([1, 2, 0, *range(4, 66), 65])
    assert set(last_of_chains(following)[3:].tolist()) == {65}
