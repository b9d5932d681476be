"""A search spends no time on failures that its verdict passes over, and still finds a bug that looks like them."""

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.checkers.fuzz.programs import Violation, judge
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import KnownAnomaly, Recognition
from quorumquake.harness.fuzz import search as module
from quorumquake.harness.fuzz import triage
from quorumquake.harness.fuzz.policy import ShrinkPolicy
from quorumquake.harness.fuzz.tally import FuzzTally
from quorumquake.reports.fuzz.result import FuzzResult
from tests.support.programs import carry_out, program_of

KNOWN = "1 put a; 1 commit; 2 put d; 2 commit async; 0 get c"
KNOWN_TOO = "1 delete a; 1 commit; 0 get c stale"
ALIKE = "1 put d; 1 commit; 2 put b; 2 commit async; 0 get a"


def entry(text, *, expired=False):
    return KnownAnomaly("uncommitted-read", text, "tikv#1", "2999-01-01", expired)


def wrong_gets(program):
    return carry_out(program, lambda step, _: step.call == "get")


def stuck_gets(program):
    trace = carry_out(program)
    return replace(trace, outcomes=tuple(replace(out, stuck=step.call == "get") for _, step, out in trace.rows()))


def recognise(trace, violation):
    """Only a wrong call on the key c proves the known bug."""
    is_proven = trace.rows()[violation.steps[0] - 1][1].keys == "c"
    return Recognition("on-c", "a title", "a link", "master", "matches" if is_proven else "resembles")


@pytest.fixture
def searched(monkeypatch):
    def search(texts, policy, store=wrong_gets, *, limit_s=3600, trial_s=0, tally=None):
        """Return the tally with its verdict, and how many programs ran besides the drawn ones."""
        monkeypatch.setattr(module, "draw_programs", lambda *_: [program_of(text) for text in texts])
        ran = []

        def run(programs):
            ran.extend(programs)
            one.began -= trial_s
            return list(map(store, programs))

        def say(line):
            one.began -= (" s: " in line) * limit_s

        of_library = "ignore" if policy.ignores_library else "unknown"
        tally = tally or FuzzTally(1, None, {}, result=FuzzResult("docker", 1, "", of_library, []))
        one = module.FuzzSearch(run, lambda: False, say, lambda _: None, tally, recognise, policy=policy)
        one.explore(limit_s)
        tally.result.conclude(policy.known, client_ended=False, only_new=policy.only_new)
        return tally, len(ran) - len(texts)

    return search


def signatures(tally):
    return [finding.signature.partition(" by ")[2] for finding in tally.result.findings]


@pytest.mark.parametrize("store", [wrong_gets, stuck_gets])
def test_a_proven_bug_that_will_be_accepted_costs_no_run(searched, store):
    tally, further = searched([KNOWN, KNOWN_TOO, KNOWN], ShrinkPolicy(only_new=True), store)
    assert (further, tally.result.exit_code, [finding.programs for finding in tally.result.findings]) == (0, 0, [3])


@pytest.mark.parametrize("is_round", [False, True])
@pytest.mark.parametrize("store", [wrong_gets, stuck_gets])
def test_a_bug_that_only_resembles_it_is_shrunk_and_counts(searched, store, is_round):
    tally, _ = searched([KNOWN, ALIKE, KNOWN], ShrinkPolicy(only_new=True, is_round=is_round), store)
    known, new = tally.result.findings
    assert (known.programs, new.trace.program, tally.result.exit_code) == (2, program_of("0 get a"), ExitCode.ANOMALY)


def test_a_proven_bug_that_counts_is_shrunk_once(searched):
    once = searched([min(KNOWN, KNOWN_TOO, key=lambda text: text.count(";"))], ShrinkPolicy())[1]
    tally, further = searched([KNOWN, KNOWN_TOO], ShrinkPolicy())
    assert (further, signatures(tally), tally.result.exit_code) == (once, ["TiKV [get]"], ExitCode.ANOMALY)


@pytest.mark.parametrize(("store", "runs"), [(wrong_gets, 0), (stuck_gets, 3)])
def test_a_round_does_not_shrink_a_proven_bug_and_keeps_its_verdict(searched, store, runs):
    tally, further = searched([KNOWN, KNOWN_TOO], ShrinkPolicy(is_round=True), store)
    assert (further, tally.result.exit_code) == (runs, ExitCode.ANOMALY)


def test_a_round_needs_repetitions_also_for_a_proven_stuck_call(searched):
    stores = iter([stuck_gets])

    def stuck_once(program):
        return next(stores, carry_out)(program)

    tally, _ = searched([KNOWN], ShrinkPolicy(is_round=True), stuck_once)
    assert (tally.result.findings, tally.stuck_by_chance) == ([], 1)


@pytest.mark.parametrize(
    ("text", "program", "most_runs"),
    [("", ALIKE, 1), ("[not shrunk]", KNOWN, 0), ("[*get*]", KNOWN, 3), ("[get]", KNOWN, 99), ("[get]", ALIKE, 99)],
)
def test_a_round_shrinks_only_as_far_as_an_entry_needs(searched, text, program, most_runs):
    tally, further = searched([program], ShrinkPolicy([entry(text)], is_round=True), limit_s=10, trial_s=10)
    assert (tally.result.exit_code, further <= most_runs) == (ExitCode.VALID, True)


def test_an_expired_entry_spares_nothing_and_a_continued_search_shrinks(searched):
    tally, _ = searched([ALIKE], ShrinkPolicy([entry("")]))
    assert signatures(tally) == ["TiKV [not shrunk]"]
    tally, _ = searched([], ShrinkPolicy([entry("", expired=True)]), tally=tally)
    assert (signatures(tally), tally.result.exit_code) == (["TiKV [get]"], ExitCode.ANOMALY)


@pytest.mark.parametrize(
    ("text", "found", "code"),
    [("1 put d; 0 scan ab", [], 0), ("0 scan ab; 1 put d; 0 get a", ["TiKV [get]"], 1)],
)
def test_an_ignored_mistake_of_the_library_is_not_shrunk_and_hides_none_of_tikv(
    searched, monkeypatch, text, found, code
):
    def blaming_scans(trace):
        scans = [number for number, step, _ in trace.rows() if step.call == "scan"]
        return Violation("wrong-snapshot", (scans[0],), "", by_library=True) if scans else judge(trace)

    monkeypatch.setattr(triage, "judge", blaming_scans)
    tally, further = searched([text], ShrinkPolicy(ignores_library=True))
    assert (signatures(tally), tally.result.exit_code) == (["client-go [not shrunk]", *found], code)
    assert found or further == 1


@pytest.mark.parametrize(
    ("policy", "trial_s", "signature"),
    [
        (ShrinkPolicy(is_round=True, saved_s=900), 6, "TiKV [get]"),
        (ShrinkPolicy(is_round=True, saved_s=900, deadline=0), 6, "TiKV [not shrunk]"),
        (ShrinkPolicy(is_round=True), 20, "TiKV [not shrunk]"),
        (ShrinkPolicy(is_round=True, only_new=True), 20, "TiKV [get]"),
        (ShrinkPolicy(), 20, "TiKV [not shrunk]"),
    ],
)
def test_shrinking_ends_on_time_unless_it_may_change_the_verdict(searched, policy, trial_s, signature):
    tally, _ = searched([ALIKE], policy, limit_s=10, trial_s=trial_s)
    assert (signatures(tally)[0].startswith(signature), tally.result.exit_code) == (True, ExitCode.ANOMALY)


class Timed:
    """A search in which each call of ``run`` takes a second, and each batch has these programs."""

    def __init__(self, monkeypatch, texts, store=wrong_gets):
        monkeypatch.setattr(module, "draw_programs", lambda *_: self.batch)
        self.batch, self.store = [program_of(text) for text in texts], store
        self.tally = FuzzTally(1, None, {}, result=FuzzResult("docker", 1, "", "unknown", []))

    def explore(self, limit_s):
        """Return a letter for each second: b for a batch, and s for any other run."""
        seconds = []

        def run(programs):
            seconds.append("b" if programs is self.batch else "s")
            search.began -= 1
            return list(map(self.store, programs))

        search = module.FuzzSearch(run, lambda: False, lambda _: None, lambda _: None, self.tally)
        search.explore(limit_s)
        return "".join(seconds)


LONG = "; ".join(["1 put a", "2 put b", "3 put c", "4 put d"] * 4 + ["0 get a"])


def test_a_search_shrinks_last_for_a_quarter_of_its_time_and_a_continued_one_goes_on(monkeypatch):
    timed = Timed(monkeypatch, [LONG, "1 put a"])
    assert timed.explore(19.6) == "b" * 15 + "s" * 5
    findings = timed.tally.result.findings
    assert sum(finding.programs for finding in findings) == 15
    assert [(finding.is_shrunk, len(finding.trace.program.steps) < 17) for finding in findings] == [(False, True)]
    timed.tally = msgspec.json.decode(msgspec.json.encode(timed.tally), type=FuzzTally)
    timed.batch = []
    assert timed.explore(200).startswith("s")
    assert (signatures(timed.tally), timed.tally.unshrunk) == (["TiKV [get]"], [])


def test_a_search_uses_all_the_time_that_shrinking_leaves(monkeypatch):
    assert Timed(monkeypatch, ["1 put a"]).explore(19.6) == "b" * 20
    timed = Timed(monkeypatch, ["0 get a"])
    seconds = timed.explore(399.6)
    assert (seconds.index("s"), len(seconds) >= 400, signatures(timed.tally)) == (300, True, ["TiKV [get]"])


@pytest.mark.parametrize(("failing_runs", "findings"), [(1, 0), (4, 1)])
def test_a_stuck_call_is_confirmed_without_time_for_shrinking_and_then_stays(monkeypatch, failing_runs, findings):
    for limit_s in (0, 1.6):
        stores = iter([stuck_gets] * failing_runs)
        timed = Timed(monkeypatch, [ALIKE], lambda program, stores=stores: next(stores, carry_out)(program))
        timed.explore(limit_s)
        assert (len(timed.tally.result.findings), timed.tally.stuck_by_chance) == (findings, 1 - findings)
