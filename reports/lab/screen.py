"""The costs of a lab on the terminal, below its verdict."""

from typing import Final

from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.core.text import count
from quorumquake.harness.records.costs import costs_of
from quorumquake.harness.records.results import Results
from quorumquake.reports.drill.layout import add_entry
from quorumquake.reports.drill.lines import brief_remarks
from quorumquake.reports.drill.screen import SIMULATION, add_table
from quorumquake.reports.lab.words import cost_lines, sentence
from quorumquake.reports.terminal.text_page import Page

_GROUPS: Final = 8
_REMARKS: Final = 3


def costs_screen(results: Results) -> str:
    """Return an empty line and the table of the last groups; empty if the run was no lab, or had no fault."""
    costs = costs_of(results)
    if costs is None or not (costs.groups or costs.why_unknown):
        return ""
    page = Page()
    if costs.why_unknown:
        add_entry(page, "costs", f"Unknown. {sentence(costs.why_unknown)}")
        return f"\n\n{page.text().rstrip()}"
    lines = cost_lines(costs.groups[-_GROUPS:])
    add_table(page, lines, 1)
    if parse_cluster(results.cluster).simulated:
        page.line(SIMULATION, "yellow")
    page.blank()
    for line in lines:
        if line.rows:
            add_entry(page, line.name, line.title, 2)
    remarks = brief_remarks(lines)
    for remark in remarks[:_REMARKS]:
        add_entry(page, "* note", remark)
    left_out = {"earlier row": len(costs.groups) - _GROUPS, "more note": len(remarks) - _REMARKS}
    if more := [count(number, noun) for noun, number in left_out.items() if number > 0]:
        add_entry(page, "", f"The report has {' and '.join(more)}.")
    return f"\n\n{page.text().rstrip()}"
