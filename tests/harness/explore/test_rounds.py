"""``explore --cluster docker`` without servers: what it draws, how it groups findings, and when it ends."""

import io
import zipfile
from collections import Counter
from concurrent.futures import BrokenExecutor
from itertools import islice

import pytest

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.cluster.tikv.settings.varied import draw_settings
from quorumquake.harness.campaigns.loop import carry_out
from quorumquake.harness.campaigns.tally import read_tally, reserved, write_tally
from quorumquake.harness.check.findings import failure_finding, findings_of
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.command import USUAL_LIMITS, survey
from quorumquake.harness.explore.rounds.deep_run import fault_state, round_spec, summarise_run
from quorumquake.harness.explore.rounds.length import next_length_s
from quorumquake.harness.explore.rounds.one_round import RoundResult
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.summary import code_of_rounds, grouped_findings, shared_traits, summarise_search
from quorumquake.harness.explore.rounds.survey import EngineSurvey
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.explore.search import Search
from quorumquake.harness.fuzz.trial import outcome_of_programs
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.records.fuzz.steps import Program, Step, StepOutcome, Trace
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.clusters import settings_of, without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.stored.searches import TALLY
from quorumquake.reports.fuzz.result import FuzzFinding, FuzzResult
from tests.support.rounds import draw_of, plan_round
from tests.support.scripted_worker import Scripted
from tests.support.searches import rounds_text

POOL = ("partition", "kill", "pause", "clock", "requests", "raft", "churn")
BANK = Recipe("bank", 1, sort="guided")


def recipes(tally, nemeses=POOL, number=40):
    """The first guided rounds without raw keys."""
    drawn = (draw_of("guided", tally, turn, nemeses) for turn in range(3 * number))
    return list(islice((recipe for recipe in drawn if recipe.workload != "raw"), number))


@pytest.mark.parametrize(
    ("workload", "given", "has_programs"),
    [(None, {"version": "v8.1.0"}, 1), ("bank", {}, 0), (None, {"commit": "async"}, 0), (None, {"nemesis": POOL}, 0)],
)
def test_some_rounds_run_programs_unless_the_user_has_chosen_the_load(workload, given, has_programs):
    assert bool(draw_of("programs", RoundsTally(1, workload, given), 0, POOL)) == has_programs


def focused(given, nemeses=None, seed=1):
    drawn = (draw_of("focused", RoundsTally(seed, None, given), turn, nemeses or usual_nemeses()) for turn in range(5))
    return {recipe.theme: recipe for recipe in drawn if recipe}


def test_each_focus_comes_in_turn_and_repeats_only_its_kind(tmp_path, monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    with without_engine(lambda _: None):
        plans = {
            kind: plan_round(RoundOrder(1, recipe, 90, {"client": "client-go"}), str(tmp_path))
            for kind, recipe in focused({}).items()
        }
    assert len(plans) == 5
    for kind, plan in plans.items():
        kinds = Counter(fault.kind for fault in plan.schedule.faults if fault.kind != "requests")
        assert list(kinds) == [kind]
        assert kinds[kind] >= 3
    assert "raftstore.raft-log-gc-count-limit = 10000" in settings_of(plans["raft-power-loss"].spec)
    assert "raftstore.raft-log-gc-count-limit = 30" in settings_of(plans["raft-slow-disk"].spec)


@pytest.mark.parametrize("seed", range(8))
def test_no_follower_hibernates_in_a_round_that_waits_for_its_request_for_votes(seed):
    recipe = focused({}, seed=seed)["raft-restart"]
    assert draw_settings(recipe.seed, {}, varies_log=True)["raftstore.hibernate-regions"] is False


@pytest.mark.parametrize("others", [(), ("raft", "churn", "requests")])
def test_a_round_kills_few_clients_whatever_its_other_faults(others, tmp_path, monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    order = RoundOrder(1, Recipe("bank", 1, ("client-kill", *others), sort="guided"), 90, {"client": "client-go"})
    with without_engine(lambda _: None):
        faults = plan_round(order, str(tmp_path)).schedule.faults
    assert 2 <= sum(fault.kind == "client-kill" for fault in faults) <= 4


def test_no_round_has_a_focus_that_the_cluster_cannot_have():
    assert set(focused({}, ["raft"])) == {"raft-hand-over", "raft-kill"}
    assert not focused({"tick-ms": 200})
    assert not focused({"version": "v5.0.6"})


def test_a_round_of_programs_reports_what_tikv_did_and_how_to_repeat_it(tmp_path):
    trace = Trace(Program((Step(1, "get", "a"),)), (StepOutcome("ok", 0, 1),) * 2)
    of_library = Violation("wrong-snapshot", (1,), "by the client", by_library=True)
    of_tikv = Violation("wrong-snapshot", (1,), "by the store")
    result = FuzzResult("docker", 1, ".", "ignore", ["--version", "v8.1.0"], crashes=["kv1 crashed"])
    result.findings = [FuzzFinding(trace, of_library, 9, 9), FuzzFinding(trace, of_tikv, 9, 9, folder="finding-2")]
    result.conclude((), client_ended=False)
    ended = Round(
        3, Recipe("fuzz", 1, sort="programs"), ExitCode.ANOMALY, outcome_of_programs(result).findings, folder="round3"
    )
    assert [(finding.summary, finding.repeat) for finding in grouped_findings([ended], tmp_path)] == [
        ("by the store", f"quorumquake fuzz {tmp_path}/round3/finding-2/program.json --version v8.1.0"),
        ("kv1 crashed", ""),
    ]


@pytest.mark.long
def test_a_round_has_few_faults_and_often_raft_with_churn():
    drawn = [set(recipe.nemeses) for recipe in recipes(RoundsTally(1, None, {}), number=400)]
    assert {len(nemeses - {"raft", "churn"}) for nemeses in drawn} == {1, 2, 3}
    assert set().union(*drawn) == set(POOL)
    assert 160 < sum({"raft", "churn"} <= nemeses for nemeses in drawn) < 240
    assert {recipe.nemeses for recipe in recipes(RoundsTally(1, None, {}), ["raft"])} == {("raft",)}
    assert set(POOL) <= set(usual_nemeses())
    assert {"clock-beyond", "stale-lease", "failpoints"}.isdisjoint(usual_nemeses())


@pytest.mark.parametrize("workload", [None, "tso"])
def test_each_recipe_is_a_deep_run_that_keeps_the_given_options(workload):
    given = {"kv": 6, "nemesis": ("all", "kill"), "known": "only/on/another/machine.toml"}
    accepted = (KnownAnomaly("server-crash", "text", "link", "2999-01-01"),)
    for recipe in recipes(RoundsTally(1, workload, given), usual_nemeses(), 20):
        spec = round_spec(RoundOrder(1, recipe, 100, given, accepted))
        assert (spec.deep, spec.vary_settings, spec.docker.kv, spec.accepted) == (True, True, 6, accepted)
        assert (spec.nemesis, spec.commit) == (recipe.nemeses, recipe.options.get("commit", "two-phase"))
        assert set(spec.named) == {"kill"} & set(recipe.nemeses)
        assert ("commit" in recipe.options) == (workload is None)


@pytest.mark.parametrize("workload", ["bank", "levels", "time-travel"])
def test_a_workload_with_its_own_timestamps_gets_no_reads_at_the_safe_one(workload):
    drawn = {recipe.options["read-from"] for recipe in recipes(RoundsTally(1, workload, {}))}
    assert ("safe-ts" in drawn) == (workload == "bank")


@pytest.mark.parametrize(("workload", "longest"), [("bank", 400), ("register", 1000)])
def test_the_bank_gets_no_tick_that_starves_it(workload, longest):
    assert max(recipe.options["tick-ms"] for recipe in recipes(RoundsTally(1, workload, {}))) == longest


def test_an_old_release_gets_no_mode_that_it_lacks():
    drawn = recipes(RoundsTally(1, None, {"version": "v4.0.16"}))
    assert {recipe.options["commit"] for recipe in drawn} == {"two-phase", "mixed"}


@pytest.mark.parametrize("rare", [{"reached": {"merges": 40}}, {"faults": {"raft-kill when split": 1}}])
@pytest.mark.parametrize(("code", "is_varied"), [(ExitCode.VALID, True), (ExitCode.UNKNOWN, False)])
def test_a_round_with_a_verdict_and_a_new_state_is_varied(rare, code, is_varied):
    rounds = [
        Round(number, Recipe("bank", 1, ("pause",), sort="guided"), ExitCode.VALID, reached={"merges": 4 + number % 4})
        for number in range(9)
    ]
    rounds.append(Round(9, Recipe("bank", 2, ("clock",), sort="guided"), code, **rare))
    seeds = {recipe.seed for recipe in recipes(RoundsTally(1, "bank", {}, rounds=rounds), number=20)}
    assert seeds & {1, 2} == ({2} if is_varied else set())  # a variant may keep the seed


def test_a_trigger_is_a_state_of_its_own():
    states = {
        fault_state(InjectedFault("kill", 0, 1, True, True, [], plan, {}, True))
        for plan in ({}, {"on": "one"}, {"when": "split"}, {"when": "vote"})
    }
    assert len(states) == 3


@pytest.mark.parametrize("overheads", [[10] * 4, [25, 35, 28, 33, 30], [70] * 4, [300, 30, 30, 30, 30]])
def test_the_usual_overhead_becomes_a_fifth_and_no_round_makes_up_for_earlier_ones(overheads):
    rounds = []
    for number, overhead_s in enumerate(overheads, start=1):
        rounds.append(Round(number, BANK, ExitCode.VALID, testing_s=next_length_s(rounds), overhead_s=overhead_s))
        rounds[0].is_first_on_machine = True
    usual_s = overheads[-1]
    assert 0.09 < usual_s / (usual_s + next_length_s(rounds)) <= 0.2
    assert max(round_.testing_s for round_ in rounds) <= max(120, 5 * usual_s)


def crash(region, line):
    log = f'[2027/01/05 09:00:0{region}] [FATAL] [lib.rs:480] ["[region {region}] no peer"] [backtrace="x"]'
    facts = Facts.of_crash(f"kv{region}", f"{log} [location=src/peer.rs:{line}]")
    return Anomaly("server-crash", [], f"the server {facts.node} crashed at {region} s: {facts.message}", facts=facts)


def test_crashes_are_grouped_by_their_place_and_other_anomalies_by_the_leading_one(tmp_path):
    stale, lost = Anomaly("stale-read", [], "old"), Anomaly("lost-update", [], "gone")
    found = [[crash(1, 10), crash(2, 10)], [crash(3, 10), stale, lost], [crash(1, 20)], [stale]]
    results = [Results(valid=False, exit_code=1, verdicts=[Verdict("any", False, anomalies)]) for anomalies in found]
    rounds = [Round(number, BANK, ExitCode.ANOMALY, findings_of(result)) for number, result in enumerate(results, 1)]
    grouped = [(finding.name, finding.rounds) for finding in grouped_findings(rounds, tmp_path)]
    assert grouped == [("server-crash", [1, 2]), ("stale-read", [2, 4]), ("server-crash", [3])]


def test_the_summary_of_a_crash_has_its_message_and_source_line_but_no_backtrace():
    (finding,) = findings_of(Results(valid=False, exit_code=1, verdicts=[Verdict("any", False, [crash(1, 10)])]))
    assert finding.summary.endswith('no peer"] [location=src/peer.rs:10]')


@pytest.mark.long
def test_a_round_without_a_verified_fault_is_unknown(tmp_path):
    finished = run(plan_run(make_spec("bank", nemesis="none", seed=1, time_limit="1s", out=tmp_path)))
    assert summarise_run(RoundOrder(1, BANK, 5, {}), finished).code == ExitCode.VALID
    ended = summarise_run(RoundOrder(1, Recipe("bank", 1, ("kill",), sort="guided"), 5, {}), finished)
    assert (ended.code, ended.unverified) == (ExitCode.UNKNOWN, ["kill"])


@pytest.mark.parametrize(
    ("codes", "code"), [([], 3), ([0, 0, 0, 3], 3), ([0, 0, 0, 0, 3], 0), ([0] * 9 + [4], 4), ([5, 3, 1], 1)]
)
def test_only_a_few_unknown_rounds_may_pass(codes, code):
    assert code_of_rounds([Round(1, BANK, ExitCode(code), only_fell_short=True) for code in codes]) == code


def with_bug(order):
    """A bug that needs one-phase commits and kills."""
    recipe = order.recipe
    ended = Round(order.number, recipe, ExitCode.VALID, testing_s=100, faults=dict.fromkeys(recipe.nemeses, 1))
    if recipe.options.get("commit") != "one-phase" or "kill" not in recipe.nemeses:
        return RoundResult(ended)
    ended.code = ExitCode.ANOMALY
    ended.findings = [Finding("stale-read", "", "a read is old")]
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        archive.writestr("scenario.toml", "")
        archive.writestr("data/kv1.tar.gz", "")
        archive.writestr("groups", str(len(order.earlier_groups)))
    return RoundResult(ended, f"round{order.number}", content.getvalue())


def without_subnet(order):
    return RoundResult(Round(order.number, order.recipe, ExitCode.ENVIRONMENT, [failure_finding("subnet in use")]))


def killed(order):
    raise BrokenExecutor


def searched(folder, machines, typed, tally=None):
    tally = tally or RoundsTally(1, None, {}, nemeses=POOL)
    carry_out(Rounds(folder, tally, None, ()), machines, Search(typed, None).limits(USUAL_LIMITS))
    return read_tally(folder, RoundsTally)


@pytest.mark.long
def test_a_search_names_what_a_bug_needs_and_keeps_ten_folders(tmp_path):
    tally = searched(tmp_path, [Scripted(with_bug), Scripted(with_bug)], {"runs": 280})
    tally.nemeses += ("stop",)
    summary = summarise_search(tmp_path, tally, ExitCode.ANOMALY)
    (finding,) = summary.findings
    assert (summary.rounds, summary.untested) == (280, ["stop"])
    assert [shared.trait for shared in finding.shared] == ["--commit one-phase", "--nemesis kill"]
    assert len(finding.rounds) > len(finding.folders) == 10
    assert {str(path) for path in tmp_path.iterdir() if path.is_dir()} == set(finding.folders)
    assert finding.scenario in rounds_text(summary)
    assert [str(path.parent) for path in tmp_path.glob("*/data")] == finding.folders[:1]
    assert (tmp_path / finding.folders[-1] / "groups").read_text() == "1"


@pytest.mark.long
def test_traits_that_chance_explains_are_not_listed():
    rounds = [Round(1, recipe, ExitCode.VALID) for recipe in recipes(RoundsTally(1, None, {}), number=120)]
    guesses = [shared_traits(rounds[at : at + failing], rounds[60:]) for failing in (1, 2, 3) for at in range(50)]
    assert not any(guesses[:50])
    assert sum(map(bool, guesses)) <= 5


def test_a_continued_search_draws_what_an_unbroken_one_does(tmp_path):
    machines = [Scripted(with_bug)]
    whole = searched(tmp_path, machines, {"runs": 12})
    continued = searched(tmp_path, machines, {"runs": 7}, searched(tmp_path, machines, {"runs": 5}))
    whole.rounds[5].is_first_on_machine = True
    assert continued == whole


def test_a_search_ends_at_its_first_anomaly_or_at_its_time_limit(tmp_path, virtual_clock):
    tally = searched(tmp_path, [Scripted(with_bug)], {"until-found": True})
    assert [round_.code for round_ in tally.rounds].index(ExitCode.ANOMALY) == len(tally.rounds) - 1
    slow = Scripted(lambda order: virtual_clock.sleep(100) or with_bug(order))
    assert len(searched(tmp_path, [slow], {"time-limit": 250.0, "runs": 5}).rounds) == 3


@pytest.mark.parametrize(("answer", "attempts", "reason"), [(without_subnet, 3, "subnet"), (killed, 1, "killed")])
def test_a_search_goes_on_without_a_broken_machine_unless_it_is_the_last(tmp_path, answer, attempts, reason):
    broken = Scripted(answer)
    tally = searched(tmp_path, [broken, Scripted(with_bug)], {"runs": 8})
    assert (broken.tasks, [round_.has_verdict for round_ in tally.rounds]) == (attempts, [True] * 8)
    with pytest.raises(EnvironmentFailure, match=reason):
        searched(tmp_path, [broken], {"runs": 8})


def test_each_engine_gets_one_machine_and_only_nemeses_that_all_have():
    def no_engine(*_):
        raise EnvironmentFailure("no engine")

    themes = {"outage": ("frozen", "dead")}
    first, twin = (Scripted(lambda *_: EngineSurvey("a", ("kill", "clock"), (), themes, "8.5.7")) for _ in range(2))
    other = Scripted(lambda *_: EngineSurvey("b", ("kill", "pause"), (), {"outage": ("dead", "full")}, "8.5.4"))
    machines, common = survey([Scripted(no_engine), first, twin, other], None, None)
    assert (machines, common.nemeses, common.version) == ([first, other], ("kill",), "8.5.4")
    assert common.themes == {"outage": ("dead",)}
    with pytest.raises(EnvironmentFailure, match="no engine"):
        survey([Scripted(no_engine)], None, None)


@pytest.mark.parametrize(
    ("words", "named"),
    [
        ("", "WORKLOAD"),
        ("bank --corpus states", "--corpus needs"),
        ("--cluster docker --corpus damaged/tally.json", "--corpus needs a writable folder"),
        ("bank --kv 5", "--kv needs"),
        ("bank --cluster sim --resume old", "--cluster differs"),
        ("--cluster docker:kept", "--cluster"),
        ("bnak --cluster docker", "bank"),
        ("--cluster docker --nodes 5", "--nodes needs"),
        ("--cluster docker --nemesis kil", "kill"),
        ("--cluster docker --nemesis kill,stale-lease", "stale-lease"),
        ("--cluster docker --workload-opt keys=3", "WORKLOAD"),
        ("--cluster docker --known damaged/tally.json", TALLY),
        ("--resume missing", "missing"),
        ("--resume .", TALLY),
        ("--resume damaged", TALLY),
        ("--resume old --nemesis kill --staleness 2s --version v9.0.0", "--version differs"),
        ("--resume newer", "unknown sort future"),
        ("scans --resume old --nemesis kill --staleness 2s", "scans differs"),
    ],
)
def test_wrong_input_is_refused_before_anything_starts(tmp_path, monkeypatch, words, named):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "old").mkdir()
    write_tally(tmp_path / "old", RoundsTally(1, None, {"nemesis": ("kill",), "staleness": 2.0}))
    (tmp_path / "newer").mkdir()
    of_newer_version = Round(1, Recipe("bank", 1, sort="future"), ExitCode.VALID)
    write_tally(tmp_path / "newer", RoundsTally(1, None, {}, 1, [of_newer_version]))
    (tmp_path / "damaged").mkdir()
    (tmp_path / "damaged" / TALLY).write_text("{}")
    with pytest.raises(UsageError, match=named):
        invoke(["explore", *words.split()])
    assert not (tmp_path / "runs").exists()


def test_a_running_search_cannot_be_continued(tmp_path):
    with reserved(tmp_path), pytest.raises(EnvironmentFailure, match="still running"):
        invoke(["explore", "--resume", str(tmp_path)])
