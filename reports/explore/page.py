"""What the documents of ``explore`` share, whether the search was simulated or real, and how its page is stored."""

import contextlib
import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote

from quorumquake.harness.core.broken_rule import BROKEN_RULE
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, QuorumquakeError, UsageError, describe
from quorumquake.harness.core.finding import FAILED, UNKNOWN
from quorumquake.harness.core.text import printable, upper_first
from quorumquake.harness.history.run_folder import REPORT, read_regular
from quorumquake.reports.campaigns.cases import own_code, search_case
from quorumquake.reports.campaigns.findings import finding_notes, leading_finding
from quorumquake.reports.campaigns.listed import ListedFinding, new_first
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.document.model import (
    Block,
    Case,
    Command,
    Document,
    Fact,
    Level,
    Paragraph,
    Section,
    Text,
    facts,
    file_link,
)
from quorumquake.reports.document.publish import write_page
from quorumquake.reports.document.screen import REST, REST_WITHOUT_REPORT
from quorumquake.reports.index.page import INDEX, find_runs, write_index
from quorumquake.reports.index.rows import IndexRow
from quorumquake.reports.story.proofs import anchor_of
from quorumquake.reports.terminal.console import say


def search_document(
    headline: str,
    code: ExitCode,
    findings: Sequence[ListedFinding],
    blocks: Sequence[Block],
    *,
    seed: int,
    folder: str,
    caveats: Sequence[str] = (),
) -> Document:
    """Return the document of the search in ``folder``: its findings, around the ``blocks`` on what it has tested.

    ``caveats`` say what a valid verdict leaves unchecked.
    """
    notes = finding_notes(findings, [f"finding-{number}" for number in range(1, len(findings) + 1)])
    blocks = [
        *leading_finding(findings, code),
        *(note for note in notes if note.level == Level.SCREEN),  # an accepted finding has the note of its entry
        *(block for block in blocks if not isinstance(block, Section)),
        Command("continue", folder and command_text("explore", "--resume", folder)),
        *finding_sections(findings, folder),
        *(block for block in blocks if isinstance(block, Section)),
    ]
    return Document(
        headline,
        code,
        blocks,
        cases=_cases(findings, code, headline, caveats),
        about=["explore", f"seed {seed}"],
        footer=REST_WITHOUT_REPORT,
        bugs=[listed.finding.recognised for listed in findings],
    )


def finding_sections(findings: Sequence[ListedFinding], folder: str) -> Iterator[Section]:
    """Yield a section on each finding of the search in ``folder``."""
    for number, listed in enumerate(new_first(findings), start=1):
        finding = listed.finding
        blocks = [
            Paragraph(upper_first(finding.summary)),
            Paragraph(finding.recognised.sentence if finding.recognised else ""),
            *facts(listed.facts),
            Command("repeat", listed.repeat),
            *_report_on(listed, folder),
        ]
        title = upper_first(finding.name) if finding.name in (FAILED, UNKNOWN) else listed.label
        gist = f"{listed.status}; {listed.extent}"
        yield Section(title, blocks, anchor=f"finding-{number}", gist=gist, level=Level.SUMMARY)


def _cases(findings: Sequence[ListedFinding], code: ExitCode, headline: str, caveats: Sequence[str]) -> list[Case]:
    """Return tests for CI: one for each finding that fails the search, and ``explore`` for the search itself."""
    failing = [
        listed
        for listed in new_first(findings)
        if not listed.is_accepted
        and not listed.finding.only_reported
        and (listed.code != ExitCode.UNKNOWN or code == ExitCode.UNKNOWN)  # a search may pass with a few unknown trials
    ]
    cases = {case.name: case for case in map(_case_of_finding, failing)}
    search = search_case("explore", own_code(code, [listed.code for listed in failing]), headline)
    return [*cases.values(), replace(search, output=caveats)]


def _case_of_finding(listed: ListedFinding) -> Case:
    finding, folder = listed.finding, _report_folder(listed)
    name = printable(listed.title, 200) + (f" (known: {finding.match})" if finding.match else "")
    text = f"{finding.recognised.sentence} {finding.summary}" if finding.recognised else finding.summary
    return search_case(name, listed.code, f"{name}, {listed.where}", text, str(folder / REPORT) if folder else "")


def _report_on(listed: ListedFinding, search_folder: str) -> Iterator[Command]:
    """Yield the page of a finding's trial, if it has one. That page may begin with another finding."""
    if folder := _report_folder(listed):
        link = f"./{quote(os.fsencode(os.path.relpath(folder / REPORT, search_folder)))}{_fragment(listed, folder)}"
        yield Command("evidence", str(folder / REPORT), link)


def _fragment(listed: ListedFinding, folder: Path) -> str:
    """Return ``#`` and the anchor of a finding on the page in ``folder``; empty if its top is the right place."""
    finding = listed.finding
    of_run = "rules" if finding.name == BROKEN_RULE else anchor_of(finding.name)
    anchor = quote(os.fsencode(Path(listed.folder).name)) if finding.program else of_run
    with contextlib.suppress(OSError, UsageError):
        page = read_regular(folder / REPORT)
        is_only_program = page.count(b'id="finding-') == 1
        if f'id="{anchor}"'.encode() in page and not is_only_program:
            return f"#{anchor}"
    return ""


def _report_folder(listed: ListedFinding) -> Path | None:
    """Return the folder with the report on a finding. All findings of one ``fuzz`` share a report."""
    if not listed.folder:
        return None
    folder = Path(listed.folder).parent if listed.finding.program else Path(listed.folder)
    return folder if os.path.isfile(folder / REPORT) else None  # noqa: PTH113 (it never raises)


def search_row(document: Document) -> IndexRow:
    """Return a search as a row of an index."""
    about = "; ".join(document.about)
    return IndexRow("search", verdict=verdict_of(document.code), sentence=f"{document.headline}.", about=about)


def write_search_page(document: Document, folder: Path) -> Path:
    """Write the page and the index of the runs into the folder of a search. Return the path of the page."""
    runs = list(find_runs(folder))
    index = Fact("runs", Text("all runs that the search has kept" if runs else "", link=file_link(INDEX)))
    write_page(replace(document, blocks=[*document.blocks, index]), folder / REPORT)
    if runs:
        write_index(folder, runs, {folder: search_row(document)})
    return folder / REPORT


def with_page(document: Document, folder: str) -> Document:
    """Write the page of a search, and return a document that names it. An error must not hide the findings."""
    try:
        return replace(document, report=str(write_search_page(document, Path(folder))), footer=REST)
    except (QuorumquakeError, OSError) as error:
        say(f"the search has no report: {describe(error)[0]}")
        return document
