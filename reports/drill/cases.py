"""The rows of a drill, and of a comparison of two drills, as tests for JUnit."""

from collections.abc import Iterator
from typing import Literal

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import listed
from quorumquake.reports.document.model import Case
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.result import ComparedFailure, DrillComparison, DrillResult, FailureSummary, Summary
from quorumquake.reports.drill.summary import bounds_words, rows_of

type _Outcome = tuple[Literal["passed", "failure", "error", "skipped"], str, str]  # the state, its kind, a message


def drill_cases(name: str, result: DrillResult) -> list[Case]:
    """Return a test for each row of the drill ``name``, with its figures as properties and as text."""
    return [
        Case(
            f"{name}: {row.failure}",
            *_outcome(row, result),
            group="drill",
            properties=dict(_bounds(row)),
            output=_output(row, result) if row.columns else (),
        )
        for row in result.rows
    ]


def _bounds(row: FailureSummary) -> Iterator[tuple[str, str]]:
    """Yield the bounds of each median. A figure that is only a lower bound has no ``most``."""
    for column, summary in row.columns.items():
        for bound, value in (("least", summary.median.least), ("most", summary.median.most)):
            if value is not None:
                yield f"{column}.{bound}", f"{value:.10g}"


def _outcome(row: FailureSummary, result: DrillResult) -> _Outcome:
    def limits(verdict: str) -> str:
        return "; ".join(limit.text for limit in result.limits if limit.rows.get(row.failure) == verdict)

    lost = row.columns.get("lost")
    if lost and lost.highest.least and any(repeat.code == ExitCode.ANOMALY for repeat in result.repeats):
        return "failure", "anomaly", f"lost: {bounds_words('lost', lost.highest)}"
    if broken := limits("broken"):
        return "failure", "broken limit", f"broken: {broken}"
    if row.state == "unknown" or (row.state == "skipped" and (row.failure in result.named or limits("unknown"))):
        return "error", "unknown", row.why
    if row.state == "skipped":
        return "skipped", "not possible", row.why
    return ("error", "unknown", f"not decided: {undecided}") if (undecided := limits("unknown")) else ("passed", "", "")


def _output(row: FailureSummary, result: DrillResult) -> list[str]:
    lines = ["The cluster was simulated: these seconds are a model's."] if result.is_simulated else []
    lines += [f"{column}: {_words(column, row.columns.get(column), len(result.repeats))}" for column in COLUMNS]
    remarks = [text for repeat in result.repeats if repeat.table for text in repeat.table.remarks]
    remarks += [text for repeat_row in rows_of(result.repeats, row.failure) for text in repeat_row.remarks]
    return [*lines, *dict.fromkeys(remarks)]


def _words(column: str, summary: Summary | None, repeats: int) -> str:
    if summary is None:
        return "unknown"
    words = bounds_words(column, summary.median)
    if summary.lowest != summary.highest:
        words += f" (lowest {bounds_words(column, summary.lowest)}, highest {bounds_words(column, summary.highest)})"
    if summary.highest.most is None:
        words += "; service did not always return while the fault lasted"
    return words + (f"; known in {summary.count} of {repeats} repeats" if summary.count < repeats else "")


def comparison_cases(name: str, comparison: DrillComparison) -> list[Case]:
    """Return a test for each row that both drills have measured. The tests of each side say why another is missing."""
    return [
        Case(
            f"{name}: {row.failure}",
            *_compared_outcome(row),
            group="versus",
            properties={column: figure.judgement for column, figure in row.columns.items()},
            output=[f"{column}: {figure.judgement}; {figure.test}" for column, figure in row.columns.items()],
        )
        for row in comparison.rows
        if row.columns
    ]


def _compared_outcome(row: ComparedFailure) -> _Outcome:
    if worse := [column for column, figure in row.columns.items() if figure.judgement == "worse"]:
        return "failure", "worse", f"B is worse in {listed(worse)}"
    if undecided := [column for column, figure in row.columns.items() if figure.may_be_worse]:
        return "error", "unknown", f"not decided: {listed(undecided)}"
    return "passed", "", ""
