"""The report's section on a rolling upgrade."""

from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.upgrade.words import upgrade_section


def upgrade_sections(results: Results, _folder: RunFolder) -> list[Section]:
    """Return the section, if the run upgraded its servers."""
    if not (upgrade := upgrade_section(results)):
        return []
    template = '{% include "upgrade/section.html.j2" %}'
    gist = f"{upgrade['words']}."
    return [Section("upgrade", "Rolling upgrade", gist, template, {"upgrade": upgrade}, "before faults")]
