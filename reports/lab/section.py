"""The section of a lab in the report of its run: the costs, the notes and rates, and how to repeat it."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.text import count, instant, listed
from quorumquake.harness.core.verdict import code_of
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.costs import Costs, costs_of
from quorumquake.harness.records.drill.table import Table
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Command, Fact, Level, Note, Paragraph, Section
from quorumquake.reports.drill.gist import gist_of
from quorumquake.reports.drill.lines import Line
from quorumquake.reports.drill.result import Repeat
from quorumquake.reports.drill.table import SIMULATION, column_meanings, cost_table, remark_notes, row_details
from quorumquake.reports.lab.words import cost_lines, sentence
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.timeline.orders import read_marks

_PLOTS: Final = 20  # each takes a tenth of a second
_SCREEN_ROWS: Final = 9
_SCREEN_NOTES: Final = 3
_ROWS: Final = (
    "A row lasts from its first fault until the cluster has recovered. A fault that begins before that joins the row."
)


def lab_sections(results: Results, folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section, if the run was a lab."""
    costs = costs_of(results)
    if costs is None:
        return []
    repeats = [Repeat(0, "", code_of(results.valid), "", "", table=Table(0, [], lost=costs.lost))]
    lines = cost_lines(costs.groups)
    if lines:
        gist = gist_of(repeats, lines)
        table = [*_table(lines), *row_details(lines, repeats, plots=_PLOTS), column_meanings(_ROWS)]
    else:
        gist = f"Unknown. {sentence(costs.why_unknown)}" if costs.why_unknown else "The lab had no fault."
        table = [Paragraph(gist, level=Level.SCREEN if costs.why_unknown else Level.PAGE)]
    marks = [Fact(instant(mark.time), mark.words) for mark in read_marks(folder)]
    commands = _commands(str(folder.scenario), costs) if folder.scenario.is_file() else []
    blocks = [
        *_remarks(costs, results),
        *table,
        Section("Notes and rates", marks, level=Level.PAGE),
        Section("How to repeat it", commands, level=Level.PAGE),
    ]
    return [Section("What each fault has cost", blocks, anchor="lab", gist=gist, fold="open")]


def _table(lines: Sequence[Line]) -> list[Block]:
    """Return the table and its notes. The first screen has only the last rows and the first notes."""
    table, notes = cost_table(lines, 1, titles=Level.SCREEN), remark_notes(lines)
    earlier = [replace(row, level=Level.SUMMARY) for row in table.rows[:-_SCREEN_ROWS]]
    further = [replace(note, level=Level.SUMMARY) for note in notes[_SCREEN_NOTES:]]
    omitted = [count(len(parts), noun) for noun, parts in (("row", earlier), ("note", further)) if parts]
    return [
        replace(table, rows=[*earlier, *table.rows[-_SCREEN_ROWS:]]),
        *notes[:_SCREEN_NOTES],
        *further,
        Paragraph(f"The first screen omits {listed(omitted)}." if omitted else "", is_caption=True),
    ]


def _remarks(costs: Costs, results: Results) -> list[Note]:
    notes = [SIMULATION] if costs.groups and results.cluster == "sim" else []
    in_rows = sum(group.row.lost.count for group in costs.groups if group.row.lost)
    if costs.lost and costs.lost.count > in_rows:
        total = count(costs.lost.count, "lost transfer")
        notes.append(Note("note", f"No row has {costs.lost.count - in_rows:,} of the {total}."))
    return notes


def _commands(scenario: str, costs: Costs) -> list[Block]:
    blocks: list[Block] = [Command("as a run", command_text("run", "--scenario", scenario))]
    if costs.groups:
        blocks.append(Command("as a drill", command_text("drill", "--scenario", scenario)))
        blocks.append(Paragraph("The drill has all faults in one row, and the first rate.", is_caption=True))
    return blocks
