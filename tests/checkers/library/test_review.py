"""The check judges each accusation again by its facts."""

import copy
import json

import msgspec
import pytest

from quorumquake.checkers.library.mistakes import NotedMistake
from quorumquake.checkers.library.review import Review, judge_again
from quorumquake.harness.records.library import Mistake, harm_of
from quorumquake.harness.system.go_program import GO_SOURCES

# Go's tests keep this file equal to what the audit records.
OF_GO = [json.loads(line) for line in (GO_SOURCES / "audit/testdata/accusations.jsonl").read_bytes().splitlines()]
BREACHES = [Mistake("protocol-breach", kind, "text", harm_of(kind), facts=it) for kind, it in OF_GO if "rule" in it]
(LOCK,) = (facts for kind, facts in OF_GO if kind == "expired-lock")
OWN_TS, LATER_TS = 10_000 << 18, (10_000 << 18) + 5  # as in Go's tests


def of_call(name, label, rule, **facts):
    return Mistake(name, label, "text", facts={"rule": rule, **facts})


def write(kind, asked, guard, sent_as, sent):
    facts = {"key": "a", "asked": asked, "guard": guard, "sent_as": sent_as, "sent": sent, "is_committed": True}
    return of_call("wrong-write", kind, "write", **facts)


def value(kind, returned, **facts):
    usual = {"key": "a", "is_lock": kind == "lock", "own": [], "read": ["1"], "locked": [], "is_in_empty_range": False}
    return of_call("wrong-result", kind, "value", returned=returned, **usual | facts)


def breach(rule, kind=None):
    return next(each for each in BREACHES if each.facts["rule"] == rule and kind in (None, each.kind))


def changed(mistake, changes):
    """Return an accusation with other facts. ``txn.is_doomed`` names a field inside ``txn``."""
    facts = copy.deepcopy(mistake.facts)
    for path, new in changes.items():
        outer, _, name = path.rpartition(".")
        fields = facts[outer] if outer else facts
        assert name in fields
        fields[name] = new
    return msgspec.structs.replace(mistake, facts=facts)


STALE = breach("start").facts["grant"]
SCAN = of_call("wrong-result", "scan", "scan-order", start="b", end="e", limit=2, count=2, keys=["b", "c"])
EXPIRED = of_call("unresolved-lock", "two-phase lock", "expired-lock", **LOCK, times=1, gave_up=True)

# An accusation that its facts support, and changes of which each refutes it.
CASES = [
    (breach("start"), [{"grant.granted_at": 9}, {"grant.granted_at": 0, "grant.forgotten_at": 9}]),
    (breach("isolation"), [{"level": "SI"}]),
    (breach("passed-lock"), [{"owner.is_rolled_back": True}, {"owner.pushed_above": OWN_TS}, {"read_ts": OWN_TS - 1}]),
    (breach("committed-lock"), [{"owner.commit_tss": [OWN_TS]}]),
    (breach("second-lock"), [{"second_value": "1"}, {"failed_tss": [OWN_TS]}, {"second_ts": OWN_TS}]),
    (breach("primaries"), [{"second": "a"}]),
    (breach("prewrite"), [{"is_repeated": True}, {"txn.has_sent_commit": False}]),
    (breach("async-keys"), [{"is_listed": True}, {"mutation": "CheckNotExists"}, {"txn.has_open_async": False}]),
    (breach("one-phase-keys"), [{"sent": 3}]),
    (breach("commit", "commit-without-prewrite"), [{"unaccepted": None}, {"txn.status_ts": LATER_TS}]),
    (breach("commit", "secondary-before-primary"), [{"has_primary": True}, {"txn.commit_tss": [LATER_TS]}]),
    (breach("commit", "wrong-commit-ts"), [{"grant.granted_at": 9}, {"grant.has_seen_pd": False}]),
    (breach("success", "success-without-commit"), [{"txn.commit_tss": [LATER_TS - 1]}, {"has_locks": False}]),
    (breach("success", "wrong-commit-ts"), [{"said_ts": LATER_TS}, {"said_ts": 0}]),
    (breach("success", "repeated-prewrite"), [{"txn.has_open_one_phase": False}, {"txn.status_ts": LATER_TS}]),
    (breach("rollback"), [{"txn.is_rolled_back": True}, {"txn.is_doomed": True}, {"txn.has_open_async": False}]),
    (
        changed(breach("rollback"), {"rolls_back": False, "rolls_secondaries_back": True, "txn.open_commits": [7]}),
        [{"txn.refused_ts": 7}, {"rolls_secondaries_back": False}],
    ),
    (breach("resolve", "unfounded-resolve"), [{"commit_ts": LATER_TS}]),
    (breach("resolve", "unfounded-rollback"), [{"txn.is_rolled_back": True}, {"txn.is_pipelined": True}]),
    (breach("forced-sync"), [{"txn.has_fallen_back": True}]),
    (breach("cleanup"), [{"txn.has_async_lock": False}, {"txn.has_fallen_back": True}]),
    (
        of_call("wrong-result", "timestamp", "timestamp", grant=STALE, has_used_tap=True),
        [{"has_used_tap": False}, {"grant.granted_at": 9}],
    ),
    (value("get", None), [{"returned": "1"}, {"own": [None]}, {"locked": [None]}, {"is_in_empty_range": True}]),
    (value("get", "1", own=["2"]), [{"own": []}, {"returned": "2"}]),
    (value("lock", "1"), [{"is_lock": False}, {"locked": ["1"]}]),
    (changed(SCAN, {"count": 3}), [{"limit": 3}]),
    (changed(SCAN, {"keys": ["a", "c"]}), [{"start": "a"}]),
    (changed(SCAN, {"keys": ["b", "e"]}), [{"end": "f"}]),
    (changed(SCAN, {"keys": ["c", "c"]}), [{"keys": ["c", "d"]}]),
    (
        of_call("wrong-result", "scan", "scan-gap", start="a", end="e", key="c", shown=[["a", "c"], ["d", "e"]]),
        [{"shown": [["a", "d"]]}, {"end": "c"}],
    ),
    (
        of_call("wrong-result", "snapshot", "misread", breaches=[breach("isolation").facts]),
        [{"breaches": [{"rule": "isolation", "level": "SI"}]}],
    ),
    (write("changed-write", ["1"], "", "put", "2"), [{"sent": "1"}]),
    (write("changed-write", [], "", "delete", None), [{"asked": [None]}]),
    (write("dropped-write", ["1"], "", "", None), [{"is_committed": False}, {"asked": []}]),
    (write("dropped-check", ["1"], "insert", "put", "1"), [{"sent_as": "insert"}, {"guard": ""}]),
    (write("dropped-check", [], "lock", "", None), [{"sent_as": "lock"}, {"is_committed": False}]),
    (
        of_call("wrong-write", "unasked-commit", "end", commit_ts=7, has_called_commit=False),
        [{"commit_ts": 0}, {"has_called_commit": True}],
    ),
    (
        of_call("wrong-write", "raw-put", "raw-write", key="a", attempts=0, is_acknowledged=True),
        [{"attempts": 1}, {"is_acknowledged": False}],
    ),
    (EXPIRED, [{"lifetime_ms": 9000}, {"gave_up": False}, {"unanswered": 1}, {"kind": "pessimistic", "checked_ts": 0}]),
    (EXPIRED, [{name: 99} for name in ("resolved_at", "caller_failed_at", "resolver_failed_at", "pd_failed_at")]),
]  # fmt: skip


def test_the_check_upholds_all_that_the_audit_records():
    assert [judge_again(each) for each in BREACHES] == BREACHES


@pytest.mark.parametrize(("mistake", "refutations"), CASES, ids=[each.facts["rule"] for each, _ in CASES])
def test_an_accusation_stands_only_while_its_facts_support_it(mistake, refutations):
    assert judge_again(mistake) == mistake
    assert [judge_again(changed(mistake, each)) for each in refutations] == [None] * len(refutations)


def test_facts_that_show_another_mistake_still_accuse():
    found = judge_again(changed(breach("commit", "secondary-before-primary"), {"txn.commit_tss": [7]}))
    assert (found.kind, found.harm) == ("wrong-commit-ts", "corrupt")


def test_an_accusation_without_facts_stands_and_adds_no_verdict():
    noted = [NotedMistake(0, Mistake("protocol-breach", "unsafe-rollback", "text", "undone"))]
    review = Review(noted)
    assert (review.upheld, review.verdicts()) == (noted, [])


def damaged(facts):
    """Yield facts in which one field is missing, or has a wrong type."""
    for name, field in facts.items():
        yield {other: each for other, each in facts.items() if other != name}
        for wrong in (1.5, [{}], *(damaged(field) if isinstance(field, dict) else ())):
            yield facts | {name: wrong}


def test_malformed_facts_refute_nothing_and_make_the_verdict_unknown():
    for mistake, refutations in CASES:
        refuting = changed(mistake, refutations[0]).facts
        of_other_name = (EXPIRED if mistake.name != EXPIRED.name else SCAN).facts
        for facts in (None, 7, [], {}, {"rule": "of-a-later-version"}, of_other_name, *damaged(refuting)):
            noted = [NotedMistake(3, msgspec.structs.replace(mistake, facts=facts))]
            review = Review(noted)
            (verdict,) = review.verdicts()
            assert (review.upheld, verdict.valid) == (noted, "unknown"), facts
            assert "index 3" in verdict.note
