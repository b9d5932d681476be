"""Linearizability of sets: against a search through all orders, and one planted anomaly of each shape."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.collections.set import SetElements
from quorumquake.checkers.kinds import SET
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from tests.checkers.collections.writing import Writer, calls, interleaved, only
from tests.support.properties import examples


def judge(ops):
    return SetElements().check(History.from_ops(ops, SET.encoder()), CheckContext(claim="linearizable"))


def begin(draw, number):
    return draw(st.sampled_from([("add", draw(st.integers(0, 3))), ("read", None)]))


def finish(draw, f, value, kind):
    if f != "read" or kind != "ok":
        return value
    return draw(st.lists(st.integers(0, 3), max_size=4, unique=True) | st.integers(0, 4).map(lambda n: [*range(n)]))


def is_linearizable(ops):
    """Try all orders."""
    all_of_them = [
        (b.f, b.value if b.f == "add" else frozenset(c.value), i, j if c is not None and c.type == "ok" else 10**9)
        for b, c, i, j in calls(ops)
        if (c is None or c.type != "fail") and (b.f == "add" or (c is not None and c.type == "ok"))
    ]

    def search(left, there):
        must = [each for each in left if each[3] < 10**9]
        if not must:
            return True
        first = min(each[3] for each in left)
        return any(
            search(left - {each}, there | {each[1]} if each[0] == "add" else there)
            for each in left
            if each[2] < first and (each[0] == "add" or each[1] == there)
        )

    return search(frozenset(all_of_them), frozenset())


@pytest.mark.long
@settings(max_examples=examples(350), derandomize=True, deadline=None)
@given(interleaved(begin, finish, most=7))
def test_the_decision_agrees_with_a_search_through_all_orders(ops):
    verdict = judge(ops)
    if verdict.valid == "unknown":  # test_sets.py says when
        assert verdict.note.startswith("no read")
        assert is_linearizable(ops)
    else:
        assert verdict.valid is verdict.models["linearizable"] is is_linearizable(ops)


def test_a_read_that_misses_an_element():
    world = Writer().do(0, "add", 1).do(0, "add", 2).do(1, "read", None, [1]).do(1, "read", None, [2, 1])
    found = only(judge(world.ops))
    assert found.name == "non-linearizable"
    assert found.ops == [2, 4]


def test_a_read_that_misses_an_element_of_an_earlier_read():
    world = Writer().begin(0, "add", 7).do(1, "read", None, [7]).do(2, "read", None, []).end(0)
    found = only(judge(world.do(1, "read", None, [7]).ops))
    assert found.ops == [1, 3]
    assert "found 7" in found.explanation


def test_adds_that_appeared_in_the_wrong_order():
    world = Writer().begin(1, "read").do(0, "add", 1).do(0, "add", 2).end(1, [2]).do(1, "read", None, [1, 2])
    found = only(judge(world.ops))
    assert found.ops == [1, 3]


def test_reads_that_contradict_each_other():
    world = Writer().begin(0, "add", 1).begin(1, "add", 2).begin(2, "read").begin(3, "read").end(2, [1]).end(3, [2])
    world.end(0).end(1).do(0, "read", None, [1, 2])
    verdict = judge(world.ops)
    assert verdict.valid is False
    assert "found 1 and not 2" in verdict.anomalies[0].explanation


@pytest.mark.parametrize("models", [(), ("strict-serializable",)])
def test_linearizability_is_checked_only_on_request(models):
    world = Writer().do(0, "add", 1).do(1, "read", None, []).do(1, "read", None, [1])
    verdict = SetElements().check(History.from_ops(world.ops, SET.encoder()), CheckContext(models=models))
    assert verdict.valid is True
    assert verdict.models == {"linearizable": False}
