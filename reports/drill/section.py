"""The table of a drill in the report of its run."""

from quorumquake.harness.core.verdict import code_of
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Note, Section, folded
from quorumquake.reports.drill.disasters import disaster_section
from quorumquake.reports.drill.gist import gist_of
from quorumquake.reports.drill.lines import lines_of
from quorumquake.reports.drill.result import Repeat
from quorumquake.reports.drill.summary import summarise
from quorumquake.reports.drill.table import column_meanings, cost_table, remark_notes, row_details
from quorumquake.reports.statistics.overview import Overview


def drill_sections(results: Results, _folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section, if the run was a drill."""
    table = table_of(results)
    if table is None:
        return []
    repeats = [Repeat(0, "", code_of(results.valid), "", "", table=table)]
    lines = lines_of(repeats, summarise(repeats))
    gist = gist_of(repeats, lines)
    blocks = [
        *(Note("note", remark) for remark in table.remarks),
        cost_table(lines, 1),
        *remark_notes(lines),
        *row_details(lines, repeats),
        disaster_section(lines),
        column_meanings(),
    ]
    return [folded("drill", "What each failure has cost", gist, blocks, is_open=True)]
