"""The table of a drill in the report of its run."""

from __future__ import annotations

from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.core.verdict import Results


def drill_sections(results: Results) -> list[Section]:
    """Return the section, if the run was a drill."""
    del results
    return []
