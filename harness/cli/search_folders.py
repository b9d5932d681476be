"""Opens the folder of a search for ``report``, ``known`` and ``bug-report``, and of a drill for the index."""

from pathlib import Path
from typing import NamedTuple

from quorumquake.harness.campaigns.tally import read_tally
from quorumquake.harness.check.known_file import draft_entries, general_text
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.finding import CRASHES, FAILED, UNKNOWN
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.drill.folder import read_drill
from quorumquake.harness.explore.rounds.summary import code_of_search, summarise_search
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.explore.simulated.tally import SimulatedTally
from quorumquake.harness.fuzz.tally import read_result
from quorumquake.harness.history.run_folder import FUZZ_RESULT, REPORT, RunFolder
from quorumquake.harness.stored.searches import PROGRAMS, RUNS_IN_MEMORY, TALLY, kind_of_search, search_folder_at
from quorumquake.reports.campaigns.listed import ListedFinding, new_first
from quorumquake.reports.document.model import Document
from quorumquake.reports.document.publish import write_page
from quorumquake.reports.drill.result import DRILL_RESULT
from quorumquake.reports.explore.page import search_row, write_search_page
from quorumquake.reports.explore.rounds_views import rounds_document, rounds_findings
from quorumquake.reports.explore.simulated_views import simulated_document
from quorumquake.reports.fuzz.crash import as_in_a_run
from quorumquake.reports.fuzz.views import fuzz_document
from quorumquake.reports.index.campaigns import drill_row, fuzz_row
from quorumquake.reports.index.page import folders_with
from quorumquake.reports.index.rows import IndexRow
from quorumquake.reports.words.known import draft_entry


def is_of_fuzz(folder: Path) -> bool:
    """Return whether this is a folder of ``fuzz``, and not one of ``explore``."""
    return (folder / FUZZ_RESULT).exists() or kind_of_search(folder) == PROGRAMS


class _Search(NamedTuple):
    document: Document
    findings: list[ListedFinding]


def _read_search(folder: Path) -> _Search:
    if kind_of_search(folder) == RUNS_IN_MEMORY:
        simulated = read_tally(folder, SimulatedTally)
        simulated.locate(folder)
        simulated.note_missed()
        return _Search(simulated_document(simulated.summary, simulated.code), simulated.summary.listed())
    tally = read_tally(folder, RoundsTally)
    summary = summarise_search(folder, tally, code_of_search(tally))
    return _Search(rounds_document(summary), rounds_findings(summary))


def write_search_report(folder: Path) -> Path:
    """Write the page of a search, and the index of the runs in its folder. Return the path of the page."""
    if not is_of_fuzz(folder):
        return write_search_page(_read_search(folder).document, folder)
    write_page(fuzz_document(read_result(folder)), folder / REPORT)
    return folder / REPORT


def campaign_rows(base: Path) -> dict[Path, IndexRow]:
    """Return a row of the index for each drill, and each search with a tally, below ``base``, by its folder."""
    searches = {folder: _search_row(folder) for folder in folders_with(base, TALLY) if search_folder_at(folder)}
    return searches | {folder: _drill_row(folder) for folder in folders_with(base, DRILL_RESULT)}


def _drill_row(folder: Path) -> IndexRow:
    try:
        return drill_row(read_drill(folder))
    except UsageError as error:
        return IndexRow("drill", sentence=f"{error}.")


def _search_row(folder: Path) -> IndexRow:
    try:
        return fuzz_row(read_result(folder)) if is_of_fuzz(folder) else search_row(_read_search(folder).document)
    except UsageError as error:
        return IndexRow("search", sentence=f"{error}.")


def open_anomalies(folder: Path, target: Path) -> list[ListedFinding]:
    """Return the anomalies that a search has found and not accepted, the new ones first. Raises UsageError.

    If ``target`` lies in the folder of one finding of ``fuzz``, return only that finding, even if it is accepted.
    """
    findings = read_result(folder).listed() if is_of_fuzz(folder) else _read_search(folder).findings
    place = (target if target.is_dir() else target.parent).resolve()
    if place != folder.resolve():
        return [finding for finding in findings if Path(finding.folder).resolve() == place]
    return [
        finding
        for finding in new_first(findings)
        if not finding.is_accepted and finding.status != FAILED and (finding.status != UNKNOWN or _has_anomaly(finding))
    ]


def _has_anomaly(listed: ListedFinding) -> bool:
    """Return whether an unknown run has an anomaly, such as a mistake of a client library."""
    return bool(listed.folder and read_results(RunFolder(Path(listed.folder))).anomalies())


def drafted_entries(findings: list[ListedFinding]) -> str:
    """Return the entries for ``--known`` that accept these findings, each entry once."""
    entries = (entry.strip() for finding in findings for entry in _drafted(finding).split("\n\n"))
    return "\n\n".join(dict.fromkeys(filter(None, entries)))


def _drafted(listed: ListedFinding) -> str:
    """Draft the entries for one finding. Prefer the results of its run: each anomaly of a run needs an entry."""
    finding = listed.finding
    if listed.folder and (entries := draft_entries(read_results(RunFolder(Path(listed.folder))))):
        return entries
    if finding.name in CRASHES:
        return draft_entry(finding.name, general_text(Anomaly(finding.name, [], as_in_a_run(finding.summary))))
    if finding.program:
        return draft_entry(finding.name, finding.signature)
    is_anomaly = listed.code == ExitCode.ANOMALY or finding.only_reported
    return draft_entry(finding.name, general_text(Anomaly(finding.name, [], finding.summary))) if is_anomaly else ""
