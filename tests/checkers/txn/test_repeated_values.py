"""Values that were written to a key more than once, so that a read does not identify its writer."""

import random

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from quorumquake.checkers.models import VISIBLE
from tests.checkers.txn.brute import choices, transactions, verdicts
from tests.checkers.txn.txn_sim import NAMES, Chaos, guesses
from tests.checkers.txn.txns import Txns, judge
from tests.support.properties import examples

FAMILIES = ("list-append", "rw-register")


def draw(seed, family, source, size=5):
    """Draw a small history of few values."""
    rng = random.Random(seed)
    if source == "guesses":
        ops = guesses(rng, family, rng.randint(2, size), rng.randint(1, 2))
    else:
        ops = Chaos(rng, family, source, rng.randint(2, size), rng.randint(1, 2)).draw()
    values = rng.randint(1, 3)

    def fewer(what):
        if isinstance(what, list):
            return [fewer(each) for each in what]
        return None if what is None else what % values

    return [op.replace(value=[[f, key, fewer(what)] for f, key, what in op.value]) for op in ops]


@pytest.mark.long
@settings(max_examples=examples(150), deadline=None, derandomize=True)
@given(st.integers(0, 2**32), st.sampled_from(FAMILIES), st.sampled_from([*NAMES, "guesses"]))
def test_a_model_holds_exactly_where_some_choice_of_the_writers_satisfies_it(seed, family, source):
    ops = draw(seed, family, source)
    assume(choices(transactions(ops), family == "list-append") <= 200)  # brute force tries all of them
    assert judge(ops, family).models == verdicts(ops, family)


def stale_read(family):
    """Write 7 twice, then read an old value, whichever write of 7 it shows."""
    if family == "list-append":
        return Txns(family).txn(1, "a x 7").txn(2, "a x 7").txn(3, "r x [7 7]").txn(4, "r x [7]")
    return Txns(family).txn(1, "w x 7").txn(2, "w x 7").txn(3, "r x 7; w x 8").txn(4, "r x 7")


@pytest.mark.long
@pytest.mark.parametrize("family", FAMILIES)
def test_an_anomaly_of_every_choice_is_reported_once(family):
    verdict = stale_read(family).judge()
    assert verdict.counts == {"G-single-realtime": 1}
    (anomaly,) = verdict.anomalies
    broken = {model for model, valid in verdict.models.items() if valid is False}
    assert set(anomaly.rules_out) == broken.difference(VISIBLE)
    assert "The explanation assumes a writer for each read" in anomaly.explanation


@pytest.mark.parametrize("family", FAMILIES)
def test_a_search_that_runs_out_of_time_is_unknown(family):
    verdict = stale_read(family).judge(deadline=-1.0)
    assert verdict.valid == "unknown"
    assert "ran out of time" in verdict.note
