"""The tally of a simulated search. It names runs by their numbers, because the seed reproduces each run."""

import os
from pathlib import Path
from typing import Annotated, Literal

import msgspec

from quorumquake.harness.campaigns.tally import Count, Tally
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.explore.forgiveness import may_forgive
from quorumquake.harness.history.run_folder import REPORT, SCENARIO
from quorumquake.nemesis.registry import NemesisOption, names_of
from quorumquake.reports.explore.simulated import SearchSummary
from quorumquake.reports.words.run_facts import planted_bug


class SmallestRun(msgspec.Struct):
    """The run with the fewest operations that had a finding.

    Attributes:
        number: its number in the search, from 0.
        folder: the path of the finding's run folder, relative to the folder of the search; empty if there is none.
        is_shrunk: whether that folder has a shrunk run.
    """

    number: Count
    operations: int
    folder: Annotated[str, msgspec.Meta(pattern=r"^[^\x00]*\Z")] = ""
    is_shrunk: bool = False


class SimulatedTally(Tally, kw_only=True):
    """Everything that ``--resume`` needs to continue as if the search had never stopped.

    Attributes:
        states: the rare states that runs have reached, each with the magnitude of its count.
        parents: the numbers of the runs that reached a new state.
        smallest: the smallest run of each finding, by the name of the finding.
    """

    summary: SearchSummary
    states: set[tuple[str, int]] = msgspec.field(default_factory=set)
    parents: list[Count] = msgspec.field(default_factory=list)
    smallest: dict[str, SmallestRun] = msgspec.field(default_factory=dict)
    search: Literal["simulated"] = "simulated"
    schema_version: Literal[7] = 7

    def __post_init__(self) -> None:
        self.summary.planted = planted_bug(self.given.get("bug"), self.given.get("workload-opt", {}))

    def locate(self, folder: Path) -> None:
        """Set the paths and commands in the summary for the search's present ``folder``."""
        self.summary.folder = str(folder)
        for finding in self.summary.findings:
            if (kept := self.smallest.get(finding.name)) and kept.folder:
                path = Path(os.path.normpath(folder / kept.folder))
                finding.report = str(path / REPORT)
                if kept.is_shrunk:
                    finding.command = command_text("run", "--scenario", str(path / SCENARIO))

    def note_missed(self) -> None:
        """At the end of a search, note in the summary which of the user's nemeses no valid run had."""
        if self.summary.faults is not None:
            verified = names_of(self.summary.faults)
            named = NemesisOption.of(self.given.get("nemesis", ())).named
            self.summary.missed = [name for name in named if name not in verified]

    @property
    def code(self) -> ExitCode:
        """The worst exit code of the findings. Without any, a search may forgive a few unknown runs."""
        summary = self.summary
        if summary.findings:
            return worst_code(finding.code for finding in summary.findings)
        unknown = summary.runs - summary.verdicts.get("valid", 0)  # a suspicious run would have a finding
        is_valid = summary.runs and not summary.missed and may_forgive(unknown, suspicious=0, trials=summary.runs)
        return ExitCode.VALID if is_valid else ExitCode.UNKNOWN
