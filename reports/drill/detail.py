"""The details of a row on a drill's page: its plot, where the time went, and how exact each figure is."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final
from urllib.parse import quote

from quorumquake.harness.core.text import listed
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.table import Row, Step
from quorumquake.reports.document import model
from quorumquake.reports.document.model import Block, Bullets, Fact, Figure, Paragraph, Section, Table, Text, file_link
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.figures import NO_FAILOVER, bounds
from quorumquake.reports.drill.lines import Line
from quorumquake.reports.drill.plot import row_plot, times_in_force
from quorumquake.reports.drill.result import Repeat
from quorumquake.reports.drill.summary import median_text, summary_of

_SPANS: Final = 6  # times of faults that are listed


def detail_blocks(name: str, line: Line, repeats: Sequence[Repeat], *, has_plot: bool = True) -> Iterator[Block]:
    """Yield the details of the run with the longest outage of writes. ``name`` must be unique on the page."""
    pairs = list(zip(line.rows, repeats, strict=False))
    measured = [(row, repeat) for row, repeat in pairs if row.state == "measured"]
    row, repeat = max(measured, key=lambda pair: _badness(pair[0]))
    if pairs[1:]:
        yield Paragraph(f"The run with the longest outage, seed {repeat.seed}:", is_caption=True)
    if row.curve and has_plot:
        yield Figure(partial(row_plot, name, row), is_small=True)
    timeline = f"{report_link(_run_with(row, repeat))}#row={quote(row.failure, safe='')}"
    yield Paragraph(Text("See this failure in the timeline of its run.", link=timeline), is_caption=True)
    yield Section("Where the time went", [_step(step) for step in row.steps])
    figures = [
        Fact(column.title, column.details(row) if column.details else _figure(row, key))
        for key, column in COLUMNS.items()
    ]
    yield Section("The figures, and how exact they are", [Fact("fault", _fault_words(row)), *figures])
    yield Bullets(line.remarks)
    if pairs[1:]:
        runs = [
            model.Row([Text(f"seed {run.seed}", link=report_link(run)), *(_figure(own, key) for key in COLUMNS)])
            for own, run in pairs
        ]
        yield Table(["run", *(column.title for column in COLUMNS.values())], runs, figures=range(1, len(COLUMNS) + 1))


def report_link(run: Repeat) -> str:
    """Return the link to a run's report from the page of the drill; empty if the run did not begin."""
    return run.folder and file_link(f"{run.folder}/{REPORT}")


def _run_with(row: Row, repeat: Repeat) -> Repeat:
    """Return the run of a seed that had this row. A disaster names its folder; the other rows share the run left."""
    if row.aftermath:
        return next((run for run in repeat.runs if run.folder == row.aftermath.folder), repeat)
    of_disasters = {other.aftermath.folder for other in (repeat.table.rows if repeat.table else ()) if other.aftermath}
    return next((run for run in repeat.runs if run.folder not in of_disasters), repeat)


def _badness(row: Row) -> tuple[bool, float]:
    return (row.down.state in NO_FAILOVER, row.down.seconds.least) if row.down else (False, -1.0)


def _figure(row: Row, column: str) -> str:
    return median_text(column, summary_of([row], column))


def _step(step: Step) -> Fact:
    setting = ["; governed by ", Text(step.setting, is_code=True)] if step.setting else []
    return Fact(bounds(step.at.least, step.at.most), [step.what, *setting])


def _fault_words(row: Row) -> str:
    fault = [f"on {listed(row.nodes)}"] if row.nodes else []
    is_final = row.failure in DISASTERS and DISASTERS[row.failure].is_final
    end = "lost for good; the recovery without them ended" if is_final else "repaired"
    if len(spans := times_in_force(row)) > 1:
        shown = [
            f"from {begin:.0f} to {end:.0f} s" if end - begin >= 1 else f"at {begin:.0f} s" for begin, end in spans
        ]
        fault.append(listed(shown if len(shown) <= _SPANS else [*shown[:_SPANS], f"{len(shown) - _SPANS} more times"]))
    else:
        fault += [] if row.lasted is None else [f"{end} after {row.lasted:.0f} s"]
    return ", ".join(fault)
