"""The search of fuzz on a store in memory, its verdict, and what the command refuses."""

import json
from pathlib import Path

import hypothesis
import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.known import Recognition
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.fuzz.calls import left_out
from quorumquake.harness.fuzz.draw import draw_programs, with_edges, with_subscriptions
from quorumquake.harness.fuzz.policy import ShrinkPolicy
from quorumquake.harness.fuzz.search import FuzzSearch
from quorumquake.harness.fuzz.shrink import shrink
from quorumquake.harness.fuzz.tally import FuzzTally
from quorumquake.harness.fuzz.triage import REPETITIONS, SHRINK_S
from quorumquake.harness.records.fuzz.steps import EDGES, FAULTS, KINDS, READS
from quorumquake.reports.fuzz.result import FuzzFinding, FuzzResult
from quorumquake.reports.words.known import draft_entry
from tests.support import properties
from tests.support.programs import carry_out, program_of
from tests.support.searches import fuzz_page, fuzz_suite, fuzz_text


@pytest.mark.parametrize(
    ("versions", "has_shared_locks"),
    [
        (["8.5.6"], True),
        (["v9.0.0", "8.5.7"], True),
        (["8.5.6", "8.5.5"], False),
        (["8.10.0"], True),
        (["9.0.0+build.7"], True),
        (["8.5.6-rc.1"], False),
        (["9.0.0-beta.1"], False),
        (["8.5.6", "nightly"], False),
        ([""], False),
        ([], False),
    ],
)
def test_only_stores_that_all_have_shared_locks_get_them(versions, has_shared_locks):
    assert ("shared-lock" not in left_out(versions, own_cluster=True)) == has_shared_locks


def test_the_user_can_vouch_for_a_nightly_but_not_for_an_old_release():
    assert "--with" in left_out(["9.0.0-beta.2"], own_cluster=True)["shared-lock"]
    assert left_out(["9.0.0-beta.2"], own_cluster=True, vouched=["shared-lock"]) == {}
    with pytest.raises(UsageError, match=r"needs TiKV 8\.5\.6"):
        left_out(["9.0.0-beta.2", "8.5.4"], own_cluster=True, vouched=["shared-lock"])


def test_a_cluster_of_others_is_not_changed_or_read_beyond_our_prefix():
    risky = {"repeat", "split", "merge", "change-leader", "open-scan", "open-reverse-scan", "read-committed-follower"}
    assert left_out(["9.0.0"], own_cluster=False).keys() == {*risky, *EDGES, "subscribe", "shared-lock"}
    assert left_out(["9.0.0"], own_cluster=True) == {}


@pytest.mark.parametrize("version", ["8.5.6", "9.0.0-beta.2", ""])
def test_a_cluster_of_others_gets_shared_locks_only_on_request(version):
    assert "could panic" in left_out([version], own_cluster=False)["shared-lock"]
    assert "shared-lock" not in left_out([version], own_cluster=False, vouched=["shared-lock"])


@pytest.mark.long
def test_a_seed_draws_the_same_programs_without_what_is_left_out():
    lacking = [*left_out([""], own_cluster=False), *FAULTS]
    programs = draw_programs(1, 15, lacking)
    assert programs == draw_programs(1, 15, lacking) != draw_programs(2, 15, lacking)
    assert all(program.kinds.isdisjoint(lacking) for program in programs)


@pytest.mark.long
def test_every_kind_of_step_is_drawn_but_not_the_known_panic():
    programs = draw_programs(1, 200 * properties.SEEDS, ())
    stream = Streams(1)("edges")
    programs = [with_subscriptions(with_edges(program, stream, ()), stream) for program in programs]
    assert {kind for program in programs for kind in program.kinds} == KINDS
    fatal = {("fair-lock", "undone"), ("repeat", "lock"), ("repeat", "prewrite")}
    for program in programs:
        for txn in program.pessimistic:
            assert not fatal <= {(step.call, step.mode) for step in program.steps if step.txn == txn}


def test_shrinking_drops_steps_and_makes_the_rest_plain():
    def fails(program):
        calls = [step.call for step in program.steps if step.txn == 2]
        return "commit" in calls and bool({"put", "delete"} & set(calls))

    program = program_of("1 put a; 2 get c; 2 delete c; 2 hold decision; 2 commit one-phase; 0 scan ab stale", [2])
    assert shrink(program, fails)[-1] == program_of("2 put c; 2 commit")


def test_shrinking_does_not_depend_on_how_hypothesis_searches(monkeypatch):
    """``find`` promises only some example that satisfies its predicate, so this one returns the first."""
    unshrunk = hypothesis.settings(database=None, phases=[hypothesis.Phase.generate])
    find = hypothesis.find
    monkeypatch.setattr(hypothesis, "find", lambda *given, **_: find(*given, settings=unshrunk))
    program = program_of("1 put a; 2 get c; 2 put c; 2 commit; 0 scan ab")
    assert shrink(program, lambda candidate: "scan" in candidate.kinds)[-1] == program_of("0 scan a")


def test_shrinking_takes_a_key_that_exists_instead_of_one_that_a_transaction_creates():
    def fails(program):
        created = [step.keys for step in program.steps if step.call == "put"]
        return any(step.call == "get" and step.keys in ("a", "c", *created) for step in program.steps)

    assert shrink(program_of("1 put d; 1 commit; 0 get d"), fails)[-1] == program_of("0 get c")


PATIENT = ShrinkPolicy(saved_s=3600)


def new_tally(left_out=()):
    result = FuzzResult("docker", 1, "", "unknown", [], left_out=dict.fromkeys(left_out, ""))
    return FuzzTally(1, None, {}, result=result)


def search_with(clock, wrong_value):
    def run(programs):
        return [carry_out(program, wrong_value) for program in programs]

    def say(line):
        clock.sleep((" s: " in line) * 3600)

    tally = new_tally(["lock", "shared-lock", "fair-lock", "lock-if-exists"])
    FuzzSearch(run, lambda: False, say, lambda _: None, tally).explore(3600)
    return tally.result


@pytest.mark.long
def test_two_bugs_that_break_the_same_rule_are_two_findings_although_the_frequent_one_comes_first(virtual_clock):
    def wrong_value(step, before):
        return step.mode == "follower" or (step.mode == "stale" and any(earlier.call == "delete" for earlier in before))

    findings = search_with(virtual_clock, wrong_value).findings
    assert {(finding.signature, len(finding.trace.program.steps), finding.shown) for finding in findings} == {
        ("uncommitted-read in get by TiKV [follower get]", 1, 10),
        ("uncommitted-read in get by TiKV [delete get stale]", 2, 10),
    }


def test_a_search_that_must_stop_keeps_its_failures_for_the_next_one_to_shrink(monkeypatch):
    programs = [program_of("1 put a; 0 get a"), program_of("1 put c; 0 get c"), program_of("1 put a; 0 get a stale")]
    monkeypatch.setattr("quorumquake.harness.fuzz.search.draw_programs", lambda *_: programs)
    ran = []

    def run(programs):
        ran.append(programs)
        return [carry_out(program, lambda step, before: step.call == "get" and bool(before)) for program in programs]

    tally = new_tally()
    FuzzSearch(run, lambda: bool(ran), print, lambda _: None, tally).explore(10)
    (finding,) = tally.result.findings
    assert (finding.signature, finding.programs, len(ran)) == ("uncommitted-read in get by TiKV [not shrunk]", 3, 1)

    tally = msgspec.json.decode(msgspec.json.encode(tally), type=FuzzTally)
    programs.clear()
    FuzzSearch(run, lambda: False, print, lambda _: None, tally, policy=PATIENT).explore(0)
    (finding,) = tally.result.findings
    assert (finding.signature, finding.programs) == ("uncommitted-read in get by TiKV [get put]", 3)
    assert (tally.drawn, tally.result.drawn, tally.unshrunk) == (2, 3, [])


def test_a_known_bug_takes_no_failure_whose_record_does_not_prove_it(monkeypatch):
    """Both bugs break one rule by the same kinds of steps. Only the key shows the cause."""
    known = Recognition("on-c", "a title", "a link", "master", "matches")
    programs = [program_of("0 get c"), program_of("1 put a; 0 get c"), program_of("0 get a")]
    monkeypatch.setattr("quorumquake.harness.fuzz.search.draw_programs", lambda *_: programs)

    def run(programs):
        return [carry_out(program, lambda step, _: step.call == "get") for program in programs]

    def recognise(trace, _violation):
        return known if trace.program.steps[-1].keys == "c" else None

    tally = new_tally()
    FuzzSearch(run, lambda: False, print, lambda _: None, tally, recognise, policy=PATIENT).explore(0)
    result = tally.result
    result.conclude((), client_ended=False, only_new=True)
    assert [(finding.match, finding.programs, finding.exit_code) for finding in result.findings] == [
        ("on-c", 2, 0),
        ("", 1, 1),
    ]
    assert (result.exit_code, result.warnings) == (ExitCode.ANOMALY, [])


@pytest.mark.long
def test_shrinking_that_runs_out_of_time_says_so_in_the_signature(virtual_clock):
    def run(programs):
        if search.tally.result.drawn:  # each trial takes long
            virtual_clock.sleep(SHRINK_S / 2.5)
        return [carry_out(program, lambda step, _: step.call == "get") for program in programs]

    kept = []
    search = FuzzSearch(
        run, lambda: any(finding.is_shrunk for finding in kept), print, kept.append, new_tally(), policy=PATIENT
    )
    search.explore(0)
    kept[:] = [finding for finding in kept if finding.is_shrunk]
    assert (kept[0].shown, len(kept[0].trace.program.steps) > 1) == (REPETITIONS, True)
    assert kept[0].signature.startswith("uncommitted-read in get by TiKV, partly shrunk [")


@pytest.mark.parametrize("is_repeatable", [True, False])
@pytest.mark.parametrize("is_search", [True, False])
def test_a_stuck_call_is_a_finding_only_if_it_shows_again(monkeypatch, is_repeatable, is_search):
    program = program_of("1 put a; 1 commit; 0 get a")
    ran = []

    def run_one(candidate):
        ran.append(candidate)
        trace = carry_out(candidate)
        is_stuck = is_repeatable or len(ran) <= 2
        outcomes = [replace(out, stuck=is_stuck and step.call == "get") for _, step, out in trace.rows()]
        return replace(trace, outcomes=tuple(outcomes))

    tally = new_tally()
    search = FuzzSearch(
        lambda programs: list(map(run_one, programs)), lambda: False, print, lambda _: None, tally, policy=PATIENT
    )
    if is_search:
        monkeypatch.setattr("quorumquake.harness.fuzz.search.draw_programs", lambda *_: [program])
        search.explore(0)
    else:
        search.repeat(program)
    signature = f"stuck-call in get by TiKV or client-go [{'get' if is_search else 'commit get put'}]"
    assert [finding.signature for finding in tally.result.findings] == ([signature] if is_repeatable else [])
    assert bool(tally.stuck_by_chance) != is_repeatable


@pytest.mark.parametrize(
    "text",
    ["1 put a; 1 repeat lock", "1 put a; 0 old-locks a", "1 put a; 1 fair-lock ac undone", "1 put a; 1 lock a undone"],
)
def test_repeats_follow_the_end_and_histories_come_first_and_only_one_fair_lock_is_undone(text):
    assert program_of(text, [1]).without(()) == program_of("1 put a", [1])


def finding(text, *, by_library=False):
    trace = carry_out(program_of(text), lambda step, _: step.call in READS)
    return FuzzFinding(trace, Violation("uncommitted-read", (1,), "Step 1 <b>is wrong</b>.", by_library), 9, 10)


def concluded(findings, entries=(), policy="unknown", **fields):
    fields = {"drawn": 10, "judged": 10, "steps": {"get": 1}} | fields
    result = FuzzResult("docker", 1, "runs/fuzz/1", policy, ["--cluster", "docker"], findings=findings, **fields)
    result.conclude(entries, client_ended=False)
    return result


@pytest.mark.parametrize(
    ("by_library", "fields", "code"),
    [
        ([], {}, ExitCode.VALID),
        ([], {"judged": 5}, ExitCode.UNKNOWN),
        ([], {"drawn": 0, "judged": 0}, ExitCode.UNKNOWN),
        ([], {"interrupted": True}, ExitCode.INTERRUPTED),
        ([], {"failure": "the cluster is gone"}, ExitCode.ENVIRONMENT),
        ([], {"crashes": ["kv1 crashed"]}, ExitCode.ANOMALY),
        ([False], {"interrupted": True, "policy": "ignore"}, ExitCode.ANOMALY),
        ([True], {}, ExitCode.UNKNOWN),
        ([True], {"policy": "fail"}, ExitCode.ANOMALY),
        ([True], {"policy": "ignore"}, ExitCode.VALID),
    ],
)
def test_exit_codes_and_junit_agree(by_library, fields, code):
    result = concluded([finding("0 get a", by_library=is_by_library) for is_by_library in by_library], **fields)
    suite = fuzz_suite(result)
    assert result.exit_code == code
    assert (int(suite.get("failures")), int(suite.get("errors"))) == (code == 1, code > 1)


@pytest.mark.parametrize(("until", "codes"), [("2999-01-01", [0, 1]), ("2020-01-01", [1, 1])])
def test_the_drafted_entry_covers_its_finding_and_no_other(tmp_path, until, codes):
    findings = [finding("0 get a"), finding("0 get a; 1 put a")]
    entry = draft_entry(findings[0].anomaly, findings[0].signature)
    entry = entry.replace('link = ""', 'link = "tikv#1"').replace('until = ""', f"until = {until}")
    (tmp_path / "known.toml").write_text(entry)
    result = concluded(findings, read_known(tmp_path / "known.toml"))
    assert [finding.exit_code for finding in result.findings] == codes


@pytest.mark.parametrize(
    ("signature", "is_known"),
    [
        ("client-go [abandon async commit delete insert put]", True),
        ("client-go [async batch-get commit delete hold insert put]", True),
        ("client-go [commit delete insert lock one-phase put values]", True),
        ("client-go [abandon async commit insert put]", False),
        ("client-go, partly shrunk [abandon async commit delete insert put]", False),
        ("TiKV [abandon async commit delete insert put]", False),
    ],
)
def test_our_known_file_covers_false_failures_of_client_go_that_need_the_reported_calls(signature, is_known):
    entries = read_known(Path(__file__).parents[3] / "examples/fuzz-known.toml")
    assert (
        any(entry.describes("false-failure", f"false-failure in commit by {signature}") for entry in entries)
        == is_known
    )


@pytest.mark.parametrize(
    ("call", "kinds", "is_known"),
    [
        ("commit", "abandon async commit fair-lock put repeat undone", True),
        ("put", "abandon async commit fair-lock put repeat undone", True),
        ("put", "abandon commit fair-lock put repeat undone", False),
        ("put", "abandon async commit put", False),
    ],
)
def test_our_known_file_covers_a_stuck_call_only_after_an_async_commit_with_an_undone_lock(call, kinds, is_known):
    entries = read_known(Path(__file__).parents[3] / "examples/fuzz-known.toml")
    signature = f"stuck-call in {call} by TiKV or client-go [{kinds}]"
    assert any(entry.describes("stuck-call", signature) for entry in entries) == is_known


def test_terminal_and_page_have_the_steps():
    result = concluded([finding("0 get a follower; 1 put c; 1 commit async")])
    assert all(fact in fuzz_text(result, details=True) for fact in ("follower", "a = 99", "put c = 2"))
    page = fuzz_page(result)
    assert "get a from a follower" in page
    assert "<b>is wrong" not in page


@pytest.mark.parametrize(
    "case",
    [
        (None, ["--cluster", "sim"], "fuzz needs a real TiKV"),
        (None, ["--without", "shared-locks"], "did you mean 'shared-lock'?"),
        (None, ["missing.json"], "missing.json"),
        ("[", [], "is not the program.json of a finding"),
        ({"steps": []}, [], "has 0 steps"),
    ],
)
def test_bad_input_is_refused_before_anything_starts(tmp_path, monkeypatch, capsys, case):
    content, words, message = case
    if content is not None:
        (tmp_path / "program.json").write_text(content if isinstance(content, str) else json.dumps(content))
    monkeypatch.chdir(tmp_path)
    assert guarded(lambda: invoke(["fuzz", *(words or ["program.json"])])) == ExitCode.USAGE
    assert message in capsys.readouterr().err
    assert not (tmp_path / "runs").exists()
