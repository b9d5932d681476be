"""The summary as Markdown, and the margins of limits."""

import re

import pytest
from markdown_it import MarkdownIt
from msgspec.structs import replace

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import escaped
from quorumquake.harness.drill.compare import comparison_of
from quorumquake.harness.drill.plan import as_outcome
from quorumquake.harness.gate.limits import GateLimit, judge_limit, limited
from quorumquake.harness.records.drill.table import Down, Seconds
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.markdown import markdown_text
from quorumquake.reports.drill.in_suite import SidesConclusion
from tests.harness.drill.cases import SKIPPED, drill, repeat, row
from tests.reports.drill.made import drill_screen
from tests.reports.test_text_stays_text import CONTROL, MARKUP, cells_of
from tests.support.suites import runs_markdown

JOINER = "\N{WORD JOINER}"


def shown(outcomes):
    """Return the rendered text of each paragraph, item and cell of a summary."""
    cells = cells_of(runs_markdown(outcomes), ("text", "code_inline"))
    return [cell.replace(JOINER, "").replace("\N{NO-BREAK SPACE}", " ") for cell in cells]


def test_the_summary_of_a_drill_has_its_table_and_its_limits_and_says_that_it_was_simulated():
    result = drill(repeat(row(), SKIPPED), repeat(row(down=(12, 12.5)), SKIPPED), limits=["down < 30s"])
    cells = shown({"drill": as_outcome(result)})
    first = cells.index("store-dies (A store dies)")
    assert cells[first + 1 : first + 4] == ["0", "3", "11 s (10-13 s)"]
    assert any("down < 30s holds, 17.5 s to spare" in cell for cell in cells)
    assert "disk-full (A store's disk is full): not run: it needs disks" in cells
    assert any("simulation" in cell for cell in cells)
    assert not any("simulation" in cell for cell in shown({"drill": as_outcome(replace(result, is_simulated=False))}))
    assert "17.5 s to spare" in drill_screen(result)


def test_the_summary_of_two_sides_has_each_judgement():
    a, b = (drill(*[repeat(row(down=(down, down + 0.5)))] * 6) for down in (20, 10))
    comparison = comparison_of(a, b, ("a", "b"))
    cells = shown({"B against A": SidesConclusion(comparison.code, "", comparison.headline, "", comparison=comparison)})
    assert cells[cells.index("writes down") :][:4] == ["writes down", "20 s", "10 s", "better"]


@pytest.mark.parametrize(
    ("limit", "changes", "margin"),
    [
        ("down < 12s", {"down": (10, 11)}, "1 s to spare"),  # by the upper bound
        ("down < 8s", {"down": (10, 11)}, "missed by 2 s"),  # by the lower bound
        ("down < 10.5s", {"down": (10, 11)}, ""),
        ("reads-down < 12s", {"reads_down": Down("failover", Seconds(2, 3), unseen=9)}, "3 s to spare"),
        ("failed < 10%", {}, "3% to spare"),
        ("lost <= 0", {"lost": 2}, "missed by 2 transfers"),
    ],
)
def test_a_margin_of_a_drill_claims_only_what_the_record_proves(limit, changes, margin):
    assert drill(repeat(row(down=(1, 2))), repeat(row(**changes)), limits=[limit]).limits[0].margin == margin


@pytest.mark.parametrize(
    ("text", "figures", "crowding", "expected"),
    [
        ("p99 < 2s", [0.5, 1.5], "", ("holds", "500 ms to spare")),
        ("p99 < 1s", [0.5, 1.5], "", ("broken", "missed by 500 ms")),
        ("p99 < 1s", [0.5, 1.5], "others", ("unknown", "")),
        ("p99 < 2s", [0.5, None], "", ("unknown", "")),
        ("p99 < 2s", [None], "", ("unknown", "")),
        ("recovery < 2s", [0.5, None], "", ("holds", "1.5 s to spare")),
        ("throughput > 100", [3000, 1330], "", ("holds", "1,230/s to spare")),
    ],
)
def test_a_margin_of_a_gate_is_that_of_its_worst_run(text, figures, crowding, expected):
    limit = GateLimit.read(text)
    measures = [{} if figure is None else {limit.measure: figure} for figure in figures]
    runs = [
        limited(RunOutcome(ExitCode.VALID, "", "", "", measures=own, crowding=crowding), [limit]) for own in measures
    ]
    outcome = judge_limit(limit, {"": runs})
    assert (outcome.verdict, outcome.margin) == expected


@pytest.mark.parametrize("text", [MARKUP, CONTROL.strip(), "# a", "- a", "12. a", "+ a", "---", "> a", "a|#1|b"])
def test_a_text_begins_no_block_and_has_no_markup(text):
    blocks = [token.type for token in MarkdownIt().parse(markdown_text(text))]
    assert blocks == ["paragraph_open", "inline", "paragraph_close"]
    assert [cell.replace(JOINER, "") for cell in cells_of(markdown_text(text))] == [escaped(text)]
    result = replace(drill(repeat(row(remarks=[text]))), facts={"name": text, "note": text})
    assert f"Note: {escaped(text)}" in shown({"drill": as_outcome(result)})


def test_a_text_mentions_no_user_and_no_issue():
    [text] = cells_of(markdown_text("@all me@a.example #12 !3 a/b_c#4 GH-5"))
    assert not re.search(r"[@#!-]\w", text)
