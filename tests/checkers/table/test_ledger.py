"""A transfer of unknown outcome excuses an answer only between the bounds that the history gives it."""

import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.table.checker import MOST_IN_DOUBT, TableChecker
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.history.history import History
from quorumquake.harness.records.table.keys import TABLE_PREFIX, row_key

BEFORE, AFTER = ([0, 10, 0], [1, 10, 0]), ([0, 7, 1], [1, 13, 1])
TORN = (AFTER[0], BEFORE[1])


def transfer(number=1, outcome=INFO, accounts=(0, 1)):
    """A transfer whose client was killed, so that it has recorded nothing."""
    return "transfer", outcome, {"id": number, "from": accounts[0], "to": accounts[1], "amount": 3}


def get(ts, record):
    return "read", OK, {"id": ts, "accounts": [0], "ts": ts, "read": [record]}


def select(ts, rows):
    """A scan whose two accounts lie in two regions."""
    spans = [[row_key(account).removeprefix(TABLE_PREFIX).hex() for account in (row[0], row[0] + 1)] for row in rows]
    parts = [
        {"store": "kv1", "served_as": "leader", "region": 1, "span": span, "rows": [row]}
        for span, row in zip(spans, rows, strict=True)
    ]
    query = {"kind": "rows", "ranges": [[0, 2]]}
    return "read", OK, {"id": 1000 + ts, "accounts": [], "ts": ts, "final": True, "select": query, "parts": parts}


def check(*calls, error=None):
    ops = [
        Op(0, 0, process, kind, f, value, error=error if kind == FAIL else None)
        for process, (f, outcome, value) in enumerate(calls)
        for kind in (INVOKE, outcome)
    ]
    return TableChecker([10] * 4, {}).check(History.from_ops(ops, BANK_ENCODER), CheckContext())


@pytest.mark.parametrize(
    ("ts", "right"), [(50, [BEFORE]), (100, [BEFORE]), (101, [BEFORE, AFTER]), (199, [BEFORE, AFTER]), (200, [AFTER])]
)
def test_gets_bound_the_commit(ts, right):
    history = [transfer(), get(100, [0, 10, 0, 0, -1]), get(200, [0, 7, 1, 1, 0])]
    assert [rows for rows in (BEFORE, AFTER, TORN) if check(*history, select(ts, rows)).valid] == right


@pytest.mark.parametrize("cached", [0, 1])
def test_of_two_answers_that_contradict_each_other_the_cached_one_is_blamed_with_a_caveat(cached):
    torn = select(50, TORN)
    torn[2]["parts"][cached]["cached_at"] = 40
    (anomaly,) = check(transfer(), torn).anomalies
    assert (anomaly.name, anomaly.facts.keys) == ("stale-cache", (cached,))
    assert "another answer of this select is wrong" in anomaly.explanation


def test_an_answer_that_no_outcome_explains_is_blamed_without_a_caveat():
    (anomaly,) = check(transfer(), select(50, (AFTER[0], [1, 99, 1]))).anomalies
    assert (anomaly.name, anomaly.facts.keys) == ("wrong-rows", (1,))
    assert "another answer" not in anomaly.explanation


def test_a_transfer_that_failed_or_began_later_excuses_nothing():
    assert check(transfer(), select(50, AFTER)).valid is True
    assert check(transfer(outcome=FAIL), select(50, AFTER)).valid is False
    assert check(select(50, AFTER), transfer()).valid is False


def test_with_too_many_unknown_outcomes_a_select_is_not_judged():
    others = [transfer(number, accounts=(2, 3)) for number in range(2, MOST_IN_DOUBT + 2)]
    verdict = check(transfer(), *others, select(50, AFTER))
    assert (verdict.valid, verdict.details["in_doubt"]) == ("unknown", 1)
    assert check(transfer(), *others, select(50, BEFORE)).valid is True


def test_a_right_select_does_not_make_up_for_one_that_was_not_judged():
    others = [transfer(number, accounts=(2, 3)) for number in range(1, MOST_IN_DOUBT + 2)]
    assert check(*others, select(50, (BEFORE[0], [1, 99, 0])), select(60, BEFORE)).valid == "unknown"


@pytest.mark.parametrize(("kind", "valid"), [("lookup", "unknown"), ("rows", True)])
def test_a_kind_of_select_that_is_always_refused_leaves_the_run_unknown(kind, valid):
    refused = "read", FAIL, {"id": 1, "accounts": [], "select": {"kind": kind, "ranges": [[0, 2]]}}
    verdict = check(refused, select(60, BEFORE), error=["error", "the store refused the query: unsupported"])
    assert (verdict.valid, bool(verdict.shortfall)) == (valid, False)
