"""What a search has found: a live table while it goes on, then a summary."""

from __future__ import annotations

import shlex
import time
from pathlib import Path
from typing import Final

import msgspec
from rich.table import Table
from rich.text import Text

from quorumquake.cluster.sim.states import STATES
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.reports.findings import ListedFinding, add_finding_lines
from quorumquake.reports.many_runs import RunOutcome
from quorumquake.reports.progress import LiveDisplay
from quorumquake.reports.search_overview import SearchOverview
from quorumquake.reports.terminal import Page

_LIVE_EVERY_S: Final = 0.5
_PLAIN_EVERY_S: Final = 10.0
_TEXT: Final = 1_000  # characters of an explanation


class SearchFinding(msgspec.Struct):
    """An anomaly or an error, with the first run that had it.

    Attributes:
        name: the anomaly, or what failed.
        number: the number of the run in the search, from 1.
        command: repeats the run.
        report: the path of its report; empty if there is none.
        runs: how many runs had it.
    """

    name: str
    number: int
    code: ExitCode
    summary: str
    command: str
    report: str = ""
    runs: int = 1

    def listed(self) -> ListedFinding:
        """Return it as an entry of the list of findings."""
        folder = str(Path(self.report).parent) if self.report else ""
        where = f"in {count(self.runs, 'run')}"
        return ListedFinding(Finding(self.name, "", self.summary), self.code, where, self.command, folder)


class SearchSummary(msgspec.Struct):
    """What a search has found so far.

    Attributes:
        verdicts: the number of runs with each verdict.
        operations: how many operations clients began in all runs.
        unknown: how many of them had an unknown outcome.
        reached: in how many runs the cluster reached each state.
        interrupted: whether a signal ended the search.
        folder: the folder of the search; empty if it could not be made.
    """

    workload: str
    seed: int
    runs: int = 0
    verdicts: dict[str, int] = {}
    operations: int = 0
    unknown: int = 0
    reached: dict[str, int] = {}
    findings: list[SearchFinding] = []
    interrupted: bool = False
    folder: str = ""

    def add(self, outcome: RunOutcome) -> None:
        """Add a run to the totals. Each rare state that it reached counts once."""
        self.runs += 1
        self.verdicts[outcome.verdict] = self.verdicts.get(outcome.verdict, 0) + 1
        self.operations += int(outcome.measures.get("operations", 0))
        self.unknown += int(outcome.measures.get("unknown", 0))
        for state in outcome.states or ():
            self.reached[state] = self.reached.get(state, 0) + 1

    def headline(self) -> str:
        """Return the numbers of runs and states in one line."""
        verdicts = listed([f"{number:,} {verdict}" for verdict, number in sorted(self.verdicts.items(), reverse=True)])
        states = f"{len(self.reached)} of {len(STATES)} rare states"
        return f"{count(self.runs, 'run')}: {verdicts or 'none'}; {states}"


class LiveSearch(LiveDisplay):
    """Shows the numbers on standard error: a table on a terminal, elsewhere a line every ten seconds."""

    def __init__(self, summary: SearchSummary) -> None:
        super().__init__(stays=False)
        self._summary = summary
        self._earlier = summary.runs
        self._began = time.monotonic()
        self._every = _LIVE_EVERY_S if self._console.is_terminal else _PLAIN_EVERY_S
        self._next = self._began + self._every

    def tick(self) -> None:
        """Show the current numbers if it is time to."""
        now = time.monotonic()
        if now >= self._next and self._summary.runs:
            self._next = now + self._every
            self._show(f"{self._summary.headline()}; {self._speed()}")

    def _speed(self) -> str:
        return f"{(self._summary.runs - self._earlier) / max(time.monotonic() - self._began, 0.001):.1f} runs a second"

    def _table(self) -> Table:
        summary = self._summary
        table = Table("", "runs", box=None, padding=(0, 2, 0, 0))
        table.add_row(Text(self._speed(), "bold"), f"{summary.runs:,}")
        for finding in summary.findings:
            table.add_row(Text(printable(finding.name), "bold red"), f"{finding.runs:,}")
        for state, text in STATES.items():
            number = summary.reached.get(state, 0)
            table.add_row(Text(text, "" if number else "dim"), f"{number:,}")
        return table


def search_text(summary: SearchSummary) -> str:
    """Return the findings, and how often the cluster reached each rare state."""
    page = Page()
    page.add(summary.headline(), style="bold red" if summary.findings else "green")
    add_finding_lines(page, [each.listed() for each in summary.findings])
    for finding in summary.findings:
        page.blank()
        page.add(f"{finding.name}, first in run {finding.number:,}, in {count(finding.runs, 'run')}")
        page.add(printable(finding.summary, _TEXT), indent=2)
        page.verbatim("  repeat", finding.command)
        if finding.report:
            page.verbatim("  report", finding.report)
    page.blank()
    page.add(f"{summary.unknown:,} of {summary.operations:,} operations had an unknown outcome. Runs that reached:")
    for state, text in STATES.items():
        page.add(f"{summary.reached.get(state, 0):>7,}  {text}", indent=2)
    if summary.folder:
        page.verbatim("continue", f"quorumquake explore --resume {shlex.quote(summary.folder)}")
    return page.text().rstrip("\n")


def search_overview(summary: SearchSummary, code: ExitCode) -> SearchOverview:
    """Return what the page and CI systems show of a simulated search that has this exit code."""
    facts = {
        "workload": f"{summary.workload}, on the simulated cluster",
        "operations": f"{summary.operations:,}, of which {summary.unknown:,} had an unknown outcome",
        "untested": ", ".join(state for state in STATES if state not in summary.reached) or "no rare state",
    }
    findings = [each.listed() for each in summary.findings]
    return SearchOverview(summary.folder, summary.seed, summary.headline(), code, findings, facts)
