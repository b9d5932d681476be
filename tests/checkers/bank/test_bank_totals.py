"""Banks without versions: all reads show one total, no balance is below zero or missing."""

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.evidence import run_checks
from quorumquake.checkers.kind_detection import detect_kind
from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from tests.checkers.collections.writing import Writer

BANK = KINDS["bank-totals"]
FINE = {"0": 10, "1": 20}


def transfer(writer, amount=3):
    return writer.do(0, "transfer", {"from": 0, "to": 1, "amount": amount})


def bank(*reads):
    writer = transfer(Writer())
    for process, each in enumerate(reads):
        writer.do(process, "read", None, each)
    return writer.ops


def judge(ops):
    [verdict] = run_checks(BANK.checkers(), History.from_ops(ops, BANK.encoder()), CheckContext())
    return verdict


def test_the_kind_is_detected():
    assert detect_kind(bank(FINE)) is BANK
    assert detect_kind(bank([10, 20])) is BANK


def test_reads_with_equal_totals_are_valid():
    verdict = judge(bank(FINE, {"1": 20, "0": 10}, [10, 20]))
    assert (verdict.valid, verdict.models) == (True, {})


@pytest.mark.parametrize("place", [0, 2, 4])
def test_a_read_with_a_different_total_is_found(place):
    reads = [FINE] * 4
    reads.insert(place, {"0": 7, "1": 20})
    verdict = judge(bank(*reads))
    assert verdict.valid is False
    [found] = verdict.anomalies
    assert found.name == "wrong-total"
    assert found.ops == [2 + 2 * place, 2 if place else 4]
    assert all(figure in found.explanation for figure in ("27", "-3", "30", "4 of 5"))
    assert verdict.models["snapshot-isolation"] is False
    assert verdict.models["strict-serializable"] is False
    assert "read-committed" not in verdict.models


@pytest.mark.parametrize(
    ("read", "name", "words"),
    [
        ({"0": -1, "1": 31}, "negative-balance", "found -1 in account 0"),
        ([31, -1], "negative-balance", "found -1 in account 1"),
        ({"0": None, "1": 30}, "missing-account", "found nil in account 0"),
    ],
)
def test_impossible_balances(read, name, words):
    verdict = judge(bank(read))
    assert verdict.counts == {name: 1}
    assert words in verdict.anomalies[0].explanation
    assert verdict.anomalies[0].ops == [2]


def test_only_acknowledged_reads_count():
    writer = transfer(Writer())
    writer.do(0, "read", None, FINE).do(1, "read", None, {"0": 5}, kind="fail").do(
        2, "read", None, {"0": 6}, kind="info"
    )
    assert judge(writer.ops).valid is True
    verdict = judge(transfer(Writer()).ops)
    assert verdict.valid == "unknown"


@pytest.mark.parametrize("value", [3, "x", {"0": 1.5}, {"0": "a"}, [2**60]])
def test_malformed_reads_are_errors(value):
    with pytest.raises(UsageError, match="is not a bank-totals history: line 4: "):
        judge(bank(value))


balances = st.dictionaries(st.sampled_from("abc"), st.none() | st.integers(-2, 3), min_size=1)


@pytest.mark.long
@given(st.lists(balances, min_size=1, max_size=8))
@settings(derandomize=True, deadline=None)
def test_verdicts_agree_with_the_definition(reads):
    sums = [sum(each or 0 for each in read.values()) for read in reads]
    usual, _ = Counter(sums).most_common(1)[0]  # of equals the first
    values = [each for read in reads for each in read.values()]
    counts = {
        "wrong-total": sum(each != usual for each in sums),
        "missing-account": values.count(None),
        "negative-balance": sum(each is not None and each < 0 for each in values),
    }
    found = judge(bank(*reads)).counts
    assert {name: found.get(name, 0) for name in counts} == counts
