"""Commits that the client carried out by half: confirmed and excused where the store is sound, and nothing else is."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.bank.balance import TotalBalance
from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.bank.half_commits import HalfCommits
from quorumquake.checkers.bank.readback import read_back
from quorumquake.checkers.bank.strict_serializability import StrictSerializability
from quorumquake.checkers.client_library import note_origin
from quorumquake.checkers.evidence import merge
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from tests.checkers.bank.half_sim import EACH, HalfBank
from tests.checkers.conftest import Bank, follow
from tests.support.properties import examples

START = [[0, 50, 0, 0, -1], [1, 50, 0, 0, -1]]
SEEDS = st.integers(0, 2**32)


def judge(history, accounts=2, client_anomalies="unknown"):
    checkers = (StrictSerializability(), TotalBalance(accounts, EACH * accounts), HalfCommits())
    context = CheckContext(client_anomalies=client_anomalies)
    return {checker.name: checker.check(history, context) for checker in checkers}


def valid(history, accounts=2, **more):
    return merge(list(judge(history, accounts, **more).values()))


def half_commit(bank, there=0):
    """T1 is acknowledged at 10 and wrote one account only, which T2 then read; all is read back in the end."""
    bank.transfer(0, 1, START, commit_ts=10)
    now = list(START)
    if there is not None:
        now[there] = follow(1, START)[there]
    bank.read(1, 2, now)
    return now


@pytest.mark.parametrize("there", [0, 1, None])
def test_a_confirmed_half_commit_is_reported(bank, there):
    now = half_commit(bank, there)
    assert valid(bank.history()) is False
    bank.readback(3, 1, 10, now)
    verdicts = judge(bank.history())
    assert [verdict.valid for verdict in verdicts.values()] == [True, True, "unknown"]
    verdict = verdicts["client-anomaly"]
    assert verdict.counts == {"half-commit": 1}
    assert verdict.details == {"acknowledged": 1, "read_back": 1, "whole": 0, "half": 1}
    (anomaly,) = verdict.anomalies
    assert anomaly.ops == [0, 4]
    assert "at 10" in anomaly.explanation
    missing = "account 0" if there == 1 else "account 1"
    assert f"version 1 of {missing}" in anomaly.explanation
    assert ("nothing of it is there" in anomaly.explanation) == (there is None)


@pytest.mark.parametrize(("choice", "expected"), [("unknown", "unknown"), ("fail", False), ("ignore", True)])
def test_client_anomalies_sets_the_verdict(bank, choice, expected):
    bank.readback(3, 1, 10, half_commit(bank))
    assert valid(bank.history(), client_anomalies=choice) is expected


def test_a_write_on_top_of_the_missing_one_is_valid(bank):
    """T2 replaced account 1 while T1 ran. There was no write conflict, because T1's write of account 1 was lost."""
    bank.begin(0, 1, [0, 1])
    other = [[1, 50, 0, 0, -1], [2, 50, 0, 0, -1]]
    bank.transfer(1, 2, other, commit_ts=9)
    bank.end(0, read=START, write=follow(1, START), commit_ts=10)
    after = [follow(1, START)[0], *follow(2, other)]
    bank.read(2, 3, after)
    assert valid(bank.history(), 3) is False
    bank.readback(4, 1, 10, after[:2])
    assert valid(bank.history(), 3) == "unknown"


def test_a_complete_commit_excuses_no_anomaly(bank):
    """A reader missed a write that the store has: the store served a stale read, and the client did nothing wrong."""
    bank.transfer(0, 1, START, commit_ts=10).read(1, 2, START)
    bank.readback(3, 1, 10, follow(1, START))
    verdicts = judge(bank.history())
    assert verdicts["strict-serializability"].valid is False
    assert verdicts["client-anomaly"].valid is True
    assert verdicts["client-anomaly"].details["whole"] == 1
    note_origin(list(verdicts.values()))
    assert "origin undecided" in verdicts["client-anomaly"].note


@pytest.mark.parametrize("how", ["read", "replaced", "failed"])
def test_a_write_that_was_read_and_then_lost_is_not_a_half_commit(bank, how):
    bank.transfer(0, 1, START, commit_ts=10)
    whole, now = follow(1, START), [follow(1, START)[0], START[1]]
    if how == "read":
        bank.read(1, 2, whole)
    elif how == "replaced":
        bank.transfer(3, 2, whole, "info")
    else:
        bank.begin(1, 2, [0, 1]).end(1, "fail", "insufficient-funds", read=whole)
    bank.read(1, 3, now)
    bank.readback(4, 1, 10, now)
    verdicts = judge(bank.history())
    assert verdicts["client-anomaly"].counts == {}
    assert verdicts["strict-serializability"].valid is False


def test_readbacks_that_contradict_each_other_confirm_nothing(bank):
    now = half_commit(bank)
    bank.readback(3, 1, 10, now).readback(4, 1, 10, follow(1, START))
    verdicts = judge(bank.history())
    assert verdicts["client-anomaly"].counts == {}
    assert verdicts["strict-serializability"].valid is False


@pytest.mark.parametrize("change", [{"ts": 11}, {"of": 2}, {"kind": "fail"}])
def test_a_readback_of_another_commit_confirms_nothing(bank, change):
    now = half_commit(bank)
    bank.readback(3, change.get("of", 1), change.get("ts", 10), now)
    bank.ops[-1].type = change.get("kind", "ok")
    assert valid(bank.history()) is False


def test_a_lost_update_next_to_a_half_commit_is_reported(bank):
    now = half_commit(bank)
    bank.begin(3, 5, [0, 1]).begin(4, 6, [0, 1])
    bank.end(3, read=now, write=follow(5, now), commit_ts=20)
    bank.end(4, read=now, write=follow(6, now), commit_ts=21)
    bank.readback(7, 1, 10, now).readback(8, 5, 20, follow(5, now))
    bank.readback(9, 6, 21, follow(6, now))
    verdicts = judge(bank.history())
    assert verdicts["strict-serializability"].counts == {"lost-update": 2}
    assert verdicts["client-anomaly"].counts == {"half-commit": 1}
    note_origin(list(verdicts.values()))
    assert "origin undecided" in verdicts["client-anomaly"].note


def test_a_lost_update_of_the_applied_part_is_reported(bank):
    bank.begin(0, 1, [0, 1]).begin(3, 5, [0, 1])
    bank.end(0, read=START, write=follow(1, START), commit_ts=10)
    bank.end(3, read=START, write=follow(5, START), commit_ts=20)
    bank.readback(7, 1, 10, [follow(1, START)[0], START[1]])
    bank.readback(8, 5, 20, follow(5, START))
    verdicts = judge(bank.history())
    assert verdicts["strict-serializability"].counts == {"lost-update": 1}
    assert verdicts["client-anomaly"].counts == {"half-commit": 1}


def test_a_half_commit_with_a_stale_read_is_reported(bank):
    """It lost its write of account 1, so nothing proves its read of it, but that was stale when it began."""
    other = [[1, 50, 0, 0, -1], [2, 50, 0, 0, -1]]
    bank.transfer(1, 2, other, commit_ts=9)
    bank.transfer(0, 1, START, commit_ts=10)
    bank.readback(4, 1, 10, [follow(1, START)[0], follow(2, other)[0]])
    verdicts = judge(bank.history(), 3)
    assert verdicts["client-anomaly"].counts == {"half-commit": 1}
    assert "G-single-realtime" in verdicts["strict-serializability"].counts


def test_a_half_commit_excuses_only_its_own_amount(bank):
    now = half_commit(bank)
    bank.readback(3, 1, 10, now)
    wrong = [[0, 49, 0, 0, -1], now[1]]
    bank.read(1, 4, wrong)
    verdict = judge(bank.history())["balance"]
    assert verdict.counts == {"wrong-total": 1}
    assert "-1 against the total of 100" in verdict.anomalies[0].explanation


def test_a_complete_total_despite_a_visible_half_commit_is_wrong(bank):
    now = half_commit(bank)
    bank.readback(3, 1, 10, now)
    bank.read(1, 4, [now[0], [1, 51, 0, 0, -1]])
    verdict = judge(bank.history())["balance"]
    assert verdict.counts == {"wrong-total": 1}
    assert all(figure in verdict.anomalies[0].explanation for figure in ("+1", "100", "99"))


def test_all_are_counted_and_the_first_ones_explained(bank):
    records = START
    for number in range(1, 31):
        bank.transfer(0, number, records, commit_ts=10 * number)
        records = [follow(number, records)[0], records[1]]
        bank.readback(100 + number, number, 10 * number, records)
    verdict = judge(bank.history())["client-anomaly"]
    assert verdict.counts == {"half-commit": 30}
    assert len(verdict.anomalies) == 10
    assert "30 acknowledged" in verdict.note


def drawn(seed, **more):
    rng = random.Random(seed)
    bank = HalfBank(rng, rng.randint(5, 60), accounts=rng.choice([2, 3, 4]), **more)
    return bank, History.from_ops(bank.draw(), BANK_ENCODER), bank.accounts


@settings(max_examples=examples(100), deadline=None, derandomize=True)
@given(SEEDS, st.sampled_from([0.0, 0.1, 0.4, 1.0]))
def test_a_correct_store_shows_only_half_commits(seed, half):
    bank, history, accounts = drawn(seed, half=half)
    verdicts = judge(history, accounts)
    assert verdicts["strict-serializability"].valid is True
    assert verdicts["balance"].valid is True
    found = {int(history.op(anomaly.ops[0]).value["id"]) for anomaly in verdicts["client-anomaly"].anomalies}
    assert found <= bank.dropped.keys()
    assert verdicts["client-anomaly"].counts.get("half-commit", 0) == len(bank.dropped)
    assert read_back(history).whole == len(bank.acknowledged) - len(bank.dropped)


@pytest.mark.long
@settings(max_examples=examples(100), deadline=None, derandomize=True)
@given(SEEDS)
def test_a_correct_run_is_valid_for_any_share_of_readbacks(seed):
    _, history, accounts = drawn(seed, half=0.0, share=0.5)
    assert valid(history, accounts) is True


@pytest.mark.long
@settings(max_examples=examples(100), deadline=None, derandomize=True)
@given(SEEDS)
def test_a_stale_read_beside_half_commits_breaks_no_session(seed):
    """A process that did nothing else read an old state. Only real time forbids that, so all sessions are in order."""
    bank, _, accounts = drawn(seed)
    more = Bank()
    more.ops = bank.ops
    past, now = (bank.records(range(accounts), ts) for ts in (bank.rng.randint(10, bank.store.now), bank.store.now))
    verdict = judge(more.read(50, bank.ids + 1, past).history(), accounts)["strict-serializability"]
    assert verdict.models["strict-serializable"] is (past == now)
    assert verdict.models["strong-session-serializable"] is True
