"""The findings of a search or a suite, as blocks of its document."""

from collections.abc import Iterator, Sequence

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, upper_first
from quorumquake.reports.campaigns.listed import ListedFinding, new_first
from quorumquake.reports.document.model import Block, Command, Level, Note, Text
from quorumquake.reports.words.advice import advice_on
from quorumquake.reports.words.known_matches import KnownEntry


def finding_notes(findings: Sequence[ListedFinding], anchors: Sequence[str] = ()) -> Iterator[Note]:
    """Yield a sentence for each finding, new ones first. The first screen leaves out the accepted ones.

    On the page, each sentence links to its entry in ``anchors``, which has the order of ``new_first``.
    """
    for listed, anchor in zip(new_first(findings), anchors or [""] * len(findings), strict=True):
        like = listed.finding.recognised.brief if listed.finding.recognised and not listed.is_accepted else ""
        extent = listed.extent + (", only reported" if listed.finding.only_reported else "")
        text = Text(f"{listed.sentence} ({'; '.join(filter(None, (extent, like)))})", link=anchor and f"#{anchor}")
        yield Note(listed.status, text, level=Level.SUMMARY if listed.is_accepted else Level.SCREEN)


def known_notes(entries: Sequence[KnownEntry], trial: str = "") -> Iterator[Note]:
    """Yield a note for each accepted bug that occurred, and for each entry that needs attention.

    ``trial`` is the noun for one trial of a campaign, such as ``round``; empty for one run.
    """
    for entry in entries:
        if entry.covers:
            where = f", in {count(entry.runs, trial)}" if trial else ""
            yield Note("accepted" if trial else "known", _known_words(entry, where))
        yield Note("warning", entry.warning())


def leading_finding(findings: Sequence[ListedFinding], code: ExitCode) -> Iterator[Block]:
    """Explain the first finding that causes the exit code of a search, and give the command that repeats it."""
    first = next((listed for listed in new_first(findings) if listed.code == code != ExitCode.VALID), None)
    if first is None:
        return
    yield Note("incident" if code == ExitCode.ANOMALY else "why", upper_first(first.finding.summary), lines=5)
    if code == ExitCode.UNKNOWN:
        yield Note("next", advice_on(first.finding.doubts)[0])
    yield Command("repeat", first.repeat)


def _known_words(known: KnownEntry, where: str) -> str:
    entry = known.entry
    if entry.until:
        return f"{known.name}{where}, until {entry.until}"
    has_bug_report = entry.label != entry.link
    return f"{entry.label}{where}: {entry.text}" if has_bug_report else f"{entry.text}{where}"
