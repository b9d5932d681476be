"""The clients of single requests send nothing that would make a sound TiKV break a promise.

Each rule looks only at the requests and answers of a program. It yields one truth for each case that it meets.
"""

import functools
from collections import defaultdict

import pytest

from quorumquake.cluster.request_model.store import ModelStore
from quorumquake.harness.records.fuzz.request_steps import INDEX, INDEXED
from quorumquake.harness.records.fuzz.requests import MILLISECOND_TS, Ask
from tests.support import properties
from tests.support.request_programs import drawn, program_of, sent_by


def keys_of(request):
    return {mutation["key"] for mutation in request["mutations"]}


def an_index_commits_only_with_its_row(sent):
    actions = defaultdict(dict)
    for exchange in sent:
        if exchange.call == "KvPrewrite":
            keys = [mutation["key"] for mutation in exchange.request["mutations"]]
            checks = exchange.request.get("pessimistic_actions", ["optimistic"] * len(keys))
            actions[exchange.request["start_version"]] |= dict(zip(keys, checks, strict=True))
        if (exchange.told or exchange.call == "KvCommit") and INDEX in (
            own := actions[exchange.request["start_version"]]
        ):
            yield own.get(INDEXED) in ("optimistic", "DO_PESSIMISTIC_CHECK")


def only_an_index_is_written_without_a_check(sent):
    for exchange in sent:
        actions = exchange.request.get("pessimistic_actions", ())
        for mutation, action in zip(exchange.request.get("mutations", ()), actions, strict=False):
            yield (action == "SKIP_PESSIMISTIC_CHECK") == (mutation["key"] == INDEX)


def a_pessimistic_async_commit_lives_beyond_its_max_commit_ts(sent):
    for request in (exchange.request for exchange in sent if exchange.call == "KvPrewrite"):
        if request.get("use_async_commit") and request.get("for_update_ts"):
            expiry_ms = request["start_version"] // MILLISECOND_TS + request["lock_ttl"]
            yield expiry_ms > request["max_commit_ts"] // MILLISECOND_TS


def no_plain_lock_follows_a_fair_one(sent):
    fair = {}
    locks = [
        exchange for exchange in sent if exchange.call in ("KvPessimisticLock", "queue") and exchange.fate != "late"
    ]
    for request in (exchange.request for exchange in locks):
        for place in ((request["start_version"], key) for key in keys_of(request)):
            if fair.get(place):
                yield "wake_up_mode" in request
            fair[place] = "wake_up_mode" in request


def no_records_are_read_under_a_shared_lock(sent):
    store, shared_keys = ModelStore(), set()
    for exchange in sent:
        if exchange.call == "MvccGetByKey" and exchange.request["key"] in shared_keys:
            yield not store.row(exchange.request["key"]).shared
        store.answer(Ask(exchange.call, exchange.request, exchange.at))
        shared_keys.update(key for key, row in store.rows.items() if row.shared)


def no_client_rolls_back_what_may_have_committed(sent):
    committed = {
        write["start_ts"]
        for exchange in sent
        if exchange.call == "MvccGetByKey"
        for write in exchange.answer["info"].get("writes", ())
        if write.get("type") != "Rollback"
    }
    for exchange in sent:
        if exchange.call in ("KvBatchRollback", "KvResolveLock") and not exchange.request.get("commit_version"):
            yield exchange.request.get("start_version") not in committed


@functools.cache
def requests_of(seed):
    return sent_by(drawn(seed))


@pytest.mark.long
@pytest.mark.parametrize(
    "rule",
    [
        an_index_commits_only_with_its_row,
        only_an_index_is_written_without_a_check,
        a_pessimistic_async_commit_lives_beyond_its_max_commit_ts,
        no_plain_lock_follows_a_fair_one,
        no_records_are_read_under_a_shared_lock,
        no_client_rolls_back_what_may_have_committed,
    ],
)
def test_drawn_programs_meet_a_rule_and_keep_it(rule):
    cases = {seed: list(rule(requests_of(seed))) for seed in range(400 * properties.SEEDS)}
    assert any(cases.values())
    assert [seed for seed, kept in cases.items() if not all(kept)] == []


@pytest.mark.parametrize("event", ["split b", "merge", "change-leader", "restart", "safe-point", "compact"])
def test_a_held_request_arrives_only_if_its_region_has_not_changed(event):
    before = "0 split b; " * (event == "merge")
    program = program_of(f"{before}1 begin; 1 write a; 1 prewrite held; 0 {event}; 1 late")
    assert any(sent.fate == "late" for sent in sent_by(program)) == (event == "compact")


@pytest.mark.parametrize(
    ("steps", "rolls_back"),
    [
        ("1 begin; 1 write ab; 1 prewrite lost", True),
        ("1 begin; 1 write ab; 1 prewrite; 1 commit held", False),
        ("1 begin async; 1 write ab; 1 prewrite a lost", True),
        ("1 begin async; 1 write ab; 1 prewrite a; 1 prewrite b held", False),
        ("1 begin one-phase; 1 write ab; 1 prewrite held", False),
    ],
)
def test_a_client_rolls_back_only_if_it_cannot_have_committed(steps, rolls_back):
    assert any(sent.call == "KvBatchRollback" for sent in sent_by(program_of(f"{steps}; 1 rollback"))) == rolls_back


@pytest.mark.parametrize(("first", "second", "sent"), [("fair-lock", "", 1), ("", "fair-lock", 2)])
def test_a_client_may_go_from_a_plain_lock_to_a_fair_one_but_not_back(first, second, sent):
    program = program_of(f"1 begin pessimistic; 1 lock a {first} held; 1 lock a {second}; 1 late")
    assert sum(sent.call == "KvPessimisticLock" for sent in sent_by(program)) == sent


def test_the_retry_of_a_commit_has_the_keys_of_its_first_attempt():
    """Otherwise the late first attempt could commit another key at a timestamp that the store has refused."""
    sent = sent_by(program_of("1 begin; 1 write ab; 1 prewrite; 1 commit held; 1 commit a; 1 late"))
    assert [exchange.request["keys"] for exchange in sent if exchange.call == "KvCommit"] == [["a", "b"]] * 2


def test_a_brief_subscriber_leaves_no_subscription_to_read_but_counts_as_a_feed():
    locks = "1 begin pessimistic; 1 lock a fair-lock; 1 unlock a; 1 lock a fair-lock"
    calls = [sent.call for sent in sent_by(program_of(f"2 subscribe a brief; {locks}"))]
    assert [calls.count(name) for name in ("abandon-scan", "drain", "KvPessimisticLock")] == [1, 0, 1]
