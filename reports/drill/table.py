"""The table of a drill or a lab as blocks of a document, with its remarks and the details of its rows."""

import math
from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.harness.config.limits import LimitOutcome
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.text import listed
from quorumquake.reports.document.model import Block, Fact, Level, Note, Paragraph, Row, Section, Table, Text, Words
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.detail import detail_blocks
from quorumquake.reports.drill.lines import NOT_RUN, Cell, Line, brief_remarks, measured_runs
from quorumquake.reports.drill.result import Repeat

SIMULATION: Final = Note("simulated", "These seconds come from a simulation, and say nothing about a real TiKV.")
_EXACTNESS: Final = (
    'A time is exact to one unit of its last digit, unless it has \N{PLUS-MINUS SIGN}, < or >. "None" means no outage'
    " of more than a second. The name of a row leads to its plot and its exact bounds."
)


def cost_table(
    lines: Sequence[Line], runs: int, limits: Sequence[LimitOutcome] = (), titles: Level = Level.SUMMARY
) -> Table:
    """Return the table of so many runs. It marks the cells that break ``limits``, and has titles at that level."""
    broken = {(name, limit.column) for limit in limits for name, verdict in limit.rows.items() if verdict == "broken"}
    rows = []
    for number, line in enumerate(lines):
        cells = [_cell(cell, is_broken=(line.name, column) in broken) for column, cell in line.cells.items()]
        is_repeated = (
            number > 0 and not line.cells and (line.state, line.why) == (lines[number - 1].state, lines[number - 1].why)
        )
        rows.append(Row([_name(number, line, titles), *cells], _note(line, "as above" if is_repeated else line.why)))
    heads = [[column.title, Text(column.term, is_aside=True, level=Level.SUMMARY)] for column in COLUMNS.values()]
    legend = [*_legend(lines, runs), *(['"!" marks a broken limit.'] if broken else [])]
    caption = [" ".join(legend), Text(f" {_EXACTNESS}", level=Level.PAGE)]
    return Table(["failure", *heads], rows, figures=range(1, len(heads) + 1), caption=caption)


def _name(number: int, line: Line, titles: Level) -> Words:
    return [
        Text(line.name, link=f"#{_anchor(number)}" if _has_details(line) else ""),
        "*" if line.remarks else "",
        Text(
            "" if line.title == line.name else line.title,
            is_aside=True,
            level=titles if line.rows else Level.PAGE,
        ),
    ]


def _anchor(number: int) -> str:
    return f"failure-{number}"


def _has_details(line: Line) -> bool:
    return bool(line.rows and line.cells)


def _cell(cell: Cell, *, is_broken: bool) -> Words:
    return [
        Text(f"{cell.with_part}!", mark="bad") if is_broken else Text(cell.with_part, mark=cell.mark),
        Text(cell.spread, is_aside=True),
        Text(cell.no_failover, is_aside=True, level=Level.PAGE),
    ]


def _note(line: Line, why: str) -> Text:
    """Say why a line lacks figures, in all runs or in some, and which of its outages the faults forced."""
    titles = group_pairs((cell.note, COLUMNS[column].title) for column, cell in line.cells.items())
    phrases = [why if line.cells else f"{line.state}: {why}"] if line.state else []
    phrases += [f"{listed(columns)}: {note}" for note, columns in titles.items() if note]
    return Text("; ".join(phrases), mark="unsure" if line.state not in ("", NOT_RUN) else "dim")


def _legend(lines: Sequence[Line], runs: int) -> Iterator[str]:
    """Explain the signs that the table has."""
    if runs > 1:
        yield f"Medians of {measured_runs(lines)}, each with its range; lost is their sum."
    for column, words in (("lost", "Lost: payments (money)."), ("in-doubt", "In doubt: payments (committed).")):
        if any(line.cells[column].part for line in lines if line.cells):
            yield words
    if any(cell.no_failover for line in lines for cell in line.cells.values()):
        yield f"{'> or +' if runs > 1 else '>'} under down: not back while the fault lasted."


def remark_notes(lines: Sequence[Line]) -> list[Note]:
    """Return a note for each kind of remark on the rows that have a star."""
    return [Note("* note", remark, lines=3) for remark in brief_remarks(lines)]


def row_details(lines: Sequence[Line], repeats: Sequence[Repeat], plots: float = math.inf) -> list[Section]:
    """Return a fold for each measured row, to which its name in the table links. Only so many get their plot."""
    return [
        Section(
            line.title,
            list(detail_blocks(f"drill-{number}", line, repeats, has_plot=number <= plots)),
            anchor=_anchor(number),
            gist=line.name,
            fold="closed",
            level=Level.PAGE,
        )
        for number, line in enumerate(lines)
        if _has_details(line)
    ]


def column_meanings(introduction: str = "") -> Section:
    """Return the section that explains the columns."""
    meanings: list[Block] = [Fact(column.title, column.meaning) for column in COLUMNS.values()]
    return Section("What the columns mean", [Paragraph(introduction), *meanings], anchor="columns", level=Level.PAGE)
