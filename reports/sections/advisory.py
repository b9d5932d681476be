"""The plainest section for an advisory check."""

from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Paragraph, Section, folded
from quorumquake.reports.words.advisory import finding_sentence


def advisory_sections(results: Results, check: str, title: str) -> list[Section]:
    """Return a section that lists the findings of a check; none if the run lacks that check."""
    return [
        folded(
            check,
            title,
            advisory.totals,
            [Paragraph(finding_sentence(finding)) for finding in advisory.found]
            or [Paragraph("It has found nothing.")],
            is_open=bool(advisory.found),
        )
        for advisory in results.advisories()
        if advisory.check == check
    ]
