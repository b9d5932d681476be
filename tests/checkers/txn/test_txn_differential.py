"""The checkers against judges that try all orders, snapshots and version orders, on random small histories."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.models import (
    STRICT_SERIALIZABLE,
    STRONG_TRANSACTIONAL_CAUSAL,
    TRANSACTIONAL,
    VISIBLE,
    stronger,
)
from tests.checkers.txn.brute import counting, realtime_order, serializable, snapshot_isolation, transactions, verdicts
from tests.checkers.txn.txn_sim import NAMES, Chaos, guesses
from tests.checkers.txn.txns import judge
from tests.support import properties
from tests.support.properties import examples

SEEDS = st.integers(0, 2**32)
FAMILIES = ("list-append", "rw-register")
SOURCES = (*NAMES, "guesses")


def draw(seed, family, source, size=6):
    rng = random.Random(seed)
    if source == "guesses":
        return guesses(rng, family, rng.randint(2, size), rng.randint(1, 3))
    return Chaos(rng, family, source, rng.randint(1, size)).draw()


@settings(max_examples=examples(350), deadline=None, derandomize=True)
@given(SEEDS, st.sampled_from(FAMILIES), st.sampled_from(SOURCES))
def test_every_model_agrees_with_its_definition(seed, family, source):
    ops = draw(seed, family, source)
    assert judge(ops, family).models == verdicts(ops, family)


@pytest.mark.long
@settings(max_examples=examples(120), deadline=None, derandomize=True)
@given(SEEDS, st.sampled_from(FAMILIES))
def test_causes_over_three_keys_agree_with_the_definitions(seed, family):
    """With two keys, nearly all that breaks causal consistency also breaks read atomicity."""
    rng = random.Random(seed)
    ops = guesses(rng, family, rng.randint(3, 5), keys=3)
    models, expected = judge(ops, family, models=VISIBLE).models, verdicts(ops, family)
    assert {model: models[model] for model in VISIBLE} == {model: expected[model] for model in VISIBLE}


def longer(rng, family, source):
    """A history of dozens of transactions, in which a few may have read what another read of the key has shown."""
    ops = Chaos(rng, family, source, rng.randint(10, 40), rng.randint(1, 4)).draw()
    reads = [(at, key, value) for at, op in enumerate(ops) if op.type == "ok" for f, key, value in op.value if f == "r"]
    for _ in range(rng.randint(0, 2) if reads else 0):
        at, key, _ = rng.choice(reads)
        other = rng.choice([value for _, own, value in reads if own == key])
        value = [[f, k, other if f == "r" and k == key else what] for f, k, what in ops[at].value]
        ops[at] = ops[at].replace(value=value)
    return ops


@pytest.mark.long
@settings(max_examples=examples(150), deadline=None, derandomize=True)
@given(SEEDS, st.sampled_from(FAMILIES), st.sampled_from(["sound", "isolated"]))
def test_longer_histories_agree_with_the_definitions(seed, family, source):
    ops = longer(random.Random(seed), family, source)
    models = judge(ops, family).models
    # Those that count are the same for both; trying all subsets of those of unknown outcome would take too long.
    txns = sorted(counting(transactions(ops), family == "list-append"), key=lambda txn: txn.number)
    for model, allows in (("strict-serializable", serializable), ("strong-snapshot-isolation", snapshot_isolation)):
        assert models[model] is allows(txns, family == "list-append", realtime_order), model


@pytest.mark.long
@pytest.mark.parametrize("family", FAMILIES)
def test_further_histories_agree(family):
    for seed in range(60 * properties.SEEDS):
        ops = draw(seed, family, SOURCES[seed % len(SOURCES)], 7)
        assert judge(ops, family).models == verdicts(ops, family), seed


@pytest.mark.long
@settings(max_examples=examples(100), deadline=None, derandomize=True)
@given(SEEDS, st.sampled_from(FAMILIES), st.sampled_from(SOURCES), st.sampled_from(TRANSACTIONAL))
def test_a_broken_model_breaks_all_stronger_ones(seed, family, source, model):
    ops = draw(seed, family, source)
    valid = judge(ops, family, models=(model,)).valid
    assert valid in (True, False)
    for above in stronger(model):
        assert valid or judge(ops, family, models=(above,)).valid is False


@pytest.mark.long
@settings(max_examples=examples(120), deadline=None, derandomize=True)
@given(SEEDS, st.sampled_from(FAMILIES), st.sampled_from(SOURCES))
def test_every_broken_model_has_an_anomaly(seed, family, source):
    ops = draw(seed, family, source)
    # Missed writes are explained only if a model of VISIBLE is asked for.
    verdict = judge(ops, family, models=(STRICT_SERIALIZABLE, STRONG_TRANSACTIONAL_CAUSAL))
    assert set(verdict.counts) == {anomaly.name for anomaly in verdict.anomalies}
    ruled_out = {model for anomaly in verdict.anomalies for model in anomaly.rules_out}
    broken = {model for model, valid in verdict.models.items() if not valid}
    assert ruled_out == broken
    for anomaly in verdict.anomalies:
        assert all(ops[index].type == "invoke" for index in anomaly.ops)
        assert all(f"T{index} (index {index}, " in anomaly.explanation for index in anomaly.ops[:4])
