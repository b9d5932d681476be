"""Which unknown trials a valid search may have, and what it must have tested."""

from types import SimpleNamespace

import msgspec
import pytest

from quorumquake.checkers.evidence import run_checks
from quorumquake.checkers.invariants import Invariant, Suspected, Undecided
from quorumquake.checkers.known import accept
from quorumquake.checkers.run.coverage import Coverage
from quorumquake.checkers.run.server_exits import ServerExits
from quorumquake.harness.campaigns import trial
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import UNKNOWN
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.explore.rounds.deep_run import round_spec, summarise_run
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sorts.programs import Programs
from quorumquake.harness.explore.rounds.summary import code_of_search, why_blind
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.explore.simulated.tally import SimulatedTally
from quorumquake.harness.fuzz.session import missed_options
from quorumquake.harness.history.history import History
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.plan import make_spec
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.explore.simulated import SearchSummary
from quorumquake.reports.fuzz.result import FuzzResult

BANK = Recipe("bank", 1, sort="guided")
HISTORY = History.from_ops([Op(0, 0, 0, INVOKE, "read", None), Op(1, 1, 0, OK, "read", 1)])
LOST = Anomaly("lost-update", [], "lost-update: money vanished")


def verdict_of(checker):
    return run_checks([checker], HISTORY, CheckContext())[0]


def raising(error):
    def find(_):
        raise error

    return verdict_of(Invariant("mine", find))


def search_with(ended):
    """Return the exit code of a search with this round and nine valid ones, as it is read from its tally."""
    tally = RoundsTally(1, None, {}, rounds=[ended, *[Round(2, BANK, ExitCode.VALID)] * 9])
    return code_of_search(msgspec.json.decode(msgspec.json.encode(tally), type=RoundsTally))


def round_with(*verdicts):
    results = Results(stage="judged", verdicts=list(verdicts))
    finished = SimpleNamespace(results=results, history=HISTORY, code=ExitCode.UNKNOWN)
    return summarise_run(RoundOrder(1, BANK, 90, {}), finished)


TOO_FEW = verdict_of(Coverage(main=100))


@pytest.mark.parametrize(
    ("verdict", "code"),
    [
        (Verdict("bank", valid=True), 0),
        (raising(Undecided("no read")), 0),
        (raising(Suspected("a region has no leader")), 3),
        (raising(KeyError("oops")), 3),
        (Verdict("client-anomaly", "unknown", [LOST], {LOST.name: 1}), 3),
        (Verdict("bank", "unknown", [LOST], {LOST.name: 1}, shortfall=True), 3),
        (verdict_of(ServerExits([ServerExit(5, "kv1", 1, "exit", [])])), 3),
    ],
)
def test_a_search_forgives_too_few_operations_but_nothing_that_looked_wrong(verdict, code):
    assert search_with(round_with(TOO_FEW, verdict)) == code


def test_a_search_forgives_an_accepted_bug_that_may_hide_others():
    results = Results(stage="judged", verdicts=[Verdict("bank", False, [LOST], {LOST.name: 1})])
    (left,) = accept(results, [KnownAnomaly(LOST.name, "money", "x", "2999-01-01")]).verdicts
    assert (left.valid, search_with(round_with(left))) == ("unknown", 0)


def test_no_round_ignores_the_wrong_answers_of_client_go():
    assert round_spec(RoundOrder(1, Recipe("raw", 1), 90, {"client": "client-go"})).client_anomalies == "unknown"
    assert round_spec(RoundOrder(1, Recipe("raw", 1), 90, {})).client_anomalies == "unknown"
    assert "client-anomalies" not in Programs().options(RoundOrder(1, Recipe("fuzz", 1), 90, {}))


@pytest.mark.parametrize("client_ended", [False, True])
def test_programs_only_fall_short_if_client_go_has_survived(client_ended):
    result = FuzzResult("docker", 1, "", "unknown", [], drawn=10, judged=1)
    result.conclude((), client_ended=client_ended)
    assert (result.exit_code, result.only_fell_short) == (3, not client_ended)


@pytest.mark.parametrize(
    ("workload", "given", "missed"),
    [
        (None, {"nemesis": ("all",)}, ""),
        (None, {"nemesis": ("kill",)}, ""),
        (None, {"nemesis": ("kill", "pause")}, "--nemesis pause"),
        (None, {"nemesis": ("all", "partition")}, "--nemesis partition"),
        (None, {"leaks": "fail"}, "--leaks fail"),
        (None, {"record-messages": True}, "--record-messages"),
        ("bank", {}, "workload bank"),
    ],
)
def test_a_search_is_unknown_without_what_the_user_has_named(workload, given, missed):
    ended = Round(1, Recipe("fuzz", 1, ("kill", "pause"), sort="programs"), ExitCode.VALID, unverified=["pause"])
    tally = RoundsTally(1, workload, given, rounds=[ended])
    assert code_of_search(tally) == (3 if missed else 0)
    assert missed in "".join(why_blind(tally))


def test_fuzz_is_unknown_without_each_named_nemesis():
    result = FuzzResult("docker", 1, "", "unknown", [], drawn=1, judged=1, steps={"put": 1})
    result.faults = {"kill": 2, "pause": 0}
    result.conclude((), client_ended=False, missed=missed_options(make_spec("bank", nemesis="kill,pause"), result))
    assert (result.exit_code, "--nemesis pause" in result.headline) == (3, True)


@pytest.mark.parametrize(("unknown", "nemeses", "code"), [(2, ("kill",), 0), (3, ("kill",), 3), (0, ("pause",), 3)])
def test_a_simulated_search_has_the_same_rules(unknown, nemeses, code):
    tally = SimulatedTally(1, "bank", {"nemesis": nemeses}, summary=SearchSummary("bank", 1))
    for run_code in [ExitCode.UNKNOWN] * unknown + [ExitCode.VALID] * (10 - unknown):
        tally.summary.add(RunOutcome(run_code, "", "", "", faults={"kill": 1}))
    tally.note_missed()
    assert tally.code == code


def test_a_crashed_checker_is_a_finding_of_a_simulated_search(monkeypatch):
    monkeypatch.setattr(trial, "judge", lambda *_: Results(verdicts=[raising(KeyError("oops"))]))
    outcome = trial.SimulatedTrial(make_spec("bank", seed=1, nemesis="none", time_limit=1))()
    assert (outcome.code, [finding.name for finding in outcome.findings]) == (3, [UNKNOWN])
    assert "oops" in outcome.summary
