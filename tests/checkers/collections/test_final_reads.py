"""Collections are valid only if reads follow the writes, and eventually consistent only by their final reads."""

import pytest

from quorumquake.checkers.kinds import COUNTER, QUEUE, SET
from quorumquake.harness.core.op import NEMESIS, Op
from tests.checkers.collections.writing import Writer, judge

BOTH = pytest.mark.parametrize(("kind", "before", "after"), [(SET, [], [2]), (COUNTER, 0, 2)], ids=["set", "counter"])


@BOTH
def test_adds_that_no_read_follows_are_unknown(kind, before, after):
    world = Writer().do(1, "read", None, before).do(0, "add", 2).do(1, "read", kind="info")
    assert judge(kind, world.ops).valid == "unknown"
    assert judge(kind, world.do(2, "read", None, after).ops).valid is True
    for found, valid in ((before, "unknown"), (after, True)):
        assert judge(kind, Writer().begin(1, "read").do(0, "add", 2).end(1, found).ops).valid == valid


@BOTH
def test_each_key_needs_such_a_read(kind, before, after):
    world = Writer().do(0, "read", ["b", None], ["b", before]).do(0, "add", ["b", 2]).do(0, "add", ["a", 2])
    verdict = judge(kind, world.do(0, "read", ["a", None], ["a", after]).ops)
    assert (verdict.valid, verdict.note[:6]) == ("unknown", "key b:")
    verdict = judge(kind, world.do(0, "read", ["b", None], ["b", after]).do(0, "add", ["a", 3]).ops)
    assert (verdict.valid, verdict.assumed) == (True, ["no final read, so the last adds were not checked"])


def test_a_queue_of_which_nothing_came_out_is_unknown():
    assert judge(QUEUE, Writer().do(1, "drain", None, []).do(0, "enqueue", 1).ops).valid == "unknown"


@BOTH
@pytest.mark.parametrize(
    ("reads", "valid"),  # the process, whether it lags (-) or not (+), and whether it is marked as final (!)
    [
        ("1- 2+! 3+!", True),
        ("1- 2-! 3+!", False),
        ("1+! 2-", None),
        ("1- 1+", True),
        ("1- 2+", "unknown"),
        ("1+ 2-", False),
    ],
)
def test_eventual_consistency(kind, before, after, reads, valid):
    world = Writer().do(0, "add", 2)
    for read in reads.split():
        world.do(int(read[0]), "read", None, after if "+" in read else before)
        if "!" in read:
            world.ops[-2] = world.ops[-2].replace(ext={"final?": True})
    if valid is None:  # the last read of a set must have all elements under every model
        valid = kind is COUNTER
    verdict = judge(kind, world.ops, "eventual")
    assert verdict.valid == verdict.models["eventual"] == valid


def test_an_eventual_counter_needs_a_final_read_and_possible_sums():
    world = Writer().do(0, "add", 2).do(1, "read", None, 2).do(0, "add", 4)
    assert judge(COUNTER, world.ops, "eventual").valid == "unknown"
    assert judge(COUNTER, world.do(1, "read", None, 3).do(1, "read", None, 6).ops, "eventual").valid is False


@pytest.mark.parametrize("key", [lambda value: value, lambda value: ["x", value]])
def test_a_counter_may_lag_until_the_faults_are_healed(key):
    world = Writer()
    world.ops.append(Op(0, 0, NEMESIS, "info", "start-partition"))
    world.do(0, "add", key(2)).do(1, "read", key(None), key(0))
    assert judge(COUNTER, world.ops, "eventual").valid == "unknown"
    world.ops.append(Op(5, 5000, NEMESIS, "info", "stop-partition"))
    assert judge(COUNTER, world.ops, "eventual").valid == "unknown"
    assert judge(COUNTER, world.do(1, "read", key(None), key(0)).ops, "eventual").valid is False
