"""What ``fuzz --against`` has found between two releases, A and B, as a part of their comparison."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.checkers.fuzz.requests.judge import CHANGE, OF_OTHER, OTHER_BUILD, broken_promise
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.facts import NO_FACTS
from quorumquake.harness.core.text import count
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.fuzz.crash import Crash
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.fuzz.result import FuzzResult

BOTH: Final = "A and B"


class LockstepFinding(msgspec.Struct):
    """A change between A and B, or a promise that they break.

    Attributes:
        signature: the text that an entry of ``--known`` matches.
        sentence: what happened.
        broken_by: ``A``, ``B`` or ``A and B`` if it breaks a promise; empty for a change.
        accepted: whether ``--known`` accepts it.
        is_worse: whether it makes B worse than A.
        report: the page of the search.
        anchor: the place of its table on that page; empty for a crash without a program.
    """

    signature: str
    sentence: str
    broken_by: str
    accepted: bool
    is_worse: bool
    report: str
    anchor: str


class LockstepSearches(msgspec.Struct):
    """The searches that sent the same requests to A and B.

    Attributes:
        programs: how many programs they have judged.
        findings: each finding once, those that make B worse first.
        undecided: why no search has a verdict; empty if one has.
    """

    folders: list[str]
    programs: int
    findings: list[LockstepFinding]
    undecided: str = ""

    @property
    def worse(self) -> list[str]:
        """What is worse in B, in words."""
        failing = [finding for finding in self.findings if finding.is_worse]
        broken = sum(bool(finding.broken_by) for finding in failing)
        numbers = {"broken guarantee": broken, "change": len(failing) - broken}
        return [f"{count(number, noun)} in lockstep" for noun, number in numbers.items() if number]


def merge_searches(results: Sequence[FuzzResult]) -> LockstepSearches:
    """Add up searches, the oldest first. Where several have a finding, the newest one decides whether it counts."""
    found = {(finding.signature, finding.broken_by): finding for result in results for finding in _findings_of(result)}
    has_verdict = any(map(_has_verdict, results))
    return LockstepSearches(
        [result.folder for result in results],
        sum(result.judged for result in results),
        sorted(found.values(), key=lambda finding: (not finding.is_worse, finding.accepted)),
        "" if has_verdict else f"The search in lockstep has no verdict on B ({results[-1].headline}).",
    )


def _has_verdict(result: FuzzResult) -> bool:
    """Return whether a search has tested B. A crash of A is an anomaly, and may have ended most programs."""
    return result.exit_code in (ExitCode.VALID, ExitCode.ANOMALY) and 2 * result.judged > result.drawn


def _findings_of(result: FuzzResult) -> list[LockstepFinding]:
    programs = {finding.folder: finding for finding in result.findings}
    findings = []
    for listed in result.listed():
        program = programs.get(listed.folder)
        broken_by = _broken_by(listed, program, result.all_crashes())
        findings.append(
            LockstepFinding(
                program.signature if program else listed.title,
                listed.finding.summary.replace(OTHER_BUILD, "A").replace("the tested build", "B"),
                broken_by,
                listed.is_accepted,
                listed.code == ExitCode.ANOMALY and broken_by in ("", "B"),
                str(Path(result.folder) / REPORT),
                Path(program.folder).name if program else "",
            )
        )
    return findings


def _broken_by(listed: ListedFinding, program: FuzzFinding | None, crashes: Sequence[Crash]) -> str:
    """Return the releases that break the promise of a finding; empty if the finding is a change."""
    finding = listed.finding
    if finding.name == CHANGE:
        return ""
    if program and program.violation.steps:
        if program.violation.about == OTHER_BUILD:
            return "A"
        in_a = broken_promise(program.trace.against) if program.trace.against else None
        return BOTH if in_a and in_a.rule == program.violation.rule else "B"
    if program and program.trace.against:  # a crash has the requests of a second build only if that build crashes too
        return BOTH
    alike = [crash.facts for crash in crashes if crash.signature == finding.signature]
    alike += [program.violation.facts or NO_FACTS] if program else []
    sides = {"A" if facts.node.endswith(OF_OTHER) else "B" for facts in alike}
    return BOTH if len(sides) > 1 else sides.pop()
