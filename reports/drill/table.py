"""The table of a drill on a page, as the macros in ``drill_parts.html.j2`` take it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from quorumquake.harness.outcomes.drill import FailureSummary, Repeat
from quorumquake.reports.drill.detail import Detail, detail_of
from quorumquake.reports.drill.lines import Line, lines_of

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
        " served meanwhile."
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
}  # fmt: skip


@dataclass(frozen=True)
class ShownTable:
    """The lines, each with its detail and the numbers of its remarks, and these remarks."""

    lines: list[Line]
    details: list[Detail | None]
    marks: list[list[int]]
    remarks: list[str]
    runs: int
    heads = HEADS


def shown_table(repeats: Sequence[Repeat], failures: Sequence[FailureSummary]) -> ShownTable:
    """Put the table into words, and draw its plots."""
    lines = lines_of(repeats, failures)
    remarks = list(dict.fromkeys(remark for line in lines for remark in line.remarks))
    return ShownTable(
        lines=lines,
        details=[detail_of(number, line, repeats) for number, line in enumerate(lines)],
        marks=[sorted(remarks.index(remark) + 1 for remark in line.remarks) for line in lines],
        remarks=remarks,
        runs=len(repeats),
    )
