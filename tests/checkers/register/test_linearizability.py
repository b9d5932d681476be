"""Linearizability by zones and by search, against trying all orders and against each other."""

import math
import time

import numpy as np
import pytest
from hypothesis import given, settings

from quorumquake.checkers.register import search
from quorumquake.checkers.register.checker import RegisterConsistency
from quorumquake.checkers.register.columns import RegisterEncoder, operations_of, seen, sources
from quorumquake.checkers.register.linearizability import linearizability, search_calls
from quorumquake.checkers.register.search import linearize, register
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from tests.checkers.register.brute import done, linearizable
from tests.checkers.register.writing import Registers, register_ops
from tests.support.properties import examples

LINEARIZABLE = CheckContext(models=("linearizable",))


def judge(ops):
    return RegisterConsistency().check(History.from_ops(ops, RegisterEncoder()), LINEARIZABLE)


def happened(ops):
    history = History.from_ops(ops, RegisterEncoder())
    possible, failed = operations_of(history)
    return history, possible.where(seen(possible, history.n)), failed


@settings(max_examples=examples(350), derandomize=True, deadline=None)
@given(register_ops())
def test_zones_agree_with_a_search_through_all_orders(ops):
    assert judge(ops).valid is linearizable(done(ops))


@pytest.mark.long
@settings(max_examples=examples(400), derandomize=True, deadline=None)
@given(register_ops(unique=False, most=8))
def test_repeated_values_agree_with_a_search_through_all_orders(ops):
    assert judge(ops).valid is linearizable(done(ops))


@pytest.mark.long
@settings(max_examples=examples(150), derandomize=True, deadline=None)
@given(register_ops(keys=1, processes=5, most=30, stale=1))
def test_search_and_zones_agree_on_longer_histories(ops):
    history, own, failed = happened(ops)
    assert not sources(own).ambiguous.any()
    if len(own.access):
        calls = search_calls(own, np.arange(len(own.access)), history.n)
        by_search = linearize(calls, register(int(own.initial[own.key[0]])), math.inf).valid
        assert linearizability(history, own, failed, math.inf).valid is by_search


@pytest.mark.parametrize("value", [None, [1, 2, 3], [2, [1]], {"a": 1}, [1]])
def test_malformed_values_are_errors(value):
    f = "write" if value is not None else "cas"
    with pytest.raises(UsageError, match="line 1"):
        judge(Registers().do(0, f, value).ops)


def test_values_with_and_without_a_key_cannot_be_mixed():
    with pytest.raises(UsageError, match="line 3: some operations have a key, and some have none"):
        judge(Registers().do(0, "write", 1).do(0, "write", [1, 2]).ops)


# What is rejected: one of each kind, at the first version and in mid-chain.


OF_THE_KEY = ("ThinAirRead", "double-cas", "CyclicCO", "non-linearizable")


def only(verdict):
    """Return the only anomaly that concerns a single key."""
    assert verdict.valid is False
    (found,) = [anomaly for anomaly in verdict.anomalies if anomaly.name in OF_THE_KEY]
    assert verdict.counts[found.name] == 1
    return found


def chain(length, world=None):
    """Write a history of sequential writes, reads and cas."""
    world = world or Registers()
    for value in range(1, length):
        world.do(0, "write", value) if value % 3 else world.do(1, "cas", [value - 1, value])
        world.do(2, "read", value)
    return world


def test_a_value_that_was_never_written():
    found = only(judge(chain(20).do(3, "read", 77).do(0, "write", 78).ops))
    assert found.name == "ThinAirRead"
    assert "77, which no operation" in found.explanation


def test_a_value_that_only_a_failed_write_wrote():
    world = chain(20).do(4, "write", 77, kind="fail")
    found = only(judge(world.do(3, "read", 77).ops))
    assert found.name == "ThinAirRead"
    assert "failed" in found.explanation
    assert len(found.ops) == 2


@pytest.mark.parametrize("before", [2, 20])
def test_a_stale_read(before):
    world = chain(before).do(0, "write", 100).do(3, "read", before - 1).do(1, "write", 101)
    found = only(judge(world.ops))
    assert found.name == "non-linearizable"
    assert f"value {before - 1} was present from index" in found.explanation
    assert "value 100 was present only between" in found.explanation


def test_the_initial_value_after_a_write():
    found = only(judge(chain(2).do(3, "read", None).ops))
    assert "value nil was present from the beginning to index 4" in found.explanation


def test_two_values_at_the_same_time():
    world = Registers().do(0, "write", 1).do(0, "write", 2).do(0, "read", 1).do(0, "read", 2)
    found = only(judge(world.ops))
    assert found.name == "non-linearizable"
    assert "value 1 was present from index 1" in found.explanation
    assert "value 2 was present from index 3" in found.explanation


def test_a_read_before_the_write():
    found = only(judge(chain(20).do(3, "read", 100).do(0, "write", 100).do(2, "read", 100).ops))
    assert found.name == "non-linearizable"
    assert "the write of 100" in found.explanation


def test_a_chain_of_cas_in_the_wrong_order():
    world = chain(20).do(0, "write", 50)
    world.begin(1, "cas", [50, 51]).begin(2, "cas", [51, 52]).end(2).do(3, "read", 50).end(1)
    found = only(judge(world.ops))
    assert found.name == "non-linearizable"
    assert "must come before" in found.explanation


def test_two_cas_that_replaced_one_value():
    world = chain(20).do(0, "write", 50)
    world.begin(1, "cas", [50, 51]).begin(2, "cas", [50, 52]).end(1).end(2)
    found = only(judge(world.ops))
    assert found.name == "double-cas"
    assert "sequential" in found.rules_out
    assert "causal" not in found.rules_out


def test_a_cycle_of_cas():
    world = chain(5).begin(1, "cas", [50, 51]).begin(2, "cas", [51, 50]).end(1).end(2)
    found = only(judge(world.ops))
    assert found.name == "CyclicCO"


def test_a_write_of_unknown_outcome_may_be_seen_at_any_later_time_or_never():
    world = Registers().do(0, "write", 1, kind="info").do(1, "write", 2).do(2, "read", 2)
    assert judge(world.ops).valid is True
    assert judge(world.do(2, "read", 1).ops).valid is True
    assert judge(world.do(2, "read", 2).ops).valid is False


def test_a_search_names_the_operations_that_it_could_not_order():
    world = Registers().do(0, "write", 1).do(1, "write", 2).do(0, "write", 1).do(1, "write", 3).do(2, "read", 2)
    verdict = judge(world.ops)
    found = only(verdict)
    assert verdict.details["keys_searched"] == 0  # nobody saw the repeated value
    found = only(judge(world.do(2, "read", 1).ops[:-4] + Registers().ops + world.ops[-2:]))
    assert found.name == "non-linearizable"
    assert "the value could only be 3" in found.explanation
    assert "4 operations" in found.explanation


def wide(values):
    """Write a history of many concurrent writes, followed by reads that no order allows."""
    world = Registers()
    for process in range(22):
        world.begin(process, "write", process % 3)
    for process in range(22):
        world.end(process)
    for value in values:
        world.do(99, "read", value)
    return world.do(99, "write", 3)  # so that there are no final reads


def test_many_concurrent_writes_do_not_slow_the_search_down():
    assert judge(wide([1] * 5).ops).valid is True
    assert judge(wide([1, 2]).ops).valid is False


def test_a_search_gives_up_at_its_deadline():
    history = History.from_ops(wide([1]).ops, RegisterEncoder())
    context = CheckContext(models=("linearizable",), deadline=time.process_time())
    verdict = RegisterConsistency().check(history, context)
    assert verdict.valid == "unknown"
    assert "the search ran out of time for the register" in verdict.note


@pytest.mark.long
def test_a_search_with_limited_memory_stays_correct():
    answers = set()

    @settings(max_examples=examples(150), derandomize=True, deadline=None)
    @given(register_ops(keys=1, unique=False, processes=4, most=12))
    def compare(ops):
        history, own, _ = happened(ops)
        if not len(own.access):
            return
        calls = search_calls(own, np.arange(len(own.access)), history.n)
        machine = register(int(own.initial[0]))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(search, "_MEMO", 3)
            forgetful = linearize(calls, machine, math.inf).valid
        assert forgetful in {None, linearize(calls, machine, math.inf).valid}
        answers.add(forgetful)

    compare()
    assert answers >= {True, False}  # it does not always give up
