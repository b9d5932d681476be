"""Groups rounds by their findings, and decides how much evidence a search keeps of each group."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.explore.rounds.tally import Round

Key = tuple[str, str, str]  # of a finding

_FOLDERS_OF_ANOMALY: Final = 10  # different bugs can cause the same anomaly
_FOLDERS_OF_OTHERS: Final = 2


def rounds_by_finding(rounds: Sequence[Round]) -> dict[Key, list[Round]]:
    """Return the rounds that have each finding."""
    groups: dict[Key, list[Round]] = {}
    for each in rounds:
        for key in dict.fromkeys(finding.key for finding in each.findings):
            groups.setdefault(key, []).append(each)
    return groups


def anomaly_groups(rounds: Sequence[Round]) -> frozenset[Key]:
    """Return the key of each finding of the invalid rounds."""
    return frozenset(rounds_by_finding([each for each in rounds if each.code == ExitCode.ANOMALY]))


def why_no_data(findings: Sequence[Finding], earlier_groups: frozenset[Key]) -> str:
    """Return why an invalid round keeps no data of its servers; empty if the round is the first of a group."""
    if all(each.key in earlier_groups or each.only_reported for each in findings):
        return "an earlier round of the search had the same finding"
    return ""


def deserves_folder(ended: Round, earlier: Sequence[Round]) -> bool:
    """Return whether a round has a finding of which the earlier rounds have kept too few run folders."""
    kept = rounds_by_finding([each for each in earlier if each.folder])

    def most(finding: Finding) -> int:
        needs_many = not finding.match if finding.only_reported else ended.code == ExitCode.ANOMALY
        return _FOLDERS_OF_ANOMALY if needs_many else _FOLDERS_OF_OTHERS

    return any(len(kept.get(each.key, ())) < most(each) for each in ended.findings)
