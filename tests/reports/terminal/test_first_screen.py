"""A run or a search ends with at most 15 lines of 80 columns, plus those of its notes. No sentence is cut."""

import gzip
import html
import re
import shutil
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.harness.campaigns.tally import read_tally
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.verdict import Doubt, Verdict
from quorumquake.harness.explore.rounds.summary import code_of_search, summarise_search
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.fuzz.tally import read_result
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.reach import ROWS, Reach
from quorumquake.harness.records.results import AcceptedAnomaly, Results
from quorumquake.reports.campaigns.trial import RunOutcome, verdict_counts
from quorumquake.reports.document.model import Row, Section, Table, folded
from quorumquake.reports.document.wrapping import wrap
from quorumquake.reports.run import document
from quorumquake.reports.run.html import render_report
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.terminal.console import say_notes
from tests.reports import made
from tests.support.forked import quorumquake
from tests.support.searches import fuzz_text, rounds_page, rounds_text
from tests.support.suites import runs_screen

COMPAT = Path(__file__).parents[2] / "compat"
TO_COPY = ("report:", "replay:", "repeat:", "continue:", "index:", "kept data:")
INCIDENT = 11  # further lines of an outcome that is not valid
SEEN = Overview(900, 90, 9, 0.01, 10**11, [], [], 0.5, None, [])
FOLDER = RunFolder(Path("runs", "a long name " * 10))


def assert_fits(text, findings_and_warnings):
    lines = text.splitlines()
    assert len(lines) <= 15 + findings_and_warnings, text
    assert all(len(line) <= 80 or line.startswith(TO_COPY) for line in lines), text


def entries(text):
    """Return the texts of a screen by their names, each in one line."""
    found = {}
    for name, words in re.findall(r"^([a-z ]+): +(.*(?:\n {12}.*)*)", text, re.MULTILINE):
        found.setdefault(name, []).append(" ".join(words.split()))
    return found


def unpacked(source, target):
    shutil.copytree(source, target)
    for file in target.rglob("*.gz"):
        file.with_suffix("").write_bytes(gzip.decompress(file.read_bytes()))
        file.unlink()
    return target


words = st.text("abcW,", min_size=1, max_size=12) | st.just("x" * 200)
sentences = st.lists(words, min_size=1, max_size=18).map(" ".join)
several = st.lists(sentences, max_size=6, unique=True)


@given(assumed=several, warnings=several, links=several, names=several, untested=several)
def test_any_valid_run_has_its_assumptions_and_warnings_in_whole_sentences(assumed, warnings, links, names, untested):
    results = Results(
        valid=True,
        exit_code=0,
        cluster="docker",
        workload="w" * 300,
        models={"strict-serializable": True},
        verdicts=[Verdict("a", True, assumed=assumed)],
        warnings=warnings,
        known=[AcceptedAnomaly("lost", "", link, "2099-01-01", count=1) for link in links],
        left_out=names,
        reach=Reach(dict.fromkeys(ROWS[:4], 0) | {ROWS[4]: 5}),
    )
    text = made.screen(results, SEEN, FOLDER, untested=untested)
    shown = entries(text)
    assert (len(shown.get("warning", ())), len(shown.get("known", ()))) == (len(warnings), len(links))
    assert all(len(line) <= 80 or line.startswith(TO_COPY) for line in text.splitlines())
    assert all(phrase[:299].replace(" ", "") in "".join(text.split()) for phrase in assumed)
    assert [note.replace(" ", "") for note in shown.get("warning", ())] == [note.replace(" ", "") for note in warnings]
    assert "(exit code 0)" in text
    assert str(FOLDER.path) in text


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"verdicts": [Verdict("a", True, assumed=["initial value 0 assumed"])]}, "initial value 0 assumed"),
        ({"verdicts": [Verdict("a", True, assumed=["long " * 50, "no tap"])]}, "; no tap (exit code"),
        ({"verdicts": [Verdict("coverage", True, details={"never_verified": ["clock"]})]}, "verified of clock"),
        ({"verdicts": [Verdict("locks", True, note="2 keys were not read")]}, "2 keys were not read"),
        ({"failure": "these faults may still be in force: kill. Run `quorumquake cluster heal a`"}, "cluster heal a`"),
        ({"known": [AcceptedAnomaly("lost", "", "PAY-17", "2020-01-01", expired=True)]}, "until 2020-01-01"),
        ({"interrupted": True}, "interrupted"),
        ({"exceeds_assumptions": True}, "exceeded"),
        ({"left_out": ["membership"]}, "not tested: membership"),
    ],
)
def test_whatever_qualifies_a_valid_verdict_is_on_the_screen(fields, words):
    assert words in " ".join(made.screen(Results(valid=True, **fields), SEEN, FOLDER).split())


def test_a_long_warning_loses_only_whole_sentences():
    sentence = "The machine was so crowded that its clients waited for the processor."
    (shown,) = entries(made.screen(Results(valid=True, warnings=[f"{sentence} " * 20]), SEEN, FOLDER))["warning"]
    assert shown == " ".join([sentence] * 3)


def test_a_section_of_a_capability_is_on_the_screens_and_the_page_by_its_level(monkeypatch):
    tables = [Table(["store"], [Row([name])]) for name in ("kv-first", "kv-folded")]
    sections = [Section("Stores", tables[:1], fold="open"), folded("more", "More", "", tables[1:])]
    monkeypatch.setattr(document, "declared", lambda _: [lambda *_: sections])
    results, history = Results(valid=True), History.from_ops([Op(0, 0, 0, "invoke", "read")], PlainEncoder())
    outputs = made.screen(results, SEEN), made.details(results, SEEN), made.page(results, history)
    assert [("kv-first" in text, "kv-folded" in text) for text in outputs] == [(True, False), *[(True, True)] * 2]


def test_the_report_has_the_warning_on_an_expired_entry():
    expired = AcceptedAnomaly("lost", "", "PAY-17", "2020-01-01", expired=True)
    history = History.from_ops([Op(0, 0, 0, "invoke", "read")], PlainEncoder())
    assert "was accepted until 2020-01-01" in render_report(Results(valid=True, known=[expired]), history)


@pytest.mark.parametrize(("doubt", "advice"), [(Doubt.FAULT_MISSED, "--nemesis"), ("of-a-later-release", "Repeat")])
def test_an_unknown_run_says_why_and_what_to_do(doubt, advice):
    note = "the reason in words"
    text = made.screen(Results(verdicts=[Verdict("coverage", "unknown", note=note, doubts=[doubt])]), SEEN, FOLDER)
    assert entries(text)["why"] == [note]
    assert advice in entries(text)["next"][0]
    assert_fits(text, 1)


@pytest.mark.parametrize("whole", ["`quorumquake cluster heal --hosts hosts.toml`", "/very" * 30 + "/long"])
@pytest.mark.parametrize("before", range(0, 30, 3))
def test_a_path_or_a_command_stays_in_one_line(whole, before):
    assert any(whole in line for line in wrap(f"{'word ' * before}{whole} {'more ' * 40}", 68))


@pytest.mark.long
def test_a_valid_simulated_run_its_check_and_its_replay(tmp_path):
    done = quorumquake("run", "bank", "--seed", "7", "--time-limit", "10", cwd=tmp_path)
    replayed = quorumquake("replay", "runs/latest", cwd=tmp_path)
    checked = quorumquake("check", "runs/latest", cwd=tmp_path)
    for text in (done.stdout, checked.stdout, replayed.stdout + replayed.stderr.splitlines()[-1]):
        assert text.startswith("Valid")
        assert_fits(text, 0)
        assert {"tested", "operations", "faults", "not seen"} <= entries(text).keys()
        assert (tmp_path / entries(text)["report"][0]).is_file()
    assert "checkers" in entries(quorumquake("check", "runs/latest", "--details", cwd=tmp_path).stdout)


@pytest.mark.long
def test_a_deep_run_on_a_real_tikv_has_one_line_for_its_known_bug(tmp_path):
    (source,) = (COMPAT / "runs" / "fb8234cf" / "weak-reads").iterdir()
    run = unpacked(source, tmp_path / "run")
    crashed = quorumquake("check", run).stdout
    assert re.match(r"Anomaly found on a cluster in Docker: the server kv2 crashed at 32\.6 s", crashed)
    assert "read.read_index.is_some()" in entries(crashed)["message"][0]
    assert_fits(crashed, 1 + INCIDENT)

    accepted = quorumquake("check", run, "--only-new")
    assert accepted.returncode == ExitCode.VALID
    assert_fits(accepted.stdout, 1)
    assert entries(accepted.stdout)["known"][0].startswith("tikv#20000")
    assert "report" not in entries(accepted.stdout)
    quorumquake("report", run)
    assert entries(quorumquake("check", run, "--only-new", "--save").stdout)["report"] == [str(run / "report.html")]
    page = html.unescape((run / "report.html").read_text())
    assert all(text in page for text in ("https://github.com/tikv/tikv/issues/20000", "read.read_index.is_some()"))


@pytest.mark.long
def test_an_invalid_run_adds_its_leading_incident(tmp_path):
    done = quorumquake("run", "bank", "--seed", "1", "--time-limit", "5", "--bug", "skip-write-conflict", cwd=tmp_path)
    assert re.match(r"Anomaly found on a simulated cluster: \d+ acknowledged transfers", done.stdout)
    assert_fits(done.stdout, 1 + INCIDENT)
    shown = entries(done.stdout)
    assert "account" in shown["incident"][0]
    assert "lost-update" in shown["found"][0]
    assert shown["replay"][0].startswith("quorumquake replay runs/bank/")


@pytest.mark.long
@pytest.mark.parametrize(
    "command", ["explore register --runs 1 --seed 1", "soak --runs 1", "run register --seeds 1-2 --time-limit 3"]
)
def test_a_valid_search_in_memory(tmp_path, command):
    done = quorumquake(*command.split(), cwd=tmp_path)
    assert re.match(r"\d runs?.*: \d valid \(exit code 0\)\n", done.stdout), done.stderr
    assert_fits(done.stdout, 0)
    assert "tested" in entries(done.stdout)
    assert all((tmp_path / report).is_file() for report in entries(done.stdout).get("report", ()))


def test_a_search_on_a_real_tikv():
    folder = COMPAT / "files" / "61a251f0" / "search"
    tally = read_tally(folder, RoundsTally)
    summary = summarise_search(folder, tally, code_of_search(tally))
    text = rounds_text(summary)
    assert text.startswith("25 rounds in Docker: 7 with an anomaly (non-sequential, server-crash and")
    assert_fits(text, len(summary.findings) + len(summary.blind) + len(summary.known) + INCIDENT)
    shown = entries(text)
    assert len(shown["new"]) + len(shown["unknown"]) == len(summary.findings) + len(summary.blind)
    assert shown["repeat"][0].endswith("scenario.toml")
    page = html.unescape(rounds_page(summary))
    assert all(entry.warning() in page for entry in summary.known)


def test_a_search_for_programs_on_a_real_tikv():
    result = read_result(COMPAT / "files" / "61a251f0" / "fuzz-crash")
    text = fuzz_text(result, can_resume=True)
    assert "reader.rs:237" in text.partition("(exit code 1)")[0]
    assert_fits(text, len(result.findings) + len(result.warnings) + INCIDENT)
    assert entries(text)["repeat"] == [result.repeat_command(result.findings[0])]


def test_a_gate_has_a_line_for_each_broken_limit_but_none_for_a_valid_run():
    outcomes = {f"seed {seed}": RunOutcome(ExitCode.VALID, f"runs/bank/{seed}", "", "") for seed in range(500)}
    for seed in (7, 8):
        outcomes[f"seed {seed}"] = RunOutcome(ExitCode.ANOMALY, f"runs/set/{seed}", "", "slow", broken_limits=["slow"])
    text = runs_screen(outcomes, "bank and set")
    assert_fits(text, 2)
    assert entries(text)["limit"] == ["seed 7: slow", "seed 8: slow"]
    assert entries(text)["index"] == ["quorumquake report runs"]


def test_counts_of_verdicts_begin_with_the_worst():
    words = verdict_counts({"valid": 5, "failed": 1, "anomaly": 4}, ["lost", "lost"])
    assert words == "4 with an anomaly (lost), 1 with an error and 5 valid"


def test_the_notes_on_a_cluster_have_each_path_once(capsys):
    say_notes(["/a/b.yaml is a topology", "left out of /a/b.yaml: TiDB", "x/kv.toml wins", "y/kv.toml and x/kv.toml"])
    assert capsys.readouterr().err.splitlines()[1:] == [
        "left out of b.yaml: TiDB",
        "x/kv.toml wins",
        "y/kv.toml and x/kv.toml",  # the names alone would be ambiguous
    ]
