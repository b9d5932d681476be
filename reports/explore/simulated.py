"""The totals and findings of a search in memory, as in its JSON."""

from collections import Counter
from pathlib import Path

import msgspec

from quorumquake.cluster.sim.states import STATES
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.text import count, listed
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.campaigns.trial import RunOutcome, verdict_counts
from quorumquake.reports.words.run_facts import planted_words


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

    def listed(self, *, is_planted: bool = False) -> ListedFinding:
        """Return the finding as an entry of the list of findings."""
        folder = str(Path(self.report).parent) if self.report else ""
        finding, where = Finding(self.name, "", self.summary), f"in {count(self.runs, 'run')}"
        facts = {"first": f"in run {self.number:,}"}
        return ListedFinding(finding, self.code, where, self.command, folder, is_planted=is_planted, facts=facts)


class SearchSummary(msgspec.Struct):
    """What a search has found so far.

    Attributes:
        verdicts: the number of runs with each verdict.
        operations: how many operations clients began in all runs.
        unknown: how many of them had an unknown outcome.
        reached: in how many runs the cluster reached each state.
        interrupted: whether a signal ended the search.
        folder: the folder of the search; empty if it could not be made.
        faults: how many faults of each kind the valid runs have verified; None in the searches of older releases.
        missed: the nemeses that the user has named, and that no valid run had.
        tested: the cluster, in words, as in the summary of a search on real servers.
        planted: the value of ``--bug``; empty if the search has none.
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
    faults: dict[str, int] | None = None
    missed: list[str] = []
    tested: str = "a simulated cluster"
    planted: str = ""

    @property
    def cluster_words(self) -> str:
        """The cluster with its planted bug."""
        return self.tested + planted_words([self.planted])

    def listed(self) -> list[ListedFinding]:
        """Return the entries of the list of findings."""
        return [finding.listed(is_planted=bool(self.planted)) for finding in self.findings]

    def add(self, outcome: RunOutcome) -> None:
        """Add a run to the totals. Each rare state that it reached counts once."""
        self.runs += 1
        self.verdicts[outcome.verdict] = self.verdicts.get(outcome.verdict, 0) + 1
        self.operations += int(outcome.measures.get("operations", 0))
        self.unknown += int(outcome.measures.get("unknown", 0))
        verified = outcome.faults if outcome.code == ExitCode.VALID else {}
        self.faults = dict(Counter(self.faults) + Counter(verified))
        for state in outcome.states or ():
            self.reached[state] = self.reached.get(state, 0) + 1

    def headline(self) -> str:
        """Count the runs by verdict in one line, and name their anomalies."""
        found = [finding.name for finding in self.findings if finding.code == ExitCode.ANOMALY]
        words = f"{count(self.runs, 'run')} on {self.cluster_words}: {verdict_counts(self.verdicts, found) or 'none'}"
        if self.missed and not self.findings:
            return f"{words}, but the search is unknown: no valid run had {listed(self.missed)}"
        return words

    def state_count(self) -> str:
        """Say how many of the rare states the runs have reached."""
        return f"{len(self.reached)} of {len(STATES)} rare states"
