"""Locks, against a search through all orders."""

import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.kinds import LOCK
from tests.checkers.collections.writing import Writer, calls, interleaved, judge, only
from tests.checkers.some_order import some_order
from tests.support.properties import examples


def begin(draw, _):
    return draw(st.sampled_from(["acquire", "release"])), None


def has_an_order(ops):
    """Return whether acquires and releases can take turns; those of unknown outcome may be left out."""
    operations = [
        (invocation.f, begun, ended if completion is not None and completion.type == "ok" else math.inf)
        for invocation, completion, begun, ended in calls(ops)
        if completion is None or completion.type != "fail"
    ]

    def step(state, call):
        return None if (state == "held") is (call[0] == "acquire") else "held" if call[0] == "acquire" else "free"

    return some_order(operations, lambda call: call[2] < math.inf, lambda a, b: a[2] < b[1], step)


@settings(max_examples=examples(150), derandomize=True, deadline=None)
@given(interleaved(begin, lambda *_: None, most=8, kinds=("ok",) * 4 + ("info", "fail")))
def test_locks_agree_with_a_search_through_all_orders(ops):
    verdict = judge(LOCK, ops)
    assert verdict.valid is has_an_order(ops)
    assert verdict.models == {"linearizable": verdict.valid}


@pytest.mark.parametrize(
    ("history", "name", "ops", "words"),
    [
        (Writer().do(0, "acquire").do(1, "acquire"), "acquired-while-held", [0, 2], "had two holders"),
        (
            Writer().do(0, "acquire").do(0, "acquire"),
            "acquired-while-held",
            [0, 2],
            "process 0 acquired the lock twice",
        ),
        (Writer().do(1, "release"), "released-while-free", [0], "no process can have acquired the lock before"),
        (
            Writer().do(0, "acquire").do(0, "release").do(1, "release"),
            "released-while-free",
            [2, 4],
            "no acquire can have come between",
        ),
    ],
)
def test_an_anomaly_names_both_operations(history, name, ops, words):
    anomaly = only(judge(LOCK, history.ops))
    assert (anomaly.name, anomaly.ops) == (name, ops)
    assert words in anomaly.explanation


def test_a_release_of_unknown_outcome_frees_the_lock_once():
    world = Writer().do(0, "acquire").do(0, "release", kind="info").do(1, "acquire")
    assert judge(LOCK, world.ops).valid is True
    assert judge(LOCK, world.do(2, "acquire").ops).valid is False


def test_each_lock_is_judged_by_itself():
    world = Writer().do(0, "acquire", ["a", None]).do(1, "acquire", ["b", None])
    assert judge(LOCK, world.ops).valid is True
    anomaly = only(judge(LOCK, world.do(2, "acquire", ["b", None]).ops))
    assert anomaly.ops == [2, 4]
    assert "key b" in anomaly.explanation
