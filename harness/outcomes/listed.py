"""A finding as each search lists it, with its status."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import CRASHES, FAILED, UNKNOWN, Finding
from quorumquake.harness.core.rules import BROKEN_RULE

_STATUSES: Final = ("new", FAILED, UNKNOWN, "known", "accepted")  # in the order of the list
_PLACE: Final = re.compile(r"(.*) \[location=(?:.*/)?(.*)\]")


class ListedFinding(NamedTuple):
    """A finding with all trials of a search that had it.

    Attributes:
        code: the exit code that it causes.
        where: a phrase such as ``in 3 rounds``.
        repeat: the command that repeats it; empty if there is none.
        folder: the folder with its evidence; empty if the search has kept none.
        is_accepted: whether ``--known`` or ``--only-new`` accepts it.
    """

    finding: Finding
    code: ExitCode
    where: str
    repeat: str = ""
    folder: str = ""
    is_accepted: bool = False

    @property
    def status(self) -> str:
        """One of ``_STATUSES``. A finding that only resembles a known bug is new."""
        name, _, known = self.finding.key
        if self.is_accepted:
            return "accepted"
        if known:
            return "known"
        if name == UNKNOWN:
            return UNKNOWN
        return "new" if name != FAILED and self.code in (ExitCode.VALID, ExitCode.ANOMALY, ExitCode.UNKNOWN) else FAILED

    @property
    def rank(self) -> int:
        """Its place in a list, by its status: new findings come first."""
        return _STATUSES.index(self.status)

    @property
    def title(self) -> str:
        """A short title that starts with the most specific words."""
        name, signature, _ = self.finding.key
        if name in (FAILED, UNKNOWN):
            return self.finding.summary
        if name == BROKEN_RULE:
            return f"broken rule {signature}"
        if name not in CRASHES or not signature:
            return signature or name
        placed = _PLACE.fullmatch(signature)
        return f"{name} at {placed[2]}: {placed[1]}" if placed else f"{name}: {signature}"


def new_first(findings: Iterable[ListedFinding]) -> list[ListedFinding]:
    """Sort findings by their status, and keep the order within each."""
    return sorted(findings, key=lambda each: each.rank)
