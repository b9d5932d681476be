"""A process that goes on after an ``info`` keeps the order of its completed operations, and the ``info`` stays open."""

import random

import msgspec
import pytest

from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from quorumquake.harness.history.source import Source
from tests.checkers.register.brute import Causality, done, sequential, without_unseen
from tests.checkers.register.writing import Registers
from tests.checkers.txn.brute import verdicts
from tests.checkers.txn.txns import Txns
from tests.support.properties import examples


def judge(ops, kind):
    source = Source.of(b"\n".join(map(msgspec.json.encode, ops)), "it")
    (checker,) = KINDS[kind].checkers()
    return checker.check(History.load(source, KINDS[kind].encoder()), CheckContext(models=KINDS[kind].models))


def registers(rng, *, unique):
    """Draw operations of two or three processes, many of them ``info``. Reads return any value written so far."""
    world, held, processes = Registers(), {0: [None], 1: [None]}, rng.randint(2, 3)
    for number in range(rng.randint(4, 9)):
        process, key, f = rng.randrange(processes), rng.randrange(2), rng.choice(["read", "read", "write", "cas"])
        seen, new = rng.choice(held[key][-3:]), number if unique else rng.randrange(2)
        value = {"read": seen, "write": new, "cas": [seen, new]}[f]
        world.do(process, f, [key, value], "info" if rng.random() < (0.1 if f == "read" else 0.5) else "ok")
        held[key] += [new] * (f != "read")
    return world.ops


def test_registers_agree_with_the_definitions():
    for seed in range(examples(400)):
        ops = registers(random.Random(seed), unique=seed % 4 > 0)
        models = judge(ops, "register").models
        assert models["sequential"] is sequential(done(ops)), seed
        if seed % 4:
            truth = Causality(without_unseen(done(ops)))
            expected = {"causal": truth.causal(), **truth.guarantees()}
            assert {model: models[model] for model in expected} == expected, seed


def test_transactions_agree_with_the_definitions():
    for seed in range(examples(100)):
        rng = random.Random(seed)
        world, held = Txns("rw-register"), {"x": ["nil"], "y": ["nil"]}
        for number in range(5):
            read, written = rng.choice("xy"), rng.choice("xy")
            parts = rng.choice([slice(0, 1), slice(1, 2), slice(0, 2)])
            text = ";".join([f"r {read} {rng.choice(held[read])}", f"w {written} {number}"][parts])
            held[written] += [number] * ("w" in text)
            world.txn(rng.randrange(2), text, "info" if rng.random() < 0.4 else "ok")
        assert judge(world.ops, "rw-register").models == verdicts(world.ops, "rw-register"), seed


@pytest.mark.parametrize("between", [("read", None), ("write", 2), ("cas", [1, 2])])
def test_an_info_does_not_excuse_a_missed_own_write(between):
    world = Registers().do(0, "write", 1).do(0, *between, "info").do(0, "read", None)
    assert judge(world.ops, "register").models["read-your-writes"] is False


def test_an_info_follows_the_earlier_operations_and_precedes_no_later_one():
    world = Registers().do(0, "write", ["x", 1]).do(0, "write", ["y", 2], "info").do(0, "read", ["y", None])
    assert judge(world.do(1, "read", ["y", 2]).ops, "register").models["linearizable"] is True
    verdict = judge(world.do(1, "read", ["x", None]).ops, "register")
    assert verdict.models["monotonic-writes"] is False
    assert any("process 0 did the write of 1" in anomaly.explanation for anomaly in verdict.anomalies)


def test_an_info_does_not_excuse_a_missed_own_append():
    models = judge(
        Txns().txn(0, "a x 1").txn(0, "a y 1", "info").txn(0, "r x []").txn(1, "r x [1]").ops, "list-append"
    ).models
    assert (models["serializable"], models["strong-session-read-atomic"]) == (True, False)
