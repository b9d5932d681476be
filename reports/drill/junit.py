"""The rows of a drill as tests of JUnit."""

import xml.etree.ElementTree as ET
from typing import Final

from quorumquake.harness.config.limits import Unit
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import printable
from quorumquake.reports.drill.result import COLUMNS, DrillResult, FailureSummary, Summary
from quorumquake.reports.drill.summary import figure_words, rows_of

_TEXT: Final = 1_000  # characters of an explanation


def add_rows(suite: ET.Element, name: str, result: DrillResult) -> None:
    """Add a test for each row of the drill ``name``, with its figures as properties and as text."""
    for row in result.rows:
        case = ET.SubElement(
            suite, "testcase", classname="quorumquake.drill", name=printable(f"{name}: {row.failure}"), time="0"
        )
        if row.columns:
            _add_properties(ET.SubElement(case, "properties"), row)
        if problem := _problem(row, result):
            tag, kind, message = problem
            ET.SubElement(case, tag, type=kind, message=printable(message, _TEXT))
        if row.columns:
            ET.SubElement(case, "system-out").text = "\n".join(printable(line, _TEXT) for line in _lines(row, result))


def _add_properties(parent: ET.Element, row: FailureSummary) -> None:
    """Add the bounds of each median. A figure that is only a lower bound has no ``most``."""
    for column, summary in row.columns.items():
        for bound, value in (("least", summary.median.least), ("most", summary.median.most)):
            if value is not None:
                ET.SubElement(parent, "property", name=f"{column}.{bound}", value=f"{value:.10g}")


def _problem(row: FailureSummary, result: DrillResult) -> tuple[str, str, str] | None:
    """Return the tag, the type and the message of a row that does not pass."""

    def limits(verdict: str) -> str:
        return "; ".join(limit.text for limit in result.limits if limit.rows.get(row.failure) == verdict)

    lost = row.columns.get("lost")
    if lost and lost.highest.least and any(repeat.code == ExitCode.ANOMALY for repeat in result.repeats):
        return "failure", "anomaly", f"lost: {figure_words(lost.highest, 'transfers')}"
    if broken := limits("broken"):
        return "failure", "broken limit", f"broken: {broken}"
    if row.state == "unknown" or (row.state == "skipped" and (row.failure in result.named or limits("unknown"))):
        return "error", "unknown", row.why
    if row.state == "skipped":
        return "skipped", "not possible", row.why
    return ("error", "unknown", f"not decided: {undecided}") if (undecided := limits("unknown")) else None


def _lines(row: FailureSummary, result: DrillResult) -> list[str]:
    lines = ["The cluster was simulated: these seconds are a model's."] if result.is_simulated else []
    for name, column in COLUMNS.items():
        lines.append(f"{name}: {_words(row.columns.get(name), column.unit, len(result.repeats))}")
    remarks = [text for repeat in result.repeats if repeat.table for text in repeat.table.remarks]
    remarks += [text for repeat_row in rows_of(result.repeats, row.failure) for text in repeat_row.remarks]
    return [*lines, *dict.fromkeys(remarks)]


def _words(summary: Summary | None, unit: Unit, repeats: int) -> str:
    if summary is None:
        return "unknown"
    words = figure_words(summary.median, unit)
    if summary.lowest != summary.highest:
        words += f" (lowest {figure_words(summary.lowest, unit)}, highest {figure_words(summary.highest, unit)})"
    if summary.highest.most is None:
        words += "; service did not always return while the fault lasted"
    return words + (f"; known in {summary.count} of {repeats} repeats" if summary.count < repeats else "")
