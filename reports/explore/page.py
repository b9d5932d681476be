"""What CI systems and the page of ``explore`` show of a search, whether it was simulated or real."""

import contextlib
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from quorumquake.harness.core.broken_rule import BROKEN_RULE
from quorumquake.harness.core.errors import ExitCode, QuorumquakeError, UsageError, describe, worst_code
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.run_folder import REPORT, read_regular, write_whole
from quorumquake.harness.records.results import AcceptedAnomaly
from quorumquake.reports.campaigns.listed import ListedFinding, new_first
from quorumquake.reports.campaigns.trial import RunOutcome, verdict_of
from quorumquake.reports.explore.changed_lines import ChangedLines
from quorumquake.reports.explore.changed_lines_views import changed_section
from quorumquake.reports.explore.new_states import progress_section
from quorumquake.reports.explore.rounds import RoundProgress
from quorumquake.reports.index.page import INDEX, find_runs, write_index
from quorumquake.reports.index.rows import IndexRow
from quorumquake.reports.pages.proofs import anchor_of
from quorumquake.reports.pages.render import render_page
from quorumquake.reports.terminal.console import say


class SearchOverview(NamedTuple):
    """The verdict and the findings of a search.

    Attributes:
        folder: the folder of the search; empty if it has none.
        facts: further lines, by their labels.
        known: the entries of ``--known``, with what they have accepted in all trials.
        progress: the rounds of a search on real servers.
        notes: further paragraphs for the page, each with a label.
        changed_lines: what the rounds have run of ``--diff``.
        caveats: what a valid verdict leaves unchecked. The headline names it too.
    """

    folder: str
    seed: int
    headline: str
    code: ExitCode
    findings: Sequence[ListedFinding]
    facts: Mapping[str, str]
    known: Sequence[AcceptedAnomaly] = ()
    progress: Sequence[RoundProgress] = ()
    notes: Sequence[tuple[str, str]] = ()
    changed_lines: ChangedLines | None = None
    caveats: Sequence[str] = ()

    def outcomes(self) -> dict[str, RunOutcome]:
        """Return tests for CI: one for each finding that fails the search, and ``explore`` for the search itself."""
        outcomes: dict[str, RunOutcome] = {}
        for listed in new_first(self.findings):
            can_fail_search = not listed.is_accepted and not listed.finding.only_reported
            # A search may pass with a few unknown trials.
            if can_fail_search and (listed.code != ExitCode.UNKNOWN or self.code == ExitCode.UNKNOWN):
                known = f" (known: {listed.finding.match})" if listed.finding.match else ""
                name = printable(listed.title, 200) + known
                label = listed.finding.recognised.sentence if listed.finding.recognised else ""
                text = " ".join(filter(None, (label, listed.finding.summary)))
                outcomes[name] = RunOutcome(
                    listed.code, str(_report_folder(listed) or ""), f"{name}, {listed.where}", text
                )
        is_explained = outcomes and worst_code(outcome.code for outcome in outcomes.values()) == self.code
        summary = "; ".join(f"{name}: {text}" for name, text in self.facts.items())
        code = ExitCode.VALID if is_explained else self.code
        search = RunOutcome(code, "", self.headline, summary, known=list(self.known), assumed=list(self.caveats))
        return {**outcomes, "explore": search}

    def index_row(self) -> IndexRow:
        """Return the search as a row of an index."""
        verdict, sentence = verdict_of(self.code), f"{self.headline}."
        return IndexRow("search", verdict=verdict, sentence=sentence, about=f"explore; seed {self.seed}")

    def write_page(self, folder: Path) -> Path:
        """Write the page and the index of the runs into the folder of the search. Return the path of the page."""
        runs = list(find_runs(folder))
        write_whole(folder / REPORT, self.render(INDEX if runs else "").encode())
        if runs:
            write_index(folder, runs, {folder: self.index_row()})
        return folder / REPORT

    def render(self, index: str) -> str:
        """Return the page for the folder of the search. ``index`` is the address of its runs' index, if it has one."""
        findings = [(finding, self._link_to(finding)) for finding in new_first(self.findings)]
        progress = progress_section(self.progress) if self.progress else None
        changed = self.changed_lines and changed_section(self.changed_lines)
        return render_page(
            "explore/page",
            self.headline,
            self.code,
            search=self,
            findings=findings,
            index=index,
            progress=progress,
            changed=changed,
        )

    def _link_to(self, finding: ListedFinding) -> str:
        """Return the address of a finding on the page of its trial, which may begin with another finding."""
        folder = _report_folder(finding)
        if folder is None:
            return ""
        return f"./{quote(os.fsencode(os.path.relpath(folder / REPORT, self.folder)))}{_fragment(finding, folder)}"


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


def write_search_page(overview: SearchOverview) -> str:
    """Write the page of a search, and return its path; empty after an error, which must not hide the findings."""
    try:
        return str(overview.write_page(Path(overview.folder)))
    except (QuorumquakeError, OSError) as error:
        say(f"the search has no report: {describe(error)[0]}")
        return ""
