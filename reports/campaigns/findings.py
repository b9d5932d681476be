"""The list of findings that each search prints, on its first screen and with ``--details``."""

from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.reports.campaigns.listed import ListedFinding, new_first
from quorumquake.reports.document.model import Level, Note
from quorumquake.reports.terminal.first_screen import FirstScreen, fit
from quorumquake.reports.terminal.text_page import Page
from quorumquake.reports.words.advice import advice_on
from quorumquake.reports.words.known_matches import KnownEntry

_WIDTH: Final = 68  # of a line beside its status, on a terminal of 80 columns
_LINES: Final = 2  # of a finding


def finding_notes(findings: Sequence[ListedFinding]) -> Iterator[Note]:
    """Yield a sentence for each finding, new ones first. The first screen leaves out the accepted ones."""
    for listed in new_first(findings):
        like = listed.finding.recognised.brief if listed.finding.recognised and not listed.is_accepted else ""
        extent = listed.extent + (", only reported" if listed.finding.only_reported else "")
        text = f"{listed.sentence} ({'; '.join(filter(None, (extent, like)))})"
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


def add_finding_lines(page: Page, findings: Sequence[ListedFinding]) -> None:
    """Add a sentence for each finding, new ones first, and a line on the known bug that it resembles."""
    for listed in new_first(findings):
        for number, line in enumerate(_lines(listed.sentence, listed.extent, _LINES)):
            page.verbatim("" if number else listed.status, line)
        if listed.finding.recognised and not listed.is_accepted:
            page.verbatim("", printable(listed.finding.recognised.brief, _WIDTH))


def add_finding_notices(screen: FirstScreen, findings: Sequence[ListedFinding]) -> None:
    """Add a sentence for each finding that is not accepted, new ones first."""
    for listed in new_first(findings):
        if not listed.is_accepted:
            like = f"; {listed.finding.recognised.brief}" if listed.finding.recognised else ""
            reported = ", only reported" if listed.finding.only_reported else ""
            # The name of a similar known bug must not displace the description of a new finding.
            most = _LINES + 1 if like and listed.status == "new" else _LINES
            for number, line in enumerate(_lines(listed.sentence, f"{listed.extent}{reported}{like}", most)):
                screen.notice("" if number else listed.status, line, 1)


def _lines(sentence: str, remark: str, most: int) -> list[str]:
    """Fit a sentence and a remark in brackets into ``most`` lines. A very long remark gets more, and is not cut."""
    ending = printable(f"({remark})", 3 * _WIDTH)
    if len(whole := fit(f"{sentence} {ending}", _WIDTH, most + 1)) <= most:
        return whole
    if len(ending) > _WIDTH:
        return [*fit(sentence, _WIDTH, most - 1), *fit(ending, _WIDTH, 4)]
    return fit(sentence, _WIDTH, most, ending)


def add_leading_finding(screen: FirstScreen, findings: Sequence[ListedFinding], code: ExitCode) -> None:
    """Explain the first finding that causes the exit code of a search, and add the command that repeats it."""
    causes = [listed for listed in new_first(findings) if listed.code == code != ExitCode.VALID]
    if not causes:
        return
    first = causes[0]
    screen.incident("incident" if code == ExitCode.ANOMALY else "why", upper_first(first.finding.summary), 5)
    if code == ExitCode.UNKNOWN:
        screen.incident("next", advice_on(first.finding.doubts)[0], 2)
    screen.verbatim("repeat", first.repeat)


def add_known_notices(screen: FirstScreen, entries: Sequence[KnownEntry], trial: str = "") -> None:
    """Add one line for each accepted bug that occurred, and for each entry that needs attention.

    ``trial`` is the noun for one trial of a campaign, such as ``round``; empty for one run.
    """
    for entry in entries:
        if entry.covers:
            where = f", in {count(entry.runs, trial)}" if trial else ""
            screen.notice("accepted" if trial else "known", _known_words(entry, where), 2)
        screen.notice("warning", entry.warning())


def _known_words(known: KnownEntry, where: str) -> str:
    entry = known.entry
    if entry.until:
        return f"{known.name}{where}, until {entry.until}"
    has_bug_report = entry.label != entry.link
    return f"{entry.label}{where}: {entry.text}" if has_bug_report else f"{entry.text}{where}"
