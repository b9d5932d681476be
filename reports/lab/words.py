"""The costs of a lab in words, for its live page and for its tables."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import groupby
from typing import Final

from msgspec import structs

from quorumquake.harness.core.text import printable, upper_first
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.records.costs import GroupCost
from quorumquake.harness.records.live import Cost
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.lines import Line, baseline_line, line_of
from quorumquake.reports.words.faults import fault_names

AT_THE_END: Final = "at the end"
NOT_YET: Final = "not yet"
_TOO_EARLY_NS: Final = 2 * SECOND  # an outage needs a second of failed payments, so "none" would mislead


def title_of(faults: Sequence[InjectedFault]) -> str:
    """Return the title of a group: ``Kill of kv1 and pause of kv2``."""
    return upper_first(fault_names(faults))


def sentence(phrase: str) -> str:
    """Return a phrase as a sentence."""
    return f"{upper_first(printable(phrase, 400))}."


def live_cost(cost: GroupCost, *, is_final: bool, is_audited: bool = False) -> Cost:
    """Return the cost of a group in a running lab. Only the audit finds the lost and the committed payments."""
    row, start = cost.row, cost.start_ns / SECOND
    if not is_final and cost.baseline and cost.end_ns < cost.start_ns + _TOO_EARLY_NS:
        return Cost(
            cost.faults, row.title, start, [(upper_first(column.title), NOT_YET) for column in COLUMNS.values()]
        )
    if row.state != "measured":
        return Cost(cost.faults, row.title, start, is_final=is_final, why_unknown=sentence(row.why))
    figures = []
    for column, cell in line_of(row).cells.items():
        text = NOT_YET if cell.mark == "unsure" and not is_final else cell.text
        if column == "lost" and not is_audited:
            text = AT_THE_END
        figures.append((upper_first(COLUMNS[column].title), f"{text}, {cell.note}" if cell.note else text))
    return Cost(cost.faults, row.title, start, figures, is_final)


def final_cost(cost: GroupCost) -> Cost:
    """Return the cost of a group after the check, with the remarks that qualify its figures."""
    final = live_cost(cost, is_final=True, is_audited=True)
    return structs.replace(final, why_unknown=final.why_unknown or " ".join(cost.row.remarks))


def cost_lines(groups: Sequence[GroupCost]) -> list[Line]:
    """Return a line for each group. Groups that follow each other at one rate share the line of their baselines."""
    lines = []
    for rate, at_rate in groupby(groups, key=lambda group: group.rate):
        own = list(at_rate)
        if baselines := list(dict.fromkeys(group.baseline for group in own if group.baseline)):
            title = f"No fault, {rate:,g} payments a second"
            lines.append(replace(baseline_line(baselines), name=f"baseline, {rate:g}/s", title=title))
        lines += [
            replace(line_of(group.row), title=f"{group.row.title}, at {group.start_ns // SECOND:,} s") for group in own
        ]
    return lines
