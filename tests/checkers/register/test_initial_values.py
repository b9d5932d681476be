"""Registers that do not begin with nil: the value is given, or follows from what was read."""

from __future__ import annotations

import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import UNSET

from quorumquake.checkers.register.checker import RegisterConsistency
from quorumquake.checkers.register.columns import RegisterEncoder
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from tests.checkers.register.brute import done, linearizable, sequential, without_unseen
from tests.checkers.register.writing import Registers, register_ops
from tests.properties import examples

MODELS = ("linearizable", "sequential")


def judge(ops, initial=UNSET):
    return RegisterConsistency().check(
        History.from_ops(ops, RegisterEncoder()), CheckContext(models=MODELS, initial=initial)
    )


def beginning_with(ops, initial):
    """Return the same history of registers that begin with another value than nil."""

    def other(op):
        key, value = op.value
        if isinstance(value, list):
            return [key, [initial if value[0] is None else value[0], value[1]]]
        return [key, initial if value is None and op.f == "read" and op.type == "ok" else value]

    return [op.replace(value=other(op)) for op in ops]


@settings(max_examples=examples(150), derandomize=True, deadline=None)
@given(st.booleans().flatmap(lambda unique: register_ops(unique=unique, most=5)), st.sampled_from([0, 1, 7, "a", 0.5]))
def test_given_values_agree_with_a_search_through_all_orders(ops, initial):
    ops = beginning_with(ops, initial)
    verdict = judge(ops, initial)
    expected = [decide(done(ops), initial) for decide in (linearizable, sequential)]
    assert [verdict.models[model] for model in MODELS] == expected
    assert verdict.assumed == []


def values_before_writes(ops):
    """Return the values that may be initial: nobody had tried to write them to the key, or completed a write to it."""
    tries, seen, reused = {}, {}, False
    for at, op in enumerate(ops):
        if op.type == "invoke" and op.f != "read":
            key, value = op.value
            slot = key, value[1] if op.f == "cas" else value
            reused |= slot in tries
            tries.setdefault(slot, at)
    happened = without_unseen(done(ops))
    for each in happened:
        if each.f == "write":
            continue
        value = each.value if each.f == "read" else each.old
        first = tries.get((each.key, value), math.inf)
        ended = len(ops) if each.completed is None else each.completed
        too_late = any(
            other.key == each.key and other.f != "read" and (other.completed or len(ops)) < each.invoked
            for other in happened
        )
        if not too_late and (first == math.inf or (reused and first > ended)):
            seen[value] = True
    return list(seen)


@settings(max_examples=examples(150), derandomize=True, deadline=None)
@given(st.booleans().flatmap(lambda unique: register_ops(unique=unique, most=5)), st.sampled_from([None, 0, 1, 7, "a"]))
def test_derived_values_agree_with_a_search_through_all_orders(ops, initial):
    ops = beginning_with(ops, initial)
    shown = values_before_writes(ops)
    initial = shown[0] if len(shown) == 1 else None
    verdict = judge(ops)
    assert verdict.models["linearizable"] is linearizable(done(ops), initial)
    if initial is not None:
        assert verdict.assumed == [f"initial value {initial!r} assumed"]


def history(*steps):
    """``steps`` are the process, f and value of operations, one after the other, and the outcome unless it is ok."""
    world = Registers()
    for step in steps:
        world.do(*step)
    return world.ops


@pytest.mark.parametrize(
    ("ops", "valid", "assumed"),
    [
        # An old value is stale, whether the initial one was known or not.
        (history((0, "read", 0), (0, "write", 3), (1, "read", 0)), False, ["initial value 0 assumed"]),
        (history((0, "write", 3), (1, "read", 0)), False, None),  # nothing shows that it was there before
        (history((0, "write", [1, 3]), (1, "read", [2, 0]), (1, "read", [1, 0])), False, ["initial value 0 assumed"]),
        (history((0, "write", [1, 3]), (1, "read", [2, 0]), (1, "read", [1, 3])), True, ["initial value 0 assumed"]),
        # One key is written the value with which all begin.
        (history((0, "write", [1, 0]), (1, "read", [2, 0]), (1, "read", [3, 0])), True, ["initial value 0 assumed"]),
        # The value of a failed write is no initial value.
        (history((0, "write", 3, "fail"), (1, "read", 3)), False, []),
        # A value that is read too early is no initial value, unless the clients write the same values again and again.
        (history((0, "read", 1), (0, "write", 1)), False, None),
        (history((0, "read", 1), (0, "write", 1), (0, "write", 2), (0, "write", 1)), True, ["initial value 1 assumed"]),
        # Nil is a value.
        (history((0, "read", [1, None]), (0, "read", [2, 0])), False, None),
        (history((0, "read", [1, 5]), (0, "read", [2, 0])), False, None),
        (history((0, "read", None), (0, "write", 0), (0, "read", 0)), True, []),
        (history((0, "cas", [0, 1]), (0, "read", 1)), True, ["initial value 0 assumed"]),
    ],
)
def test_one_value_that_nobody_wrote_is_the_initial_one(ops, valid, assumed):
    verdict = judge(ops)
    assert verdict.valid is valid
    if assumed is None:
        assert "initial value nil assumed, although" in verdict.assumed[0]
    else:
        assert verdict.assumed == assumed


def test_a_workload_begins_with_nil():
    ops = history((0, "read", 0))
    verdict = RegisterConsistency().check(History.from_ops(ops, RegisterEncoder()), CheckContext(models=MODELS))
    assert (verdict.valid, verdict.counts) == (False, {"ThinAirRead": 1})
