"""The document of two drills side by side."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorumquake.harness.config.options import LABELS
from quorumquake.harness.core.text import count
from quorumquake.reports.document.model import (
    Block,
    Bullets,
    Document,
    Fact,
    Level,
    Note,
    Row,
    Section,
    Table,
    Text,
    Words,
    file_link,
    verdict_text,
)
from quorumquake.reports.drill.cases import comparison_cases
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.result import ComparedFailure, ComparedFigure, DrillComparison, DrillSide, Summary
from quorumquake.reports.drill.summary import figure_text, median_text, range_text

_ALL_FIGURES: Final = 2  # with more failures than this, the first screen leaves out some figures
_SETTINGS: Final = 6  # on the first screen
_NOT_SET: Final = "not set"


def comparison_document(comparison: DrillComparison, page: Path | None = None) -> Document:
    """Return the comparison. ``page`` replaces the place of its page."""
    report = str(page or comparison.page)
    compared = [row for row in comparison.rows if row.columns]
    is_short = len(compared) > _ALL_FIGURES
    heads = ["failure", "figure", "A", "B", "B is", Text("why", level=Level.SUMMARY)]
    rows = [shown for row in compared for shown in _rows(row, is_short=is_short)]
    figures: list[Block] = [
        Table(heads, rows, figures=(2, 3), caption="The median of the runs, and their range. Less is better."),
        *(Note("unknown", f"{row.failure}: {row.why}") for row in comparison.rows if not row.columns),
    ]
    blocks = [
        *(Note("note", note) for note in comparison.notes),
        *_side("A", comparison.a, report),
        *_side("B", comparison.b, report),
        *_changed_settings(comparison),
        Section("Each failure", figures, anchor="figures"),
        Section("The test", [Bullets(_method(comparison))], anchor="method"),
        Section("The two drills", [_facts_table(comparison.a, comparison.b)], anchor="drills", level=Level.PAGE),
    ]
    more = comparison.settings[_SETTINGS:]
    rest = [count(len(more), "more changed setting")] if more else []
    rest += ["the figures that are neither worse nor better"] if is_short else []
    return Document(
        comparison.headline,
        comparison.code,
        blocks,
        cases=comparison_cases("B against A", comparison),
        about=["comparison of two drills"],
        report=report,
        footer=f"The {'report' if report else 'page of --out FILE'} also has {' and '.join(rest)}." if rest else "",
    )


def _side(name: str, side: DrillSide, report: str) -> Iterator[Fact]:
    has_link = report and side.page and os.path.isfile(side.page)  # noqa: PTH113 (Path fails for a very long name)
    link = file_link(os.path.relpath(side.page, Path(report).parent)) if has_link else ""
    yield Fact(name, [Text(side.path, link=link), f": {count(side.repeats, 'run')} on {side.tested}"])
    yield Fact(name, "; ".join(side.facts[label] for label in LABELS if label in side.facts))


def _changed_settings(comparison: DrillComparison) -> Iterator[Fact]:
    for number, setting in enumerate(comparison.settings):
        change = f"{setting.name}: {setting.a or _NOT_SET} to {setting.b or _NOT_SET}"
        yield Fact("changed", change, level=Level.SCREEN if number < _SETTINGS else Level.SUMMARY)
    if not comparison.settings:
        yield Fact("changed", "No recorded setting differs.", level=Level.SUMMARY)


def _facts_table(a: DrillSide, b: DrillSide) -> Table:
    rows = [Row([name, *(side.facts.get(name, "not recorded") for side in (a, b))]) for name in a.facts | b.facts]
    return Table(["", "A", "B"], [Row(["verdict", a.headline, b.headline]), *rows])


def _method(comparison: DrillComparison) -> list[Text]:
    return [Text(text, level=Level.PAGE if number else Level.SCREEN) for number, text in enumerate(comparison.method)]


def _rows(row: ComparedFailure, *, is_short: bool) -> Iterator[Row]:
    """Yield a row for each figure. A short screen has only ``down``, losses, and figures that are worse or better."""
    title = "" if row.title == row.failure else row.title
    for column, figure in row.columns.items():
        if column in COLUMNS:
            is_loss = column == "lost" and any(side is None or side.highest.least for side in (figure.a, figure.b))
            matters = is_loss or column == "down" or figure.judgement in ("worse", "better")
            cells = [
                [row.failure, Text(title, is_aside=True, level=Level.PAGE)],
                COLUMNS[column].title,
                _figure(column, figure.a),
                _figure(column, figure.b),
                verdict_text(_judgement(figure)),
                Text(figure.test, mark="dim", level=Level.SUMMARY),
            ]
            title = ""
            yield Row(cells, level=Level.SUMMARY if is_short and not matters else Level.SCREEN)


def _judgement(figure: ComparedFigure) -> str:
    if figure.judgement != "more-repeats":
        return figure.judgement.replace("-", " ")
    return f"needs ~{figure.repeats_needed} runs" if figure.repeats_needed else "needs more runs"


def _figure(column: str, summary: Summary | None) -> Words:
    if summary and column == "lost" and summary.highest.least:  # a median would hide a rare loss
        return f"up to {figure_text(column, summary.highest)}"
    return [median_text(column, summary), Text(range_text(column, summary), is_aside=True)]
