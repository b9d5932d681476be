"""Registers that do not begin with nil: the value is given, or follows from what was read."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import UNSET

from quorumquake.checkers.register.checker import RegisterConsistency
from quorumquake.checkers.register.columns import RegisterEncoder
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from tests.checkers.register.brute import done, linearizable, sequential
from tests.checkers.register.writing import Registers, register_ops
from tests.support.properties import examples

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


@pytest.mark.long
@settings(max_examples=examples(150), derandomize=True, deadline=None)
@given(st.booleans().flatmap(lambda unique: register_ops(unique=unique, most=5)), st.sampled_from([0, 1, 7, "a", 0.5]))
def test_given_values_agree_with_a_search_through_all_orders(ops, initial):
    ops = beginning_with(ops, initial)
    verdict = judge(ops, initial)
    expected = [decide(done(ops), initial) for decide in (linearizable, sequential)]
    assert [verdict.models[model] for model in MODELS] == expected
    assert verdict.assumed == []


@pytest.mark.long
@settings(max_examples=examples(150), derandomize=True, deadline=None)
@given(st.booleans().flatmap(lambda unique: register_ops(unique=unique, most=5)), st.sampled_from([None, -1, "a"]))
def test_a_derived_value_neither_excuses_nor_invents_an_anomaly(ops, initial):
    ops = beginning_with(ops, initial)
    verdict = judge(ops)
    valid = verdict.models["linearizable"]
    if initial is not None and valid != "unknown":
        assert valid is linearizable(done(ops), initial)
    elif valid is not True:
        assert not linearizable(done(ops))
    elif not linearizable(done(ops)):
        assert verdict.assumed[0].endswith(" assumed")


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
        # One key is later written the value with which all begin.
        (history((1, "read", [2, 0]), (0, "write", [1, 0]), (1, "read", [3, 0])), True, ["initial value 0 assumed"]),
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


def after_error(error):
    ops = history((0, "read", None, "fail"), (1, "cas", [3, 4]), (1, "read", 4))
    return [ops[0], ops[1].replace(error=error), *ops[2:]]


@pytest.mark.parametrize(
    ("ops", "value"),
    [
        (history((0, "write", [1, 7]), (1, "read", [2, 7])), 7),
        (history((0, "write", [1, 7], "fail"), (1, "read", [2, 7])), 7),
        (history((0, "write", [1, 7], "info"), (1, "read", [2, 7])), 7),
        (history((0, "cas", [1, [5, 7]], "fail"), (1, "cas", [2, [7, 8]])), 7),
        (history((1, "read", [2, 7]), (0, "write", [1, 7])), 7),
        # The clients repeat their values, so a failed or an undecided write may have met the initial one.
        (history((0, "cas", [1, 0], "fail"), (1, "read", 0), (0, "write", 1), (0, "write", 0)), 0),
        (history((0, "write", 0, "info"), (1, "read", 0), (1, "write", 1), (1, "write", 1)), None),
        (after_error("not-found"), 3),
        (after_error(["key-does-not-exist", "k"]), 3),
        (after_error([20]), 3),
    ],
)
def test_a_value_that_may_come_from_elsewhere_is_not_assumed(ops, value):
    verdict = judge(ops)
    if value is None:  # nil explains it, too
        assert (verdict.valid, verdict.assumed) == (True, [])
        return
    assert (verdict.valid, verdict.anomalies) == ("unknown", [])
    assert verdict.note.endswith(f"valid if they begin with {value}: state the value with --initial")
    assert (judge(ops, value).valid, judge(ops, None).valid) == (True, False)


@pytest.mark.parametrize("error", ["timeout", "leader not found", None])
def test_other_errors_say_nothing_about_the_initial_value(error):
    assert judge(after_error(error)).valid is True


def test_a_weak_model_does_not_pass_by_ignoring_a_value_that_nobody_wrote():
    ops = History.from_ops(history((0, "write", 1), (0, "read", 0)), RegisterEncoder())
    verdict = RegisterConsistency().check(ops, CheckContext(models=("read-your-writes",), initial=UNSET))
    assert verdict.valid == "unknown"


def test_a_workload_begins_with_nil():
    ops = history((0, "read", 0))
    verdict = RegisterConsistency().check(History.from_ops(ops, RegisterEncoder()), CheckContext(models=MODELS))
    assert (verdict.valid, verdict.counts) == (False, {"ThinAirRead": 1})
