"""Whatever stands in a history: it gets a verdict."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.core.op import Op
from tests.checkers.txn.txns import judge
from tests.support.properties import examples

KEYS = st.sampled_from([0, 0, 0, "a", True, None, -5])
VALUES = st.sampled_from([1, 2, 3, 4, 5, 1.0, True, "a", 2**40, -1])


def micro_ops(family):
    read = st.lists(VALUES | st.none(), max_size=4) | st.none() if family == "list-append" else VALUES | st.none()
    write = "append" if family == "list-append" else "w"
    return st.tuples(st.just("r"), KEYS, read) | st.tuples(st.just(write), KEYS, VALUES)


@st.composite
def histories(draw, family):
    """Each operation is invoked with what its completion says, so that the two fit; overlapping or not."""
    values = draw(st.lists(st.lists(micro_ops(family), max_size=4), min_size=1, max_size=7))
    rng = random.Random(draw(st.integers(0, 2**32)))
    ops = []
    waiting = [(process, [list(each) for each in value]) for process, value in enumerate(values)]
    running = []
    while waiting or running:
        if waiting and (not running or rng.random() < 0.5):
            running.append(waiting.pop(0))
            process, value = running[-1]
            ops.append((process, "invoke", [[f, key, None if f == "r" else what] for f, key, what in value]))
        else:
            process, value = running.pop(rng.randrange(len(running)))
            ops.append((process, rng.choice(["ok", "ok", "ok", "info", "fail"]), value))
    keep = rng.randint(1, len(ops))
    return [Op(0, 0, process, kind, "txn", value) for process, kind, value in ops[:keep]]


def decided(ops, family):
    verdict = judge(ops, family)
    assert verdict.valid is (not verdict.anomalies)
    assert all(anomaly.explanation.startswith(anomaly.name) for anomaly in verdict.anomalies)


@pytest.mark.long
@settings(max_examples=examples(200), deadline=None, derandomize=True)
@given(st.data(), st.sampled_from(["list-append", "rw-register"]))
def test_unusual_values_are_accepted(data, family):
    decided(data.draw(histories(family)), family)


@pytest.mark.parametrize("family", ["list-append", "rw-register"])
def test_an_empty_history(family):
    verdict = judge([Op(0, 0, "nemesis", "info", "start-kill"), Op(0, 0, "nemesis", "info", "start-kill")], family)
    assert verdict.valid is True
    assert judge([Op(0, 0, 0, "invoke", "txn", [])], family).valid is True
