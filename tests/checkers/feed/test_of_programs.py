"""The change feed of a fuzz program, with planted mistakes."""

import socket

import pytest
from msgspec.structs import replace

from quorumquake.checkers.fuzz.programs import judge
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.records.fuzz.steps import FeedEvent, FeedStream
from quorumquake.reports.fuzz.result import FuzzResult
from tests.support.programs import carry_out, program_of

READY, END = FeedEvent("initialized"), FeedEvent("resolved", ts=9)
PREWRITE, COMMIT = FeedEvent("prewrite", 2, value="2", old_value="0"), FeedEvent("commit", 2, 4)


def rule_of(*streams, end="commit", **told):
    trace = carry_out(program_of(f"0 subscribe a; 1 put a; 1 put c; 1 {end}"))
    outcomes = list(trace.outcomes)
    outcomes[0] = replace(outcomes[0], streams=tuple(FeedStream(1, 7, 8, events) for events in streams))
    outcomes[3] = replace(outcomes[3], **told)
    found = judge(replace(trace, outcomes=tuple(outcomes)))
    return found and found.rule


@pytest.mark.parametrize(
    ("events", "rule"),
    [
        ((READY, PREWRITE, COMMIT, END), None),
        ((END, COMMIT, PREWRITE, READY, END), None),
        ((READY, PREWRITE), None),
        ((READY, PREWRITE, END, COMMIT), "feed-missing-write"),
        ((READY, COMMIT, END), "feed-missing-write"),
        ((READY, replace(PREWRITE, value="3"), COMMIT, END), "feed-wrong-write"),
        ((READY, replace(PREWRITE, old_value=""), COMMIT, END), "feed-wrong-old-value"),
    ],
)
def test_each_stream_owes_the_commits_that_it_has_resolved(events, rule):
    assert rule_of(events, (READY, PREWRITE, COMMIT, END)) == rule


def test_a_transaction_that_did_not_commit_must_not_arrive():
    assert rule_of((READY, END), end="rollback") is None
    assert rule_of((READY, PREWRITE, COMMIT, END), end="rollback") == "feed-phantom-write"


def test_an_unknown_commit_is_owed_if_the_last_read_shows_it():
    assert rule_of((READY, PREWRITE, COMMIT, END), status="info", ts=0) is None
    assert rule_of((READY, END), status="info", ts=0) == "feed-wrong-copy"


def test_a_feed_that_stands_still_does_not_pass():
    result = FuzzResult("docker", 1, "", "unknown", [], drawn=9, judged=9, steps={"subscribe": 4}, subscriptions=9)
    result.conclude((), client_ended=False)
    assert result.exit_code == ExitCode.UNKNOWN


def test_programs_do_not_subscribe_on_a_cluster_of_others():
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        with pytest.raises(UsageError, match="only with --cluster docker"):
            invoke(["fuzz", "--cluster", f"pd://127.0.0.1:{refusing.getsockname()[1]}", "--change-feed"])
