"""A search lists each finding in a sentence, those of one anomaly together, and ``bug-report`` tells them apart."""

import json
import re

import msgspec
import pytest

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.harness.campaigns.tally import read_tally, write_tally
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.known import Recognition
from quorumquake.harness.explore.rounds.summary import summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.fuzz.finding_folders import write_finding
from quorumquake.harness.fuzz.tally import write_result
from quorumquake.harness.fuzz.trial import outcome_of_programs
from quorumquake.reports.fuzz.result import FuzzFinding, FuzzResult
from quorumquake.reports.terminal.console import as_json
from tests.support.programs import carry_out, program_of
from tests.support.searches import fuzz_page, fuzz_text, rounds_page, rounds_text

FOUND = [  # in the order in which the search meets them
    ("wrong-snapshot", "1 get a; 1 put b; 1 delete c; 1 commit", "The long one read too much."),
    ("wrong-scan", "1 get a", "Another anomaly lies between them."),
    ("wrong-snapshot", "1 get a; 1 put b", "The short one read too much. More words follow."),
    ("wrong-snapshot", "1 get a; 1 delete b", "Its twin read too much."),
]
IN_ORDER = ["short one", "twin", "long one", "between them"]


@pytest.fixture
def fuzzed(tmp_path):
    result = FuzzResult("docker", 1, "", "unknown", [], drawn=9, judged=9, versions=["8.5.4"])
    result.findings = [
        FuzzFinding(carry_out(program_of(steps)), Violation(rule, (1,), words), 3, 3) for rule, steps, words in FOUND
    ]
    result.locate(tmp_path / "round1")
    (tmp_path / "round1").mkdir()
    for finding in result.findings:
        write_finding(finding, own_cluster=True, keyspace="")
    result.conclude((), client_ended=False)
    write_result(tmp_path / "round1", result)
    return result


def resumed(folder, findings):
    """Return the summary of a search whose tally has been stored."""
    ended = Round(1, Recipe("fuzz", 1, sort="programs"), ExitCode.ANOMALY, findings, folder="round1")
    write_tally(folder, RoundsTally(1, None, {}, rounds=[ended]))
    return summarise_search(folder, read_tally(folder, RoundsTally), ExitCode.ANOMALY)


def order_in(text):
    return list(dict.fromkeys(re.findall("|".join(IN_ORDER), " ".join(text.split()))))


def listed_in(screen):
    return [
        " ".join(entry.split()) for entry in re.findall(r"^(?:new|known): +(.*(?:\n {12}.*)*)", screen, re.MULTILINE)
    ]


@pytest.mark.parametrize("details", [False, True])
@pytest.mark.parametrize("search", ["fuzz", "explore", "older tally"])
def test_each_finding_has_a_sentence_and_the_shortest_of_an_anomaly_leads(fuzzed, tmp_path, search, details):
    findings = outcome_of_programs(fuzzed).findings
    if search == "older tally":
        findings = [Finding(finding.name, finding.signature, finding.summary, finding.program) for finding in findings]
    summary = resumed(tmp_path, findings)
    screen = fuzz_text(fuzzed, details=details) if search == "fuzz" else rounds_text(summary, details=details)
    listed = "\n".join(listed_in(screen))
    assert order_in(listed) == order_in(screen) == IN_ORDER
    assert ("[" in listed, "More words" in listed, listed.count("wrong-snapshot")) == (False, False, 3)
    assert "finding-3" in re.search("repeat:.*", screen)[0]
    assert {finding["signature"] for finding in json.loads(as_json(summary))["findings"]} == {
        finding.signature for finding in fuzzed.findings
    }


def test_the_pages_have_the_same_order(fuzzed, tmp_path):
    page = rounds_page(resumed(tmp_path, outcome_of_programs(fuzzed).findings))
    assert order_in("".join(re.findall('href="#finding-.*', page))) == order_in(fuzz_page(fuzzed)) == IN_ORDER
    assert "by TiKV [" not in page


def test_a_full_screen_keeps_the_sentences_and_the_known_bugs(tmp_path):
    bug = Recognition("a-bug", "a title", "https://example.org/1", "v8.5.4", "matches", fixed_in=("v7.5.6", "v8.5.2"))
    findings = [Finding(f"anomaly-{number}", "", "it is " + "very " * 30, recognised=bug) for number in range(9)]
    screen = rounds_text(resumed(tmp_path, findings))
    assert [("very" in entry, bug.brief in entry) for entry in listed_in(screen)] == [(True, True)] * 9
    assert all(len(line) <= 80 for line in screen.splitlines() if str(tmp_path) not in line)


@pytest.mark.parametrize("words", [30, 60, 150])
def test_the_screen_cuts_no_sentence(tmp_path, words):
    screen = rounds_text(resumed(tmp_path, [Finding("lost-update", "", f"it is {'very ' * words}wrong. So it is.")]))
    assert "…" not in screen
    assert "very wrong" in " ".join(screen.split())


def test_a_broken_rule_is_listed_with_what_it_demands(tmp_path):
    finding = Finding("broken-rule", "one-vote (a-cause)", "the rule one-vote (a-cause) was broken. Peer 3 ...")
    assert "one candidate" in listed_in(rounds_text(resumed(tmp_path, [finding])))[0]


def test_the_sentence_blames_the_library_if_the_signature_does(fuzzed):
    first = fuzzed.findings[0]
    fuzzed.findings = [FuzzFinding(first.trace, msgspec.structs.replace(first.violation, by_library=True), 3, 3)]
    assert "client-go" in listed_in(fuzz_text(fuzzed))[0]


@pytest.mark.parametrize("below", ["", "round1"])
def test_each_issue_has_its_own_title_and_a_paragraph_that_begins_with_its_finding(fuzzed, tmp_path, capsys, below):
    resumed(tmp_path, outcome_of_programs(fuzzed).findings)
    assert guarded(lambda: invoke(["bug-report", str(tmp_path / below)])) == 0
    printed = capsys.readouterr()
    *paragraphs, _ = printed.err.split("\n\n")
    assert [order_in(paragraph.splitlines()[0]) for paragraph in paragraphs] == [[name] for name in IN_ORDER]
    assert ["same anomaly as report 1" in paragraph for paragraph in paragraphs] == [False, True, True, False]

    titles = re.findall("suggested title: (.*)", printed.err)
    assert len(set(titles)) == len(FOUND)
    paths = [tmp_path / path for path in printed.out.splitlines()]
    assert all(f"\n{title}\n" in issue.read_text() for title, issue in zip(titles, paths[::2], strict=True))
    assert all(path.is_file() for path in paths)
