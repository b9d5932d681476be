"""What a simulated search has found: a live table while it goes on, then a summary."""

import shlex
from collections.abc import Mapping, Sequence
from typing import Final

from rich.table import Table
from rich.text import Text

from quorumquake.cluster.sim.states import STATES
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.system import machine_clock
from quorumquake.reports.campaigns.findings import add_finding_lines, add_finding_notices, add_leading_finding
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.explore.page import SearchOverview
from quorumquake.reports.explore.simulated import SearchSummary
from quorumquake.reports.terminal.first_screen import REST, REST_WITHOUT_REPORT, FirstScreen, some_of
from quorumquake.reports.terminal.pace import PLAIN_EVERY_S, Pace
from quorumquake.reports.terminal.progress import LiveDisplay
from quorumquake.reports.terminal.text_page import Page

SEARCH_OF_TIKV: Final = "quorumquake explore --cluster docker"

_PLANTED: Final = "This search tests the harness, and its findings say nothing about TiKV."
_LIVE_EVERY_S: Final = 0.5
_TEXT: Final = 1_000  # characters of an explanation


class LiveSearch(LiveDisplay):
    """Shows the numbers on standard error: a table on a terminal, elsewhere a line every 30 s."""

    def __init__(self, summary: SearchSummary) -> None:
        super().__init__(stays=False)
        self._summary = summary
        self._earlier = summary.runs
        self._began = machine_clock.monotonic()
        self._pace = Pace(_LIVE_EVERY_S if self._console.is_terminal else PLAIN_EVERY_S)

    def tick(self) -> None:
        """Show the current numbers if it is time to."""
        if self._summary.runs and self._pace.is_due():
            self._show(f"{self._summary.headline()}; {self._speed()}")

    def _speed(self) -> str:
        passed_s = max(machine_clock.monotonic() - self._began, 0.001)
        return f"{(self._summary.runs - self._earlier) / passed_s:.1f} runs a second"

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


def search_screen(summary: SearchSummary, code: ExitCode, report: str) -> str:
    """Return the outcome of a search in short. ``report`` is the path of its page; empty if it has none."""
    screen = _screen(
        summary,
        code,
        summary.listed(),
        f"{summary.workload}, seed {summary.seed}, on {summary.cluster_words}",
    )
    screen.fact("not tested", f"a real TiKV; `{SEARCH_OF_TIKV}` searches one")
    screen.fact("not seen", some_of([state for state in STATES if state not in summary.reached]))
    screen.verbatim("report", report)
    screen.verbatim("continue", summary.folder and _resume_command(summary))
    return screen.text(REST if report else REST_WITHOUT_REPORT)


def soak_screen(summary: SearchSummary, code: ExitCode, workloads: Mapping[str, bool], totals: str) -> str:
    """Return the outcome of ``soak`` in short. ``workloads`` says for each workload whether it had a run."""
    findings = [finding.listed()._replace(where=f"in run {finding.number:,}") for finding in summary.findings]
    screen = _screen(summary, code, findings, some_of([name for name, has_run in workloads.items() if has_run]))
    screen.fact("not tested", some_of([name for name, has_run in workloads.items() if not has_run]))
    screen.fact("cluster", summary.tested)
    screen.fact("tally", totals)
    return screen.text("")


def _screen(summary: SearchSummary, code: ExitCode, findings: Sequence[ListedFinding], tested: str) -> FirstScreen:
    """Begin the first screen of runs in memory: the verdict, the findings, and how hard the runs have tested."""
    screen = FirstScreen(summary.headline(), code)
    add_leading_finding(screen, findings, code)
    add_finding_notices(screen, findings)
    screen.fact("tested", tested)
    screen.fact("operations", _operation_words(summary))
    screen.fact("reached", summary.state_count())
    return screen


def _operation_words(summary: SearchSummary) -> str:
    return f"{summary.operations:,}, of which {summary.unknown:,} had an unknown outcome"


def _resume_command(summary: SearchSummary) -> str:
    return f"quorumquake explore --resume {shlex.quote(summary.folder)}"


def search_text(summary: SearchSummary) -> str:
    """Return all findings, and how often the cluster reached each rare state."""
    page = Page()
    page.add(f"{summary.headline()}; {summary.state_count()}", style="bold red" if summary.findings else "green")
    add_finding_lines(page, summary.listed())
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
        page.verbatim("continue", _resume_command(summary))
    return page.text().rstrip("\n")


def search_overview(summary: SearchSummary, code: ExitCode) -> SearchOverview:
    """Return what the page and CI systems show of a simulated search that has this exit code."""
    reached = [f"{STATES.get(state, state)}: {count(runs, 'run')}" for state, runs in summary.reached.items()]
    facts = {
        "workload": f"{summary.workload}, on the simulated cluster",
        "operations": _operation_words(summary),
        "reached": "; ".join(reached) or "no rare state",
        "untested": ", ".join(state for state in STATES if state not in summary.reached) or "no rare state",
    }
    notes = [("planted bug", f"{summary.planted}. {_PLANTED}")] if summary.planted else []
    return SearchOverview(summary.folder, summary.seed, summary.headline(), code, summary.listed(), facts, notes=notes)
