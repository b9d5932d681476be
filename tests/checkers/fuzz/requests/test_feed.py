"""What a program demands of the change feed, on events of the model that the tests change."""

import pytest

from quorumquake.checkers.fuzz.requests.judge import broken_promise
from quorumquake.cluster.request_model.store import ModelStore
from tests.support.request_bugs import FeedSkipsOverlappedRollback
from tests.support.request_programs import outcomes_on, program_of

PROGRAM = program_of("2 subscribe a; 1 begin; 1 write a; 1 prewrite; 1 commit")


def rule_for(change):
    """``change`` gets the rows of the prewrite and the commit, and returns the events that replace them."""
    outcomes = outcomes_on(ModelStore, PROGRAM)
    answers = [sent.answer for outcome in outcomes for sent in outcome.sent if sent.call == "drain"]
    (events,) = [answer["events"] for answer in answers if "events" in answer]
    events[:2] = change(*events[:2])
    broken = broken_promise(outcomes)
    return broken and broken.rule


@pytest.mark.parametrize(
    ("change", "rule"),
    [
        (lambda lock, commit: [lock, lock, commit, commit], None),
        (lambda lock, commit: [lock, {"resolved": commit["commit_ts"] - 1}, commit], None),
        (lambda lock, commit: [lock, {"resolved": commit["commit_ts"]}, commit], "feed-missing-write"),
        (lambda lock, _: [lock], "feed-missing-write"),
        (lambda lock, commit: [commit, lock, commit], "feed-missing-write"),
        (lambda lock, commit: [lock, lock | {"value": ""}, commit], "feed-wrong-write"),
        (lambda lock, commit: [lock | {"op_type": "DELETE"}, commit], "feed-wrong-write"),
        (
            lambda lock, commit: [lock, commit, {"resolved": commit["commit_ts"]}, lock | {"value": "x"}, commit],
            "feed-wrong-write",
        ),
        (lambda lock, commit: [lock | {"old_value": "x"}, commit], "feed-wrong-old-value"),
        (lambda lock, commit: [lock, commit, commit | {"type": "COMMITTED", "key": "zz"}], "feed-phantom-write"),
    ],
)
def test_each_event_is_judged_without_waiting_for_a_resolved_timestamp(change, rule):
    assert rule_for(change) == rule


@pytest.mark.parametrize(
    ("store", "keys", "rule"),
    [
        (ModelStore, "b", None),
        (ModelStore, "ab", None),  # the rollback of a secondary key leaves no record beside a commit
        (FeedSkipsOverlappedRollback, "b", "feed-missing-rollback"),
        (FeedSkipsOverlappedRollback, "bc", "feed-missing-rollback"),
    ],
)
@pytest.mark.parametrize("again", ["", "; 2 late"])
def test_a_prewrite_gets_its_rollback_also_at_the_timestamp_of_a_commit(store, keys, rule, again):
    first = "3 subscribe ac; 1 begin one-phase; 1 write b; 1 prewrite"
    program = program_of(f"{first}; 2 begin; 2 write {keys}; 2 prewrite; 2 rollback held; 2 rollback{again}")
    broken = broken_promise(outcomes_on(store, program))
    assert (broken and broken.rule) == rule
