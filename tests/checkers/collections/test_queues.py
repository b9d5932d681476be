"""Queues: against all orders of a queue that is first in, first out, and planted anomalies."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.kinds import QUEUE
from tests.checkers.collections.writing import Writer, calls, interleaved, judge, only
from tests.checkers.some_order import some_order
from tests.support.properties import examples


def begin(draw, number):
    return draw(st.sampled_from([("enqueue", number), ("dequeue", None)]))


def finish(draw, f, value, kind):
    return draw(st.integers(1, 5)) if f == "dequeue" and kind == "ok" else value


def is_fifo(ops):
    """Return whether an order fits real time and a queue; it may leave out operations of unknown outcome."""
    own = [each for each in calls(ops) if each[1] is None or each[1].type != "fail"]
    return some_order(own, _ok, lambda a, b: a[3] < b[2], _step)


def _step(state, call):
    if call[0].f == "enqueue":
        return (*state, call[0].value)
    return state[1:] if state and (not _ok(call) or call[1].value == state[0]) else None


def _ok(call):
    return call[1] is not None and call[1].type == "ok"


@settings(max_examples=examples(400), derandomize=True, deadline=None)
@given(interleaved(begin, finish, kinds=("ok", "ok", "ok", "fail")))
def test_verdicts_are_exact_without_unknown_outcomes(ops):
    open_at_the_end = sum(op.type == "invoke" for op in ops) > sum(op.type != "invoke" for op in ops)
    verdict = judge(QUEUE, ops)
    if not open_at_the_end:
        assert bool(verdict.counts) is not is_fifo(ops)
    elif verdict.counts:
        assert not is_fifo(ops)


@pytest.mark.long
@settings(max_examples=examples(400), derandomize=True, deadline=None)
@given(interleaved(begin, finish, kinds=("ok", "ok", "ok", "info")))
def test_a_correct_queue_is_valid(ops):
    verdict = judge(QUEUE, ops)
    enqueued, dequeued = (any(op.f == f and op.type == "ok" for op in ops) for f in ("enqueue", "dequeue"))
    assert verdict.valid == (False if verdict.counts else "unknown" if enqueued and not dequeued else True)
    if verdict.counts:
        assert not is_fifo(ops)


def filled(count):
    world = Writer()
    for element in range(count):
        world.do(0, "enqueue", element)
    return world


@pytest.mark.parametrize("lost", [0, 7, 14])
def test_a_lost_element(lost):
    left = [element for element in range(15) if element != lost]
    found = judge(QUEUE, filled(15).do(1, "drain", None, left).ops)
    assert found.counts["lost"] == 1
    (text,) = [each.explanation for each in found.anomalies if each.name == "lost"]
    assert f"enqueue of {lost} " in text


def test_an_element_that_an_unknown_dequeue_may_have_taken_is_not_lost():
    world = filled(3).do(5, "dequeue", None, kind="info")
    assert judge(QUEUE, world.do(1, "drain", None, [0, 1]).ops).valid == "unknown"
    assert judge(QUEUE, filled(3).do(5, "dequeue", None, kind="info").do(1, "drain", None, [0]).ops).counts == {
        "lost": 2
    }
    world = filled(3).do(5, "drain", None, kind="info")
    assert judge(QUEUE, world.do(1, "drain", None, []).ops).valid == "unknown"


def test_a_duplicated_element():
    found = only(judge(QUEUE, filled(1).do(1, "dequeue", None, 0).do(2, "dequeue", None, 0).ops))
    assert found.name == "duplicated"
    assert "2 times" in found.explanation


def test_an_element_that_was_never_enqueued():
    found = only(judge(QUEUE, filled(1).do(1, "dequeue", None, 0).do(2, "dequeue", None, 77).ops))
    assert found.name == "unexpected"
    assert "77, which no operation" in found.explanation


def test_an_element_whose_enqueue_failed_or_came_later():
    failed = filled(0).do(0, "enqueue", 5, kind="fail").do(1, "drain", None, [5])
    assert "failed" in only(judge(QUEUE, failed.ops)).explanation
    later = Writer().do(1, "dequeue", None, 5).do(0, "enqueue", 5)
    assert "began later" in only(judge(QUEUE, later.ops)).explanation


def test_elements_in_the_wrong_order():
    world = filled(1).do(1, "dequeue", None, 0)
    world.do(0, "enqueue", 50).do(0, "enqueue", 51).do(1, "dequeue", None, 51).do(1, "dequeue", None, 50)
    found = only(judge(QUEUE, world.ops))
    assert (found.name, found.ops) == ("out-of-order", [4, 6, 8, 10])


def test_an_element_that_a_later_one_overtook():
    world = filled(2).do(1, "dequeue", None, 1)
    found = only(judge(QUEUE, world.ops))
    assert found.name == "out-of-order"
    assert "was never dequeued" in found.explanation
    assert judge(QUEUE, filled(2).do(9, "dequeue", None, kind="info").do(1, "dequeue", None, 1).ops).valid is True


def enqueued(*elements):
    world = Writer()
    for element in elements:
        world.do(0, "enqueue", element)
    return world


@pytest.mark.parametrize(("drained", "lost"), [([1, 1, 1], 0), ([1, 1], 1), ([1], 2), ([], 3)])
def test_each_copy_of_an_element_must_come_out(drained, lost):
    verdict = judge(QUEUE, enqueued(1, 1, 1).do(1, "drain", None, drained).ops)
    assert (verdict.valid, verdict.counts.get("lost", 0)) == (not lost, lost)


def test_a_copy_that_may_not_have_arrived_is_not_lost():
    world = enqueued(1).do(2, "enqueue", 1, kind="info").begin(0, "enqueue", 1).begin(1, "drain").end(0).end(1, [1])
    assert judge(QUEUE, world.ops).valid is True


def test_a_later_element_shows_a_loss_without_a_drain():
    world = enqueued(1, 1, 2).do(1, "dequeue", None, 1).do(1, "dequeue", None, 2)
    assert "dequeued only once" in only(judge(QUEUE, world.ops)).explanation
    world = enqueued(1, 2, 3).do(5, "dequeue", None, kind="info").do(1, "dequeue", None, 3)
    assert judge(QUEUE, world.ops).counts == {"out-of-order": 2}


@pytest.mark.long
@settings(max_examples=examples(300), derandomize=True, deadline=None)
@given(
    interleaved(
        lambda draw, _: draw(st.sampled_from([("enqueue", 1), ("enqueue", 2), ("dequeue", None)])),
        lambda draw, f, value, kind: draw(st.integers(1, 2)) if f == "dequeue" and kind == "ok" else value,
    )
)
def test_repeated_elements_raise_no_false_alarm(ops):
    assert not (judge(QUEUE, ops).counts and is_fifo(ops))


@pytest.mark.parametrize(
    ("kind", "error", "valid"),
    [
        ("ok", None, "unknown"),
        ("fail", None, "unknown"),
        ("fail", "exhausted", "unknown"),
        ("fail", ["Empty", ""], "unknown"),
        ("fail", "connection-refused", True),
        ("info", "timeout", True),
    ],
)
def test_an_element_that_is_missing_when_the_queue_is_empty_may_be_lost(kind, error, valid):
    def ends(world):
        *ops, last = world.do(1, "dequeue", None, kind=kind).ops
        return judge(QUEUE, [*ops, last.replace(error=error)])

    verdict = ends(enqueued(1, 2).do(1, "dequeue", None, 1))
    assert verdict.valid == valid
    assert "no final drain" in verdict.assumed[0]
    verdict = ends(enqueued(1).do(1, "dequeue", None, 1))
    assert (verdict.valid, verdict.assumed) == (True, [])


def test_an_empty_queue_before_the_enqueue_shows_nothing():
    world = enqueued(1).do(1, "dequeue", None, 1).begin(1, "dequeue").do(0, "enqueue", 2).end(1)
    assert judge(QUEUE, world.ops).valid is True
