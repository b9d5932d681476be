"""A search ends within a tenth above its time limit, unless a finding keeps it, and then says so."""

import itertools
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.checkers.run.server_exits import SERVERS
from quorumquake.harness.campaigns.loop import Limits, carry_out
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.explore.rounds import deep_run
from quorumquake.harness.explore.rounds.one_round import RoundResult, run_round
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.summary import code_of_search, summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.explore.rounds.time_limit import TimeLimit
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.results import Results
from quorumquake.harness.stalls.feature import Stalls
from quorumquake.harness.system.cut_off import CutOff
from quorumquake.harness.system.signals import StopRequest
from tests.support.scripted_worker import Scripted
from tests.support.searches import rounds_page, rounds_suite, rounds_text

LIMIT_S = 600
PROOF = "a probe has failed"


@pytest.fixture
def search(tmp_path, virtual_clock):
    """Search for ten minutes in virtual time. A round that is to end in the last two minutes drags on for five."""

    def search(proof=""):
        def answer(order):
            cut_off = CutOff(order.cut_off_s)
            end = virtual_clock.now_s + order.length_s + 20
            end += 300 * (end > LIMIT_S - 120)
            while virtual_clock.now_s < end and not cut_off.cuts(lambda: proof):
                virtual_clock.sleep(1)
            virtual_clock.sleep(15)  # for the check and the removal
            code = ExitCode.INTERRUPTED if cut_off.has_cut else ExitCode.VALID
            ended = Round(order.number, order.recipe, code, testing_s=order.length_s, overhead_s=35)
            return RoundResult(ended, is_cut_off=cut_off.has_cut, waited_for=cut_off.waited_for)

        tally, limit = RoundsTally(1, None, {}, nemeses=("kill",)), TimeLimit(LIMIT_S)
        assert not carry_out(Rounds(tmp_path, tally, None, (), limit=limit), [Scripted(answer)], Limits())
        summary = summarise_search(tmp_path, tally, code_of_search(tally))
        return replace(summary, cut_off=limit.cut_off, overrun=limit.overrun()), virtual_clock.now_s

    return search


def test_a_round_that_drags_on_is_cut_off_and_neither_counts_nor_fails_the_search(search):
    summary, took_s = search()
    assert LIMIT_S < took_s <= 1.1 * LIMIT_S
    assert (summary.exit_code, summary.verdicts, summary.overrun) == (ExitCode.VALID, {"valid": summary.rounds}, "")
    assert summary.cut_off == [summary.rounds + 1]
    assert "cut off" in rounds_text(summary)


def test_a_round_that_proves_a_finding_goes_on_and_the_search_says_so(search):
    summary, took_s = search(PROOF)
    assert (took_s > 1.1 * LIMIT_S, summary.cut_off) == (True, [])
    for text in (rounds_text(summary), rounds_page(summary), rounds_suite(summary).findtext("system-out")):
        assert PROOF in " ".join(text.split())


def test_a_run_that_has_recorded_everything_is_no_longer_cut_off():
    with CutOff(0).in_force() as cut_off:
        stop = StopRequest(patient=True)
    assert (stop.requested, cut_off.has_cut) == (False, False)
    with stop.on_signals():
        assert stop.requested
    assert stop.requested


@pytest.mark.parametrize(("is_settling", "failing"), list(itertools.product([False, True], [{}, {"region": 1}])))
def test_only_a_failed_probe_after_the_faults_is_a_proof_in_work(is_settling, failing):
    stalls = SimpleNamespace(_is_settling=is_settling, _prober=SimpleNamespace(stalls=SimpleNamespace(current=failing)))
    assert bool(Stalls.proof_in_work(stalls)) == bool(is_settling and failing)


@pytest.fixture
def cut_round(tmp_path, monkeypatch, virtual_clock):
    """Carry out a round on the simulation, and cut it off after some seconds of its history."""
    observe = deep_run._Stopwatch.observe

    def keep_time(stopwatch, op):
        virtual_clock.now_s = op.time / SECOND
        observe(stopwatch, op)

    def run(cut_off_s, **options):
        monkeypatch.setattr(deep_run, "_IN_EVERY_ROUND", {"cluster": "sim", **options})
        recipe = Recipe("bank", 1, ("partition",), sort="guided")
        return run_round(RoundOrder(1, recipe, 120, {}, scratch=str(tmp_path), cut_off_s=cut_off_s))

    monkeypatch.setattr(deep_run._Stopwatch, "observe", keep_time)
    monkeypatch.setattr("quorumquake.harness.run.run.write_report", lambda *_, **__: None)
    return run


@pytest.mark.parametrize("cut_off_s", [0, 1])
def test_a_sound_run_that_is_cut_off_has_no_verdict_and_leaves_nothing(tmp_path, cut_round, cut_off_s):
    result = cut_round(cut_off_s)
    assert (result.is_cut_off, result.ended.code, result.ended.findings) == (True, ExitCode.INTERRUPTED, [])
    assert not list(tmp_path.iterdir())


@pytest.mark.long
def test_an_anomaly_before_the_cut_off_counts(cut_round):
    result = cut_round(4, bug="skip-write-conflict")
    assert (result.is_cut_off, result.ended.code, bool(result.archive)) == (True, ExitCode.ANOMALY, True)


def exits(restarted):
    ended = ServerExit(1, "kv1", 137, "other", [], restarted=restarted)
    return Verdict(SERVERS, "unknown", details={"exits": msgspec.to_builtins([ended])})


@pytest.mark.parametrize(
    ("verdict", "code"),
    [
        (Verdict("bank", valid=True), ExitCode.INTERRUPTED),
        (Verdict("stalls", "unknown"), ExitCode.INTERRUPTED),
        (Verdict("client-errors", "unknown", anomalies=[Anomaly("false-failure", [], "")]), ExitCode.UNKNOWN),
        (exits(restarted=2), ExitCode.UNKNOWN),
        (exits(restarted=None), ExitCode.INTERRUPTED),
    ],
)
def test_a_cut_off_hides_nothing_that_the_run_has_seen(verdict, code):
    assert deep_run.as_cut_off(Results(exit_code=ExitCode.VALID, verdicts=[verdict])).exit_code == code
