"""A drill, and the comparison of two drills, as conclusions of a suite."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final, cast

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import upper_first
from quorumquake.reports.campaigns.cases import cases_of
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.suite import SuiteResult, suite_document
from quorumquake.reports.document.model import Block, Case, Command, Document, Level, Section
from quorumquake.reports.drill.cases import comparison_cases, drill_cases
from quorumquake.reports.drill.comparison import comparison_document
from quorumquake.reports.drill.result import DrillComparison, DrillResult
from quorumquake.reports.drill.views import drill_document

_CLAUSES: Final = frozendict({"broken limit": "a drill broke a limit", "unknown": "a drill is unknown"})


class DrillConclusion(Conclusion, kw_only=True):
    """The table and the limits of a drill."""

    drill: DrillResult

    def document(self) -> Document:
        """Return the document of the drill."""
        return drill_document(self.drill)

    def clause(self) -> str:
        """Name a verdict that no run of the drill has."""
        return _CLAUSES.get(self.verdict, "")

    def blocks(self, name: str) -> Sequence[Block]:
        """Return a section with the table."""
        return [_section(name, self.document())]

    def cases(self, name: str) -> Sequence[Case]:
        """Return a test for each row."""
        return drill_cases(name, self.drill)


class SidesConclusion(Conclusion, kw_only=True):
    """The comparison of the two sides of a drill."""

    comparison: DrillComparison

    def document(self) -> Document:
        """Return the document of the comparison."""
        return comparison_document(self.comparison)

    def clause(self) -> str:
        """Return the first clause of the comparison's headline."""
        return next(iter(self.comparison.clauses), "")

    def blocks(self, name: str) -> Sequence[Block]:
        """Return a section with each figure of both sides."""
        return [_section(name, self.document())]

    def cases(self, name: str) -> Sequence[Case]:
        """Return a test for each compared row."""
        return comparison_cases(name, self.comparison)


def command_result(suite: SuiteResult) -> tuple[Document, DrillResult | DrillComparison]:
    """Return the document and the JSON of ``quorumquake drill``: those of the last conclusion.

    The document also has the sides and the runs. The screen shows a side only if it has limits or is not valid.
    """
    entries = cast("Mapping[str, DrillConclusion | SidesConclusion]", suite.conclusions)
    *sides, (_, last) = entries.items()
    document = last.document()
    blocks = list(document.blocks)
    for name, side in sides:
        has_limits = isinstance(side, DrillConclusion) and side.drill.limits
        is_notable = has_limits or side.code not in (ExitCode.VALID, ExitCode.INTERRUPTED)
        blocks.append(_section(name, side.document(), Level.SCREEN if is_notable else Level.SUMMARY))
    runs = SuiteResult(suite.runs, suite.tested)
    blocks.append(Section(upper_first(runs.headline), suite_document(runs).blocks, level=Level.SUMMARY))
    json = last.drill if isinstance(last, DrillConclusion) else last.comparison
    return replace(document, blocks=blocks, cases=cases_of(suite.outcomes)), json


def _section(name: str, document: Document, level: Level = Level.SCREEN) -> Section:
    blocks = [*document.blocks, Command("report", document.report)]
    return Section(f"{upper_first(name)}: {document.headline}", blocks, level=level)
