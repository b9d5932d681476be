"""The search for programs of single requests on the model of a store, alone and in lockstep with another one."""

import copy
import itertools
from pathlib import Path

import msgspec
import pytest

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.checkers.fuzz.requests.judge import violations_in
from quorumquake.cluster.request_model.store import ModelStore
from quorumquake.harness.campaigns.tally import read_tally, write_tally
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.fuzz.calls import lacking_fields
from quorumquake.harness.fuzz.finding_folders import write_finding
from quorumquake.harness.fuzz.policy import ShrinkPolicy
from quorumquake.harness.fuzz.program_file import read_program
from quorumquake.harness.fuzz.request_search import RequestSearch
from quorumquake.harness.fuzz.requests import ahead
from quorumquake.harness.fuzz.shrink import shrink
from quorumquake.harness.fuzz.tally import FuzzTally
from quorumquake.harness.fuzz.triage import REPETITIONS
from quorumquake.harness.fuzz.trial import outcome_of_programs
from quorumquake.reports.fuzz.result import FuzzResult
from tests.support.request_bugs import (
    FeedScanSkipsLocks,
    FeedSkipsOnePhase,
    ReadPassesLocks,
    RetryForgetsFallback,
    RollbackHidesValue,
    ScanIgnoresLimit,
)
from tests.support.request_programs import program_of, trace_on
from tests.support.searches import fuzz_text

PLAIN = "1 begin; 1 write a; 1 prewrite; 1 commit"
HEARTBEAT = "1 begin; 1 write ab; 1 prewrite; 1 heartbeat; 1 commit; 2 begin; 2 get a"
ONE_PHASE = "1 begin one-phase; 1 write a; 1 prewrite; 1 commit"


class LongerHeartbeat(ModelStore):
    """A harmless change that no client reacts to."""

    def txn_heart_beat(self, request):
        return {"lock_ttl": super().txn_heart_beat(request)["lock_ttl"] + 1}


class NoOnePhase(ModelStore):
    """A harmless change after which the clients send other requests."""

    def prewrite(self, request):
        return super().prewrite(request | {"try_one_pc": False, "use_async_commit": False})


class BothChanges(LongerHeartbeat, NoOnePhase):
    pass


class Searcher:
    """Drives a search whose programs run on models."""

    lacking = ()

    def __init__(self, store, against=None, tally=None, known=()):
        self.store, self.against, self.known = store, against, known
        result = FuzzResult("docker", 1, "", "unknown", [], of_requests=True, against="v1" if against else "")
        self.tally = tally or FuzzTally(1, None, {}, result=result)
        self.said = []
        self.search = RequestSearch(self.run, lambda: False, self.said.append, lambda _: None, self.tally)
        self.search.policy = ShrinkPolicy(known, saved_s=3600)

    def run(self, programs):
        traces = (trace_on(self.store, program, self.against) for program in programs)
        return [msgspec.structs.replace(trace, lacking=self.lacking) for trace in traces]

    def explore(self, batches=1, until=lambda: False):
        """Shrink after each batch."""
        self.said.clear()
        for _ in itertools.takewhile(lambda _: not until(), range(batches)):
            self.search.explore(0)
        return self.result()

    def repeat(self, program):
        self.search.repeat(program)
        return self.result()

    def result(self, changes="report"):
        result = copy.deepcopy(self.tally.result)
        result.changes = changes
        result.conclude(self.known, client_ended=False)
        return result


@pytest.fixture
def draw(monkeypatch):
    """Replace the generator by these programs."""
    return lambda *texts: monkeypatch.setattr(ahead, "draw_batch", lambda *_: list(map(program_of, texts)))


def changes_in(result):
    return sorted(finding.violation.about.split(":")[0] for finding in result.findings)


@pytest.mark.long
@pytest.mark.parametrize("store", [RetryForgetsFallback, RollbackHidesValue])
def test_a_bug_of_tikv_shrinks_to_twelve_requests_and_repeats_from_its_file(tmp_path, store):
    searcher = Searcher(store)

    def of_the_bug():
        findings = searcher.tally.result.findings
        return [finding for finding in findings if not violations_in(trace_on(ModelStore, finding.trace.program))]

    searcher.explore(batches=75, until=of_the_bug)
    finding = of_the_bug()[0]
    sent = [sent for outcome in finding.trace.outcomes[:-1] for sent in outcome.sent]
    assert sum(not exchange.call.islower() for exchange in sent) <= 12

    finding.folder = str(tmp_path)
    write_finding(finding, own_cluster=True)
    program = read_program(Path(finding.folder, "program.json"))
    again = Searcher(store).repeat(program)
    assert [(finding.signature, finding.shown) for finding in again.findings] == [(finding.signature, REPETITIONS)]
    assert again.exit_code == ExitCode.ANOMALY


@pytest.mark.long
def test_a_build_has_no_difference_from_itself():
    result = Searcher(ModelStore, ModelStore).explore()
    assert (result.findings, result.unstable, result.diverged, result.exit_code) == ([], 0, 0, ExitCode.VALID)
    assert result.requests > 10 * result.judged > 0


class NewField(ModelStore):
    """Has a field that our kvproto lacks, in the form that the sender gives it."""

    key = "a"

    def answer(self, ask):
        answer = super().answer(ask)
        return answer | {"#12": {"#1": self.key}} if ask.call in ("KvTxnHeartBeat", "RawGet") else answer


class BrokenNewField(NewField):
    key = "b"


def in_lockstep(store, against, versions):
    searcher = Searcher(store, against)
    searcher.lacking = lacking_fields(versions)
    return searcher.explore()


@pytest.mark.parametrize(("store", "path"), [(BrokenNewField, "#12.#1"), (ModelStore, "#12")])
def test_builds_of_one_version_must_agree_in_unknown_fields(draw, store, path):
    draw(HEARTBEAT)
    assert changes_in(in_lockstep(store, NewField, ["9.0.0-beta.2"] * 2)) == [f"KvTxnHeartBeat {path}"]


def test_an_unknown_field_of_a_newer_version_is_no_change_and_is_named(draw):
    draw(HEARTBEAT, "0 raw-put a; 0 raw-get a")
    result = in_lockstep(NewField, ModelStore, ["9.0.0-beta.2", "8.5.4"])
    assert (result.findings, result.exit_code) == ([], ExitCode.VALID)
    assert result.not_compared == ["KvTxnHeartBeat #12", "RawGet #12"]
    assert "KvTxnHeartBeat #12" in " ".join(fuzz_text(result, details=True).split()).partition("ignored:")[2]


def test_a_harmless_change_is_listed_once_and_fails_only_on_request(draw):
    draw(PLAIN, HEARTBEAT, f"0 tick; {HEARTBEAT}")
    searcher = Searcher(LongerHeartbeat, ModelStore)
    (finding,) = searcher.explore().findings
    assert (finding.anomaly, finding.programs, len(finding.trace.program.steps)) == ("change", 2, 4)
    assert "KvTxnHeartBeat lock_ttl: higher" in finding.signature
    assert [searcher.result(changes).exit_code for changes in ("report", "fail")] == [ExitCode.VALID, ExitCode.ANOMALY]

    searcher.known = [KnownAnomaly("change", finding.signature, "https://example.com/1", "2999-01-01")]
    assert searcher.result("fail").exit_code == ExitCode.VALID


@pytest.mark.long
def test_a_frequent_change_hides_no_other_one_and_ends_few_later_programs(monkeypatch):
    monkeypatch.setattr("quorumquake.harness.fuzz.requests.draw._CANDIDATES", 2)  # saves time

    class RareAndFrequent(LongerHeartbeat):
        def prewrite(self, request):
            return super().prewrite(request | {"try_one_pc": False})

    searcher = Searcher(RareAndFrequent, ModelStore)
    searcher.tally.result.left_out = dict.fromkeys(("versions", "subscribe", "records", "flashback"), "to save time")
    first = searcher.explore()
    later = searcher.explore(batches=2)
    assert {"KvPrewrite one_pc_commit_ts", "KvTxnHeartBeat lock_ttl"} <= {*changes_in(later)}
    later_share = (later.diverged - first.diverged) / (later.drawn - first.drawn)
    assert later_share < 2 / 3 * first.diverged / first.drawn


def test_a_change_behind_another_one_in_the_same_program_is_listed(draw):
    draw("1 begin; 1 write b; 1 prewrite; 1 heartbeat; 2 begin one-phase; 2 write a; 2 prewrite")
    result = Searcher(BothChanges, ModelStore).explore()
    assert changes_in(result) == ["KvPrewrite one_pc_commit_ts", "KvTxnHeartBeat lock_ttl"]


def test_a_consequence_of_a_change_is_not_listed_apart(draw):
    class LaterCommit(ModelStore):
        def lowest_commit_ts(self, batch, lock):
            return super().lowest_commit_ts(batch, lock) + 1

    draw(*["1 begin async causal; 1 write a; 0 tick; 1 prewrite; 2 begin; 2 scan-lock a"] * 2)
    assert changes_in(Searcher(LaterCommit, ModelStore).explore()) == ["KvPrewrite min_commit_ts"]


def test_the_wording_of_an_error_is_no_change(draw):
    class OtherWords(ModelStore):
        def answer(self, ask):
            text = msgspec.json.encode(super().answer(ask))
            return msgspec.json.decode(text.replace(b'"retryable":"', b'"retryable":"Sorry: '))

    conflict = f"2 begin; {PLAIN}; 2 write a; 2 prewrite"
    trace = trace_on(OtherWords, program_of(conflict), ModelStore)
    assert trace.outcomes != trace.against
    draw(conflict)
    assert Searcher(OtherWords, ModelStore).explore().findings == []


def test_an_answer_about_the_key_of_another_program_is_a_change_although_it_varies(draw):
    numbers = itertools.count(1)

    class Straying(ModelStore):
        def mvcc_get_by_start_ts(self, _request):
            return {"key": "?7171", "info": {"writes": [{"short_value": str(next(numbers))}]}}

    draw(f"{PLAIN}; 0 records by-start 1")
    result = Searcher(Straying, ModelStore).explore()
    assert (len(result.findings), result.unstable) == (1, 0)


@pytest.mark.parametrize("is_tested", [True, False])
@pytest.mark.parametrize(("stable", "code"), [(19, ExitCode.VALID), (18, ExitCode.UNKNOWN)])
def test_a_build_that_disagrees_with_itself_makes_programs_unstable(draw, is_tested, stable, code):
    extra_ms = itertools.count(1)

    class Erratic(ModelStore):
        def txn_heart_beat(self, request):
            return {"lock_ttl": super().txn_heart_beat(request)["lock_ttl"] + next(extra_ms)}

    draw(HEARTBEAT, *[PLAIN] * stable)
    result = Searcher(*((Erratic, ModelStore) if is_tested else (ModelStore, Erratic))).explore()
    assert (result.findings, result.unstable, result.exit_code) == ([], 1, code)


@pytest.mark.parametrize("is_tested", [True, False])
def test_a_broken_promise_names_its_build(draw, is_tested):
    draw("1 begin; 1 write ab; 1 prewrite; 1 commit; 2 begin; 2 scan ab 1")
    result = Searcher(*((ScanIgnoresLimit, ModelStore) if is_tested else (ModelStore, ScanIgnoresLimit))).explore()
    (finding,) = result.findings
    assert (finding.anomaly, result.exit_code) == ("wrong-snapshot", ExitCode.ANOMALY)
    assert ("--against" in finding.signature) == ("--against" in finding.violation.explanation) != is_tested


@pytest.mark.long
def test_a_continued_search_counts_for_the_findings_in_its_tally(draw, tmp_path):
    class Tested(BothChanges, ReadPassesLocks):
        pass

    draw(HEARTBEAT, ONE_PHASE, "1 begin; 1 write ab; 1 prewrite; 1 commit a; 2 begin; 2 get b")
    searcher = Searcher(Tested, ModelStore)
    before = searcher.explore().findings
    write_tally(tmp_path, searcher.tally)
    continued = Searcher(Tested, ModelStore, read_tally(tmp_path, FuzzTally))
    after = continued.explore().findings
    assert sorted(finding.anomaly for finding in before) == ["change", "change", "wrong-snapshot"]
    assert [(finding.trace, finding.programs) for finding in after] == [(finding.trace, 2) for finding in before]
    assert not any("shrinking" in line for line in continued.said)


LATE_SUBSCRIBER = "1 begin; 1 write a; 1 prewrite; 2 subscribe a; 1 commit"
FORMER_SIGNATURE = "feed-wrong-write in end by TiKV [begin commit prewrite subscribe write]"  # as da7d94c7 drafted it


def entry(signature):
    return KnownAnomaly(signature.split()[0], signature, "https://example.com/1", "2999-01-01")


@pytest.mark.parametrize("name", ["feed-wrong-write", "feed-missing-write"])
def test_a_commit_without_its_prewrite_is_accepted_under_either_name(name):
    known = [entry(FORMER_SIGNATURE.replace("feed-wrong-write", name))]
    result = Searcher(FeedScanSkipsLocks, known=known).repeat(program_of(LATE_SUBSCRIBER))
    assert [(finding.anomaly, finding.exit_code) for finding in result.findings] == [
        ("feed-missing-write", ExitCode.VALID)
    ]


def test_the_former_name_accepts_no_other_missing_write():
    known = [KnownAnomaly("feed-wrong-write", "by TiKV", "https://example.com/1", "2999-01-01")]
    result = Searcher(FeedSkipsOnePhase, known=known).repeat(program_of(f"2 subscribe a; {ONE_PHASE}"))
    assert [(finding.anomaly, finding.exit_code) for finding in result.findings] == [
        ("feed-missing-write", ExitCode.ANOMALY)
    ]


def test_a_stored_finding_with_the_former_name_goes_on_counting(draw, tmp_path):
    draw(LATE_SUBSCRIBER)
    searcher = Searcher(FeedScanSkipsLocks)
    searcher.explore()
    (finding,) = searcher.tally.result.findings
    finding.violation = Violation("feed-wrong-write", finding.violation.steps, "As da7d94c7 stored it.")
    write_tally(tmp_path, searcher.tally)
    continued = Searcher(FeedScanSkipsLocks, tally=read_tally(tmp_path, FuzzTally), known=[entry(FORMER_SIGNATURE)])
    result = continued.explore()
    assert [(finding.signature, finding.programs) for finding in result.findings] == [(FORMER_SIGNATURE, 2)]
    assert result.exit_code == ExitCode.VALID


def test_shrinking_tries_no_program_that_waits_in_vain():
    tried = []
    program = program_of(f"0 versions a 1; {HEARTBEAT}; 0 wait; 0 compact")
    assert shrink(program, lambda candidate: tried.append(candidate) or "versions" in candidate.kinds)[-1].kinds == {
        "versions"
    }
    assert not any(candidate.kinds & {"wait", "compact"} for candidate in tried)


def without_time(store, against):
    searcher = Searcher(store, against)
    searcher.search.policy = ShrinkPolicy()
    return searcher


@pytest.mark.long
def test_a_change_counts_before_it_is_shrunk_and_the_next_search_finds_the_one_behind_it(draw):
    draw("1 begin; 1 write b; 1 prewrite; 1 heartbeat; 2 begin one-phase; 2 write a; 2 prewrite")
    searcher = without_time(BothChanges, ModelStore)
    result = searcher.explore()
    assert (changes_in(result), result.findings[0].is_shrunk) == (["KvTxnHeartBeat lock_ttl"], False)
    assert searcher.result("fail").exit_code == ExitCode.ANOMALY
    draw(PLAIN)
    result = Searcher(BothChanges, ModelStore, searcher.tally).explore()
    assert changes_in(result) == ["KvPrewrite one_pc_commit_ts", "KvTxnHeartBeat lock_ttl"]


def test_a_difference_that_fails_a_late_repetition_is_no_change_also_without_shrinking(draw):
    extra_ms = iter([1] * 6)

    class Settling(ModelStore):
        def txn_heart_beat(self, request):
            return {"lock_ttl": super().txn_heart_beat(request)["lock_ttl"] + next(extra_ms, 0)}

    draw(HEARTBEAT)
    result = without_time(Settling, ModelStore).explore()
    assert (result.findings, result.unstable) == ([], 1)


@pytest.mark.parametrize(
    ("tested", "base", "code"),
    [(ModelStore, ScanIgnoresLimit, 0), (ScanIgnoresLimit, ModelStore, 1), (ScanIgnoresLimit, ScanIgnoresLimit, 1)],
)
def test_a_round_only_reports_what_the_base_alone_breaks(draw, tested, base, code):
    draw("1 begin; 1 write ab; 1 prewrite; 1 commit; 2 begin; 2 scan ab 1")
    searcher = Searcher(tested, base)
    searcher.tally.result.excuses_base = True
    outcome = outcome_of_programs(searcher.explore())
    assert (outcome.code, [finding.only_reported for finding in outcome.findings]) == (code, [not code])
