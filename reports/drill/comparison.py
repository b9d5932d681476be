"""Two drills side by side, as text for a terminal and as a page."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.reports.drill.figures import figure_text, median_text, range_text
from quorumquake.reports.drill.layout import WIDTH, add_entry, add_headline, aligned
from quorumquake.reports.drill.result import (
    COLUMNS,
    ComparedFailure,
    ComparedFigure,
    DrillComparison,
    DrillSide,
    Summary,
)
from quorumquake.reports.drill.table import HEADS
from quorumquake.reports.pages.render import render_page
from quorumquake.reports.terminal.first_screen import fit
from quorumquake.reports.terminal.text_page import Page
from quorumquake.reports.words.run_facts import label_words

_ALL_FIGURES: Final = 2  # with more failures than this, the terminal leaves out some figures
_SETTINGS: Final = 6  # on the terminal
_NAME: Final = 20  # characters
_STYLES: Final = {"worse": "red", "better": "green"}
_NOT_SET: Final = "not set"


class ComparedWords(NamedTuple):
    """One figure of both drills in words. ``a`` and ``b`` are the median and the range."""

    column: str
    a: tuple[str, str]
    b: tuple[str, str]
    judgement: str
    test: str


def compared_figures(row: ComparedFailure) -> list[ComparedWords]:
    """Return each figure of a row in words."""
    return [
        ComparedWords(
            column,
            _words(column, figure.a),
            _words(column, figure.b),
            _judgement(figure),
            figure.test,
        )
        for column, figure in row.columns.items()
        if column in COLUMNS
    ]


def changed_settings(comparison: DrillComparison) -> list[tuple[str, str, str]]:
    """Return the name of each setting that differs, with its values in A and in B."""
    return [(setting.name, setting.a or _NOT_SET, setting.b or _NOT_SET) for setting in comparison.settings]


def _judgement(figure: ComparedFigure) -> str:
    if figure.judgement != "more-repeats":
        return figure.judgement.replace("-", " ")
    return f"needs ~{figure.repeats_needed} runs" if figure.repeats_needed else "needs more runs"


def _words(column: str, summary: Summary | None) -> tuple[str, str]:
    if summary and column == "lost" and summary.highest.least:  # a median would hide a rare loss
        return f"up to {figure_text(column, summary.highest)}", ""
    return median_text(column, summary), range_text(column, summary)


def comparison_text(comparison: DrillComparison, page: Path | None = None) -> str:
    """Return the comparison in 80 columns, without a final line feed. ``page`` is where the page was written."""
    text = Page()
    add_headline(text, comparison.headline, comparison.code)
    text.blank()
    for name, side in (("A", comparison.a), ("B", comparison.b)):
        add_entry(text, name, f"{side.path}: {_runs(side)}")
        if label := label_words(side.facts):
            add_entry(text, "", label)
    for number, setting in enumerate(comparison.settings[:_SETTINGS]):
        add_entry(
            text, "" if number else "changed", f"{setting.name}: {setting.a or _NOT_SET} to {setting.b or _NOT_SET}"
        )
    if more := comparison.settings[_SETTINGS:]:
        add_entry(text, "", f"and {count(len(more), 'more setting')}")
    text.blank()
    _add_table(text, comparison.rows)
    for row in comparison.rows:
        if not row.columns:
            add_entry(text, "unknown", f"{row.failure}: {row.why}", 2)
    for note in comparison.notes:
        add_entry(text, "note", note)
    add_entry(text, "test", comparison.method[0] if comparison.method else "", 5)
    if page or comparison.page:
        text.verbatim("page", str(page or comparison.page))
    return text.text().rstrip("\n")


def _add_table(text: Page, rows: Sequence[ComparedFailure]) -> None:
    """Add the figures. With many failures, add only ``down``, losses, and figures that are worse or better."""
    compared = [row for row in rows if row.columns]
    if not compared:
        return
    is_short = len(compared) > _ALL_FIGURES
    cells: list[Sequence[str]] = [("failure", "figure", "A", "range", "B", "range", "B is")]
    for row in compared:
        shown = [figure for figure in compared_figures(row) if not is_short or _matters(figure)]
        for number, figure in enumerate(shown):
            name = "" if number else printable(row.failure, _NAME)
            cells.append((name, figure.column, *figure.a, *figure.b, figure.judgement))
    if not any(row[3] or row[5] for row in cells[1:]):
        cells = [(*row[:3], row[4], row[6]) for row in cells]
    left = (0, 1, len(cells[0]) - 1)
    for line, row in zip(aligned(cells, left), cells, strict=True):
        text.line(line, "dim" if row is cells[0] else _STYLES.get(row[-1], ""))
    if is_short:
        for line in fit("The other figures are neither worse nor better; --out FILE has them all.", WIDTH, 2):
            text.line(line, "dim")
    text.blank()


def _matters(figure: ComparedWords) -> bool:
    is_loss = figure.column == "lost" and (figure.a[0], figure.b[0]) != ("0", "0")
    return is_loss or figure.column == "down" or figure.judgement in _STYLES


def _runs(side: DrillSide) -> str:
    return f"{count(side.repeats, 'run')} on {side.tested}"


def write_comparison_page(comparison: DrillComparison, path: Path) -> None:
    """Write the comparison as a page with all its figures.

    Raises:
        EnvironmentFailure: it cannot be written.
    """
    a, b = comparison.a, comparison.b
    facts = [
        ("drill", a.path, b.path),
        ("runs", _runs(a), _runs(b)),
        ("verdict", a.headline, b.headline),
        *((name, a.facts.get(name, "not recorded"), b.facts.get(name, "not recorded")) for name in a.facts | b.facts),
    ]
    title, _, rest = comparison.headline.partition("; ")
    page = render_page(
        "drill/comparison",
        title,
        comparison.code,
        subject="comparison of two drills",
        comparison=comparison,
        lead=upper_first(rest),
        facts=facts,
        settings=changed_settings(comparison),
        rows=[(row.title or row.failure, row.why, compared_figures(row)) for row in comparison.rows],
        heads=HEADS,
    )
    write_whole(path, page.encode())
