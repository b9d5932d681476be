"""Each rule about errors, locks and records finds a store that gives one wrong answer, and accepts the right one."""

import pytest

from quorumquake.checkers.fuzz.requests.judge import broken_promise
from quorumquake.cluster.request_model.store import ModelStore
from tests.support.request_bugs import RetryConflictsWithItsCommit
from tests.support.request_programs import outcomes_on, program_of, sent_by

PREWRITTEN = "1 begin; 1 write ab; 1 prewrite"
COMMITTED = f"{PREWRITTEN}; 1 commit"
LOCKED = "1 begin pessimistic; 1 lock a"
MET = f"{PREWRITTEN}; 2 begin; 2 get b"
ASYNC_MET = "1 begin async; 1 write ab; 1 prewrite; 2 begin; 2 get b; 2 status b expired 1"
LATE = "1 write a; 1 prewrite held; 1 prewrite"


def lock(**fields):
    return {
        "key": "a",
        "primary_lock": "a",
        "lock_version": 1,
        "lock_ttl": 1,
        "min_commit_ts": 2,
        "txn_size": 2,
    } | fields


def refusal(**error):
    return {"errors": [error]}


def conflict(start, other, ts, key="a"):
    return refusal(conflict={"key": key, "start_ts": start, "conflict_ts": other, "conflict_commit_ts": ts})


def records(*writes, **more):
    return {
        "info": {"writes": [{"start_ts": start, "commit_ts": ts, "type": "Rollback"} for start, ts in writes], **more}
    }


def alive(**fields):
    return {"lock_ttl": 1, "action": "MinCommitTSPushed", "lock_info": lock(min_commit_ts=3)} | fields


def with_wrong_answer(steps, answer):
    """Return the violation if the last request of the last step gets this answer instead of that of the model."""
    outcomes = outcomes_on(ModelStore, program_of(steps))
    assert broken_promise(outcomes) is None
    outcomes[-2].sent[-1].answer.clear()
    outcomes[-2].sent[-1].answer.update(answer)
    return broken_promise(outcomes)


WRONG_ERRORS = [
    (f"{PREWRITTEN}; 2 begin; 2 get c", {"error": {"locked": lock()}}, "no key of the request"),
    (f"{PREWRITTEN}; 2 begin; 2 get a read-committed", {"error": {"locked": lock()}}, "cannot change its result"),
    (f"{COMMITTED}; 2 begin; 2 get a check-ts", {"error": {"conflict": {"key": "?"}}}, "gives it a reason"),
    (f"1 begin; {LATE}; 1 late", refusal(locked=lock()), "its own lock"),
    (PREWRITTEN, conflict(1, 7, 8, "c"), "none of its keys"),
    (PREWRITTEN, conflict(5, 7, 8), "a conflict of transaction 5"),
    (PREWRITTEN, conflict(1, 7, 8), "no such record"),
    (f"{COMMITTED}; 2 begin; 2 write a; 2 prewrite", conflict(3, 1, 2), "not in the way"),
    (f"{COMMITTED}; 2 begin; 2 write a; 2 prewrite", refusal(already_exist={"key": "a"}), "did not need it"),
    ("1 begin; 1 write a insert; 1 prewrite", refusal(already_exist={"key": "a"}), "was absent"),
    (PREWRITTEN, refusal(assertion_failed={"key": "a", "assertion": "Exist"}), "an assertion on a"),
    (LOCKED, refusal(abort="PessimisticLockRolledBack"), "gives it a reason"),
    (f"{LOCKED}; 1 write a; 1 prewrite", refusal(abort="PessimisticLockNotFound"), "gives it a reason"),
    (f"{PREWRITTEN}; 1 commit lost", {"error": {"commit_ts_expired": {"key": "a"}}}, "gives it a reason"),
    (f"{MET}; 2 status b 1", {"error": {"txn_not_found": {"start_ts": 1}}}, "gives it a reason"),
    (f"{MET}; 2 status b 1", {"error": {"primary_mismatch": {"lock_info": lock()}}}, "gives it a reason"),
    (f"{PREWRITTEN}; 1 heartbeat", {"error": {"txn_not_found": {"start_ts": 1}}}, "gives it a reason"),
]
WRONG_LOCKS = [
    (f"{COMMITTED}; 2 begin; 2 get a", {"error": {"locked": lock()}}, "which had none"),
    (f"{LOCKED}; 2 begin; 2 scan-lock a", {"locks": [lock()]}, "with lock_type Put"),
    (f"{PREWRITTEN}; 2 begin; 2 scan-lock a", {"locks": [lock(primary_lock="b")]}, "with primary_lock b"),
    (f"{PREWRITTEN}; 2 begin; 2 scan-lock a", {"locks": [lock(min_commit_ts=1)]}, "not at least 2"),
    (f"{PREWRITTEN}; 2 begin; 2 scan-lock ab", {"locks": [lock(key="b"), lock()]}, "its order"),
    (f"{PREWRITTEN}; 2 begin; 2 scan-lock ab", {"locks": [lock()]}, "missed that of transaction 1 on b"),
    (f"{MET}; 2 status b 1", {"action": "TTLExpireRollback"}, "although it had a lifetime"),
    (f"{MET}; 2 status b 1", {}, "missed its lock"),
    (f"{MET}; 2 status b 1", alive(lock_info=lock()), "may commit before it"),
    (f"{MET}; 2 status b 1", alive(action=""), "that it could push"),
    (f"{MET}; 2 status b expired 1", alive(), "has ended"),
    (f"{MET}; 2 status b expired 1", {"action": "TTLExpirePessimisticRollback"}, "does not fit a lock"),
    (f"{MET}; 1 rollback; 2 status b expired 1", {"action": "TTLExpireRollback"}, "there was none"),
    (f"{MET}; 1 rollback; 2 status b expired 1", {"action": "LockNotExistRollback"}, "does not fit the records"),
    (ASYNC_MET, {"action": "TTLExpirePessimisticRollback"}, "only its secondary keys"),
    (f"{PREWRITTEN}; 1 heartbeat", {}, "a lifetime of 0 ms"),
    (f"{PREWRITTEN}; 0 records a", {"info": {}}, "lack the lock"),
]
OTHERS = [
    (f"{PREWRITTEN}; 1 rollback; 0 records a", records(), "wrong-record", "lacks the rollback"),
    (f"{COMMITTED}; 0 records a", records(), "wrong-record", "lacks the commit"),
    (f"{COMMITTED}; 0 records c", records((1, 1)), "wrong-record", "no request had left"),
    (f"{COMMITTED}; 0 records c", records(values=[{"start_ts": 1}]), "wrong-record", "keeps a value"),
    (f"{PREWRITTEN}; 2 begin; 2 write a; 2 prewrite", {}, "missed-conflict", "had locked it"),
    (f"2 begin; {COMMITTED}; 2 write a; 2 prewrite", {}, "missed-conflict", "had a commit at"),
    (f"1 begin; {LATE}; 1 rollback; 1 late", {}, "wrong-outcome", "had rolled that transaction back"),
    (f"{COMMITTED}; 2 begin; 2 write a insert; 2 prewrite", {}, "duplicate-insert", "had to be absent"),
    (f"{COMMITTED}; 2 begin; 2 get a read-committed", {"not_found": True}, "wrong-snapshot", "and not a1"),
    (f"{COMMITTED}; 2 begin; 2 get a commit-ts", {"value": "a1"}, "wrong-snapshot", "had to say when"),
    (f"{COMMITTED}; 2 begin; 2 get c", {}, "wrong-snapshot", "says the opposite"),
    ("1 begin pipelined; 1 write a; 1 flush; 1 buffer-get a", {}, "outdated-answer", "read nothing for a"),
]


@pytest.mark.parametrize(
    ("steps", "answer", "rule", "words"),
    [
        *((steps, answer, "wrong-error", words) for steps, answer, words in WRONG_ERRORS),
        *((steps, answer, "wrong-lock", words) for steps, answer, words in WRONG_LOCKS),
        *OTHERS,
    ],
)
def test_one_wrong_answer_breaks_its_rule(steps, answer, rule, words):
    broken = with_wrong_answer(steps, answer)
    assert broken
    assert (broken.rule, words in broken.explanation) == (rule, True), broken.explanation


def test_a_scan_of_locks_below_the_first_transaction_finds_none():
    outcomes = outcomes_on(ModelStore, program_of(f"{PREWRITTEN}; 0 split b; 2 subscribe a; 0 wait"))
    (scan,) = (sent for sent in outcomes[-2].sent if sent.call == "KvScanLock" and "max_version" not in sent.request)
    assert broken_promise(outcomes) is None
    scan.answer["locks"] = [lock(key="b")]
    assert "up to 0 returned one of transaction 1" in broken_promise(outcomes).explanation


@pytest.mark.parametrize(("begin", "error"), [("1 begin", "conflict"), (LOCKED, "abort")])
def test_the_repeat_of_a_committed_prewrite_must_succeed(begin, error):
    program = program_of(f"{begin}; {LATE}; 1 commit; 1 late")
    (late,) = (sent for sent in sent_by(program, RetryConflictsWithItsCommit) if sent.fate == "late")
    assert error in late.answer["errors"][0]
    assert "had committed at" in broken_promise(outcomes_on(RetryConflictsWithItsCommit, program)).explanation
    assert broken_promise(outcomes_on(ModelStore, program)) is None


def test_the_repeat_of_a_committed_prewrite_may_fail_at_a_key_that_it_only_checks():
    first = "1 begin; 1 write a check; 1 write b; 1 prewrite held; 1 prewrite; 1 commit"
    program = program_of(f"{first}; 2 begin; 2 write a; 2 prewrite; 2 commit; 1 late")
    (late,) = (sent for sent in sent_by(program) if sent.fate == "late")
    assert late.answer["errors"][0]["conflict"]["key"] == "a"
    assert broken_promise(outcomes_on(ModelStore, program)) is None


def test_a_look_by_start_shows_no_newer_record():
    program = program_of(f"{COMMITTED}; 2 begin; 2 write a; 2 prewrite; 2 commit; 0 records by-start 1")
    (lookup,) = (sent for sent in sent_by(program) if sent.call == "MvccGetByStartTs")
    assert len(lookup.answer["info"]["writes"]) == 1
    assert broken_promise(outcomes_on(ModelStore, program)) is None
