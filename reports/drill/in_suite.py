"""A drill, and the comparison of two drills, as conclusions of a suite."""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.text import upper_first
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.document.model import Block, Case, Command, Document, Section
from quorumquake.reports.drill.cases import comparison_cases, drill_cases
from quorumquake.reports.drill.comparison import comparison_document
from quorumquake.reports.drill.result import DrillComparison, DrillResult
from quorumquake.reports.drill.views import drill_document

_CLAUSES: Final = frozendict({"broken limit": "a drill broke a limit", "unknown": "a drill is unknown"})


class DrillConclusion(Conclusion, kw_only=True):
    """The table and the limits of a drill."""

    drill: DrillResult

    def clause(self) -> str:
        """Name a verdict that no run of the drill has."""
        return _CLAUSES.get(self.verdict, "")

    def blocks(self, name: str) -> Sequence[Block]:
        """Return a section with the table."""
        return [_section(name, drill_document(self.drill))]

    def cases(self, name: str) -> Sequence[Case]:
        """Return a test for each row."""
        return drill_cases(name, self.drill)


class SidesConclusion(Conclusion, kw_only=True):
    """The comparison of the two sides of a drill."""

    comparison: DrillComparison

    def clause(self) -> str:
        """Return the first clause of the comparison's headline."""
        return self.headline.removeprefix("Unknown: ").partition("; ")[0]

    def blocks(self, name: str) -> Sequence[Block]:
        """Return a section with each figure of both sides."""
        return [_section(name, comparison_document(self.comparison))]

    def cases(self, name: str) -> Sequence[Case]:
        """Return a test for each compared row."""
        return comparison_cases(name, self.comparison)


def _section(name: str, document: Document) -> Section:
    return Section(f"{upper_first(name)}: {document.headline}", [*document.blocks, Command("report", document.report)])
