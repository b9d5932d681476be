"""Counts runs of the simulated cluster, none of which may have an anomaly: ``quorumquake soak``."""

import subprocess
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.campaigns.loop import Counted, Limits, Source, carry_out
from quorumquake.harness.campaigns.trial import SimulatedTrial
from quorumquake.harness.campaigns.workers import Worker, workers
from quorumquake.harness.config.command_options import DetailedOutput
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError, worst_code
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import count
from quorumquake.harness.explore.simulated.draw import RunSearch
from quorumquake.harness.history.run_folder import read_regular, write_whole
from quorumquake.harness.run.clusters import make_cluster, why_unsupported
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.system.version import own_version
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.model import Document
from quorumquake.reports.document.publish import publish
from quorumquake.reports.explore.simulated import SearchFinding, SearchSummary
from quorumquake.reports.explore.simulated_views import soak_document
from quorumquake.reports.terminal.console import say
from quorumquake.reports.terminal.pace import paced_say
from quorumquake.workloads.parts.registry import WORKLOADS

_SAY_EVERY: Final = 100  # runs


class CommitTally(msgspec.Struct):
    """The totals and findings of all soak runs on one git commit.

    Attributes:
        runs: the number of runs.
        operations: how many operations their clients began.
        findings: the commands that repeat the runs with an anomaly or an error.
    """

    runs: int = 0
    operations: int = 0
    findings: list[str] = []


def soak(runs: int, file: Path | None, output: DetailedOutput) -> ExitCode:
    """Carry out runs of all workloads with all faults and modes, and add them to the tally in ``file``.

    Raises:
        UsageError: the file is not a tally.
    """
    source = _SoakRuns(file)
    with workers(simulated=True) as pool:
        if carry_out(source, pool, Limits(trials=runs)):
            say("interrupted")
            source.codes.append(ExitCode.INTERRUPTED)
    if output.format == "json":
        say(source.progress())
    return publish(source.document(), json=source.tallies if output.format == "json" else None, details=output.details)


class _SoakRuns(Source[RunOutcome]):
    """Draws runs by number. The numbers continue after the runs of all commits in the file, so no run repeats."""

    in_order = True

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self.tallies = _read(file)
        self.tally = self.tallies.setdefault(_commit(), CommitTally())
        self.codes = [ExitCode.VALID]
        self._first = self._next = sum(tally.runs for tally in self.tallies.values())
        self._searches = _searches()
        self._ended = SearchSummary("", 0)  # the runs of this call
        self._say_progress = paced_say()

    def draw(self, worker: Worker) -> SimulatedTrial:
        del worker
        self._next += 1
        return SimulatedTrial(_draw(self._searches, self._next - 1))

    def record(self, place: int, outcome: RunOutcome, worker: Worker) -> Counted:
        del worker
        if place and place % _SAY_EVERY == 0:
            self._say_progress(self.progress())
        self._ended.add(outcome)
        self.tally.runs += 1
        self.tally.operations += int(outcome.measures.get("operations", 0))
        if not outcome.findings:
            return Counted.ENDED
        command = _draw(self._searches, self._first + place).command_line()
        self.codes.append(outcome.code)
        self.tally.findings.append(command)
        found = SearchFinding(outcome.findings[0].name, place + 1, outcome.code, outcome.summary, command)
        self._ended.findings.append(found)
        say(f"{outcome.findings[0].name}: {outcome.summary}\n  repeat: {command}")
        return Counted.FOUND

    def save(self) -> None:
        if self._file:
            write_whole(self._file, msgspec.json.format(msgspec.json.encode(self.tallies)) + b"\n")

    def progress(self) -> str:
        """Return a line with the numbers of runs and findings of this commit."""
        tally = self.tally
        return f"{count(tally.runs, 'run')} of this commit, {len(tally.findings)} with an anomaly or an error"

    def document(self) -> Document:
        """Return the outcome of the runs of this call, and count the runs in the tally."""
        total = sum(tally.runs for tally in self.tallies.values())
        totals = f"{count(self.tally.runs, 'run')} of this commit, {total:,} of all commits"
        names = [search.base.workload for search in self._searches]
        used = {names[number % len(names)] for number in range(self._first, self._first + self._ended.runs)}
        return soak_document(self._ended, worst_code(self.codes), {name: name in used for name in WORKLOADS}, totals)


def _read(file: Path | None) -> dict[str, CommitTally]:
    if file is None or not file.exists():
        return {}
    try:
        return msgspec.json.decode(read_regular(file), type=dict[str, CommitTally])
    except (OSError, msgspec.DecodeError) as error:
        raise UsageError(f"{file} has no tally of runs: {error}") from None


def _commit() -> str:
    """Return the commit of this source code, or the version of an installed package."""
    git = ["git", "-C", str(Path(__file__).parent), "describe", "--always", "--abbrev=40", "--dirty", "--exclude=*"]
    try:
        return subprocess.run(git, capture_output=True, text=True, check=True).stdout.strip()  # noqa: S603
    except OSError, subprocess.CalledProcessError:
        return own_version()


def _searches() -> list[RunSearch]:
    """Return a search, which draws runs, for each workload that the simulated cluster supports."""
    cluster = make_cluster(make_spec("bank"))
    possible = [name for name, workload in WORKLOADS.items() if not why_unsupported(workload, cluster)]
    possible.remove("payments")  # it would change the run of every number, and has few conflicts
    return [RunSearch(make_spec(name, nemesis=ALL, seed=0), frozenset(), set(), []) for name in possible]


def _draw(searches: list[RunSearch], number: int) -> RunSpec:
    return searches[number % len(searches)].draw(Streams(number)("soak"))
