"""The table of a drill on a page, as the macros in ``drill/parts.html.j2`` take it."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from quorumquake.harness.records.drill.table import Aftermath, Row
from quorumquake.reports.drill.detail import Detail, detail_of
from quorumquake.reports.drill.lines import Line, lines_of, measured_runs
from quorumquake.reports.drill.reconciliation import RECONCILIATION
from quorumquake.reports.drill.result import FailureSummary, Repeat

# By the keys of ``COLUMNS``: the heading, the term of the field, and the meaning in plain words.
HEADS: Final = {
    "lost": ("Lost", "RPO", (
        "Payments that the system had confirmed, and that a final audit did not find whole. This is the data loss"
        " that a recovery point objective (RPO) limits."
    )),
    "in-doubt": ("In doubt", "", (
        "Payments that got no answer. Some of them were carried out (committed) all the same, so an application must"
        " look before it sends one again."
    )),
    "down": ("Writes down", "RTO", (
        "The time from the start of the failure until every part of the accounts took payments again, and went on"
        " doing so. This is the outage that a recovery time objective (RTO) limits. Other accounts may have been"
        " served meanwhile. In a row with several faults, it is the sum of their outages."
    )),
    "reads-down": ("Reads down", "", "The same for reading a balance."),
    "failed": ("Failed", "", (
        "The share of the payments that were not confirmed, of those due during the failure and its outage."
    )),
    "slow": ("Slow", "p99", "Of the confirmed payments, 99 in 100 took at most this long from their planned start."),
    "whole-again": ("Whole again", "", (
        "The time from the repair until every copy of the data was up to date. Until then, a second failure can do"
        " more harm."
    )),
    "failed-after": ("Failed after", "", (
        "The share of the payments that were not confirmed in the worst ten seconds after the repair, while the"
        " repaired servers caught up and took their work back."
    )),
}  # fmt: skip


@dataclass(frozen=True)
class ShownTable:
    """The lines of the table. For each line, ``details`` has its detail, and ``marks`` the numbers of its remarks."""

    lines: list[Line]
    details: list[Detail | None]
    marks: list[list[int]]
    remarks: list[str]
    runs: int
    heads = HEADS
    reconciliation = RECONCILIATION

    @property
    def measured_runs(self) -> str:
        """From how many runs the medians come, in words."""
        return measured_runs(self.lines)

    @property
    def disasters(self) -> list[tuple[str, Aftermath]]:
        """The title of each disaster that took place, with the aftermath of its worst run."""
        struck = [(line.title, [row for row in line.rows if row.aftermath]) for line in self.lines]
        worst = [(title, max(rows, key=_harm).aftermath) for title, rows in struck if rows]
        return [(title, aftermath) for title, aftermath in worst if aftermath]


def _harm(row: Row) -> tuple[bool, int]:
    return row.state != "measured", row.lost.count if row.lost else 0


def shown_table(repeats: Sequence[Repeat], failures: Sequence[FailureSummary]) -> ShownTable:
    """Put the table into words, and draw its plots."""
    return shown_lines(lines_of(repeats, failures), repeats)


def shown_lines(lines: list[Line], repeats: Sequence[Repeat], plots: float = math.inf) -> ShownTable:
    """Return the table with these lines, and draw the plots of so many."""
    remarks = list(dict.fromkeys(remark for line in lines for remark in line.remarks))
    return ShownTable(
        lines=lines,
        details=[detail_of(number, line, repeats, has_plot=number <= plots) for number, line in enumerate(lines)],
        marks=[sorted(remarks.index(remark) + 1 for remark in line.remarks) for line in lines],
        remarks=remarks,
        runs=len(repeats),
    )
