"""Random streams are reproducible, independent and uniform."""

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.core.rng import Stream, Streams

# Written down when this was first run: a run's seed must mean the same in every later version, on any machine.
LINK = [37, 40, 78, 85, 87, 15, 24, 50]


def test_a_seed_gives_the_same_numbers_in_every_process():
    stream = Streams(7)("link", "kv1", "kv2")
    assert [stream.below(100) for _ in range(8)] == LINK


def test_streams_are_independent():
    alone = Streams(7)("op", 3)
    among = Streams(7)
    others = [among("op", 2), among("op", 4), among("fault")]
    stream = among("op", 3)
    for other in others:
        other.below(10)
    assert [alone.below(1000) for _ in range(50)] == [stream.below(1000) for _ in range(50)]


def test_similar_names_give_different_streams():
    root = Streams(7)
    names = [("a", "b"), ("ab",), ("a",), ("a", "b", ""), ("b", "a"), (1, 2), (12,), ("1", "2", "3")]
    firsts = {name: root(*name).bits(64) for name in names}
    assert len(set(firsts.values())) == len(names)
    assert Streams(8)("a", "b").bits(64) != firsts["a", "b"]
    assert root.below("a")("b").bits(64) == firsts["a", "b"]


@settings(deadline=None, derandomize=True)
@given(seed=st.integers(0, 2**64), n=st.integers(1, 2**40), low=st.integers(-(2**30), 2**30))
def test_draws_are_within_their_range(seed, n, low):
    stream = Stream(seed)
    for _ in range(20):
        assert 0 <= stream.below(n) < n
        assert low <= stream.between(low, low + n) <= low + n


def test_draws_are_fair():
    stream = Stream(1)
    counts = Counter(stream.below(6) for _ in range(60_000))
    assert sorted(counts) == list(range(6))
    assert all(9_600 < count < 10_400 for count in counts.values())
    assert 2_800 < sum(stream.chance(3, 10) for _ in range(10_000)) < 3_200
    assert not any(stream.chance(0, 10) for _ in range(100))
    assert all(stream.chance(10, 10) for _ in range(100))
    orders = Counter(tuple(stream.shuffle("abc")) for _ in range(6_000))
    assert len(orders) == 6
    assert all(850 < count < 1_150 for count in orders.values())


@settings(deadline=None, derandomize=True)
@given(seed=st.integers(0, 1000), items=st.lists(st.integers(), max_size=20), k=st.integers(0, 20))
def test_samples_contain_each_item_once(seed, items, k):
    k = min(k, len(items))
    before = list(items)
    sample = Stream(seed).sample(items, k)
    assert len(sample) == k
    assert not Counter(sample) - Counter(items)
    assert items == before


def test_an_empty_range_is_an_error():
    with pytest.raises(ValueError, match="empty"):
        Stream(1).below(0)
    with pytest.raises(ValueError, match="empty"):
        Stream(1).choice([])
