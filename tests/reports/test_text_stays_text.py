"""No output turns the text of a user, or of the system under test, into markup or into a command."""

import re
import xml.etree.ElementTree as ET

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from markdown_it import MarkdownIt

from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import escaped
from quorumquake.harness.records.results import AcceptedAnomaly
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.figures import plots
from quorumquake.reports.selftest.result import PlantedBugRow
from quorumquake.reports.selftest.views import write_table
from quorumquake.reports.terminal.console import code_cell, say, show, table_row, text_cell
from tests.support.properties import examples
from tests.support.suites import annotate_github, runs_details, runs_junit

MARKUP = r"![a](https://a.example/i) **b** _c_ `d` <b>e</b> \| &amp; ~~f~~ [/bold] :smile: $x$ | end"
CONTROL = "\x1b]0;title\x07\r\n::error::x ##[error]y \x9b"
PARSER = MarkdownIt("commonmark").enable(["table", "strikethrough"])


def cells_of(markdown: str, kinds: tuple[str, ...] = ("text",)) -> list[str]:
    """Return the text of all headings and cells, and check that they have no other markup."""
    cells = [token.children or [] for token in PARSER.parse(markdown) if token.type == "inline"]
    assert {token.type for cell in cells for token in cell} <= set(kinds)
    return ["".join(token.content for token in cell) for cell in cells]


def outcomes_with(text: str) -> dict[str, RunOutcome]:
    known = [AcceptedAnomaly(anomaly="lost", text="x", link=text, until="2099-01-01")]
    return {text: RunOutcome(ExitCode.ANOMALY, text, text, text, known=known)}


@pytest.fixture
def summary(tmp_path, monkeypatch):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    return tmp_path / "summary.md"


@settings(max_examples=examples(100), deadline=None)
@given(st.text("\\`*_[]()<>&#;!|~a1 \n", min_size=1).filter(lambda text: text == text.strip(" ")))
def test_a_cell_shows_its_text(text):
    table = "| a | b | c |\n|---|---|---|\n" + table_row([text_cell(text), text_cell(text), "end"])
    assert cells_of(table)[3:] == [escaped(text), escaped(text), "end"]
    assert cells_of(f"| {code_cell(text)} |\n|---|", ("text", "code_inline")) == [escaped(text)]


def test_what_only_github_renders_is_escaped():
    assert text_cell("http://a www.a.b :x: $x$ start_ts") == r"http\://a www\.a.b \:x: \$x\$ start_ts"


@pytest.mark.parametrize("text", [MARKUP, CONTROL], ids=["markup", "control"])
def test_the_summary_of_a_job(summary, text):
    annotate_github(outcomes_with(text))
    cells = cells_of(summary.read_text(encoding="utf-8"), ("text", "code_inline"))
    assert {escaped(text), f"Anomaly: {escaped(text)}: {escaped(text)}", f"{escaped(text)} (lost)"} <= set(cells)


@pytest.mark.usefixtures("summary")
def test_annotations_are_the_only_commands(capsys):
    annotate_github(outcomes_with(CONTROL))
    lines = capsys.readouterr().err.splitlines()
    assert [line.partition(" ")[0] for line in lines] == ["::error", "::warning"]
    assert all(line.isprintable() and "##[" not in line for line in lines)


def test_the_table_of_bugs(tmp_path):
    write_table(tmp_path / "bugs.md", {"a": PlantedBugRow("a", MARKUP, MARKUP, "run `x` | y")}, ["a"])
    cells = cells_of((tmp_path / "bugs.md").read_text(encoding="utf-8"), ("text", "code_inline"))
    assert cells[8:12] == ["a", MARKUP, MARKUP, "run `x` | y"]


@pytest.mark.parametrize("text", [MARKUP, CONTROL], ids=["markup", "control"])
def test_junit(text):
    suite = ET.fromstring(runs_junit(outcomes_with(text)))
    assert [case.get("name") for case in suite.iter("testcase")] == [escaped(text), f"known: {escaped(text)} (lost)"]


def test_the_line_of_a_run_has_no_markup_of_rich(capsys):
    with LiveRuns(1, details=True) as live:
        live.end(MARKUP, outcomes_with(MARKUP)[MARKUP])
    assert capsys.readouterr().err == f"anomaly  {MARKUP}\n"


def test_printed_text_has_no_commands(capsys):
    say(CONTROL)
    show(CONTROL)
    guarded(lambda: invoke(["run", "bank", "--config", "a\n::error::x ##[error]y"]))
    show(runs_details(outcomes_with("::error::x")))
    for line in "".join(capsys.readouterr()).split("\n"):
        assert line.isprintable()
        assert not re.search(r"^\s*::|##\[", line)


def test_a_page_keeps_its_colours(capsys, monkeypatch):
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    page = runs_details(outcomes_with("a"))
    show(page)
    assert "\x1b[" in page
    assert capsys.readouterr().out == page + "\n"


@pytest.mark.figures
def test_a_name_in_a_figure():
    name = '$a^$ <b> url(#x) id="'
    figure = plots.figure_of("name", "title", [1.0], lambda axes: axes.text(0, 0, name))
    assert name in ET.fromstring(figure).itertext()


@pytest.mark.parametrize(
    "text", ["\U0001f469\u200d\U0001f4bb", "\U0001f3f3\ufe0f\u200d\U0001f308", "\u0645\u06cc\u200c\u0631\u0648\u062f"]
)
def test_emoji_and_words_keep_their_joiners(text):
    assert escaped(text) == text


@pytest.mark.parametrize("text", ["\u200d\u00e9", "key\u200d1", "\u00e9\u200d\u200d", "\u00e9\u202e"])
def test_a_joiner_that_only_hides_is_shown(text):
    assert escaped(text).count("\\u20") == 1
