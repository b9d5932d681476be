"""Registers in transactions that do not begin with nil: the value is given, or follows from what was read."""

import random
from itertools import product

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from msgspec import UNSET

from quorumquake.checkers.models import TRANSACTIONAL
from tests.checkers.txn.brute import choices, transactions, verdicts
from tests.checkers.txn.txn_sim import NAMES, Chaos, guesses
from tests.checkers.txn.txns import Txns, judge
from tests.support.properties import examples

FAMILY = "rw-register"


def draw(seed, source, initial):
    """Draw a small history of a few values, or of unique ones, in which ok reads of nil return the initial value."""
    rng = random.Random(seed)
    if source == "guesses":
        ops = guesses(rng, FAMILY, rng.randint(2, 4), rng.randint(1, 2))
    else:
        ops = Chaos(rng, FAMILY, source, rng.randint(2, 4), rng.randint(1, 2)).draw()
    values = rng.choice((2, 3, 1000))

    def other(op, f, value):
        if value is None:
            return initial if f == "r" and op.type == "ok" else None
        return value % values

    return [op.replace(value=[[f, key, other(op, f, value)] for f, key, value in op.value]) for op in ops]


def places_of(ops, initial):
    """Return where the initial value was read."""
    return [
        (at, place)
        for at, op in enumerate(ops)
        for place, (f, _, value) in enumerate(op.value)
        if op.type == "ok" and f == "r" and value == initial
    ]


def expected(ops, initial):
    """Return whether each model holds if some of the reads of this value saw the initial one: try all choices."""
    places = places_of(ops, initial)
    found = dict.fromkeys(TRANSACTIONAL, False)
    for choice in product((False, True), repeat=len(places)):
        began = {place for place, is_initial in zip(places, choice, strict=True) if is_initial}
        changed = [
            op.replace(
                value=[
                    [f, key, None if (at, place) in began else value] for place, (f, key, value) in enumerate(op.value)
                ]
            )
            for at, op in enumerate(ops)
        ]
        assume(choices(transactions(changed), lists=False) <= 50)  # brute force tries all of them
        found = {model: found[model] or holds for model, holds in verdicts(changed, FAMILY).items()}
    return found


@settings(max_examples=examples(70), deadline=None, derandomize=True)
@given(st.integers(0, 2**32), st.sampled_from([*NAMES, "guesses"]), st.sampled_from([0, 1, 5000]))
def test_given_values_agree_with_all_choices_of_the_reads_that_saw_them(seed, source, initial):
    ops = draw(seed, source, initial)
    assume(len(places_of(ops, initial)) <= 3)
    assert judge(ops, FAMILY, initial=initial).models == expected(ops, initial)


@pytest.mark.parametrize(
    ("history", "counts", "assumed"),
    [
        (Txns(FAMILY).txn(1, "r x 0; w x 1").txn(2, "r x 1; r y 0"), {}, "initial value 0 assumed"),
        # The same value is written later, to the key or to another one.
        (Txns(FAMILY).txn(1, "r x 0; r y 0").txn(2, "w x 0").txn(3, "r x 0"), {}, "initial value 0 assumed"),
        (
            Txns(FAMILY).txn(1, "r x 0; w x 1").txn(1, "w x 0").txn(1, "w x 1").txn(2, "r x 1"),
            {},
            "initial value 0 assumed",
        ),
        # A read after a write is stale, whatever the value.
        (
            Txns(FAMILY).txn(2, "r x 0").txn(1, "w x 1").txn(2, "r x 0"),
            {"G-single-realtime": 1},
            "initial value 0 assumed",
        ),
        (
            Txns(FAMILY).txn(1, "w x 1").txn(2, "r x 0"),
            {"garbage-read": 1},
            "although 0 was read before any write of it",
        ),
        (
            Txns(FAMILY).txn(1, "r x 1").txn(1, "w x 1"),
            {"G1c-process": 1},
            "although 1 was read before any write of it",
        ),
        (
            Txns(FAMILY).txn(1, "r x nil").txn(1, "r y 0"),
            {"garbage-read": 1},
            "initial value nil assumed, although ",
        ),
        (Txns(FAMILY).txn(1, "r x 5").txn(1, "r y 0"), {"garbage-read": 2}, "initial value nil assumed, although "),
        (Txns(FAMILY).txn(1, "w x 1", kind="fail").txn(1, "r x 1"), {"G1a": 1}, None),
    ],
)
def test_one_value_that_nobody_wrote_is_the_initial_one(history, counts, assumed):
    verdict = judge(history.ops, FAMILY, initial=UNSET)
    assert verdict.valid is (counts == {})
    assert verdict.counts == counts
    assert (assumed in verdict.assumed[0]) if assumed else verdict.assumed == []


@pytest.mark.parametrize(
    "history",
    [
        Txns(FAMILY).txn(1, "w x 7", kind="fail").txn(2, "r x 7; r y 7"),
        Txns(FAMILY).txn(1, "w x 7").txn(2, "r y 7"),
        Txns(FAMILY).txn(1, "w x 7; r y 7"),
        Txns(FAMILY).txn(1, "w x 7; w x 8").txn(2, "r y 7"),
        Txns(FAMILY).txn(1, "w x 1").txn(2, "r x 7"),
    ],
)
def test_a_value_that_only_a_refused_assumption_explains_is_unknown(history):
    verdicts = [judge(history.ops, FAMILY, initial=value, models=("serializable",)) for value in (UNSET, 7, None)]
    assert [verdict.valid for verdict in verdicts] == ["unknown", True, False]
    assert "--initial" in verdicts[0].note


def test_an_initial_value_can_be_a_text():
    ops = Txns(FAMILY).txn(1, "r x a; w x b").txn(2, "r x b; r y a").ops
    assert judge(ops, FAMILY, initial="a").valid is True
    assert judge(ops, FAMILY, initial="c").counts == {"garbage-read": 2}
    assert judge(ops, FAMILY).counts == {"garbage-read": 2}
