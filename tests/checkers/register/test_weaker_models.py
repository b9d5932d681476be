"""The models below linearizability, against their definitions by brute force, and planted anomalies."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.models import OF_REGISTERS
from quorumquake.checkers.register.checker import RegisterConsistency
from quorumquake.checkers.register.columns import RegisterEncoder
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from tests.checkers.register.brute import Causality, done, linearizable, sequential, without_unseen
from tests.checkers.register.writing import Registers, register_ops
from tests.support.properties import examples

GUARANTEES = ("monotonic-reads", "monotonic-writes", "read-your-writes", "writes-follow-reads")


def judge(ops, *asked):
    history = History.from_ops(ops, RegisterEncoder())
    return RegisterConsistency().check(history, CheckContext(models=asked or ("linearizable",)))


def agrees(ops):
    models = judge(ops).models
    assert set(models) == set(OF_REGISTERS)
    truth = Causality(without_unseen(done(ops)))
    assert models["linearizable"] is linearizable(done(ops))
    assert models["sequential"] is sequential(done(ops))
    assert models["causal"] is truth.causal()
    for model, kept in truth.guarantees().items():
        assert models[model] is kept or (models[model] == "unknown" and truth.circular), model


@settings(max_examples=examples(300), derandomize=True, deadline=None)
@given(register_ops(processes=3, most=8))
def test_two_keys_agree_with_the_definitions(ops):
    agrees(ops)


@pytest.mark.long
@settings(max_examples=examples(300), derandomize=True, deadline=None)
@given(register_ops(keys=1, processes=3, most=8))
def test_one_key_agrees_with_the_definitions(ops):
    agrees(ops)


@pytest.mark.long
@settings(max_examples=examples(250), derandomize=True, deadline=None)
@given(register_ops(processes=2, most=9, stale=1))
def test_two_processes_agree_with_the_definitions(ops):
    agrees(ops)


@pytest.mark.long
@settings(max_examples=examples(250), derandomize=True, deadline=None)
@given(register_ops(unique=False, processes=3, most=8))
def test_repeated_values_agree_with_the_definition_of_sequential(ops):
    models = judge(ops).models
    assert models["sequential"] is sequential(done(ops))


# What is rejected: one of each kind, at the first version and in mid-chain.


def chain(length):
    """Write a history of sequential writes and reads of key 0, each by another process."""
    world = Registers()
    for value in range(1, length):
        world.do(7, "write", [0, value]).do(8, "read", [0, value])
    return world


def anomaly_named(verdict, name):
    (found,) = [anomaly for anomaly in verdict.anomalies if anomaly.name == name]
    return found


def broken(verdict):
    return {model for model, valid in verdict.models.items() if valid is False}


def test_a_process_that_misses_its_own_write():
    verdict = judge(chain(20).do(0, "write", [1, 50]).do(0, "read", [1, None]).ops)
    found = anomaly_named(verdict, "own-write-missed")
    assert broken(verdict) - {"eventual"} == {"read-your-writes", "causal", "sequential", "linearizable"}
    assert "the write of 50 to key 1" in found.explanation
    assert "own-write-missed" not in judge(chain(20).do(0, "write", [1, 50]).do(0, "read", [1, 50]).ops).counts


def test_a_process_that_reads_an_older_value_than_before():
    world = chain(20).do(0, "write", [1, 50]).do(0, "write", [1, 51])
    verdict = judge(world.do(2, "read", [1, 51]).do(2, "read", [1, 50]).ops)
    assert broken(verdict) - {"eventual"} == {"monotonic-reads", "causal", "sequential", "linearizable"}
    found = anomaly_named(verdict, "non-monotonic-read")
    assert "the read of 51 from key 1" in found.explanation


def test_processes_may_see_concurrent_writes_in_different_orders():
    world = Registers().begin(0, "write", [1, 50]).begin(1, "write", [1, 51]).end(0).end(1)
    for process, values in ((2, (50, 51)), (3, (51, 50))):
        for value in values:
            world.do(process, "read", [1, value])
    assert broken(judge(world.ops)) == {"sequential", "linearizable", "eventual"}


def test_a_process_that_sees_the_second_write_but_not_the_first():
    world = chain(20).do(0, "write", [1, 50]).do(0, "write", [2, 51]).do(1, "read", [2, 51]).do(1, "read", [1, None])
    verdict = judge(world.ops)
    assert broken(verdict) - {"eventual"} == {"monotonic-writes", "causal", "sequential", "linearizable"}
    found = anomaly_named(verdict, "non-monotonic-write")
    assert "after the write of 50 to key 1" in found.explanation


def test_a_process_that_sees_a_write_but_not_its_cause():
    world = chain(20).do(0, "write", [1, 50]).do(1, "read", [1, 50]).do(1, "write", [2, 51])
    verdict = judge(world.do(2, "read", [2, 51]).do(2, "read", [1, None]).ops)
    assert broken(verdict) - {"eventual"} == {"writes-follow-reads", "causal", "sequential", "linearizable"}
    found = anomaly_named(verdict, "cause-missed")
    assert "after the read of 50 from key 1" in found.explanation
    found = anomaly_named(verdict, "WriteCOInitRead")
    assert "the read of 50 from key 1" in found.explanation


def test_an_indirect_cause_breaks_only_causal_consistency():
    world = chain(20).do(0, "write", [1, 50]).do(1, "read", [1, 50]).do(1, "write", [2, 51])
    world.do(2, "read", [2, 51]).do(2, "write", [3, 52]).do(3, "read", [3, 52]).do(3, "read", [1, None])
    verdict = judge(world.ops)
    assert broken(verdict) - {"eventual"} == {"causal", "sequential", "linearizable"}
    text = anomaly_named(verdict, "WriteCOInitRead").explanation
    assert text.count("saw the value of") == 3


def test_a_value_that_a_cause_had_replaced():
    world = Registers().do(0, "write", [1, 50]).do(1, "cas", [1, [50, 51]]).do(1, "write", [2, 60])
    verdict = judge(world.do(2, "read", [2, 60]).do(2, "read", [1, 50]).ops)
    text = anomaly_named(verdict, "WriteCORead").explanation
    assert "but the cas from 50 to 51" in text


def test_writes_that_depend_on_each_other():
    world = Registers().begin(0, "read", [1, None]).begin(1, "read", [2, None]).end(0, [1, 51]).end(1, [2, 50])
    verdict = judge(world.do(0, "write", [2, 50]).do(1, "write", [1, 51]).ops)
    assert verdict.models["causal"] is False
    found = anomaly_named(verdict, "CyclicCO")
    assert len(found.ops) == 4
    assert "cycle" in verdict.note


def test_two_processes_that_miss_each_others_writes_are_not_sequential():
    """The store buffer: causal, but no order of all operations."""
    world = chain(20).begin(0, "write", [1, 50]).begin(1, "write", [2, 51]).end(0).end(1)
    world.begin(0, "read", [2, None]).begin(1, "read", [1, None]).end(0, [2, None]).end(1, [1, None])
    verdict = judge(world.ops)
    assert broken(verdict) - {"eventual"} == {"sequential", "linearizable"}
    found = anomaly_named(verdict, "non-sequential")
    assert found.explanation.count("did not see") == 2
    assert len(found.ops) == 4


def test_two_readers_that_see_writes_in_different_orders_are_not_sequential():
    world = Registers()
    for process in range(4):
        world.do(process, "write", [process, 100 + process])
    world.begin(0, "write", [9, 1]).begin(1, "write", [9, 2]).end(0).end(1)
    for process, values in ((2, (1, 2)), (3, (2, 1))):
        for value in values:
            world.do(process, "read", [9, value])
    verdict = judge(world.ops, "sequential")
    assert verdict.valid is False
    found = anomaly_named(verdict, "non-sequential")
    assert len(found.ops) == 6


def test_a_stale_read_that_no_process_can_detect_is_sequential():
    world = chain(5).do(0, "write", [1, 50]).do(1, "read", [1, None]).do(1, "read", [1, 50])
    verdict = judge(world.ops, "sequential")
    assert verdict.valid is True
    assert broken(verdict) - {"eventual"} == {"linearizable"}


# When all is over.


def test_final_reads_that_differ():
    world = Registers().begin(0, "write", 1).begin(1, "write", 2).end(0).end(1).do(2, "read", 1).do(3, "read", 2)
    verdict = judge(world.ops)
    found = anomaly_named(verdict, "not-converged")
    assert verdict.models["eventual"] is False
    assert found.ops == [4, 6]


@pytest.mark.parametrize("count", [1, 20])
def test_final_reads_of_an_overwritten_value(count):
    world = Registers()
    for value in range(count):
        world.do(0, "write", value)
    verdict = judge(world.do(0, "write", 99).do(1, "read", count - 1).do(2, "read", count - 1).ops)
    found = anomaly_named(verdict, "stale-final-read")
    assert "the write of 99" in found.explanation
    assert verdict.models["eventual"] is False


@st.composite
def writes_and_final_reads(draw):
    """Draw concurrent writes, some of unknown outcome, followed by sequential reads."""
    world, keys = Registers(), [0, 1]
    for _ in range(draw(st.integers(1, 12))):
        process = draw(st.integers(0, 2))
        if process not in world.open:
            world.begin(process, "write", [draw(st.sampled_from(keys)), draw(st.integers(0, 4))])
        else:
            world.end(process)
    unknown = draw(st.booleans())
    for process in list(world.open):
        world.end(process, kind="info" if unknown else "ok")
    for process in range(10, 10 + draw(st.integers(1, 4))):
        key = draw(st.sampled_from(keys))
        written = [op.value[1] for op in world.ops if op.type == "invoke" and op.f == "write" and op.value[0] == key]
        world.do(process, "read", [key, draw(st.sampled_from([None, *written]))])
    return world.ops


@pytest.mark.long
@settings(max_examples=examples(250), derandomize=True, deadline=None)
@given(writes_and_final_reads())
def test_final_reads_may_show_any_of_the_last_concurrent_writes(ops):
    """Without other reads this is linearizability. Only writes of unknown outcome may make it unknown."""
    held = linearizable(done(ops))
    has_unknown = any(op.type == "info" for op in ops)
    assert judge(ops).models["eventual"] in ((held, "unknown") if has_unknown else (held,))


def test_reads_before_the_faults_were_healed_may_differ():
    world = Registers().nemesis("start-partition").do(0, "write", 1).do(0, "write", 2).do(1, "read", 1)
    assert judge(world.ops).models["eventual"] == "unknown"
    assert judge(world.nemesis("heal-all").do(1, "read", 2).ops).models["eventual"] is True


def test_reads_under_a_fault_after_the_healing_may_differ():
    world = Registers().nemesis("start-partition").nemesis("stop-partition").do(0, "write", 1).do(0, "write", 2)
    world.nemesis("start-partition").do(1, "read", 2).do(1, "read", 1)
    assert judge(world.ops).models["eventual"] == "unknown"
    assert judge(world.nemesis("stop-partition").do(1, "read", 2).do(2, "read", 1).ops).models["eventual"] is False
    assert judge(world.do(1, "read", 1).ops).models["eventual"] is False


def test_without_final_reads_eventual_consistency_is_unknown():
    world = Registers().do(0, "write", 1).do(1, "read", None).do(0, "write", 2)
    verdict = judge(world.ops)
    assert verdict.models["eventual"] == "unknown"
    assert "no read began" in verdict.note


def test_a_write_of_unknown_outcome_may_come_between_final_reads():
    world = (
        Registers()
        .do(9, "write", 7, kind="info")
        .do(0, "write", 1)
        .do(0, "write", 2)
        .do(1, "read", 1)
        .do(0, "write", 3)
    )
    verdict = judge(world.do(1, "read", 3).do(1, "read", 7).ops)
    assert verdict.models["linearizable"] is False
    assert verdict.models["eventual"] == "unknown"


def test_repeated_values_make_causal_consistency_unknown():
    world = (
        Registers()
        .do(0, "write", 1)
        .do(0, "write", 2)
        .do(0, "write", 1)
        .do(0, "write", 3)
        .do(1, "read", 3)
        .do(1, "read", 1)
    )
    verdict = judge(world.ops)
    assert verdict.models["causal"] == "unknown"
    assert "more than once" in verdict.note


def test_repeated_values_of_one_key_do_not_hide_anomalies_of_another():
    world = Registers().do(0, "write", [1, 1]).do(0, "write", [1, 1]).do(0, "read", [1, 1])
    verdict = judge(world.do(2, "write", [2, 50]).do(2, "read", [2, None]).ops)
    assert broken(verdict) - {"eventual"} == {"read-your-writes", "causal", "sequential", "linearizable"}
    assert verdict.models["monotonic-reads"] == "unknown"


@pytest.mark.parametrize(
    ("before", "after", "reason"),
    [
        (["start-partition"], ["settle"], "a fault was not healed"),
        (["start-partition"], ["heal-all", "settle"], "no read began after"),
        (["start-partition", "heal-all"], ["settle"], "further steps on the cluster"),
        ([], ["settle"], "further steps on the cluster"),
    ],
)
def test_a_step_of_the_harness_is_not_called_an_unhealed_fault(before, after, reason):
    world = Registers().do(0, "write", 1).do(1, "read", None).do(0, "write", 2)
    for name in before:
        world.nemesis(name)
    world.do(1, "read", 2)
    for name in after:
        world.nemesis(name)
    verdict = judge(world.ops)
    assert verdict.models["eventual"] == "unknown"
    assert reason in verdict.note
