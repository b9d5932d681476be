"""One panic is one finding in every campaign, and the list of findings begins with the new ones."""

import re
from pathlib import Path

import pytest
from msgspec.structs import replace

from quorumquake.checkers.run.server_exits import ServerExits
from quorumquake.harness.check.findings import anomalies_by_sort, findings_of
from quorumquake.harness.check.known_file import general_text
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.known import KnownAnomaly, Recognition
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.panics import panic_signature
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.explore.rounds.summary import summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.fuzz.crashes import breakdown_finding
from quorumquake.harness.fuzz.trial import outcome_of_programs
from quorumquake.harness.fuzz.watched import Breakdown
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.results import Results
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.fuzz.crash import Crash
from quorumquake.reports.fuzz.result import FuzzResult
from tests.support.programs import program_of
from tests.support.searches import fuzz_suite, rounds_suite, rounds_text
from tests.support.suites import runs_details

pytestmark = pytest.mark.usefixtures("nonsense")

KNOWN = Recognition("a-bug", "a title", "https://example.org/1", "v8.5.4", "matches")


def tikv(number, message="no peer", line=10):
    head = f"[2027/01/05 09:00:0{number} +00:00] [FATAL] [lib.rs:480]"
    context = f'[context="{"peer" * number}"] [backtrace="{number}: main"]'
    return [f'{head} ["[region {number}] {message}"] {context} [location=src/peer.rs:{line}] [thread_name=t{number}]']


def long_dump(number, message="no peer", line=10):
    dump = ("xyz"[number % 3] * 9 + " ") * 200 + "x"
    return tikv(number, f"{message} although the store has looked for it in all of its regions: {dump}", line)


def torn(number, message="no peer", line=10):
    """As a real TiKV writes it when its two loggers meet."""
    (whole,) = tikv(number, message, line)
    other = "[2027/01/05 09:00:00 +00:00] [WARN] [scheduler.rs:1386] ["
    return [(whole.replace("[lib.rs:480]", f"[lib.rs:480]{other}"), whole[1:], other + whole)[number % 3]]


def json_log(number, message="no peer", line=10):
    fields = f'"message":"[region {number}] {message}","backtrace":"{number}","location":"src/peer.rs:{line}"'
    return [f'{{"level":"FATAL","caller":"lib.rs:480","time":"2027/01/05 09:00:0{number}",{fields}}}']


def rust(number, message="no peer", line=10):
    return [f"thread '{'apply' * number}' panicked at src/peer.rs:{line}:5:", f"{message} {number}"]


def go(number, message="no peer", line=10):
    return [f"panic: {message} {number}", "", "goroutine 7 [running]:", "main.run()", f"\t/pd/peer.go:{line} +0x1d"]


def exit_of(number, lines):
    return ServerExit(number * 10**9, f"kv{number}", 1, "crash", lines, restarted=None if number % 2 else 10**10)


def run_with(*exits):
    verdict = ServerExits(exits).check(History.from_ops([Op(0, 0, 0, INVOKE, "read")], PlainEncoder()), None)
    return Results(valid=False, exit_code=1, verdicts=[verdict])


def fuzz_with(*exits, has_program, entries=()):
    result = FuzzResult("docker", 1, ".", "unknown", [])
    result.add_crashes(map(Crash.of, exits))
    if has_program:
        result.findings = [
            replace(breakdown_finding(program_of("1 put a"), Breakdown(exits[0]), 2, 2), folder="finding-1")
        ]
    result.conclude(entries, client_ended=False)
    return result


def searched(*findings):
    codes = [ExitCode.UNKNOWN if of_round[0].name == "unknown" else ExitCode.ANOMALY for of_round in findings]
    rounds = [
        Round(at + 1, Recipe("bank", 1, sort="guided"), codes[at], of_round, only_fell_short=True)
        for at, of_round in enumerate(findings)
    ]
    return summarise_search(Path("search"), RoundsTally(1, None, {}, rounds=rounds), ExitCode.ANOMALY)


@pytest.mark.parametrize("log", [tikv, long_dump, torn, json_log, rust, go])
@pytest.mark.parametrize(("last", "findings"), [({}, 1), ({"line": 20}, 2), ({"message": "no lease"}, 2)])
def test_one_panic_is_one_finding_in_every_campaign(log, last, findings):
    exits = [exit_of(1, log(1)), exit_of(2, log(2)), exit_of(3, log(3, **last))]
    runs = [run_with(exit_) for exit_ in exits]
    assert len(anomalies_by_sort(run_with(*exits))) == findings  # shrink

    seeds = {
        str(at): RunOutcome(ExitCode.ANOMALY, "", "", "", findings=findings_of(run)) for at, run in enumerate(runs)
    }
    assert runs_details(seeds).count("\nnew: ") == findings

    fuzzed = fuzz_with(*exits, has_program=True)
    assert len(fuzzed.listed()) == len(fuzz_suite(fuzzed).findall("*/failure")) == findings

    programs = [fuzz_with(exits[1], has_program=True), fuzz_with(exits[2], has_program=False)]
    summary = searched(findings_of(runs[0]), *(outcome_of_programs(program).findings for program in programs))
    assert len(summary.findings) == findings


def test_the_format_of_the_log_does_not_change_a_signature():
    assert panic_signature(*tikv(1)) == panic_signature(*json_log(2)) == "[region *] no peer [location=src/peer.rs:10]"
    assert panic_signature("[2027/01/05 09:00:00] [INFO] [peer.rs:3] [ready]") == ""


@pytest.mark.parametrize("has_program", [True, False])
@pytest.mark.parametrize(("line", "code"), [(10, ExitCode.UNKNOWN), (20, ExitCode.ANOMALY)])
@pytest.mark.usefixtures("true_sentences")
def test_the_entry_for_the_panic_of_a_run_also_counts_in_fuzz(has_program, line, code):
    def log(number, line):
        return [tikv(number, line=line)[0].replace(f' [context="{"peer" * number}"]', "")]

    (anomaly,) = run_with(exit_of(1, log(1, 10))).anomalies()
    entry = KnownAnomaly("server-crash", general_text(anomaly), "a link", "2999-01-01")
    assert fuzz_with(exit_of(2, log(2, line)), has_program=has_program, entries=[entry]).exit_code == code


def test_a_known_bug_does_not_hide_a_new_anomaly_of_the_same_run():
    anomalies = [
        Anomaly("stale-read", [], "old", recognition=KNOWN),
        *(Anomaly(name, [], "") for name in ("G0", "G1a")),
    ]
    found = findings_of(Results(valid=False, exit_code=1, verdicts=[Verdict("any", False, anomalies)]))
    assert [(finding.name, finding.recognised) for finding in found] == [("stale-read", KNOWN), ("G0", None)]


@pytest.mark.usefixtures("true_sentences")
def test_a_summary_begins_with_a_line_for_each_finding_and_the_new_ones_come_first():
    stale = Finding("stale-read", "", "a read is old")
    summary = searched(
        [replace(stale, recognised=KNOWN)],
        [Finding("unknown", "no fault", "no fault was verified")],
        [replace(stale, recognised=replace(KNOWN, relation="resembles"))],
        findings_of(run_with(exit_of(1, long_dump(1)))),
        [stale],
    )
    text = rounds_text(summary, details=True)
    notes = text.partition("\n\n")[0]
    listed = re.findall(r"^(new|unknown|known): +(.*(?:\n {12}.*)*)", notes, re.MULTILINE)
    assert [status for status, _ in listed] == ["new", "new", "unknown", "known"]
    first, second = (" ".join(words.split()) for _, words in listed[:2])
    assert ("2 rounds" in first, "resembles a-bug" in first, "peer.rs:10" in second) == (True, True, True)
    assert max(map(len, notes.splitlines())) <= 80
    assert KNOWN.link in text
    assert len(rounds_suite(summary).findall("*/failure")) == 3
