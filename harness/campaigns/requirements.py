"""What the runs of a gate must have reached. A gate without it proves too little, so it is unknown."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from quorumquake.harness.core.errors import ExitCode, UsageError, unknown_name
from quorumquake.harness.core.reach import ROWS, Reach, total_reach
from quorumquake.harness.core.text import upper_first
from quorumquake.reports.many_runs import RunOutcome
from quorumquake.reports.reach import row_name


class Requirement(NamedTuple):
    """A row, and how often it must have been seen."""

    row: str
    least: int

    @staticmethod
    def read(text: str) -> Requirement:
        """Read ``flushes`` or ``flushes >= 10``; raise a UsageError if it is neither."""
        match = re.fullmatch(r"([\w -]+?) *(?:>= *([1-9][0-9]{0,17}))?", text.strip())
        if match is None:
            raise UsageError(f"require has {text!r}: write a row such as 'flushes', or 'flushes >= 10'")
        row = match[1].replace(" ", "-")
        if row not in ROWS:
            raise unknown_name("row", row, ROWS)
        return Requirement(row, int(match[2] or 1))

    def shortfall(self, reach: Reach) -> str:
        """Say what is missing; empty if nothing is."""
        found = reach.counts.get(self.row)
        if found is None:
            return f"{row_name(self.row)}: not measured ({reach.why or 'the cluster has no metrics'})"
        return f"{row_name(self.row)}: {found:,} seen, {self.least:,} required" if found < self.least else ""


def unmet(required: Sequence[Requirement], groups: Mapping[str, Iterable[RunOutcome]]) -> dict[str, RunOutcome]:
    """Return an unknown outcome for each group of runs, by its release, that together fall short."""
    found: dict[str, RunOutcome] = {}
    for release, outcomes in groups.items():
        reach = total_reach(each.reach for each in outcomes if each.reach)
        if missing := [words for each in required if (words := each.shortfall(reach))]:
            found[", ".join(filter(None, ("require", release)))] = RunOutcome(
                ExitCode.UNKNOWN,
                "",
                "Unknown: the runs did not reach what the gate requires",
                f"{upper_first('; '.join(missing))}.",
                missing=missing,
            )
    return found
