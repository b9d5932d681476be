"""The checker against a judge that tries all orders, on random small histories of a bank that may misbehave."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.bank.strict_serializability import StrictSerializability
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from tests.checkers.bank.bank_sim import Chaos, explainable
from tests.support import properties
from tests.support.properties import examples

SEEDS = st.integers(0, 2**32)


def draw(seed, wild):
    rng = random.Random(seed)
    return Chaos(rng, rng.randint(1, 7), wild).draw()


def judge(ops):
    return StrictSerializability().check(History.from_ops(ops, BANK_ENCODER), CheckContext())


@settings(max_examples=examples(350), deadline=None, derandomize=True)
@given(SEEDS, st.sampled_from([0, 5, 15, 30]))
def test_a_history_is_valid_if_and_only_if_some_order_explains_it(seed, wild):
    ops = draw(seed, wild)
    assert judge(ops).valid is explainable(ops)


@pytest.mark.long
def test_further_histories_agree():
    verdicts = set()
    for seed in range(250 * properties.SEEDS):
        ops = draw(seed, (0, 5, 15, 30)[seed % 4])
        valid = explainable(ops)
        assert judge(ops).valid is valid, seed
        verdicts.add(valid)
    assert verdicts == {True, False}


@pytest.mark.long
@settings(max_examples=examples(200), deadline=None, derandomize=True)
@given(SEEDS)
def test_every_anomaly_has_operations_and_an_explanation(seed):
    ops = draw(seed, 30)
    verdict = judge(ops)
    assert set(verdict.counts) == {anomaly.name for anomaly in verdict.anomalies}
    for anomaly in verdict.anomalies:
        assert {ops[index].type for index in anomaly.ops} == {"invoke"}
        assert anomaly.explanation.startswith(anomaly.name)
        assert "strict-serializable" in anomaly.rules_out
        for edge, following in zip(anomaly.cycle, [*anomaly.cycle[1:], *anomaly.cycle[:1]], strict=True):
            assert edge.target == following.source
            assert edge.why in anomaly.explanation
