"""The comparison of a library's results and writes with what has passed the tap."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.library.review import judge_again
from quorumquake.cluster.tikv.clients.tap.audit import Answers, find_wrong_writes
from quorumquake.cluster.tikv.clients.tap.questions import ScannedRange, TapReport
from quorumquake.harness.records.library import Mistake
from tests.support.properties import examples

KEYS = st.sampled_from([b"a", b"b", b"c", b"d", b"e", b"f"])
DATA = st.dictionaries(KEYS, st.sampled_from([b"1", b"2"]))


def answers_of(**report):
    answers = Answers()
    answers.add(TapReport(**report))
    return answers


def accuses(wrong, name="wrong-result", kind="scan"):
    """Return whether there is an accusation. The check must uphold it."""
    if wrong is not None:
        mistake = Mistake(name, kind, wrong.text, facts=wrong.facts)
        assert judge_again(mistake) == mistake
    return wrong is not None


@settings(max_examples=examples(200))
@given(DATA, st.dictionaries(KEYS, st.sampled_from([b"own", None])), KEYS, st.integers(1, 7), st.booleans())
def test_a_scan_passes_only_with_the_right_result(stored, own, border, limit, reverse):
    low = sorted(pair for pair in stored.items() if pair[0] < border)
    high = sorted(stored.items() - low)
    answers = answers_of(scans=[ScannedRange(b"a", border, low), ScannedRange(border, b"", high)])
    answers.own = own
    everything = sorted((pair for pair in (stored | own).items() if pair[1]), reverse=reverse)
    right = everything[:limit]
    results = [right, everything, right[::-1], right * 2, sorted(stored.items(), reverse=reverse)[:limit]]
    results += [(everything[:at] + everything[at + 1 :])[:limit] for at in range(len(everything))]
    results += [[(key, b"other") for key, _ in right]]
    for result in results:
        assert accuses(answers.check_scan(b"a", b"", limit, result, reverse=reverse)) == (result != right), result


def test_a_scan_must_not_skip_a_region_or_a_locked_key():
    answers = answers_of(scans=[ScannedRange(b"a", b"c"), ScannedRange(b"c\0", b"e")])
    assert accuses(answers.check_scan(b"a", b"e", 9, []))
    answers.add(TapReport(reads=[(b"c", None)]))
    assert not answers.check_scan(b"a", b"e", 9, [])
    assert accuses(answers.check_scan(b"a", b"f", 9, []))


def test_wrong_answers_of_a_store_are_left_to_the_checkers():
    twice = [(b"b", b"1"), (b"b", b"1")]
    assert not answers_of(scans=[ScannedRange(b"a", b"c", twice)]).check_scan(b"a", b"c", 9, twice)
    changing = [(b"k", b"1"), (b"k", None)]
    assert not answers_of(reads=changing).check_values(changing)


def test_a_lock_must_not_return_the_value_of_the_snapshot():
    answers = answers_of(reads=[(b"k", b"old")], locked=[(b"k", b"new")])
    assert accuses(answers.check_locked(b"k", b"old"))
    assert not answers.check_locked(b"k", b"new")


@pytest.mark.parametrize(
    ("writes", "is_committed", "kinds"),
    [
        ([(b"a", "insert", b"1"), (b"b", "delete", b""), (b"c", "lock", b"")], True, []),
        ([(b"a", "insert", b"1")], False, []),
        ([(b"a", "insert", b"1")], True, ["dropped-write", "dropped-check"]),
        ([(b"a", "put", b"1")], False, ["dropped-check"]),
        ([(b"a", "insert", b"2")], False, ["changed-write"]),
        ([(b"c", "delete", b"")], False, ["changed-write"]),
        ([(b"b", "lock", b"")], False, ["dropped-write"]),
    ],
)
def test_prewrites_must_be_what_the_transaction_asked_for(writes, is_committed, kinds):
    asked, guards = {b"a": b"1", b"b": None}, {b"a": "insert", b"c": "lock"}
    wrong = find_wrong_writes(asked, guards, TapReport(writes=writes), is_committed=is_committed)
    assert [kind for kind, case in wrong if accuses(case, "wrong-write", kind)] == kinds


def test_the_facts_of_long_scans_and_values_stay_short():
    pairs = [(b"%05d" % number, b"v" * 100_000) for number in range(100)]
    answers = answers_of(scans=[ScannedRange(key, key + b"\0", [(key, value)]) for key, value in pairs])
    for wrong in (
        answers.check_scan(b"", b"", 9999, [*pairs[:90], *pairs[89:]]),
        answers.check_scan(b"00090", b"", 9999, pairs[90:91]),
        answers.check_scan(b"00000", b"", 9999, pairs),
        answers.check_values([(b"00000", b"v" * 99_999 + b"w")]),
    ):
        assert accuses(wrong)
        assert len(str(wrong.facts)) < 600
