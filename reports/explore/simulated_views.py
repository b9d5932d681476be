"""What a simulated search has found: a live table while it goes on, then a document."""

from collections.abc import Mapping
from typing import Final

import rich.table
import rich.text

from quorumquake.cluster.sim.states import STATES
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import printable
from quorumquake.harness.system import machine_clock
from quorumquake.reports.campaigns.findings import finding_notes, leading_finding
from quorumquake.reports.document.lists import first_names, verified_faults
from quorumquake.reports.document.model import Document, Fact, Level, Note, Row, Section, Table
from quorumquake.reports.explore.page import search_document
from quorumquake.reports.explore.simulated import SearchSummary
from quorumquake.reports.terminal.pace import PLAIN_EVERY_S, Pace
from quorumquake.reports.terminal.progress import LiveDisplay

SEARCH_OF_TIKV: Final = "quorumquake explore --cluster docker"

_PLANTED: Final = "This search tests the harness, and its findings say nothing about TiKV."
_LIVE_EVERY_S: Final = 0.5


class LiveSearch(LiveDisplay):
    """Shows the numbers on standard error: a table on a terminal, elsewhere a line every 30 s."""

    def __init__(self, summary: SearchSummary) -> None:
        super().__init__()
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

    def _table(self) -> rich.table.Table:
        summary = self._summary
        table = rich.table.Table("", "runs", box=None, padding=(0, 2, 0, 0))
        table.add_row(rich.text.Text(self._speed(), "bold"), f"{summary.runs:,}")
        for finding in summary.findings:
            table.add_row(rich.text.Text(printable(finding.name), "bold red"), f"{finding.runs:,}")
        for state, text in STATES.items():
            number = summary.reached.get(state, 0)
            table.add_row(rich.text.Text(text, "" if number else "dim"), f"{number:,}")
        return table


def simulated_document(summary: SearchSummary, code: ExitCode) -> Document:
    """Return the findings of a simulated search that has this exit code, and how hard it has tested."""
    states = [Row([text, f"{summary.reached.get(state, 0):,}"]) for state, text in STATES.items()]
    blocks = [
        Note("planted bug", summary.planted and f"{summary.planted}. {_PLANTED}", level=Level.SUMMARY),
        Fact("tested", f"{summary.workload}, seed {summary.seed}, on {summary.cluster_words}"),
        *_effort(summary),
        Fact("not tested", f"a real TiKV; `{SEARCH_OF_TIKV}` searches one"),
        Fact("not seen", first_names([state for state in STATES if state not in summary.reached])),
        Section("Rare states", [Table(["state", "runs"], states, figures=[1])], anchor="states", level=Level.DETAILS),
    ]
    return search_document(summary.headline(), code, summary.listed(), blocks, seed=summary.seed, folder=summary.folder)


def soak_document(summary: SearchSummary, code: ExitCode, workloads: Mapping[str, bool], totals: str) -> Document:
    """Return the outcome of ``soak``. ``workloads`` says for each workload whether it had a run."""
    findings = [finding.listed()._replace(where=f"in run {finding.number:,}") for finding in summary.findings]
    blocks = [
        *leading_finding(findings, code),
        *finding_notes(findings),
        Fact("tested", first_names([name for name, has_run in workloads.items() if has_run])),
        *_effort(summary),
        Fact("not tested", first_names([name for name, has_run in workloads.items() if not has_run])),
        Fact("cluster", summary.tested),
        Fact("tally", totals),
    ]
    return Document(summary.headline(), code, blocks)


def _effort(summary: SearchSummary) -> list[Fact]:
    return [
        Fact("operations", f"{summary.operations:,}, of which {summary.unknown:,} had an unknown outcome"),
        Fact("faults", verified_faults(summary.faults) if summary.faults else "", level=Level.SUMMARY),
        Fact("reached", summary.state_count()),
    ]
