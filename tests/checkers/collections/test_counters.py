"""Counters: against all subsets of what may count, and planted anomalies."""

from itertools import combinations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.kinds import COUNTER
from tests.checkers.collections.writing import Writer, calls, interleaved, judge, only
from tests.support.properties import examples


def begin(draw, number):
    return draw(st.sampled_from([("add", draw(st.integers(-3, 5))), ("read", None)]))


def finish(draw, f, value, kind):
    return draw(st.integers(-4, 12)) if f == "read" and kind == "ok" else value


def truth(ops):
    """Count the reads that no choice of the uncertain adds can explain."""
    own = calls(ops)
    adds = [(b.value, c, i, j) for b, c, i, j in own if b.f == "add" and (c is None or c.type != "fail")]
    wrong = 0
    for begun, done, at, end in own:
        if begun.f == "read" and done is not None and done.type == "ok":
            must = [each for each in adds if each[1] is not None and each[1].type == "ok" and each[3] < at]
            may = [value for each in adds if each not in must and each[2] < end for value in (each[0],)]
            sums = [sum(part) for size in range(len(may) + 1) for part in combinations(may, size)]
            base = sum(each[0] for each in must)
            wrong += done.value - base not in sums
    return wrong


@pytest.mark.long
@settings(max_examples=examples(300), derandomize=True, deadline=None)
@given(interleaved(begin, finish))
def test_verdicts_agree_with_the_definition(ops):
    verdict = judge(COUNTER, ops)
    assert verdict.counts.get("out-of-bounds", 0) == truth(ops)


@pytest.mark.parametrize("before", [0, 30])
@pytest.mark.parametrize("off", [-1, 1])
def test_a_read_out_of_bounds_is_an_anomaly(before, off):
    world = Writer()
    for _ in range(before):
        world.do(0, "add", 2)
    found = only(judge(COUNTER, world.do(1, "read", None, 2 * before + off).ops))
    assert found.name == "out-of-bounds"
    assert f"returned {2 * before + off}, but the adds allow only {2 * before}" in found.explanation


def test_concurrent_and_unknown_adds_may_count_but_failed_ones_do_not():
    world = Writer().begin(0, "add", 5).do(1, "add", -2, kind="info").do(2, "add", 100, kind="fail")
    for seen in (-2, 0, 3, 5):
        world.do(3, "read", None, seen)
    assert judge(COUNTER, world.ops).valid is True
    found = only(judge(COUNTER, world.end(0).do(3, "read", None, 2).ops))
    assert "allow 3 to 5" in found.explanation


def test_sums_may_exceed_64_bits():
    world = Writer().do(0, "add", 2**62).do(0, "add", 2**62).do(0, "add", -(2**62)).do(1, "read", None, 2**62)
    assert judge(COUNTER, world.ops).valid is True


def test_a_counter_that_was_not_read_is_unknown():
    assert judge(COUNTER, Writer().do(0, "add", 1).ops).valid == "unknown"
