"""Groups rounds by their findings, and decides how much evidence a search keeps of each group.

A crash's signature has the start of its message and its source line, and that of a broken rule has the rule and its
cause. Other findings go by their leading anomaly. An anomaly that matches a known bug never shares a finding with one
that does not. ``shrink`` repeats only the sort of a finding, which is coarser.
"""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.explore.rounds.tally import Round

Key = tuple[str, str, str]  # of a finding

_FOLDERS_OF_ANOMALY: Final = 10  # different bugs can cause the same anomaly
_FOLDERS_OF_OTHERS: Final = 2


def rounds_by_finding(rounds: Sequence[Round]) -> dict[Key, list[Round]]:
    """Return the rounds that have each finding."""
    return group_pairs((key, round_) for round_ in rounds for key in dict.fromkeys(it.key for it in round_.findings))


def anomaly_groups(rounds: Sequence[Round]) -> frozenset[Key]:
    """Return the key of each finding of the invalid rounds."""
    return frozenset(rounds_by_finding([round_ for round_ in rounds if round_.code == ExitCode.ANOMALY]))


def why_no_data(findings: Sequence[Finding], earlier_groups: frozenset[Key]) -> str:
    """Return why an invalid round keeps no data of its servers; empty if the round is the first of a group."""
    if all(finding.key in earlier_groups or finding.only_reported for finding in findings):
        return "an earlier round of the search had the same finding"
    return ""


def deserves_folder(ended: Round, earlier: Sequence[Round]) -> bool:
    """Return whether to keep a round's folder: the earlier rounds have kept too few folders for one of its findings."""
    kept = rounds_by_finding([round_ for round_ in earlier if round_.folder])

    def most_folders(finding: Finding) -> int:
        needs_many = (not finding.match) if finding.only_reported else (ended.code == ExitCode.ANOMALY)
        return _FOLDERS_OF_ANOMALY if needs_many else _FOLDERS_OF_OTHERS

    return any(len(kept.get(finding.key, ())) < most_folders(finding) for finding in ended.findings)
