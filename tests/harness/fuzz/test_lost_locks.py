"""When ``fuzz`` reports a lost lock, and what that does to its verdict."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from quorumquake.checkers.fuzz.programs import judge
from quorumquake.harness.fuzz import calm
from quorumquake.harness.fuzz.trial import outcome_of_programs
from quorumquake.harness.records.fuzz.steps import HeldLock
from quorumquake.harness.records.shipped import shipped_findings
from quorumquake.harness.records.stalls.probes import ReplicaState
from quorumquake.reports.fuzz.result import FuzzFinding, FuzzResult
from tests.checkers.fuzz.test_programs import trace_of

LOST = "1 lock b; 2 put b; 2 commit"


def traced(text, held="b", is_calm=True):
    """When the last step returns, T1 must hold these keys."""
    trace = trace_of(text, (1,))
    *others, commit, closing = trace.outcomes
    commit = replace(commit, held=tuple(HeldLock(1, key) for key in held))
    return replace(trace, outcomes=(*others, commit, closing), is_calm=is_calm)


@pytest.mark.parametrize(
    "trace",
    [
        traced(LOST, is_calm=False),
        traced(LOST, held=""),
        traced("1 lock b: ~3; 2 put b; 2 commit"),
        traced("1 lock b: fail; 2 put b; 2 commit"),
        traced("1 lock b; 2 put b; 2 commit: info"),
        traced("1 lock b; 2 put a; 2 put b undone; 2 commit"),
        traced("1 lock b; 2 insert b; 2 delete b; 2 commit"),
    ],
)
def test_each_link_of_the_proof_is_needed(trace):
    assert judge(trace) is None


@pytest.mark.parametrize(("option", "code"), [("report", 0), ("fail", 1), ("", 1)])
def test_a_lost_lock_reaches_a_search_and_fails_it_unless_it_is_only_reported(option, code):
    trace = traced(LOST)
    result = FuzzResult("docker", 1, "", "fail", [], drawn=1, judged=1, steps={"put": 1}, broken_rules=option)
    result.findings = [FuzzFinding(trace, judge(trace), 10, 10)]
    result.conclude((), client_ended=False)
    outcome = outcome_of_programs(result)
    assert outcome.code == code
    assert [(finding.name, finding.only_reported) for finding in outcome.findings] == [("lost-lock", not code)]


@pytest.mark.parametrize(("option", "code"), [("report", 0), ("fail", 1), ("", 3)])
def test_a_lost_lock_that_resembles_a_known_bug_is_unknown_by_default(option, code):
    trace = traced(LOST)
    result = FuzzResult("docker", 1, "", "fail", [], drawn=1, judged=1, steps={"put": 1}, broken_rules=option)
    result.findings = [
        FuzzFinding(trace, judge(trace), 10, 10, recognised=shipped_findings()["hidden-lock"].resemblance())
    ]
    result.conclude((), client_ended=False)
    assert (result.exit_code, "client-go" in result.headline) == (code, False)


class Region:
    """Probes of one region, in which each run of programs has an effect."""

    def __init__(self, effect):
        self.effect = effect
        self.state = ReplicaState("leader", 5, "kv1", 9, 9, 9, (1, 1))

    async def members(self):
        return ["pd1"]

    async def routes(self, _):
        return [SimpleNamespace(id=2, start=b"", end=b"", leader="kv1", epoch=self.state.epoch)]

    async def replica(self, *_):
        return self.state

    async def run(self, _):
        self.state = self.effect(self.state)
        return [traced(LOST, is_calm=False)]


@pytest.mark.parametrize(
    ("effect", "is_reported"),
    [
        (lambda state: replace(state, applied=state.applied + 1), True),
        (lambda state: replace(state, term=state.term + 2), False),  # the leadership has gone and come back
        (lambda state: replace(state, epoch=(state.epoch[0] + 1, 1)), False),
        (lambda state: replace(state, role="follower"), False),
    ],
)
def test_the_leaders_must_confirm_the_calm(monkeypatch, effect, is_reported):
    region = Region(effect)
    monkeypatch.setattr(calm, "open_probes", lambda _: contextlib.nullcontext(region))
    confirmed = asyncio.run(calm.confirm_lost_locks([None, traced(LOST, is_calm=False)], region.run, None))
    assert bool(judge(confirmed[1])) == is_reported
