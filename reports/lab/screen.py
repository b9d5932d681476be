"""The costs of a lab on the terminal, below its verdict."""

from typing import Final

from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.core.text import count
from quorumquake.harness.records.costs import costs_of
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Fact, Note, Paragraph
from quorumquake.reports.document.screen import blocks_text
from quorumquake.reports.drill.table import SIMULATION, cost_table, remark_notes
from quorumquake.reports.lab.words import cost_lines, sentence

_GROUPS: Final = 8
_REMARKS: Final = 3


def costs_screen(results: Results) -> str:
    """Return an empty line and the table of the last groups; empty if the run was no lab, or had no fault."""
    costs = costs_of(results)
    if costs is None or not (costs.groups or costs.why_unknown):
        return ""
    if costs.why_unknown:
        return f"\n\n{blocks_text([Note('costs', f'Unknown. {sentence(costs.why_unknown)}')])}"
    lines = cost_lines(costs.groups[-_GROUPS:])
    remarks = remark_notes(lines)
    blocks: list[Block] = [
        cost_table(lines, 1),
        *([SIMULATION] if parse_cluster(results.cluster).simulated else []),
        *(Fact(line.name, line.title) for line in lines if line.rows),
        *remarks[:_REMARKS],
    ]
    left_out = {"earlier row": len(costs.groups) - _GROUPS, "more note": len(remarks) - _REMARKS}
    if more := [count(number, noun) for noun, number in left_out.items() if number > 0]:
        blocks.append(Paragraph(f"The report has {' and '.join(more)}.", is_caption=True))
    return f"\n\n{blocks_text(blocks)}"
