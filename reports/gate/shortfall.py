"""The verdict on runs that have not reached what a gate requires."""

from collections.abc import Sequence

from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.document.model import Block, Note


class Shortfall(Conclusion, kw_only=True):
    """The events or figures that are ``missing`` in the runs of a release."""

    missing: list[str]

    def clause(self) -> str:
        """Say that valid runs do not suffice."""
        return "the gate requires more"

    def blocks(self, name: str) -> Sequence[Block]:
        """Say what is missing, and what to do."""
        advice = "Give the gate more faults or longer runs, or let it require less."
        return [Note(self.verdict, f"{name}: {self.summary}"), Note("next", advice)]
