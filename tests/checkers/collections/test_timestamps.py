"""Timestamps: against all pairs, and planted anomalies."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.kinds import TIMESTAMPS
from tests.checkers.collections.writing import Writer, calls, interleaved, judge, only
from tests.support.properties import examples


def begin(draw, number):
    return draw(st.sampled_from(["timestamp", "ts"])), None


def giving(timestamps):
    """Draw histories with these timestamps."""
    return interleaved(begin, lambda draw, f, value, kind: draw(timestamps) if kind == "ok" else None)


def truth(ops):
    """Return whether timestamps are duplicated, and how many are smaller than one returned before."""
    given_ones = [(c.value if isinstance(c.value, list) else [c.value, 0], i, j)
                  for _, c, i, j in calls(ops) if c is not None and c.type == "ok"]  # fmt: skip
    values = [tuple(value) for value, _, _ in given_ones]
    late = sum(any(j < begun and other > value for other, _, j in given_ones) for value, begun, _ in given_ones)
    return len(values) - len(set(values)), late


@pytest.mark.long
@settings(max_examples=examples(300), derandomize=True, deadline=None)
@given(st.one_of(giving(st.integers(0, 9)), giving(st.tuples(st.integers(0, 3), st.integers(0, 2)).map(list))))
def test_verdicts_agree_with_the_definition(ops):
    counts = judge(TIMESTAMPS, ops).counts
    assert (counts.get("duplicated", 0), counts.get("out-of-order", 0)) == truth(ops)


@pytest.mark.parametrize("at", [1, 30])
@pytest.mark.parametrize("shape", [lambda ts: ts, lambda ts: [ts // 7, ts % 7]])
def test_a_timestamp_that_decreases(at, shape):
    world = Writer()
    for ts in range(10, 10 + 2 * at, 2):
        world.do(ts % 3, "timestamp", None, shape(ts))
    found = only(judge(TIMESTAMPS, world.do(5, "timestamp", None, shape(7 + 2 * at)).ops))
    assert found.name == "out-of-order"
    assert f"returned {shape(8 + 2 * at)} at index {2 * at - 1}" in found.explanation


@pytest.mark.parametrize("at", [0, 30])
def test_a_duplicated_timestamp(at):
    world = Writer()
    for ts in range(at):
        world.do(0, "timestamp", None, ts)
    found = only(judge(TIMESTAMPS, world.begin(1, "timestamp").begin(2, "timestamp").end(1, 99).end(2, 99).ops))
    assert found.name == "duplicated"
    assert found.ops == [2 * at, 2 * at + 1]


def test_generated_ids_need_only_be_unique():
    world = Writer().do(0, "generate", None, 5).do(0, "generate", None, 3).do(0, "generate", None, "a")
    assert judge(TIMESTAMPS, world.ops).valid is True
    assert only(judge(TIMESTAMPS, world.do(1, "generate", None, "a").ops)).name == "duplicated"


def test_ids_may_be_of_any_type():
    ids = [["n1", 1], ["n2", 1], [1, 0], 1, "1", 1.5, [1, 2, 3], {"node": 1, "n": 2}, 2**100, str(2**100), -(2**63)]
    world = Writer()
    for each in ids:
        world.do(0, "generate", None, each)
    assert judge(TIMESTAMPS, world.ops).valid is True
    for each in ids:
        world.do(1, "generate", None, each)
    assert judge(TIMESTAMPS, world.ops).counts == {"duplicated": len(ids)}
