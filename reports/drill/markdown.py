"""The table of a drill, and the comparison of two drills, as blocks of Markdown."""

from collections.abc import Iterator

from quorumquake.harness.config.options import LABELS
from quorumquake.harness.core.text import upper_first
from quorumquake.reports.drill.comparison import changed_settings, compared_figures
from quorumquake.reports.drill.gist import loss_sentence, outage_sentence
from quorumquake.reports.drill.lines import Cell, Line, brief_remarks, general_remarks, lines_of, load_words
from quorumquake.reports.drill.result import DrillComparison, DrillResult
from quorumquake.reports.drill.screen import SIMULATION, legend
from quorumquake.reports.drill.table import HEADS
from quorumquake.reports.terminal.markdown import bullets, markdown_table, markdown_text
from quorumquake.reports.terminal.text_page import NBSP


def drill_blocks(result: DrillResult) -> Iterator[str]:
    """Yield the gist of a drill, its table, and whatever qualifies the table. A block may be empty."""
    lines = lines_of(result.repeats, result.rows)
    yield markdown_text(f"{loss_sentence(result.repeats)} {outage_sentence(lines)}")
    if result.is_simulated:
        yield f"**{SIMULATION}**"
    heads = [title + (term and f" ({term})") for title, term, _ in HEADS.values()]
    yield markdown_table(["Failure", *heads], map(_cells, lines), figures=range(1, len(heads) + 1))
    yield markdown_text(" ".join(legend(lines, len(result.repeats), ranges="in brackets")))
    facts = {name: result.facts.get(name) for name in LABELS} | {"load": load_words(result.repeats).get("load")}
    yield bullets(
        [
            *(f"{line.name}: {line.state}: {line.why}" for line in lines if line.state),
            *general_remarks(result.repeats, result.notes),
            *brief_remarks(lines),
            *(f"{upper_first(name)}: {fact}" for name, fact in facts.items() if fact),
        ]
    )


def _cells(line: Line) -> list[str]:
    name = f"{line.title} ({line.name})" if line.rows and line.title != line.name else line.title
    return [name, *(map(_cell, line.cells.values()) if line.cells else [line.state] * len(HEADS))]


def _cell(cell: Cell) -> str:
    return _with_range(cell.with_part, cell.spread) + (f"; {cell.note}" if cell.is_partial else "")


def _with_range(median: str, spread: str) -> str:
    median, spread = median.replace(" ", NBSP), spread.replace(" ", NBSP)
    return f"{median} ({spread})" if spread else median


def comparison_blocks(comparison: DrillComparison) -> Iterator[str]:
    """Yield the settings that differ, each figure of both sides with its judgement, and the notes."""
    yield markdown_table(["Setting", "A", "B"], changed_settings(comparison))
    rows = [
        [
            row.failure,
            HEADS[figure.column][0],
            _with_range(*figure.a),
            _with_range(*figure.b),
            figure.judgement,
            figure.test,
        ]
        for row in comparison.rows
        for figure in compared_figures(row)
    ]
    yield markdown_table(["Failure", "Figure", "A", "B", "B is", "Why"], rows, figures=(2, 3))
    unknown = [f"{row.failure}: {row.why}" for row in comparison.rows if not row.columns]
    yield bullets([*unknown, *comparison.notes, *comparison.method[:1]])
