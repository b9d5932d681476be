"""The parts that the documents of all searches share: the findings on the first screen, and the tests for CI."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import upper_first
from quorumquake.reports.campaigns.findings import finding_notes
from quorumquake.reports.campaigns.listed import ListedFinding, new_first
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.document.model import Block, Case, Command, Level, Note, Text, plain
from quorumquake.reports.words.advice import advice_on
from quorumquake.reports.words.known_matches import KnownEntry


def leading_finding(findings: Sequence[ListedFinding], code: ExitCode) -> Iterator[Block]:
    """Explain the first finding that causes the exit code of a search, and give the command that repeats it."""
    first = next((listed for listed in new_first(findings) if listed.code == code != ExitCode.VALID), None)
    if first is None:
        return
    yield Note("incident" if code == ExitCode.ANOMALY else "why", upper_first(first.finding.summary), lines=5)
    if code == ExitCode.UNKNOWN:
        yield Note("next", advice_on(first.finding.doubts)[0])
    yield Command("repeat", first.repeat)


def linked_notes(findings: Sequence[ListedFinding], anchors: Sequence[str]) -> Iterator[Note]:
    """Yield ``finding_notes`` with links to the sections on the findings. ``anchors`` follows ``new_first``."""
    for note, anchor in zip(finding_notes(findings), anchors, strict=True):
        yield replace(note, text=Text(plain(note.text, Level.PAGE), link=anchor and f"#{anchor}"))


def case_of(name: str, code: ExitCode, message: str, *details: str) -> Case:
    """Return the test for a finding or a search that has this exit code."""
    if code == ExitCode.VALID:
        return Case(name, output=[message])
    state = "failure" if code == ExitCode.ANOMALY else "error"
    return Case(name, state, verdict_of(code), message, details=[line for line in details if line])


def own_code(code: ExitCode, of_findings: Sequence[ExitCode]) -> ExitCode:
    """Return the exit code of the test for the search itself. It passes if the tests of findings explain ``code``."""
    return ExitCode.VALID if of_findings and worst_code(of_findings) == code else code


def known_cases(entries: Sequence[KnownEntry], runs: int) -> Iterator[Case]:
    """Yield a skipped test for each entry of ``--known``, with its matches in so many ``runs``."""
    for entry in entries:
        warning = ("known anomalies", entry.warning()) if entry.problem() else None
        name, message = f"known: {entry.name}", entry.problem() or entry.words(runs)
        yield Case(name, "skipped", "known", message, details=[entry.example], group="known", warning=warning)
