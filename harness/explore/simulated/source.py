"""The trials of a simulated search, and what it keeps of their findings."""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from quorumquake.harness.campaigns.loop import Counted, Listed, Source, carry_out
from quorumquake.harness.campaigns.tally import write_tally
from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME, RunTrial, SimulatedTrial, failed_outcome
from quorumquake.harness.campaigns.workers import Worker
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.core.text import listed
from quorumquake.harness.explore.simulated.draw import GENERATION, RunSearch
from quorumquake.harness.explore.simulated.tally import SimulatedTally, SmallestRun
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.shrink.simulated import shrink
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.explore.simulated import SearchFinding
from quorumquake.reports.terminal.console import say
from quorumquake.reports.words.verdicts import first_finding

_SHRUNK: Final = 3  # findings at most, because shrinking one may take minutes


@dataclass(eq=False)
class SimulatedRuns(Source[RunOutcome]):
    """Draws the next runs of a search, and adds their outcomes to its tally.

    Args:
        search: draws the runs. It shares its states and parents with the tally.
        tally: the search so far.
        folder: the folder of the search; None if it could not be made.
        reporter: carries out the runs that need a folder, on this machine.
        on_progress: is called after each run.
    """

    in_order = True

    search: RunSearch
    tally: SimulatedTally
    folder: Path | None
    reporter: Worker
    on_progress: Callable[[], None]

    def __post_init__(self) -> None:
        self._next = self.tally.drawn

    def draw(self, worker: Worker) -> SimulatedTrial | None:
        """Return the next run, unless the runs of the generation before it must end first."""
        del worker
        if self._next // GENERATION > self.tally.drawn // GENERATION:
            return None
        self._next += 1
        return SimulatedTrial(self.search.spec(self._next - 1))

    def record(self, place: int, outcome: RunOutcome, worker: Worker) -> Counted:
        """Add the next run to the tally."""
        del place, worker
        tally = self.tally
        self.search.merge(tally.drawn, outcome.states or {})
        tally.summary.add(outcome)
        if outcome.findings:
            self._add_finding(tally.drawn, outcome)
        tally.drawn += 1
        self.on_progress()
        return Counted.FOUND if outcome.findings and outcome.code != ExitCode.UNKNOWN else Counted.ENDED

    def save(self) -> None:
        """Write the tally, if the search has a folder."""
        if self.folder:
            try:
                write_tally(self.folder, self.tally)
            except EnvironmentFailure as error:  # the seed repeats the search, so its result matters more
                say(f"{error}; the search goes on, but --resume will repeat its later runs")
                self.folder = None

    def _add_finding(self, number: int, outcome: RunOutcome) -> None:
        name = outcome.findings[0].name
        operations = int(outcome.measures.get("operations", 0))
        smallest = self.tally.smallest.setdefault(name, SmallestRun(number, operations))
        if operations < smallest.operations:
            smallest.number, smallest.operations = number, operations
        findings = self.tally.summary.findings
        if earlier := next((finding for finding in findings if finding.name == name), None):
            earlier.runs += 1
            return
        spec = self.search.spec(number)
        findings.append(SearchFinding(name, number + 1, outcome.code, outcome.summary, spec.command_line()))
        self._keep(findings[-1], self._report(spec).folder)

    def _report(self, spec: RunSpec) -> RunOutcome:
        """Repeat a run with a folder and a report. The finding stands even if that fails."""
        try:
            return self.reporter.result(self.reporter.submit(RunTrial(spec)))
        except KeyboardInterrupt:
            return INTERRUPTED_OUTCOME
        except EnvironmentFailure as error:
            return failed_outcome(error)

    def _keep(self, finding: SearchFinding, run_folder: str) -> None:
        """Record ``run_folder`` in the tally as the folder of the finding."""
        if run_folder:
            base = self.folder or Path(self.tally.summary.folder)
            self.tally.smallest[finding.name].folder = os.path.relpath(run_folder, base)
            self.tally.locate(base)

    def shrink(self, workers: Sequence[Worker]) -> bool:
        """Shrink the runs of the first few anomalies, and update their findings. Return whether a signal came."""
        smallest = self.tally.smallest
        first = [finding for finding in self.tally.summary.findings if finding.code == ExitCode.ANOMALY][:_SHRUNK]
        findings = [finding for finding in first if finding.name in smallest and not smallest[finding.name].is_shrunk]
        if not findings:
            return False

        def on_end(position: int, spec: RunSpec) -> None:
            finding = findings[position]
            outcome = self._report(spec)
            if outcome.code == ExitCode.ANOMALY:
                results = read_results(RunFolder(Path(outcome.folder)))  # the run may have other anomalies, too
                finding.summary = first_finding(results, finding.name)
                smallest[finding.name].is_shrunk = True
                self._keep(finding, outcome.folder)
                self.save()

        names = [finding.name for finding in findings]
        say(f"looking for the shortest run with {listed(names)}, without a time limit; Ctrl-C keeps the runs")
        tasks = [partial(_shortest, self.search.spec(smallest[name].number), name) for name in names]
        return carry_out(Listed(tasks, on_end), workers)


def _shortest(spec: RunSpec, name: str) -> RunSpec:
    return shrink(spec, [name]).spec
